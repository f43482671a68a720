"""Consumers of librdkafka with both group protocols share one group."""

import contextlib

import pytest
from brokers import Brokers
from calls import only
from confluent_kafka import Consumer
from confluent_kafka.admin import AdminClient
from phalanx_harness import wait_until

PARTITIONS = 4


@pytest.fixture(scope="module")
def nodes(phalanx):
    with Brokers(phalanx, keys="consumer_heartbeat_interval_ms = 1000") as cluster:
        cluster.create("t", partitions=PARTITIONS)
        yield cluster


def member(nodes, group, options):
    consumer = Consumer(nodes.config | {"group.id": group} | options)
    consumer.subscribe(["t"])
    return contextlib.closing(consumer)


def wait_for_shares(nodes, group, kind, *members):
    admin = AdminClient(nodes.config)

    def is_settled():
        for consumer in members:
            error = consumer.poll(0.05)
            assert error is None, error.error()
        shares = [consumer.assignment() for consumer in members]
        owned = [one.partition for share in shares for one in share]
        assert len(owned) == len(set(owned)), "a partition has two owners"
        is_even = all(len(share) == PARTITIONS // len(members) for share in shares)
        return is_even and only(admin.describe_consumer_groups([group])).type.name == kind

    wait_until(f"the members share a group of the type {kind}", is_settled)


@pytest.mark.parametrize("assignor", ["range", "cooperative-sticky"])
def test_a_group_has_the_consumer_protocol_while_one_member_has_it(nodes, assignor):
    options = {"partition.assignment.strategy": assignor, "heartbeat.interval.ms": 200}
    with member(nodes, assignor, options) as classic:
        wait_for_shares(nodes, assignor, "CLASSIC", classic)
        with member(nodes, assignor, {"group.protocol": "consumer"}) as modern:
            wait_for_shares(nodes, assignor, "CONSUMER", classic, modern)
        wait_for_shares(nodes, assignor, "CLASSIC", classic)
