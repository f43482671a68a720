"""A consumer that is far behind can be made to yield to producers, and still gets each record in order."""

import contextlib
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import kafka
import pytest
from brokers import Brokers
from confluent_kafka import Consumer, Producer, TopicPartition
from phalanx_harness import TIMEOUT_S, wait_until

BODY_BYTES = 15_000
PARTITIONS = 3
RECORDS_PER_PARTITION = 400
#: The gateway leaves a throttled partition out for this time.
RETRY_PAUSE_S = 0.2
#: A reader counts as far behind once its records have this age.
FAR_BEHIND_S = 5
#: A node with the throttle would use it within this time under load.
LOAD_S = 5
#: Nearly all records are only on the disk.
WAL = """[wal]
segment_bytes = 4194304
budget_bytes = 20971520
[limits]
request_bytes = 1572864
payload_memory_bytes = 1048576
"""


def body(partition, offset):
    return f"{partition}{offset:09}".encode() * (BODY_BYTES // 10)


def flood(nodes, done):
    producer = Producer(nodes.config | {"enable.idempotence": True})
    while not done.is_set():
        for _ in range(200):
            producer.produce("busy", bytes(BODY_BYTES))
        assert producer.flush(TIMEOUT_S) == 0


def throttled_reads(nodes):
    return nodes.metric_sum("phalanx_fetches_throttled_total")


def read_all(nodes):
    """Returns the number of reads that were throttled meanwhile, and the seconds that it took."""
    began = time.monotonic()
    throttled_before = throttled_reads(nodes)
    consumer = Consumer(nodes.config | {"group.id": "g", "check.crcs": True})
    consumer.assign([TopicPartition("old", partition, 0) for partition in range(PARTITIONS)])
    next_offsets = [0] * PARTITIONS
    for _ in range(PARTITIONS * RECORDS_PER_PARTITION):
        record = consumer.poll(TIMEOUT_S)
        assert record is not None and not record.error(), next_offsets
        assert record.value() == body(record.partition(), next_offsets[record.partition()]), next_offsets
        next_offsets[record.partition()] += 1
    consumer.close()
    return throttled_reads(nodes) - throttled_before, time.monotonic() - began


def read_until_throttled(nodes):
    def attempt():
        throttled, seconds = read_all(nodes)
        return throttled and (throttled, seconds)

    return wait_until("the consumer is throttled", attempt)


@contextlib.contextmanager
def flooded(phalanx, config):
    with Brokers(phalanx, wal=config) as nodes, ThreadPoolExecutor(1) as threads:
        nodes.create("old", partitions=PARTITIONS)
        nodes.create("busy", **{"retention.bytes": str(4 << 20), "segment.bytes": str(1 << 20)})
        producer = Producer(nodes.config | {"enable.idempotence": True})
        for offset in range(RECORDS_PER_PARTITION):
            for partition in range(PARTITIONS):
                producer.produce("old", body(partition, offset), partition=partition)
        assert producer.flush(TIMEOUT_S) == 0

        done = threading.Event()
        writer = threads.submit(flood, nodes, done)
        try:
            yield nodes
        finally:
            done.set()
        writer.result()


@pytest.fixture
def busy_nodes(phalanx):
    with flooded(phalanx, WAL + "throttle_replays = true\n") as nodes:
        yield nodes


def test_no_consumer_is_throttled_by_default(phalanx):
    with flooded(phalanx, WAL) as nodes:
        ends = time.monotonic() + FAR_BEHIND_S + LOAD_S
        while time.monotonic() < ends:
            read_all(nodes)
        assert throttled_reads(nodes) == 0


def test_a_throttled_consumer_misses_nothing_and_its_partitions_are_read_only_after_a_pause(busy_nodes):
    throttled, seconds = read_until_throttled(busy_nodes)
    assert throttled <= PARTITIONS * (seconds / RETRY_PAUSE_S + 1)


def test_a_consumer_of_an_old_format_is_not_throttled(busy_nodes):
    read_until_throttled(busy_nodes)
    throttled_before = throttled_reads(busy_nodes)
    options = {"bootstrap_servers": busy_nodes.servers.split(","), "api_version": (0, 10, 0)}
    with kafka.KafkaConsumer(**options, consumer_timeout_ms=1000 * TIMEOUT_S) as consumer:
        consumer.assign([kafka.TopicPartition("old", partition) for partition in range(PARTITIONS)])
        consumer.seek_to_beginning()
        for _ in range(PARTITIONS * RECORDS_PER_PARTITION):
            record = next(consumer)
            assert record.value == body(record.partition, record.offset)
    assert throttled_reads(busy_nodes) == throttled_before
