#!/usr/bin/env python3
"""Real clients of Kafka use three real nodes while the leader of all partitions is killed: `failover.py BINARY`.

Each client program gets the brokers, a topic and the path of a stop file. It produces 0, 1, 2, ... until that file
exists, consumes them in a group, and prints `confirmed N` and `received N PARTITION OFFSET`. At the same time a
transactional worker copies a topic, and is killed, too. Java's class path must have `kafka-clients`.
"""

import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

from brokers import JAVA, Brokers
from confluent_kafka import Consumer, Producer, TopicPartition
from phalanx_harness import TIMEOUT_S, Program, wait_until

HERE = Path(__file__).parent
PYTHON = [sys.executable, "-u"]
CLIENTS = {
    "confluent-kafka": [*PYTHON, "with_confluent_kafka.py"],
    "kafka-python": [*PYTHON, "with_kafka_python.py"],
    "kafkajs": ["node", "with_kafkajs.js"],
    "java": [*JAVA, "WithJava.java"],
}
PARTITIONS = 3
#: Records that each client must receive before a kill, and again after it.
PROGRESS = 100


def check_log(name, confirmed, received):
    """`received` has (number, partition, offset). A group may deliver an offset twice, but a log has a record once."""
    log = sorted(set(received), key=lambda record: record[1:])
    numbers = [number for number, _, _ in log]
    assert set(numbers) == set(confirmed), f"{name} lost or made up {set(numbers) ^ set(confirmed)}"
    assert len(numbers) == len(set(numbers)), f"{name} has records twice in the log"
    for partition in range(PARTITIONS):
        records = [(number, offset) for number, where, offset in log if where == partition]
        assert records == sorted(records), f"{name} has partition {partition} out of order"
        assert [offset for _, offset in records] == list(range(len(records))), f"{name} has gaps in its offsets"
    print(f"{name}: {len(confirmed)} confirmed, each once and in order; {len(received) - len(log)} read again")


def read_all(nodes, topic):
    return [tuple(map(int, line.split())) for line in nodes.values(topic, "%s %p %o")]


class Feeder:
    """Feeds kcat, and the input of the transactional worker."""

    def __init__(self, nodes, stack):
        command = ["kcat", "-b", nodes.servers, "-P", "-t", "kcat", "-E", "-z", "gzip", "-X", "enable.idempotence=true"]
        self.kcat = subprocess.Popen(command, stdin=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
        stack.callback(self.kcat.kill)
        self.producer, self.count = Producer({**nodes.config, "enable.idempotence": True}), 0

    def feed(self):
        for number in range(self.count, self.count + 10 * PROGRESS):
            self.kcat.stdin.write(f"{number}\n")
            self.producer.produce("input", str(number), partition=number % PARTITIONS)
        self.kcat.stdin.flush()
        self.count += 10 * PROGRESS

    def finish(self):
        self.kcat.stdin.close()
        assert self.kcat.wait(TIMEOUT_S) == 0 and self.producer.flush(TIMEOUT_S) == 0


def committed(nodes, group, topic):
    consumer = Consumer({**nodes.config, "group.id": group})
    offsets = consumer.committed([TopicPartition(topic, index) for index in range(PARTITIONS)], TIMEOUT_S)
    consumer.close()
    return sum(max(partition.offset, 0) for partition in offsets)


def run(nodes, stack):
    nodes.create(*CLIENTS, "kcat", "input", "output", partitions=PARTITIONS)
    stop = nodes.directory / "stop"
    clients = [
        stack.enter_context(Program(name, [*command, nodes.servers, name, stop], HERE))
        for name, command in CLIENTS.items()
    ]
    feeder = Feeder(nodes, stack)

    def start_worker(life):
        return stack.enter_context(Program(f"worker-{life}", [*PYTHON, "transform.py", nodes.servers], HERE))

    def progress():
        for client, count in [(client, len(client.events("received"))) for client in clients]:
            client.wait_for("received", count + PROGRESS)

    worker = start_worker(0)
    for life, role in enumerate(["leader", "coordinator"], 1):
        progress()
        node = nodes.ask("topic", "info", "kcat~0")["leader_node"] if role == "leader" else nodes.coordinator()
        feeder.feed()
        worker.wait_for("open", len(worker.events("open")) + 2)
        nodes.kill(node)
        print(f"killed node {node}, the {role}")
        feeder.feed()
        worker.wait_for("open", len(worker.events("open")) + 2)
        worker.kill()
        worker = start_worker(life)
        progress()
        nodes.restart(node)
    stop.touch()
    feeder.finish()
    for client in clients:
        client.wait_for_success()
        confirmed = client.numbers("confirmed")
        check_log(client.name, confirmed, client.events("received"))
        assert committed(nodes, client.name, client.name) == len(confirmed), f"{client.name} has not committed all"
    check_log("kcat", range(feeder.count), read_all(nodes, "kcat"))
    wait_until("the worker has copied all", lambda: committed(nodes, "worker", "input") == feeder.count)
    check_log("transactions", range(feeder.count), read_all(nodes, "output"))


if __name__ == "__main__":
    with Brokers(sys.argv[1]) as cluster, ExitStack() as programs:
        run(cluster, programs)
