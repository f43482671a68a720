"""A standby that is further behind on one shard than on another still has each Kafka transaction whole, or not at all.

Each shard has one replica, so the death of a node withholds exactly one shard from the standby.
"""

import json
import time
from contextlib import closing

import pytest
from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from phalanx_harness import TIMEOUT_S, Cluster, wait_until

TOPICS = {"journal": "~gateway.kafka.coordinator", "partition": "out~0"}
#: A binding copies the partition to this queue.
COPIES = "copies"
OPTIONS = {"shards": 3, "gateway": "kafka"}
#: How long the standby may take what it can get. It reports no progress while a shard is withheld, and the outcome must
#: be the same wherever it has got to.
COPY_S = 2


def settings_of(cluster):
    return {"bootstrap.servers": ",".join(cluster.gateway_addresses.values()), "log_level": 0}


def open_consumer(cluster):
    return closing(Consumer(settings_of(cluster) | {"group.id": "stage", "isolation.level": "read_committed"}))


def start_producer(cluster):
    producer = Producer(settings_of(cluster) | {"transactional.id": "stage"})
    producer.init_transactions(TIMEOUT_S)
    return producer


def copies(cluster):
    return [json.loads(line)["body"] for line in cluster.run("queue", "peek", COPIES).stdout.splitlines()]


def process(cluster, producer, number):
    """One step of an exactly-once stage: its output and its progress are one transaction."""
    producer.begin_transaction()
    producer.produce("out", str(number), partition=0)
    with open_consumer(cluster) as consumer:
        progress = [TopicPartition("out", 0, number)]
        producer.send_offsets_to_transaction(progress, consumer.consumer_group_metadata(), TIMEOUT_S)
    producer.commit_transaction(TIMEOUT_S)
    wait_until("the binding has copied the record", lambda: str(number) in copies(cluster))


def resume(cluster, last):
    """Starts the stage again from its committed offset. Returns all that its readers then get."""
    producer = start_producer(cluster)
    values = []
    with open_consumer(cluster) as consumer:
        (progress,) = consumer.committed([TopicPartition("out", 0)], TIMEOUT_S)
        for number in range(progress.offset + 1, last + 1):
            process(cluster, producer, number)
        consumer.assign([TopicPartition("out", 0, OFFSET_BEGINNING)])

        def has_read_all():
            values.extend(record.value().decode() for record in consumer.consume(10, 0.2))
            return str(last) in values

        wait_until("the last record is read", has_read_all)
    return values


@pytest.fixture
def first(phalanx):
    """A cluster that has the journal, the partition and the binding's target on three nodes."""
    with Cluster(phalanx, cluster_config="replicas = 1\nauto_balance = false", **OPTIONS) as cluster:
        admin = AdminClient(settings_of(cluster))
        admin.create_topics([NewTopic("out", 1)])["out"].result(TIMEOUT_S)
        cluster.ask("queue", "create", COPIES)
        cluster.ask("binding", "create", TOPICS["partition"], "all", "--to", COPIES)
        process(cluster, start_producer(cluster), 1)
        for shard, name in enumerate([*TOPICS.values(), COPIES], start=1):
            cluster.ask("cluster", "move-queue", name, str(shard))
        yield cluster


@pytest.fixture
def standby(phalanx, first):
    """It has copied everything, and is stopped."""
    sources = ",".join(f"{first.host(node)}:{port}" for node, port in first.peer_ports.items())
    began = time.monotonic()
    with Cluster(phalanx, nodes=(1,), cluster_config=f"standby_of = '{sources}'", **OPTIONS) as cluster:
        lag = f'phalanx_standby_lag_seconds{{standby="{cluster.host(1)}:{cluster.peer_ports[1]}"}}'
        wait_until("the standby has all", lambda: cluster.metric(1, lag) < time.monotonic() - began)
        cluster.stop(1)
        yield cluster


@pytest.mark.parametrize("behind", TOPICS)
def test_a_promotion_keeps_output_and_offsets_of_a_kafka_transaction_together(first, standby, behind):
    hosts = {role: first.ask("topic", "info", name)["leader_node"] for role, name in TOPICS.items()}
    assert {*hosts.values(), first.leader(COPIES)} == set(first.nodes)
    process(first, start_producer(first), 2)
    first.kill(hosts[behind])
    standby.restart(1)
    time.sleep(COPY_S)
    for node in filter(first.is_running, first.nodes):
        first.kill(node)
    standby.ask("cluster", "promote", "--force", "--stop-first-region")
    standby.wait_ready()
    assert resume(standby, 3) == ["1", "2", "3"]
    assert copies(standby) == ["1", "2", "3"]
