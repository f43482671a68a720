#!/usr/bin/env python3
"""Real clients of Kafka use each feature once on three real nodes: `features.py BINARY`."""

import subprocess
import sys
from pathlib import Path

import kafka
from brokers import Brokers
from confluent_kafka import Consumer, ConsumerGroupTopicPartitions, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewPartitions,
    NewTopic,
    OffsetSpec,
)
from phalanx_harness import NODES, TIMEOUT_S, wait_until


def only(futures):
    (future,) = futures.values()
    return future.result()


def refusal(call):
    try:
        call()
    except KafkaException as error:
        return error.args[0].code()
    raise AssertionError("it was not refused")


def produce(config, topic, records):
    """`records` has the arguments of each `produce`. Returns their offsets."""
    producer, outcomes = Producer(config), []
    for record in records:
        producer.produce(topic, **record, on_delivery=lambda error, sent: outcomes.append(error or sent.offset()))
    assert producer.flush(TIMEOUT_S) == 0
    for outcome in outcomes:
        if isinstance(outcome, KafkaError):
            raise KafkaException(outcome)
    return outcomes


def consume(config, topic, count):
    consumer = Consumer({"group.id": "reader", "enable.auto.commit": False, **config})
    consumer.assign([TopicPartition(topic, 0, -2)])
    records = consumer.consume(count, TIMEOUT_S)
    consumer.close()
    return records


def records_stay_as_they_were_in_every_codec_and_stored_form(nodes):
    odd = [
        {"key": b"k", "value": b"v" * 500, "timestamp": 1000, "headers": [("b", b"1"), ("a", None), ("b", b"")]},
        {"key": b"", "value": b"", "timestamp": 3000, "headers": None},
        {"key": b"k" * 2000, "value": None, "timestamp": 2000, "headers": [("a", b"1")]},
    ]
    codecs = ["none", "gzip", "snappy", "lz4", "zstd"]
    forms = {"whole": {}, "messages": {"phalanx.messages": "true"}, "compacted": {"cleanup.policy": "compact"}}
    for topic, config in forms.items():
        nodes.create(topic, **config)
        offsets = [offset for c in codecs for offset in produce({**nodes.config, "compression.type": c}, topic, odd)]
        assert offsets == list(range(15)), offsets
        read = [
            {"key": one.key(), "value": one.value(), "timestamp": one.timestamp()[1], "headers": one.headers()}
            for one in consume(nodes.config, topic, 15)
        ]
        assert read == odd * len(codecs), (topic, read)
        admin, position = AdminClient(nodes.config), TopicPartition(topic, 0)
        for spec, offset in [(OffsetSpec.for_timestamp(1500), 1), (OffsetSpec.max_timestamp(), 1)]:
            assert only(admin.list_offsets({position: spec})).offset == offset, topic


def topics_are_created_changed_trimmed_and_deleted(nodes):
    admin, resource = AdminClient(nodes.config), ConfigResource("topic", "orders")
    only(admin.create_topics([NewTopic("orders", 2, 3, config={"retention.ms": "60000"})]))
    assert refusal(lambda: only(admin.create_topics([NewTopic("orders", 1)]))) == KafkaError.TOPIC_ALREADY_EXISTS
    only(admin.create_partitions([NewPartitions("orders", 4)]))
    metadata = admin.list_topics(timeout=TIMEOUT_S)
    assert len(metadata.topics["orders"].partitions) == 4 and sorted(metadata.brokers) == [1, 2, 3]
    change = ConfigEntry("max.message.bytes", "2000", incremental_operation=AlterConfigOpType.SET)
    only(admin.incremental_alter_configs([ConfigResource("topic", "orders", incremental_configs=[change])]))
    configs = only(admin.describe_configs([resource]))
    assert (configs["retention.ms"].value, configs["max.message.bytes"].value) == ("60000", "2000")
    assert only(admin.describe_configs([ConfigResource("broker", "2")]))["broker.id"].value == "2"
    assert refusal(lambda: produce(nodes.config, "orders", [{"value": b"x" * 3000}])) == KafkaError.MSG_SIZE_TOO_LARGE
    produce(nodes.config, "orders", [{"value": str(number), "partition": 0} for number in range(10)])
    assert only(admin.delete_records([TopicPartition("orders", 0, 7)])).low_watermark == 7
    assert [record.value() for record in consume(nodes.config, "orders", 3)] == [b"7", b"8", b"9"]
    only(admin.delete_topics(["orders"]))
    other = kafka.KafkaAdminClient(bootstrap_servers=nodes.servers.split(","))
    assert "orders" not in other.list_topics()
    other.close()
    assert produce(nodes.config, "orders", [{"value": "created on demand"}]) == [0]


def a_group_rebalances_and_goes_on_at_its_commits(nodes):
    cooperative = {"partition.assignment.strategy": "cooperative-sticky", "heartbeat.interval.ms": 200}
    check_group(nodes, "classic", cooperative)
    check_group(nodes, "consumer", {})


