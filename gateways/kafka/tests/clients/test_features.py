"""Real clients of Kafka use each feature once on three real nodes."""

import subprocess
from pathlib import Path

import kafka
import pytest
from brokers import Brokers
from calls import consume, error_of, only, produce
from confluent_kafka import Consumer, ConsumerGroupTopicPartitions, KafkaError, Producer, TopicPartition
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

ODD_RECORDS = [
    {"key": b"k", "value": b"v" * 500, "timestamp": 1000, "headers": [("b", b"1"), ("a", None), ("b", b"")]},
    {"key": b"", "value": b"", "timestamp": 3000, "headers": None},
    {"key": b"k" * 2000, "value": None, "timestamp": 2000, "headers": [("a", b"1")]},
]
CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
#: The configs of a topic for each form in which it can store records.
FORMS = {"whole": {}, "messages": {"phalanx.messages": "true"}, "compacted": {"cleanup.policy": "compact"}}
#: What a member of each group protocol is given.
PROTOCOLS = {
    "classic": {"partition.assignment.strategy": "cooperative-sticky", "heartbeat.interval.ms": 200},
    "consumer": {},
}


@pytest.fixture(scope="module")
def nodes(phalanx):
    with Brokers(phalanx, shards=2, keys="consumer_heartbeat_interval_ms = 1000") as cluster:
        yield cluster


@pytest.fixture
def admin(nodes):
    return AdminClient(nodes.config)


@pytest.fixture(scope="module", params=FORMS)
def odd_topic(nodes, request):
    """A topic of each stored form, with the odd records in each codec."""
    topic, offsets = request.param, []
    nodes.create(topic, **FORMS[topic])
    for codec in CODECS:
        offsets += produce(nodes.config | {"compression.type": codec}, topic, ODD_RECORDS)
    assert offsets == list(range(15))
    return topic


def test_records_stay_as_they_were_in_every_codec(nodes, odd_topic):
    read = [
        {"key": one.key(), "value": one.value(), "timestamp": one.timestamp()[1], "headers": one.headers()}
        for one in consume(nodes.config, odd_topic, 15)
    ]
    assert read == ODD_RECORDS * len(CODECS)


def test_offsets_are_found_by_time(nodes, admin, odd_topic):
    for spec in [OffsetSpec.for_timestamp(1500), OffsetSpec.max_timestamp()]:
        assert only(admin.list_offsets({TopicPartition(odd_topic, 0): spec})).offset == 1


def test_a_topic_cannot_be_created_twice(nodes, admin):
    nodes.create("twice", partitions=2)
    again = admin.create_topics([NewTopic("twice", 1)])
    assert error_of(lambda: only(again)) == KafkaError.TOPIC_ALREADY_EXISTS


def test_each_node_is_a_broker(nodes, admin):
    nodes.create("any")
    assert sorted(admin.list_topics(timeout=TIMEOUT_S).brokers) == [1, 2, 3]
    assert only(admin.describe_configs([ConfigResource("broker", "2")]))["broker.id"].value == "2"


def test_a_topic_is_grown_changed_trimmed_and_deleted(nodes, admin):
    only(admin.create_topics([NewTopic("orders", 2, 3, config={"retention.ms": "60000"})]))
    only(admin.create_partitions([NewPartitions("orders", 4)]))
    assert len(admin.list_topics(timeout=TIMEOUT_S).topics["orders"].partitions) == 4

    change = ConfigEntry("max.message.bytes", "2000", incremental_operation=AlterConfigOpType.SET)
    only(admin.incremental_alter_configs([ConfigResource("topic", "orders", incremental_configs=[change])]))
    configs = only(admin.describe_configs([ConfigResource("topic", "orders")]))
    assert (configs["retention.ms"].value, configs["max.message.bytes"].value) == ("60000", "2000")
    large = [{"value": b"x" * 3000}]
    assert error_of(lambda: produce(nodes.config, "orders", large)) == KafkaError.MSG_SIZE_TOO_LARGE

    produce(nodes.config, "orders", [{"value": str(number), "partition": 0} for number in range(10)])
    assert only(admin.delete_records([TopicPartition("orders", 0, 7)])).low_watermark == 7
    assert [record.value() for record in consume(nodes.config, "orders", 3)] == [b"7", b"8", b"9"]

    only(admin.delete_topics(["orders"]))
    other = kafka.KafkaAdminClient(bootstrap_servers=nodes.servers.split(","))
    assert "orders" not in other.list_topics()
    other.close()
    assert produce(nodes.config, "orders", [{"value": "created on demand"}]) == [0]


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_a_group_rebalances_and_goes_on_at_its_commits(nodes, admin, protocol):
    topic = f"jobs-{protocol}"
    nodes.create(topic, partitions=4)
    group_options = {"group.id": "crew", "group.protocol": protocol, "auto.offset.reset": "earliest"}
    config = nodes.config | PROTOCOLS[protocol] | group_options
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
    group = only(admin.describe_consumer_groups(["crew"]))
    assert (group.type.name, len(group.members)) == (protocol.upper(), 2)
    assert [len(member.assignment.topic_partitions) for member in group.members] == [2, 2]
    assert error_of(lambda: only(admin.delete_consumer_groups(["crew"]))) == KafkaError.NON_EMPTY_GROUP
    members.pop().close()
    feed(range(40, 80))
    poll_until("the other has read the rest", lambda: len(seen) >= 80)
    members.pop().close()
    assert sorted(seen) == list(range(80))
    offsets = only(admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions("crew")])).topic_partitions
    assert [position.offset for position in offsets] == [20] * 4
    assert "crew" in [group.group_id for group in admin.list_consumer_groups().result().valid]
    only(admin.delete_consumer_groups(["crew"]))


