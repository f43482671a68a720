"""One node after another gets the external listener, and groups of both networks work."""

import contextlib
import os

import pytest
from brokers import Brokers
from calls import at_coordinator, consume, error_of, only, produce
from confluent_kafka import Consumer, KafkaError, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource
from phalanx_harness import NODES, TIMEOUT_S, wait_until

pytestmark = pytest.mark.slow

#: Its time is older than the topic `timed` allows.
OLD_RECORD = {"value": "old", "timestamp": 1000}


def use_group(nodes, port):
    config = nodes.config | {"bootstrap.servers": f"127.0.0.1:{port}"}
    [offset] = produce(config, "t", [{"value": "v"}])
    consumer = Consumer(config | {"group.id": "g"})
    [committed] = at_coordinator(lambda: consumer.committed([TopicPartition("t", 0)], TIMEOUT_S))
    assert max(committed.offset, 0) == offset
    at_coordinator(lambda: consumer.commit(offsets=[TopicPartition("t", 0, offset + 1)], asynchronous=False))
    consumer.close()


def roll(nodes, binary, external_ports):
    nodes.create("t")
    nodes.create("timed", **{"message.timestamp.difference.max.ms": "1000"})
    coordinator = nodes.coordinator()
    nodes.binary = binary
    for node in sorted(NODES, key=lambda node: node == coordinator):
        with nodes.killed(node):
            nodes.external_ports[node] = external_ports[node]
        use_group(nodes, external_ports[node])
        use_group(nodes, nodes.gateway_ports[coordinator])


def set_again(nodes, topic, name):
    admin = AdminClient(nodes.config)
    value = only(admin.describe_configs([ConfigResource("topic", topic)]))[name].value
    entry = ConfigEntry(name, value, incremental_operation=AlterConfigOpType.SET)
    only(admin.incremental_alter_configs([ConfigResource("topic", topic, incremental_configs=[entry])]))


def replace_binary(nodes, binary, chosen=NODES):
    nodes.binary = binary
    for node in chosen:
        nodes.kill(node)
        nodes.restart(node)
    nodes.ask("cluster", "status", "--wait")


def assert_refused(nodes, command_line, node):
    nodes.binary = command_line
    ran = nodes.run("--servers", nodes.addresses[node - 1], "cluster", "upgrade")
    assert ran.returncode != 0 and "older nodes would delete" in ran.stderr, ran


def raise_level(nodes):
    admin = AdminClient(nodes.config)

    def compact():
        policy = ConfigEntry("cleanup.policy", "compact", incremental_operation=AlterConfigOpType.SET)
        only(admin.incremental_alter_configs([ConfigResource("topic", "t", incremental_configs=[policy])]))

    def produce_old():
        return produce(nodes.config, "timed", [OLD_RECORD])

    assert produce_old() == [0]
    assert error_of(compact) == KafkaError.INVALID_CONFIG
    nodes.ask("cluster", "upgrade")
    wait_until("compaction can be added", lambda: error_of(compact) is None)
    assert produce_old() == [1]
    set_again(nodes, "timed", "message.timestamp.difference.max.ms")
    wait_until("old records are refused", lambda: error_of(produce_old) == KafkaError.INVALID_TIMESTAMP)
    assert nodes.values("t") == ["v"] * 2 * len(NODES)


@contextlib.contextmanager
def rolled(first_binary, binary):
    """A cluster that began with `first_binary` and one listener, and now has `binary` and both."""
    nodes = Brokers(first_binary)
    external_ports, nodes.external_ports = nodes.external_ports, {}
    with nodes:
        roll(nodes, binary, external_ports)
        yield nodes


@pytest.mark.usefixtures("kcat")
def test_groups_work_through_each_listener_at_each_step(phalanx):
    with rolled(phalanx, phalanx) as nodes:
        assert nodes.values("t") == ["v"] * 2 * len(NODES)


@pytest.mark.upgrade
@pytest.mark.usefixtures("kcat")
def test_after_an_upgrade_limits_for_timestamps_and_a_new_policy_wait_for_feature_level_9(phalanx):
    old = os.environ.get("OLD_PHALANX")
    assert old, "OLD_PHALANX must name a binary at feature level 8, such as that of commit 80a86269"
    with rolled(old, phalanx) as nodes:
        raise_level(nodes)


@pytest.mark.upgrade
def test_an_upgrade_keeps_keys_headers_and_filters_and_has_a_preview(phalanx):
    headers = [("origin", b"shop"), ("sns-message-id", b"7"), ("sns-origin", b"shop")]
    nodes = Brokers(os.environ["OLD_PHALANX"])
    nodes.external_ports = {}
    with nodes:
        nodes.create("keys", **{"cleanup.policy": "compact,delete", "retention.ms": "1000"})
        nodes.create("bridge")
        nodes.ask("subscription", "create", "bridge~0", "mine", "--filter", "\"sns-origin\" = 'shop'")
        produce(nodes.config, "keys", [{"key": key, "value": key, "headers": headers} for key in "abc"])
        level_9 = os.environ["LEVEL_9_PHALANX"]
        replace_binary(nodes, level_9)
        assert_refused(nodes, phalanx, NODES[0])
        replace_binary(nodes, phalanx, NODES[:1])
        assert_refused(nodes, level_9, NODES[0])
        replace_binary(nodes, phalanx, NODES[1:])
        produce(nodes.config, "bridge", [{"value": "v", "headers": headers}])
        assert nodes.ask("queue", "info", "bridge~0/mine")["ready"] > 0

        preview = nodes.ask("cluster", "upgrade", "--dry-run")
        assert [(one["object"], one["dormant"]) for one in preview["objects"]] == [("topic keys", True)]
        assert nodes.ask("cluster", "status")["feature_level"] == preview["previous_level"] == 8
        assert nodes.ask("cluster", "upgrade") == preview | {"dry_run": False}
        wait_until("the topic is upgraded", lambda: nodes.ask("topic", "info", "keys~0")["settings"]["tombstone_ms"])
        assert not nodes.ask("topic", "info", "keys~0")["settings"]["key_ttl_ms"]
        assert [record.headers() for record in consume(nodes.config, "keys", 3)] == [headers] * 3
        set_again(nodes, "keys", "cleanup.policy")
        assert nodes.ask("topic", "info", "keys~0")["settings"]["key_ttl_ms"]


@pytest.mark.upgrade
def test_a_limit_for_timestamps_that_level_9_has_enforced_stays_in_force(phalanx):
    nodes = Brokers(os.environ["OLD_PHALANX"])
    nodes.external_ports = {}

    def is_refused():
        return error_of(lambda: produce(nodes.config, "timed", [OLD_RECORD])) == KafkaError.INVALID_TIMESTAMP

    with nodes:
        nodes.create("timed", **{"message.timestamp.difference.max.ms": "1000"})
        for binary in [os.environ["LEVEL_9_PHALANX"], phalanx]:
            replace_binary(nodes, binary)
            assert is_refused() == (binary == phalanx)
            nodes.ask("cluster", "upgrade")
            wait_until("old records are refused", is_refused)
        assert nodes.ask("cluster", "upgrade", "--dry-run")["objects"] == []
