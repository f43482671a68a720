"""The shortest use of three real nodes by confluent-kafka. The gate runs it for every change."""

from brokers import Brokers
from calls import produce
from confluent_kafka import Consumer, TopicPartition
from phalanx_harness import TIMEOUT_S

VALUES = [b"a", b"b", b"c"]


def test_a_group_consumes_and_commits_what_was_produced(phalanx):
    with Brokers(phalanx) as nodes:
        nodes.create("orders")
        assert produce(nodes.config, "orders", [{"value": value} for value in VALUES]) == [0, 1, 2]
        options = {"group.id": "billing", "auto.offset.reset": "earliest", "enable.auto.commit": False}
        with Consumer(nodes.config | options) as member:
            member.subscribe(["orders"])
            assert [record.value() for record in member.consume(len(VALUES), TIMEOUT_S)] == VALUES
            member.commit(asynchronous=False)
            [committed] = member.committed([TopicPartition("orders", 0)], TIMEOUT_S)
        assert committed.offset == len(VALUES)
