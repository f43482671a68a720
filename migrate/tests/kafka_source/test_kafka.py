"""Topics and records, from Apache Kafka."""

import contextlib
import sqlite3
import time

import pytest
from confluent_kafka import KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource, NewPartitions
from kafka_side import Side
from phalanx_harness import Cluster, wait_until
from support import BINARY

from phalanx_migrate.journal import Journal
from phalanx_migrate.kafka import cluster, topics
from phalanx_migrate.kafka.cluster import result
from phalanx_migrate.kafka.offsets import SCHEMA, OffsetMap
from phalanx_migrate.kafka.wire import admin, batches, partitions
from phalanx_migrate.kafka.wire.batches import Record
from phalanx_migrate.model import MigrationError

#: Enough for several batches, between which the kills come.
SHORT_MESSAGE_COUNT = 60_000
UNSENT = "kafka.writer:Writer _send"
STORED = "kafka.offsets:OffsetMap settle"
DAY_MS = 24 * 3600 * 1000


def now_ms():
    return int(time.time() * 1000)


def append(side, topic, records):
    """Writes what Java's producer can, and librdkafka cannot."""
    batch = batches.encode(records, "none", partitions.new_producer(side.wire), 0)
    assert partitions.append(side.wire, {(topic, 0): batch}) == {(topic, 0): 0}


def test_two_kills_under_load_lose_and_repeat_nothing(old, new, migration, message_count):
    old.create("load", 4)
    count = max(message_count, SHORT_MESSAGE_COUNT)

    def send(numbers):
        old.send("load", ({"value": str(number), "partition": number % 4} for number in numbers))

    [row] = migration("load").run_under_load(send, count, [STORED, UNSENT])["topics"]
    for partition in range(4):
        assert [int(record[0]) for record in new.read("load", partition)] == list(range(partition, count, 4))
    assert row["equal"] == count
    print(row)


def test_records_settings_and_positions_arrive(old, new, migration):
    settings = {"cleanup.policy": "compact,delete", "message.timestamp.type": "LogAppendTime"}
    old.create("stock", settings=settings)
    headers = [("a", b"1"), ("a", None), ("", b"\xff")]
    values = [b"gone", b"gone", b"read", None, b"", b"x" * 900_000]
    old.send("stock", ({"key": str(key), "value": one, "headers": headers} for key, one in enumerate(values)))
    result(old.admin.delete_records([TopicPartition("stock", 0, 2)]))
    producer = Producer(old.config | {"transactional.id": "shop"})
    producer.init_transactions()
    for end in [producer.abort_transaction, producer.commit_transaction]:
        producer.begin_transaction()
        producer.produce("stock", end.__name__, end.__name__)
        producer.flush()
        end()
    wait_until("it is committed", lambda: len(old.read("stock", isolation="read_committed")) == 5)
    positions = {"before": 1, "middle": 3, "aborted": 6, "marker": 9, "end": 10}
    for group, offset in positions.items():
        old.commit(group, "stock", offset)

    migration("stock").run("--yes")
    assert len(new.read("stock")) == 5
    for group in positions:
        assert new.read("stock", group=group) == old.read("stock", group=group, isolation="read_committed")
    found = result(new.admin.describe_configs([ConfigResource("topic", "stock")]))
    assert {key: found[key].value for key in settings} == settings

    new.commit("middle", "stock", 5)
    result(new.admin.delete_records([TopicPartition("stock", 0, 1)]))
    assert migration("stock").run("--yes", status=1)["problems"] == [
        "stock: records missing in Phalanx: 1",
        "group before: stock, partition 0: records that it has not read are gone in Phalanx",
    ]
    assert not new.read("stock", group="middle"), "a group that has switched is not set back"


@pytest.mark.parametrize("case", ["late", "released"])
def test_a_pending_batch_is_stored_once(old, new, migration, in_process, tmp_path, monkeypatch, case):
    """The killed run's request arrives during the next run, or the journal is that of an earlier release."""
    old.fill(case, range(10_010))
    migration(case).kill(UNSENT)
    with contextlib.closing(sqlite3.connect(tmp_path / "state/journal.sqlite")) as journal:
        [(batch,)] = journal.execute("SELECT batch FROM pending_batches")
        if case == "released":
            journal.execute("DROP TABLE pending_batches")
    delayed = [{(case, 0): batch}] if case == "late" else []
    send = partitions.append

    def overtaken(client, encoded):
        if delayed:
            assert send(new.wire, delayed.pop()) == {(case, 0): 0}
        return send(client, encoded)

    monkeypatch.setattr(partitions, "append", overtaken)
    in_process("--only", case)
    assert not delayed
    assert [int(record[0]) for record in new.read(case)] == list(range(10_010))