@pytest.mark.usefixtures("kcat")
def test_other_programs_share_topics_with_kafka_clients(nodes):
    nodes.ask("topic", "create", "native", "--retain", "1h")
    nodes.ask("send", "native", "from phalanx", "-g", "key")
    produce(nodes.config, "native", [{"value": "from kafka"}])
    read = [(record.key(), record.value()) for record in consume(nodes.config, "native", 2)]
    assert read == [(b"key", b"from phalanx"), (None, b"from kafka")]
    # Its partitions have a `~` in their names, which Kafka's clients must not see.
    nodes.create("partitioned", partitions=2)
    listing = subprocess.check_output(["kcat", "-b", nodes.servers, "-L"], text=True, timeout=TIMEOUT_S)
    assert 'topic "native" with 1 partitions' in listing and "~" not in listing, listing


@pytest.mark.parametrize("listener", ["inside", "outside"])
def test_each_listener_tells_only_its_own_addresses(nodes, listener):
    ports = nodes.gateway_ports if listener == "inside" else nodes.external_ports
    config = nodes.config | {"bootstrap.servers": f"127.0.0.1:{ports[2]}"}
    admin = AdminClient(config)
    brokers = admin.list_topics(timeout=TIMEOUT_S).brokers
    assert {node: broker.port for node, broker in brokers.items()} == ports
    assert only(admin.describe_consumer_groups(["any"])).coordinator.port in ports.values()
    assert produce(config, listener, [{"value": "here"}]) == [0]


@pytest.mark.usefixtures("node_packages")
def test_a_client_with_only_the_newest_versions_works(nodes):
    program = Path(__file__).with_name("with_platformatic.js")
    subprocess.run(["node", program, nodes.servers], check=True, timeout=TIMEOUT_S)


def test_clients_with_the_old_record_formats_work(nodes):
    for offset, (release, time_ms) in enumerate([((0, 8, 2), None), ((0, 10, 0), 1000)]):
        options = {"bootstrap_servers": nodes.servers.split(","), "api_version": release}
        with kafka.KafkaProducer(**options, compression_type="gzip", enable_idempotence=False) as producer:
            sent = producer.send("old", b"v" * 500, key=b"k", timestamp_ms=time_ms)
            assert sent.get(TIMEOUT_S).offset == offset
        with kafka.KafkaConsumer(**options, consumer_timeout_ms=1000 * TIMEOUT_S) as consumer:
            consumer.assign([position := kafka.TopicPartition("old", 0)])
            consumer.seek(position, offset)
            read = next(consumer)
        assert (read.offset, read.key, read.value, read.timestamp) == (offset, b"k", b"v" * 500, time_ms)


def test_a_commit_leaves_nothing_in_the_audit_log(nodes, admin):
    def line_count():
        return sum(nodes.log(node).read_text().count("/phalanx.v1.Logs/") for node in NODES)

    # This shows that the count would notice such a line.
    produce(nodes.config, "audited", [{"value": "deleted"}])
    earlier = line_count()
    only(admin.delete_records([TopicPartition("audited", 0, 1)]))
    wait_until("the deletion of records is audited", lambda: line_count() > earlier)

    before = line_count()
    producer = Producer(nodes.config | {"transactional.id": "quiet"})
    producer.init_transactions(TIMEOUT_S)
    for end in [producer.abort_transaction, producer.commit_transaction]:
        producer.begin_transaction()
        producer.produce("audited", "quiet")
        producer.flush(TIMEOUT_S)
        end(TIMEOUT_S)
    assert line_count() == before
