"""Connections of confluent-kafka last no longer than what proved them."""

from __future__ import annotations

from typing import Any

import pytest
from calls import only, produce, sasl
from confluent_kafka import Consumer, KafkaError, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from phalanx_harness import ADMINISTRATOR, PASSWORD, Login, SecuredCluster, wait_until

#: For each change of `phalanx access`: its user, further words, what that user logs in with, and its error.
CHANGES = {
    "revoke-keys": ("ann", [], "key", KafkaError._AUTHENTICATION),
    "password": ("bob", [], "password", KafkaError._AUTHENTICATION),
    "delete": ("eve", [], "password", KafkaError._AUTHENTICATION),
    "deny": ("joe", ["browse", "*"], "key", KafkaError.TOPIC_AUTHORIZATION_FAILED),
}


def config_of(nodes: SecuredCluster, login: Login) -> dict[str, Any]:
    servers = ",".join(nodes.gateway_addresses.values())
    mechanism = "SCRAM-SHA-256" if login.name.startswith("PHX") else "PLAIN"
    return {"bootstrap.servers": servers, "log_level": 0} | sasl(mechanism, *login)


class Reader:
    """A consumer whose fetches wait long. It notes the values and the codes of the errors that it gets."""

    def __init__(self, nodes: SecuredCluster, login: Login, group: str) -> None:
        self.got: list[bytes | int] = []
        options = {"group.id": group, "enable.auto.commit": False, "fetch.wait.max.ms": 30_000}
        self.consumer = Consumer(config_of(nodes, login) | options | {"error_cb": self._note})

    def _note(self, error: KafkaError) -> None:
        self.got.append(error.code())

    def has(self, *wanted: bytes | int) -> bool:
        if (message := self.consumer.poll(0)) is not None:
            self.got.append(message.error().code() if message.error() else message.value())
        return any(one in self.got for one in wanted)


@pytest.fixture(scope="module")
def nodes(phalanx):
    with SecuredCluster(phalanx, shards=1, gateway="kafka", audit_file=True) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def bystander(nodes: SecuredCluster) -> Login:
    """The key of a user whose access never changes."""
    return nodes.create_user("kim")


@pytest.fixture(scope="module")
def guessed_key(nodes: SecuredCluster) -> Login:
    """The key of the user `tom`, whose secrets are guessed."""
    return nodes.create_user("tom")


@pytest.mark.parametrize("change", CHANGES)
def test_a_change_ends_the_waiting_fetch_of_only_its_user(nodes, bystander, change):
    user, words, proof, expected = CHANGES[change]
    key = nodes.create_user(user)
    root, topic = config_of(nodes, ADMINISTRATOR), change
    admin = AdminClient(root)
    only(admin.create_topics([NewTopic(topic, 1)]))
    reader = Reader(nodes, key if proof == "key" else Login(user, PASSWORD), "unused")
    other = Reader(nodes, bystander, "unused")
    produce(root, topic, [{"value": "early"}])
    for one in [reader, other]:
        one.consumer.assign([TopicPartition(topic, 0, 0)])
        wait_until("it has read what is there", lambda: one.has(b"early"))
    wait_until("both fetches wait", lambda: nodes.metric_sum("phalanx_kafka_waiting_fetches") >= 2)
    nodes.ask("access", change, f"user:{user}", *words, stdin="another password")
    wait_until("the fetch has ended", lambda: reader.has(expected))
    produce(root, topic, [{"value": "late"}])
    wait_until("the other reader has the record", lambda: other.has(b"late"))
    assert not reader.has(b"late"), reader.got
    assert other.got == [b"early", b"late"]
    for one in [reader, other]:
        one.consumer.close()


def test_a_denial_ends_a_join_that_waits(nodes):
    """A join waits for a member that does not poll, which has five minutes for that."""
    admin = AdminClient(config_of(nodes, ADMINISTRATOR))
    only(admin.create_topics([NewTopic("shared", 1)]))
    first, second = Reader(nodes, ADMINISTRATOR, "team"), Reader(nodes, nodes.create_user("sue"), "team")
    first.consumer.subscribe(["shared"], on_revoke=lambda *_: None)
    wait_until("the first member has the partition", lambda: first.has() or first.consumer.assignment())
    second.consumer.subscribe(["shared"])
    wait_until("both have joined", lambda: len(only(admin.describe_consumer_groups(["team"])).members) == 2)
    nodes.ask("access", "deny", "user:sue", "receive", "~kafka.group.team")
    wait_until("its join is refused", lambda: second.has(KafkaError.GROUP_AUTHORIZATION_FAILED))
    for one in [second, first]:
        one.consumer.close()


@pytest.mark.parametrize("fault", ["wrong-password", "wrong-secret", "unknown-key"])
def test_a_failed_login_is_audited_with_its_address(nodes, guessed_key, fault):
    name, who = {
        "wrong-password": ("tom", "user:tom"),
        "wrong-secret": (guessed_key.name, f"key:{guessed_key.name}"),
        "unknown-key": ("PHX0", "key:PHX0"),
    }[fault]
    reader = Reader(nodes, Login(name, "guess"), "unused")
    wait_until("the login is refused", lambda: reader.has(KafkaError._AUTHENTICATION))
    assert nodes.has_failed_login(who)
    reader.consumer.close()
