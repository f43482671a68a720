"""Groups of every type, from Apache Kafka."""

import subprocess
from pathlib import Path

import pytest
from apache_kafka import JAVA
from confluent_kafka import AcknowledgeType, Consumer, ShareConsumer, TopicPartition
from phalanx_harness import TIMEOUT_S, install, wait_until

from phalanx_migrate.kafka import groups, share_state
from phalanx_migrate.kafka.cluster import result
from phalanx_migrate.kafka.wire import admin
from phalanx_migrate.kafka.wire.codec import INT16, INT32
from phalanx_migrate.kafka.wire.messages import Api

JOIN_GROUP = Api(
    "JoinGroup",
    key=11,
    versions=(2, 2),
    request={
        "group_id": str,
        "session_timeout_ms": INT32,
        "rebalance_timeout_ms": INT32,
        "member_id": str,
        "protocol_type": str,
        "protocols": [{"name": str, "metadata": bytes}],
    },
    response={"throttle_time_ms": INT32, "error_code": INT16},
)


def types(report):
    return {row["group"]: row["type"] for row in report["groups"]}


def share(side, group, topic, count, released=()):
    """Receives at least `count` values, and accepts those that are not in `released`."""
    values = []
    with ShareConsumer(side.config | {"group.id": group, "share.acknowledgement.mode": "explicit"}) as member:
        member.subscribe([topic])
        while len(values) < count:
            for record in wait_until("records come", lambda: list(member.poll(0.5))):
                values.append(int(record.value()))
                outcome = AcknowledgeType.RELEASE if values[-1] in released else AcknowledgeType.ACCEPT
                member.acknowledge(record, outcome)
            assert not any(member.commit_sync().values())
    return values


def test_a_streams_application_counts_on_where_it_stopped(old, new, migration, tmp_path):
    java = [*JAVA, "-cp", f"{install.maven('org.apache.kafka:kafka-streams:4.4.0')}/*"]

    def count(side, protocol, last):
        words = [Path(__file__).with_name("Count.java"), side.servers, protocol, tmp_path / protocol, last]
        return int(subprocess.check_output([*java, *words], timeout=TIMEOUT_S))

    old.create("count-in")
    old.send("count-in", ({"key": "k", "value": str(number)} for number in range(10)))
    assert count(old, "streams", "9") == 10
    assert types(migration("count-*").run("--dry-run")) == {"count": "streams"}
    assert types(migration("count-*").run("--yes")) == {"count": "streams"}
    new.send("count-in", [{"key": "k", "value": "10"}])
    assert count(new, "classic", "10") == 11


def test_a_group_of_the_consumer_protocol_keeps_its_offset_and_settings(old, new, migration):
    old.fill("modern", range(3))
    old.configure_group("modern", {"consumer.session.timeout.ms": "50000"})
    options = {"group.protocol": "consumer", "auto.offset.reset": "earliest"}
    consumer = Consumer(old.config | options | {"group.id": "modern"})
    consumer.subscribe(["modern"])
    assert consumer.poll(TIMEOUT_S).value() == b"0"
    consumer.close()
    migration("modern").run("--dry-run")
    assert admin.group_settings(new.wire, "modern") == {}
    assert types(migration("modern").run("--yes")) == {"modern": "consumer"}
    assert [record[0] for record in new.read("modern", group="modern")] == [b"1", b"2"]
    assert admin.group_settings(new.wire, "modern") == {"consumer.session.timeout.ms": "50000"}


def test_a_share_group_continues_at_its_start_offset_and_is_never_set_back(old, new, migration):
    old.fill("jobs", range(5))
    result(old.admin.delete_records([TopicPartition("jobs", 0, 2)]))
    old.configure_group("workers", {"share.auto.offset.reset": "earliest"})
    assert share(old, "workers", "jobs", 3) == [2, 3, 4]
    old.send("jobs", [{"value": "5"}, {"value": "6"}])
    assert types(migration("jobs").run("--yes")) == {"workers": "share"}
    assert share(new, "workers", "jobs", 2) == [5, 6]
    old.send("jobs", [{"value": "7"}])
    migration("jobs").run("--yes")
    assert share(new, "workers", "jobs", 1) == [7]


