"""A cluster as Kafka's clients see it."""

from confluent_kafka.admin import AdminClient, NewTopic
from phalanx_harness import TIMEOUT_S, Cluster

#: Keeps librdkafka from logging each lost connection.
QUIET = {"log_level": 2}


class Brokers(Cluster):
    """Each node serves Kafka's protocol. `config` is what librdkafka needs to use them."""

    def __init__(self, binary, shards=1, **options):
        no_delay = "initial_rebalance_delay_ms = 0"
        super().__init__(binary, shards=shards, gateway="kafka", gateway_config=no_delay, **options)
        self.servers = ",".join(self.gateway_addresses.values())
        self.config = {"bootstrap.servers": self.servers, **QUIET}

    def create(self, *names, partitions=1, **config):
        admin = AdminClient(self.config)
        for created in admin.create_topics([NewTopic(name, partitions, config=config) for name in names]).values():
            created.result()

    def coordinator(self):
        """The node that coordinates groups and transactions."""
        return AdminClient(self.config).list_topics(timeout=TIMEOUT_S).controller_id
