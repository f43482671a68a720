"""Three real nodes that serve Kafka's clients, and what the scripts here share."""

import contextlib
import json
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from confluent_kafka.admin import AdminClient, NewTopic

HERE = Path(__file__).resolve().parent
sys.path.append(str(HERE.parents[3] / "clients/python/tests"))
from cluster import LOG, NODES, Cluster  # noqa: E402

#: Time limit for each wait, seconds.
TIMEOUT_S = 120
#: Keeps librdkafka from logging each lost connection.
QUIET = {"log_level": 2}


def wait_until(what, condition):
    end = time.monotonic() + TIMEOUT_S
    while not (result := condition()):
        assert time.monotonic() < end, f"waited in vain until {what}"
        time.sleep(0.1)
    return result


class Nodes(Cluster):
    """A cluster with a gateway on each node. `config` has further sections of their configuration."""

    def __init__(self, binary, directory, shards, config, log):
        super().__init__(binary, directory, shards=shards, gateway="kafka", config=config)
        self.directory, self._log = directory, log
        self.servers = ",".join(f"127.0.0.1:{port}" for port in self.gateway_ports.values())
        self.config = {"bootstrap.servers": self.servers, **QUIET}

    def _config(self, node):
        path = super()._config(node)
        section = "[gateway.kafka]\n"
        text = path.read_text().replace(LOG, self._log)
        path.write_text(text.replace(section, section + "initial_rebalance_delay_ms = 0\n"))
        return path

    def ask(self, *words, **variables):
        """The result of a command of `phalanx`."""
        command = [self._binary, "--servers", ",".join(self.addresses), "--output", "json", *words]
        return json.loads(subprocess.check_output(command, env=os.environ | variables, input=b"") or "null")

    def create(self, *names, partitions=1, **config):
        admin = AdminClient(self.config)
        for created in admin.create_topics([NewTopic(name, partitions, config=config) for name in names]).values():
            created.result()

    def coordinator(self):
        """The node that coordinates groups and transactions."""
        return AdminClient(self.config).list_topics(timeout=TIMEOUT_S).controller_id

    def restart(self, node):
        self.start(node)
        self.wait_ready()


class Program:
    """A process with its output in a file."""

    def __init__(self, name, command, nodes, stack):
        self.name, self._path = name, nodes.directory / f"{name}.out"
        with open(self._path, "wb") as output:
            self.process = subprocess.Popen(command, stdout=output, cwd=HERE)
        stack.callback(self.process.wait)
        stack.callback(self.process.kill)

    def events(self, kind):
        """The numbers on each whole line that begins with this word."""
        lines = [line.split() for line in self._path.read_text().split("\n")[:-1]]
        return [tuple(map(int, words[1:])) for words in lines if words[:1] == [kind]]

    def wait_for(self, kind, count):
        def has_them():
            assert self.process.poll() is None, f"{self.name} ended early"
            return len(self.events(kind)) >= count

        wait_until(f"{self.name} has {count} times {kind}", has_them)


@contextlib.contextmanager
def started(binary, shards=1, config="", log=LOG):
    """Runs the nodes, by default with the small write-ahead log of tests. After an error it shows what they logged."""
    with tempfile.TemporaryDirectory() as directory, Nodes(Path(binary), Path(directory), shards, config, log) as nodes:
        try:
            yield nodes
        except Exception:
            for node in NODES:
                print(f"node {node}:", *nodes.log(node).read_text().splitlines()[-8:], sep="\n", file=sys.stderr)
            raise