def test_without_the_coordinators_log_a_share_group_must_have_no_lag(old, in_process, monkeypatch):
    monkeypatch.setattr(share_state, "LOG", "unreadable")
    old.fill("drained", range(3))
    old.configure_group("drained", {"share.auto.offset.reset": "earliest"})
    share(old, "drained", "drained", 3)
    assert in_process("--only", "drained")["groups"][0]["unread_at_source"] == 0
    old.send("drained", [{"value": "3"}])
    [problem] = in_process("--only", "drained", status=1)["problems"]
    assert problem.endswith("are delivered again: up to 3")


def test_what_a_share_group_has_finished_out_of_order_is_named(old, migration):
    old.fill("holes", range(4))
    old.configure_group("holes", {"share.auto.offset.reset": "earliest"})
    share(old, "holes", "holes", 4, released=[1])
    [problem] = migration("holes").run("--yes", status=1)["problems"]
    assert problem.startswith("group holes:") and problem.endswith("are delivered again: up to 2")


def test_a_share_group_that_has_never_acknowledged_is_named(old, migration):
    old.fill("idle", range(1))
    with ShareConsumer(old.config | {"group.id": "idle"}) as member:
        member.subscribe(["idle"])
        group = admin.Group("idle", "share")
        wait_until("it has the topic", lambda: not list(member.poll(0.5)) and admin.commits(old.wire, group))
    [problem] = migration("idle").run("--yes", status=1)["problems"]
    assert "group idle: idle, partition 0: the source has stored no start offset" in problem


def test_groups_without_offsets_are_found_and_keep_their_settings(old, new, in_process):
    old.create("unrelated")
    old.configure_group("planned", {"consumer.heartbeat.interval.ms": "6000"})
    old.wire.ask_coordinator(
        "connectors",
        JOIN_GROUP,
        group_id="connectors",
        session_timeout_ms=600_000,
        rebalance_timeout_ms=600_000,
        member_id="",
        protocol_type="connect",
        protocols=[{"name": "default", "metadata": b""}],
    )
    found = types(in_process("--except", "*"))
    assert (found["planned"], found["connectors"]) == ("unused", "classic (connect)")
    assert admin.group_settings(new.wire, "planned") == {"consumer.heartbeat.interval.ms": "6000"}


def test_a_refused_setting_of_a_group_is_named_and_the_others_arrive(old, new, migration):
    old.fill("picky", range(1))
    old.commit("picky", "picky", 1)
    # Only the source's brokers allow so many standby replicas.
    old.configure_group(
        "picky", {"consumer.session.timeout.ms": "50000", "streams.num.standby.replicas": "9"}
    )
    for word in ["--dry-run", "--yes"]:
        assert "streams.num.standby.replicas=9" in migration("picky").run(word, status=1)["problems"][0]
    assert admin.group_settings(new.wire, "picky") == {"consumer.session.timeout.ms": "50000"}


def test_a_group_of_an_unknown_type_is_named_and_its_offsets_arrive(old, new, in_process, monkeypatch):
    old.fill("future", range(2))
    old.commit("future", "future", 1)
    monkeypatch.setattr(admin, "groups", lambda _: [admin.Group("future", "quantum")])
    [problem] = in_process("--only", "future", status=1)["problems"]
    assert "group future: its type quantum is unknown" in problem
    assert [record[0] for record in new.read("future", group="future")] == [b"1"]


@pytest.mark.parametrize("group_type", ["classic", "share"])
def test_the_comparison_finds_a_group_that_the_listing_hides(old, in_process, monkeypatch, group_type):
    name = f"unlisted-{group_type}"
    old.fill(name, range(2))
    if group_type == "share":
        old.configure_group(name, {"share.auto.offset.reset": "earliest"})
        share(old, name, name, 2)
    else:
        old.commit(name, name, 1)
    monkeypatch.setattr(groups, "list_all", lambda *_: [])
    problems = in_process("--only", name, status=1)["problems"]
    assert f"group {name}: partitions without its offset in Phalanx: 1" in problems


def test_the_comparison_finds_an_offset_that_the_copy_has_misread(old, in_process, monkeypatch):
    old.fill("misread", range(2))
    old.commit("misread", "misread", 2)
    wrong = {"misread": {("misread", 0): admin.Commit(1)}}
    monkeypatch.setattr(groups, "read", lambda _, group: dict(wrong.get(group.name, {})))
    problems = in_process("--only", "misread", status=1)["problems"]
    assert problems == ["group misread: it is ahead at the source, and would read records again"]
