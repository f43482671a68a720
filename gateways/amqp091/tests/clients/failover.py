#!/usr/bin/env python3
"""Real clients of RabbitMQ use three real nodes while the leader of all queues is killed: `failover.py BINARY`.

Each client program gets the URLs of nodes and the path of a stop file. It publishes 0, 1, 2, ... until that file
exists, consumes them, and prints `confirmed N` and `received N`.
`AMQP_JARS` is the class path of the Java client.
"""

import json
import os
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

from cluster import NODES, Cluster

HERE = Path(__file__).parent
#: Time limit for each wait, seconds.
TIMEOUT_S = 120
#: Messages that each client must receive before the kill, and again after it.
PROGRESS = 200


class Program:
    """A process with its output in a file."""

    def __init__(self, name, command, directory, stack):
        self.name, self._path = name, directory / f"{name}.out"
        with open(self._path, "wb") as output:
            self.process = subprocess.Popen(command, stdout=output, cwd=HERE)
        stack.callback(self.process.wait)
        stack.callback(self.process.kill)

    def numbers(self, event):
        whole_lines = self._path.read_text().split("\n")[:-1]
        return [int(line.split()[1]) for line in whole_lines if line.startswith(event + " ")]

    def wait_for(self, count):
        end = time.monotonic() + TIMEOUT_S
        while len(self.numbers("received")) < count:
            assert self.process.poll() is None, f"{self.name} ended early"
            assert time.monotonic() < end, f"{self.name} stands still at {len(self.numbers('received'))}"
            time.sleep(0.1)

    def check(self, *, ordered=True, once=True):
        assert self.process.wait(TIMEOUT_S) == 0, f"{self.name} failed"
        confirmed, received = self.numbers("confirmed"), self.numbers("received")
        first = list(dict.fromkeys(received))
        assert set(confirmed) == set(first), f"{self.name} lost or made up {set(confirmed) ^ set(first)}"
        assert not ordered or first == sorted(first), f"{self.name} got its messages out of order"
        assert not once or first == received, f"{self.name} got messages twice"
        print(f"{self.name}: {len(confirmed)} confirmed, none lost, {len(received) - len(first)} twice")


def run(binary, directory, stack):
    cluster = stack.enter_context(Cluster(binary, directory, shards=1, gateway="amqp"))

    def phalanx(*arguments):
        servers = ["--servers", ",".join(cluster.addresses), "--output", "json"]
        return json.loads(subprocess.check_output([binary, *servers, *arguments]))

    phalanx("queue", "create", "probe")
    leader = phalanx("queue", "info", "probe")["leader_node"]
    urls = {node: f"amqp://guest:guest@127.0.0.1:{cluster.gateway_ports[node]}/%2f" for node in NODES}
    killed = urls.pop(leader)
    one, other = urls.values()
    stop, python = directory / "stop", [sys.executable, "-u"]
    os.environ["CELERY_BROKER_URL"] = one
    Program("worker", [*python, "-m", "celery", "-A", "with_celery", "worker", "--pool", "solo"], directory, stack)
    commands = {
        "pika": [*python, "with_pika.py", stop, "pika", one],
        "aio-pika": [*python, "with_aio_pika.py", stop, one, other],
        "amqplib": ["node", "with_amqplib.js", stop, other, one],
        "java": ["java", "-cp", os.environ["AMQP_JARS"], "WithJava.java", stop, one, other],
        "celery": [*python, "with_celery.py", stop],
        "pika-on-the-killed-node": [*python, "with_pika.py", stop, "pika-on-the-killed-node", killed, other],
    }
    clients = {name: Program(name, command, directory, stack) for name, command in commands.items()}
    for client in clients.values():
        client.wait_for(PROGRESS)
    cluster.kill(leader)
    for client in clients.values():
        client.wait_for(len(client.numbers("received")) + PROGRESS)
    stop.touch()
    for name in ("pika", "aio-pika", "amqplib", "java"):
        clients[name].check()
        info = phalanx("queue", "info", name)
        assert (info["ready"], info["leased"]) == (0, 0), f"acknowledged messages of {name} are still there"
    clients["celery"].check(ordered=False)
    # What that node held comes back after the reconnect grace, and AMQP does not say which acks had arrived.
    clients["pika-on-the-killed-node"].check(ordered=False, once=False)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as work, ExitStack() as started:
        run(Path(sys.argv[1]), Path(work), started)
