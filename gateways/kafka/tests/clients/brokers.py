"""A cluster as Kafka's clients see it."""

import subprocess

from confluent_kafka.admin import AdminClient, NewTopic
from phalanx_harness import NODES, TIMEOUT_S, Cluster, free_ports

#: Keeps librdkafka from logging each lost connection.
QUIET = {"log_level": 2}


class Brokers(Cluster):
    """Each node serves Kafka's protocol. `config` is what librdkafka needs to use them."""

    def __init__(self, binary, shards=1, keys="", **options):
        """`keys` has further ones of `[gateway.kafka]`."""
        keys = f"initial_rebalance_delay_ms = 0\n{keys}"
        super().__init__(binary, shards=shards, gateway="kafka", gateway_config=keys, **options)
        kinds = [self.client_ports, self.peer_ports, self.admin_ports, self.gateway_ports]
        self._taken_ports = {port for ports in kinds for port in ports.values()}
        self.external_ports = {node: self.take_port() for node in NODES}
        self.servers = ",".join(self.gateway_addresses.values())
        self.config = {"bootstrap.servers": self.servers, **QUIET}

    def create(self, *names, partitions=1, **config):
        admin = AdminClient(self.config)
        for created in admin.create_topics([NewTopic(name, partitions, config=config) for name in names]).values():
            created.result()

    def values(self, topic, form="%s"):
        """A line for each record of a topic, in this format of kcat."""
        command = ["kcat", "-b", self.servers, "-C", "-t", topic, "-e", "-q", "-f", form + r"\n"]
        return subprocess.check_output(command, timeout=TIMEOUT_S, stderr=subprocess.DEVNULL, text=True).splitlines()

    def coordinator(self):
        """The node that coordinates groups and transactions."""
        return AdminClient(self.config).list_topics(timeout=TIMEOUT_S).controller_id

    def take_port(self):
        """A free port that no node is going to use."""
        port = next(port for port in free_ports(len(self._taken_ports) + 1) if port not in self._taken_ports)
        self._taken_ports.add(port)
        return port

    def _config(self, node):
        if node not in self.external_ports:
            return super()._config(node)
        section = "[gateway.kafka]\n"
        external = f"external_listen = '127.0.0.1:{self.external_ports[node]}'\n"
        return super()._config(node).replace(section, section + external)
