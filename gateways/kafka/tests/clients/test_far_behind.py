"""A consumer that is far behind yields to producers, and still gets each record once and in order."""

import threading
from concurrent.futures import ThreadPoolExecutor

from brokers import Brokers
from confluent_kafka import Consumer, Producer, TopicPartition
from phalanx_harness import TIMEOUT_S, wait_until

BODY_BYTES = 15_000
PARTITIONS = 3
RECORDS_PER_PARTITION = 400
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


def read_all_and_count_deferrals(nodes):
    consumer = Consumer(nodes.config | {"group.id": "g", "check.crcs": True})
    consumer.assign([TopicPartition("old", partition, 0) for partition in range(PARTITIONS)])
    next_offsets = [0] * PARTITIONS
    for _ in range(PARTITIONS * RECORDS_PER_PARTITION):
        record = consumer.poll(TIMEOUT_S)
        assert record is not None and not record.error(), next_offsets
        assert record.value() == body(record.partition(), next_offsets[record.partition()]), next_offsets
        next_offsets[record.partition()] += 1
    consumer.close()
    return nodes.metric_sum("phalanx_fetches_deferred_total")


def test_a_consumer_far_behind_is_deferred_beside_a_busy_producer_and_misses_nothing(phalanx):
    with Brokers(phalanx, wal=WAL) as nodes, ThreadPoolExecutor(1) as threads:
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
            wait_until("the consumer is deferred", lambda: read_all_and_count_deferrals(nodes) > 0)
        finally:
            done.set()
        writer.result()
