"""Transactions of librdkafka outlast the upgrade from a release that stages them, and a restore of its backup."""

import itertools
import os
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from brokers import Brokers
from calls import error_of, produce, retry
from confluent_kafka import Consumer, KafkaError, Producer, ShareConsumer, TopicPartition
from phalanx_harness import NODES, TIMEOUT_S, wait_until

pytestmark = [pytest.mark.slow, pytest.mark.upgrade, pytest.mark.usefixtures("kcat")]

#: The configs of a topic for each form in which it can store records.
TOPICS = {"whole": {}, "messages": {"phalanx.messages": "true"}}
PARTITIONS = 3
#: Between two transactions of a worker that runs by itself, seconds.
PAUSE_S = 0.1
#: An idle producer would bootstrap again once all nodes have restarted. librdkafka then waits for ever for the
#: coordinator that it has dropped: https://github.com/confluentinc/librdkafka/issues/5511
RECONNECTS = {"metadata.recovery.strategy": "none", "reconnect.backoff.max.ms": 500}


class Worker:
    """Each transaction writes two halves to all partitions, and has its number as the offset of a group.

    Any error that cannot be retried fails the test.
    """

    def __init__(self, nodes, name):
        self.name = name
        self.number = 0
        self.committed = []
        #: The offset that the producer was told for its last record.
        self.last_offset = None
        self.connect(nodes)

    def connect(self, nodes):
        """Starts a new producer, which fences the earlier one."""
        config = nodes.config | RECONNECTS
        self.producer = Producer(config | {"transactional.id": self.name, "transaction.timeout.ms": 900_000})
        self.consumer = Consumer(config | {"group.id": self.name})
        retry(self.producer.init_transactions, TIMEOUT_S)
        self.check_offset()

    def begin(self):
        self.number += 1
        self.producer.begin_transaction()
        self.write("first")
        offsets = [TopicPartition("input", 0, self.number)]
        retry(self.producer.send_offsets_to_transaction, offsets, self.consumer.consumer_group_metadata(), TIMEOUT_S)

    def end(self, commits=True):
        self.write("second")
        retry(self.producer.commit_transaction if commits else self.producer.abort_transaction, TIMEOUT_S)
        if commits:
            self.committed.append(self.number)
        self.check_offset()

    def transact(self, commits=True):
        self.begin()
        self.end(commits)

    def write(self, half):
        def note(error, sent):
            assert error is None, f"{self.name}: {error}"
            self.last_offset = sent.offset()

        for topic, partition in itertools.product(TOPICS, range(PARTITIONS)):
            self.producer.produce(topic, f"{self.name} {self.number} {half}", partition=partition, on_delivery=note)
        assert self.producer.flush(TIMEOUT_S) == 0

    def check_offset(self):
        [position] = retry(self.consumer.committed, [TopicPartition("input", 0)], TIMEOUT_S)
        assert max(position.offset, 0) == max(self.committed, default=0), self.name


@pytest.fixture
def nodes():
    """A cluster of the old release."""
    old = os.environ.get("OLD_PHALANX")
    assert old, "OLD_PHALANX must name a binary at feature level 9, such as that of commit f1fe735b"
    with Brokers(old, shards=3) as cluster:
        cluster.create("input")
        for topic, config in TOPICS.items():
            cluster.create(topic, partitions=PARTITIONS, **config)
        yield cluster


def stages(nodes):
    return [topic["name"] for topic in nodes.ask("topic", "list", "--internal") if ".stage." in topic["name"]]


def check_partitions(nodes, workers):
    """Each partition has all that a worker has committed, once and in order, and nothing else of it."""
    for topic in TOPICS:
        lines = nodes.values(topic, "%p %s")
        for worker, partition in itertools.product(workers, range(PARTITIONS)):
            prefix = f"{partition} {worker.name} "
            expected = [f"{prefix}{number} {half}" for number in worker.committed for half in ["first", "second"]]
            assert [line for line in lines if line.startswith(prefix)] == expected, topic


def share_one(nodes):
    """A share group gets a new record."""
    with ShareConsumer(nodes.config | {"group.id": "shared"}) as member:
        member.subscribe(["input"])
        wait_until("it has a record", lambda: produce(nodes.config, "input", [{"value": "v"}]) and member.poll(1))


def restart(nodes, node):
    """At once: librdkafka also drops a coordinator that has left the metadata."""
    nodes.kill(node)
    nodes.restart(node)


def upgrade_in_steps(nodes, binary, coordinator_is_last):
    """Yields after each node, and after the feature level has risen."""
    nodes.binary = binary
    coordinator = nodes.coordinator()
    for node in sorted(NODES, key=lambda node: (node == coordinator) == coordinator_is_last):
        restart(nodes, node)
        yield
    assert error_of(lambda: share_one(nodes)) == KafkaError.UNSUPPORTED_VERSION
    nodes.ask("cluster", "upgrade")
    yield


@pytest.mark.parametrize("coordinator_is_last", [False, True])
def test_each_transaction_ends_whole_or_not_at_all_and_no_stage_remains(nodes, phalanx, coordinator_is_last):
    names = ["running", "committing", "aborting", "long", "replaced", "idle"]
    running, committing, aborting, long, replaced, idle = workers = [Worker(nodes, name) for name in names]
    for worker in workers:
        worker.transact()
    for worker in [committing, aborting, long, replaced]:
        worker.begin()
    assert len(stages(nodes)) == len(workers)
    stop = threading.Event()

    def run():
        while not stop.wait(PAUSE_S):
            running.transact(commits=running.number % 3 != 0)

    with ThreadPoolExecutor(1) as pool:
        background = pool.submit(run)
        try:
            for _ in upgrade_in_steps(nodes, phalanx, coordinator_is_last):
                number = running.number
                wait_until("the running worker goes on", lambda: running.number > number + 3 or background.done())
                for worker in [committing, aborting]:
                    worker.end(commits=worker is committing)
                    worker.begin()
        finally:
            stop.set()
            background.result()

    # The next coordinator finds open transactions of both kinds.
    restart(nodes, nodes.coordinator())
    committing.end()
    aborting.end(commits=False)
    long.end()
    replaced.connect(nodes)
    wait_until("no stage remains", lambda: not stages(nodes))
    for worker in workers:
        worker.transact()
        assert worker.last_offset > 0
    check_partitions(nodes, workers)
    assert stages(nodes) == []
    share_one(nodes)


def test_a_transaction_that_is_open_in_an_old_backup_leaves_nothing(nodes, phalanx):
    unfinished, _ = workers = [Worker(nodes, name) for name in ["unfinished", "idle"]]
    for worker in workers:
        worker.transact()
    unfinished.begin()
    backup = nodes.directory / "backup.phx"
    nodes.ask("backup", "create", backup)
    with Brokers(phalanx, shards=2) as new:
        new.ask("backup", "restore", backup)
        assert stages(new)
        unfinished.connect(new)
        wait_until("no stage remains", lambda: not stages(new))
        check_partitions(new, workers)
        for worker in workers:
            worker.connect(new)
            worker.transact()
        check_partitions(new, workers)
