"""Large batches stay where the log has written them, on the leader and on the followers."""

from brokers import Brokers
from confluent_kafka import Consumer, Producer, TopicPartition
from phalanx_harness import NODES, TIMEOUT_S, wait_until

BODY_BYTES = 15_000
#: Together, the two topics take the log through all its segments.
RECORDS = 2_000
WAL = """[wal]
segment_bytes = 4194304
budget_bytes = 20971520
[limits]
request_bytes = 1572864
"""
BATCH_BYTES = {"small": 16_384, "large": 262_144}
COUNTER = "phalanx_checkpoint_adopted_bytes_total"


def body(number):
    return f"{number:010}".encode() * (BODY_BYTES // 10)


def produce(nodes, topic):
    nodes.create(topic)
    due = {node: nodes.metric(node, COUNTER) + RECORDS * BODY_BYTES / 2 for node in NODES}
    producer = Producer(nodes.config | {"enable.idempotence": True, "batch.size": BATCH_BYTES[topic]})
    for number in range(RECORDS):
        producer.produce(topic, body(number), partition=0)
    assert producer.flush(TIMEOUT_S) == 0
    wait_until("each node has adopted most", lambda: all(nodes.metric(node, COUNTER) > due[node] for node in NODES))


def test_each_replica_writes_batches_once_and_has_them_after_a_kill(phalanx):
    with Brokers(phalanx, wal=WAL) as nodes:
        for topic in BATCH_BYTES:
            produce(nodes, topic)
        for node in NODES:
            nodes.kill(node)
        for node in NODES:
            nodes.start(node)
        nodes.wait_ready()
        for topic in BATCH_BYTES:
            consumer = Consumer(nodes.config | {"group.id": "g", "check.crcs": True})
            consumer.assign([TopicPartition(topic, 0, 0)])
            for number in range(RECORDS):
                record = consumer.poll(TIMEOUT_S)
                assert record is not None and record.value() == body(number), f"{topic}: record {number}"
            consumer.close()
        report = nodes.ask("cluster", "scrub", "--start", "--wait")
        assert not any(row["found"] for row in report["nodes"]), report