def check_group(nodes, protocol, options):
    topic = f"jobs-{protocol}"
    nodes.create(topic, partitions=4)
    config = nodes.config | options | {"group.id": "crew", "group.protocol": protocol, "auto.offset.reset": "earliest"}
    members, seen = [Consumer(config), Consumer(config)], []

    def poll_until(what, condition):
        def poll():
            seen.extend(int(record.value()) for member in members for record in member.consume(100, 0.05))
            return condition()

        wait_until(what, poll)

    def feed(numbers):
        produce(nodes.config, topic, [{"value": str(number), "partition": number % 4} for number in numbers])

    for member in members:
        member.subscribe([topic])
    poll_until("both have partitions", lambda: [len(member.assignment()) for member in members] == [2, 2])
    feed(range(40))
    poll_until("all are read", lambda: len(seen) >= 40)
    admin = AdminClient(nodes.config)
    group = only(admin.describe_consumer_groups(["crew"]))
    assert (group.type.name, len(group.members)) == (protocol.upper(), 2)
    assert [len(member.assignment.topic_partitions) for member in group.members] == [2, 2]
    assert refusal(lambda: only(admin.delete_consumer_groups(["crew"]))) == KafkaError.NON_EMPTY_GROUP
    members.pop().close()
    feed(range(40, 80))
    poll_until("the other has read the rest", lambda: len(seen) >= 80)
    members.pop().close()
    assert sorted(seen) == list(range(80)), seen
    offsets = only(admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions("crew")])).topic_partitions
    assert [position.offset for position in offsets] == [20] * 4
    assert "crew" in [group.group_id for group in admin.list_consumer_groups().result().valid]
    only(admin.delete_consumer_groups(["crew"]))


def other_programs_share_topics_with_kafka_clients(nodes):
    nodes.ask("topic", "create", "native", "--retain", "1h")
    nodes.ask("send", "native", "from phalanx", "-g", "key")
    produce(nodes.config, "native", [{"value": "from kafka"}])
    read = [(record.key(), record.value()) for record in consume(nodes.config, "native", 2)]
    assert read == [(b"key", b"from phalanx"), (None, b"from kafka")], read
    listing = subprocess.check_output(["kcat", "-b", nodes.servers, "-L"], text=True, timeout=TIMEOUT_S)
    assert 'topic "native" with 1 partitions' in listing and "~" not in listing, listing


def each_listener_tells_only_its_own_addresses(nodes):
    for topic, ports in [("inside", nodes.gateway_ports), ("outside", nodes.external_ports)]:
        config = nodes.config | {"bootstrap.servers": f"127.0.0.1:{ports[2]}"}
        admin = AdminClient(config)
        assert {node: broker.port for node, broker in admin.list_topics(timeout=TIMEOUT_S).brokers.items()} == ports
        assert only(admin.describe_consumer_groups(["any"])).coordinator.port in ports.values()
        assert produce(config, topic, [{"value": "here"}]) == [0]


def clients_with_only_the_oldest_or_the_newest_versions_work(nodes):
    subprocess.run(
        ["node", Path(__file__).with_name("with_platformatic.js"), nodes.servers], check=True, timeout=TIMEOUT_S
    )
    for offset, (release, time_ms) in enumerate([((0, 8, 2), None), ((0, 10, 0), 1000)]):
        options = {"bootstrap_servers": nodes.servers.split(","), "api_version": release}
        with kafka.KafkaProducer(**options, compression_type="gzip", enable_idempotence=False) as producer:
            assert producer.send("old", b"v" * 500, key=b"k", timestamp_ms=time_ms).get(TIMEOUT_S).offset == offset
        with kafka.KafkaConsumer(**options, consumer_timeout_ms=1000 * TIMEOUT_S) as consumer:
            consumer.assign([position := kafka.TopicPartition("old", 0)])
            consumer.seek(position, offset)
            record = next(consumer)
        assert (record.offset, record.key, record.value, record.timestamp) == (offset, b"k", b"v" * 500, time_ms)


def a_commit_leaves_nothing_in_the_audit_log(nodes):
    def line_count():
        return sum(nodes.log(node).read_text().count("/phalanx.v1.Logs/") for node in NODES)

    before = line_count()
    assert before > 0, "an earlier check has deleted records"
    producer = Producer(nodes.config | {"transactional.id": "quiet"})
    producer.init_transactions(TIMEOUT_S)
    for end in [producer.abort_transaction, producer.commit_transaction]:
        producer.begin_transaction()
        producer.produce("inside", "quiet")
        producer.flush(TIMEOUT_S)
        end(TIMEOUT_S)
    assert line_count() == before


def main(binary):
    with Brokers(binary, shards=2, keys="consumer_heartbeat_interval_ms = 1000") as nodes:
        for check in [
            records_stay_as_they_were_in_every_codec_and_stored_form,
            topics_are_created_changed_trimmed_and_deleted,
            a_group_rebalances_and_goes_on_at_its_commits,
            other_programs_share_topics_with_kafka_clients,
            each_listener_tells_only_its_own_addresses,
            clients_with_only_the_oldest_or_the_newest_versions_work,
            a_commit_leaves_nothing_in_the_audit_log,
        ]:
            check(nodes)
            print("ok:", check.__name__.replace("_", " "))


if __name__ == "__main__":
    main(sys.argv[1])