@pytest.mark.slow
def test_the_copy_outlives_a_node_of_phalanx(old, migration):
    old.fill("failover", range(10))
    following = migration("failover")
    with Cluster(BINARY, gateway="kafka") as nodes:
        new = Side({"PLAINTEXT": ",".join(nodes.gateway_addresses.values())})
        with following.started("--yes", "--follow", "--to", new.servers) as process:
            following.wait_until_following(process)
            wait_until("the first records are copied", lambda: new.read("failover"))
            nodes.kill(new.admin.list_topics().topics["failover"].partitions[0].leader)
            old.send("failover", ({"value": str(number)} for number in range(10, 20)))
            wait_until("the rest is copied", lambda: "20 confirmed" in following.log)
            process.terminate()
            following.ended(process, 0)
        assert [int(record[0]) for record in new.read("failover")] == list(range(20))


def test_an_open_transaction_at_the_source_is_named_and_copied_after_its_commit(old, new, migration):
    old.fill("open", [0])
    producer = Producer(old.config | {"transactional.id": "open", "transaction.timeout.ms": 600_000})
    producer.init_transactions()
    producer.begin_transaction()
    producer.produce("open", "1")
    producer.flush()
    old.send("open", [{"value": "2"}])
    [problem] = migration("open").run("--yes", status=1)["problems"]
    assert problem.endswith("a transaction be open): 2")
    producer.commit_transaction()
    wait_until("it is committed", lambda: len(old.read("open", isolation="read_committed")) == 3)
    migration("open").run("--yes")
    assert [int(record[0]) for record in new.read("open")] == [0, 1, 2]


def test_timestamps_arrive_that_the_topic_would_now_refuse_or_librdkafka_replace(old, new, migration):
    old.create("times", settings={topics.AHEAD_MAX: topics.NO_LIMIT, "retention.ms": "-1"})
    times = [now_ms() + DAY_MS, 0, -1, now_ms() * 1000]
    append(old, "times", [Record(0, time_ms, None, b"", []) for time_ms in times])
    entry = ConfigEntry(topics.AHEAD_MAX, None, incremental_operation=AlterConfigOpType.DELETE)
    result(
        old.admin.incremental_alter_configs([ConfigResource("topic", "times", incremental_configs=[entry])])
    )
    wait_until(
        "it has the default", lambda: topics.AHEAD_MAX not in admin.topic_settings(old.wire, "times", [])
    )
    migration("times").run("--yes")
    assert [record[3] for record in new.read("times")] == times
    assert admin.topic_settings(new.wire, "times", [topics.AHEAD_MAX])[topics.AHEAD_MAX] == "3600000"


def test_expired_copies_fail_the_comparison_only_if_a_group_needs_them(old, new, migration):
    # The second record keeps Kafka from deleting the segment.
    old.create("aged", settings={"retention.ms": str(DAY_MS)})
    append(old, "aged", [Record(0, now_ms() - age_ms, None, b"", []) for age_ms in (2 * DAY_MS, 0)])
    migration("aged").run("--yes")
    result(new.admin.delete_records([TopicPartition("aged", 0, 1)]))
    assert migration("aged").run("--yes")["notes"] == ["aged: copies that retention.ms has removed: 1"]
    old.commit("aged", "aged", 0)
    assert "has not read are gone" in migration("aged").run("--yes", status=1)["problems"][0]


@pytest.mark.parametrize("codec", batches.CODECS)
def test_each_codec_is_compared_and_written(old, new, migration, tmp_path, codec):
    # In the second topic the broker compresses, so it has Java's framing.
    names = [f"codec-{codec}", f"codec-{codec}-java"]
    old.create(names[0])
    old.create(names[1], settings={"compression.type": codec.replace("none", "uncompressed")})
    for name, sent_codec in zip(names, [codec, "none"]):
        old.send(name, ({"value": str(number) * 300_000} for number in range(5)), sent_codec)
    (tmp_path / "to").write_text(f"compression.type={codec}")
    report = migration(f"codec-{codec}*").run("--yes", "--to-config", tmp_path / "to")
    assert [row["equal"] for row in report["topics"]] == [5, 5]
    assert new.read(names[0]) == old.read(names[0])


def test_the_comparison_sees_what_librdkafka_hides(old, in_process, monkeypatch):
    old.fill("view-hidden", [0])
    old.create("view-cut")
    append(old, "view-cut", [Record(0, now_ms(), None, b"", [(b"cut\0off", b"")])])
    listed = cluster.Cluster.topics

    def incomplete(side):
        return {name: count for name, count in listed(side).items() if name != "view-hidden"}

    monkeypatch.setattr(cluster.Cluster, "topics", incomplete)
    assert in_process("--only", "view-*", status=1)["problems"] == [
        "view-cut: records that differ from their copies: 1",
        "view-hidden: librdkafka does not list all its partitions",
    ]


