"""Real clients of Kafka use three real nodes while the leader, and then the coordinator, is killed.

Each client program gets the brokers, a topic and the path of a stop file. It produces 0, 1, 2, ... until that
file exists, consumes them in a group, and prints `confirmed N` and `received N PARTITION OFFSET`. At the same
time a transactional worker copies a topic, and is killed, too. The Java client has its own suite, in ../java.
"""

import itertools
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

import pytest
from brokers import Brokers
from calls import at_coordinator
from confluent_kafka import Consumer, Producer, TopicPartition
from phalanx_harness import TIMEOUT_S, Program, wait_until

HERE = Path(__file__).parent
PYTHON = [sys.executable, "-u"]
CLIENTS = {
    "confluent-kafka": [*PYTHON, "with_confluent_kafka.py"],
    "kafka-python": [*PYTHON, "with_kafka_python.py"],
    "kafkajs": ["node", "with_kafkajs.js"],
}
PARTITIONS = 3
#: Records that each client must receive before a kill, and again after it.
PROGRESS = 100


def check_log(name, confirmed, received, has_markers=False):
    """`received` has (number, partition, offset). A group may deliver an offset twice, but a log has a record once."""
    log = sorted(set(received), key=lambda record: record[1:])
    numbers = [number for number, _, _ in log]
    assert set(numbers) == set(confirmed), f"{name} lost or made up {set(numbers) ^ set(confirmed)}"
    assert len(numbers) == len(set(numbers)), f"{name} has records twice in the log"
    for partition in range(PARTITIONS):
        records = [(number, offset) for number, where, offset in log if where == partition]
        assert records == sorted(records), f"{name} has partition {partition} out of order"
        has_gaps = [offset for _, offset in records] != list(range(len(records)))
        assert has_gaps == has_markers, f"{name}: only markers and aborted records leave gaps in the offsets"


def read_all(nodes, topic):
    return [tuple(map(int, line.split())) for line in nodes.values(topic, "%s %p %o")]


class Feeder:
    """Feeds kcat, and the input of the transactional worker."""

    def __init__(self, nodes, stack):
        command = ["kcat", "-b", nodes.servers, "-P", "-t", "kcat", "-E", "-z", "gzip", "-X", "enable.idempotence=true"]
        self.kcat = subprocess.Popen(command, stdin=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
        stack.callback(self.kcat.kill)
        self.producer, self.count = Producer({**nodes.config, "enable.idempotence": True}), 0

    def feed(self, count=10 * PROGRESS):
        for number in range(self.count, self.count + count):
            self.kcat.stdin.write(f"{number}\n")
            self.producer.produce("input", str(number), partition=number % PARTITIONS)
        self.kcat.stdin.flush()
        self.count += count

    def finish(self):
        self.kcat.stdin.close()
        assert self.kcat.wait(TIMEOUT_S) == 0 and self.producer.flush(TIMEOUT_S) == 0


def committed(nodes, group, topic):
    consumer = Consumer({**nodes.config, "group.id": group})
    partitions = [TopicPartition(topic, index) for index in range(PARTITIONS)]
    offsets = at_coordinator(lambda: consumer.committed(partitions, TIMEOUT_S))
    consumer.close()
    return sum(max(partition.offset, 0) for partition in offsets)


class Outcome(NamedTuple):
    #: The programs, by name. They have been told to stop.
    clients: dict[str, Program]
    #: The numbers that kcat and the worker were fed.
    fed: range


@pytest.fixture(scope="module")
def nodes(phalanx, first_level):
    with Brokers(phalanx, first_level=first_level) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def outcome(nodes, kcat, node_packages):
    """All clients go through the same kills, and each test then judges one of them."""
    with ExitStack() as stack:
        try:
            result = kill_nodes_under_load(nodes, stack)
        except Exception:
            nodes.show_logs()
            raise
        yield result


def kill_nodes_under_load(nodes, stack):
    nodes.create(*CLIENTS, "kcat", "input", "output", partitions=PARTITIONS)
    stop = nodes.directory / "stop"
    clients = [
        stack.enter_context(Program(name, [*command, nodes.servers, name, stop], HERE))
        for name, command in CLIENTS.items()
    ]
    feeder = Feeder(nodes, stack)

    lives = itertools.count()

    def start_worker():
        command = [*PYTHON, "transform.py", nodes.servers]
        return stack.enter_context(Program(f"worker-{next(lives)}", command, HERE))

    def progress():
        for client, count in [(client, len(client.events("received"))) for client in clients]:
            client.wait_for("received", count + PROGRESS)

    def open_a_transaction():
        """The worker needs input, or else the level could rise while no transaction is open."""
        opened = len(worker.events("open"))
        feeder.feed(PROGRESS)
        worker.wait_for("open", opened + 1)

    worker = start_worker()
    for role in (role for _ in nodes.each_level(open_a_transaction) for role in ["leader", "coordinator"]):
        progress()
        node = nodes.ask("topic", "info", "kcat~0")["leader_node"] if role == "leader" else nodes.coordinator()
        feeder.feed()
        worker.wait_for("open", len(worker.events("open")) + 2)
        nodes.kill(node)
        print(f"killed node {node}, the {role}")
        feeder.feed()
        worker.wait_for("open", len(worker.events("open")) + 2)
        worker.kill()
        worker = start_worker()
        progress()
        nodes.restart(node)
    stop.touch()
    feeder.finish()
    return Outcome({client.name: client for client in clients}, range(feeder.count))


@pytest.mark.parametrize("name", CLIENTS)
def test_each_confirmed_record_is_stored_once_in_order_and_committed(nodes, outcome, name):
    client = outcome.clients[name]
    client.wait_for_success()
    confirmed = client.numbers("confirmed")
    check_log(name, confirmed, client.events("received"))
    assert committed(nodes, name, name) == len(confirmed)


def test_each_line_of_kcat_is_stored_once_and_in_order(nodes, outcome):
    check_log("kcat", outcome.fed, read_all(nodes, "kcat"))


def test_transactions_copy_each_record_once_and_in_order(nodes, outcome):
    # From an old level, the worker was fed twice as much, and a busy machine leaves most of that until now.
    wait_until(
        "the worker has copied all",
        lambda: committed(nodes, "worker", "input") == len(outcome.fed),
        2 * TIMEOUT_S,
    )
    check_log("transactions", outcome.fed, read_all(nodes, "output"), has_markers=True)
