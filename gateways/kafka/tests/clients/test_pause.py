"""A group goes on without a rebalance while the coordinator's node is frozen, and after it."""

import os
import signal

import pytest
from brokers import Brokers
from calls import produce
from confluent_kafka import Consumer, TopicPartition
from phalanx_harness import NODES, TIMEOUT_S, wait_until

#: Longer than the test waits, so that none of the client's own timeouts can help it.
PATIENT = {"session.timeout.ms": 300_000, "socket.timeout.ms": 300_000}
PARTITIONS = 6


@pytest.fixture
def nodes(phalanx):
    with Brokers(phalanx, shards=3) as cluster:
        yield cluster


@pytest.mark.slow
def test_a_group_outlasts_a_frozen_coordinator_without_a_rebalance(nodes):
    def consume_one(value):
        produce(nodes.config, "t", [{"value": value, "partition": 0}])
        assert consumer.poll(TIMEOUT_S).value() == value
        consumer.commit(asynchronous=False)

    def takeover_count():
        return sum(nodes.log(node).read_text().count("this node coordinates") for node in NODES)

    nodes.create("t", partitions=PARTITIONS)
    assignments = []
    commits = []
    options = {"group.id": "g", "enable.auto.commit": False, "auto.offset.reset": "earliest"}
    consumer = Consumer(nodes.config | PATIENT | options | {"on_commit": lambda error, _: commits.append(error)})
    consumer.subscribe(["t"], on_assign=lambda _, partitions: assignments.append(partitions))
    consume_one(b"before")
    frozen = nodes.coordinator()
    leaders = {partition.leader for partition in consumer.list_topics("t").topics["t"].partitions.values()}
    assert leaders != {frozen}, "the consumer must also fetch from another node"
    consumer.poll(0)
    commits.clear()
    os.kill(nodes.pid(frozen), signal.SIGSTOP)
    # Until a thread has taken the signal, the others run on, and could answer the commit.
    os.waitid(os.P_PID, nodes.pid(frozen), os.WSTOPPED)
    try:
        consumer.commit(offsets=[TopicPartition("t", 0, 1)])
        wait_until("the next coordinator has answered", lambda: consumer.poll(0.1) is None and commits)
        assert commits == [None], commits
        before = takeover_count()
        assert before > 1, "no other node has taken over"
    finally:
        os.kill(nodes.pid(frozen), signal.SIGCONT)
    wait_until("the node is back", lambda: frozen in consumer.list_topics(timeout=TIMEOUT_S).brokers)
    wait_until("it has stepped down", lambda: nodes.metric(frozen, "phalanx_kafka_coordinator") == 0)
    consume_one(b"after")
    consumer.close()
    assert len(assignments) == 1, "the group has rebalanced"
    assert takeover_count() == before, "the node has fenced its successor"