def test_new_metadata_of_the_same_offset_arrives(old, new, migration):
    old.fill("noted", [0])
    for metadata in ["first", "sec\0ond"]:
        admin.set_committed_offsets(old.wire, "noted", {("noted", 0): admin.Commit(1, metadata)})
        migration("noted").run("--yes")
        assert admin.commits(new.wire, admin.Group("noted", "classic"))["noted", 0].metadata == metadata


def test_a_fetch_may_end_within_a_batch_but_not_be_damaged():
    record = Record(0, 7, b"key", None, [(b"name", None)])
    batch = batches.encode([record], "none", (1, 0), 0)
    for length in range(len(batch)):
        assert [one.records for one in batches.decode(batch + batch[:length])] == [[record]]
    with pytest.raises(KafkaException, match="CRC"):
        list(batches.decode(batch.replace(b"key", b"kez")))


def test_a_partition_that_is_added_while_following_is_copied(old, new, migration):
    old.create("grown")
    following = migration("grown")
    with following.started("--yes", "--follow") as process:
        following.wait_until_following(process)
        result(old.admin.create_partitions([NewPartitions("grown", 2)]))
        old.wait_for_partitions("grown", 2)
        old.send("grown", [{"value": "late", "partition": 1}])
        process.terminate()
        following.ended(process, 0)
    assert [record[0] for record in new.read("grown", 1)] == [b"late"]


@pytest.mark.slow
def test_a_recreated_topic_is_not_appended_to_the_copy_of_the_former(old, new, migration):
    old.create("again")
    old.send("again", [{"value": "former"}])
    migration("again").run("--yes")
    result(old.admin.delete_topics(["again"]))
    old.wait_for_partitions("again", 0)
    old.create("again")
    old.send("again", [{"value": "1"}, {"value": "2"}])
    assert "recreated" in migration("again").run("--yes", status=1)["problems"][0]
    assert [record[0] for record in new.read("again")] == [b"former"]


@pytest.mark.slow
def test_old_records_never_follow_those_of_a_producer_that_has_switched(old, new, migration):
    old.create("early")
    old.send("early", [{"value": "1"}])
    migration("early").run("--yes")
    old.send("early", [{"value": "2"}])
    new.send("early", [{"value": "3"}])
    assert "another client" in migration("early").run("--yes", status=1)["problems"][0]
    assert [record[0] for record in new.read("early")] == [b"1", b"3"]


@pytest.mark.slow
def test_a_position_in_a_gap_of_compaction_leads_to_the_next_record(old, new, migration):
    old.create(
        "gaps", settings={"cleanup.policy": "compact", "segment.ms": "1", "min.cleanable.dirty.ratio": "0"}
    )
    old.send("gaps", ({"key": key, "value": str(index)} for index, key in enumerate("abbbcb")))
    # Kafka compacts a segment once a later record has closed it.
    old.send("gaps", [{"key": "d", "value": "6", "timestamp": now_ms() + 1000}])
    wait_until("the topic is compacted", lambda: len(old.read("gaps")) == 4)
    old.commit("inside", "gaps", 2)
    migration("gaps").run("--yes")
    assert [record[0] for record in new.read("gaps", group="inside")] == [b"4", b"5", b"6"]


def test_offsets_translate_across_markers_and_a_refused_batch(tmp_path):
    offsets = OffsetMap(Journal(tmp_path, ["kafka"], SCHEMA, is_dry_run=False), ("topic", 0), start=2)
    for batch, target_end in [([2, 3, 6], 3), ([8, 9], 3), ([9], 4)]:
        offsets.intend(batch, b"batch")
        assert offsets.settle(target_end)
    assert list(offsets.pairs()) == [(2, 0), (3, 1), (6, 2), (9, 3)]
    assert [offsets.translate(offset) for offset in range(12)] == [0, 0, 0, 1, 2, 2, 2, 3, 3, 3, 4, 4]


def test_a_journal_serves_one_run_of_one_migration(tmp_path):
    running = Journal(tmp_path, ["kafka", "a"], SCHEMA, is_dry_run=False)
    with pytest.raises(MigrationError, match="already running"):
        Journal(running.directory, ["kafka", "a"], SCHEMA, is_dry_run=False)
    with pytest.raises(MigrationError, match="another source"):
        Journal(running.directory, ["kafka", "b"], SCHEMA, is_dry_run=True)


def test_a_rehearsal_leaves_the_source_as_it_was_and_the_migration_continues_it(old, new, migration):
    old.fill("trial", range(3))
    old.commit("trial", "trial", 1)
    migration("trial").run("--yes", "--rehearse")
    assert new.read("trial") == old.read("trial")
    assert [record[0] for record in old.read("trial", group="trial")] == [b"1", b"2"]
    old.send("trial", [{"value": "3"}])
    migration("trial").run("--yes")
    assert [int(record[0]) for record in new.read("trial")] == list(range(4))
