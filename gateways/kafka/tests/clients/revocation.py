"""Connections of confluent-kafka last no longer than what proved them: `revocation.py BINARY`."""

from __future__ import annotations

import sys
import time
from typing import Any

from access import sasl
from confluent_kafka import Consumer, KafkaError, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from features import only, produce
from phalanx_harness import ADMINISTRATOR, PASSWORD, Login, SecuredCluster, wait_until


def config_of(nodes: SecuredCluster, login: Login) -> dict[str, Any]:
    servers = ",".join(nodes.gateway_addresses.values())
    mechanism = "SCRAM-SHA-256" if login.name.startswith("PHX") else "PLAIN"
    return {"bootstrap.servers": servers, "log_level": 0} | sasl(mechanism, *login)


class Reader:
    """A consumer whose fetches wait long. It notes the values and the codes of the errors that it gets."""

    def __init__(self, nodes: SecuredCluster, login: Login, group: str) -> None:
        self.got: list[bytes | int] = []
        options = {"group.id": group, "enable.auto.commit": False, "fetch.wait.max.ms": 30_000, "error_cb": self._note}
        self.consumer = Consumer(config_of(nodes, login) | options)

    def _note(self, error: KafkaError) -> None:
        self.got.append(error.code())

    def has(self, *wanted: bytes | int) -> bool:
        if (message := self.consumer.poll(0)) is not None:
            self.got.append(message.error().code() if message.error() else message.value())
        return any(one in self.got for one in wanted)


def check_changes(nodes: SecuredCluster) -> None:
    root = config_of(nodes, ADMINISTRATOR)
    admin = AdminClient(root)
    keys = {user: nodes.create_user(user) for user in ["ann", "bob", "eve", "joe", "kim"]}
    cases = [
        (keys["ann"], ["revoke-keys", "user:ann"], KafkaError._AUTHENTICATION),
        (Login("bob", PASSWORD), ["password", "user:bob"], KafkaError._AUTHENTICATION),
        (Login("eve", PASSWORD), ["delete", "user:eve"], KafkaError._AUTHENTICATION),
        (keys["joe"], ["deny", "user:joe", "browse", "*"], KafkaError.TOPIC_AUTHORIZATION_FAILED),
    ]
    for login, change, expected in cases:
        topic = change[0]
        only(admin.create_topics([NewTopic(topic, 1)]))
        reader, other = Reader(nodes, login, "unused"), Reader(nodes, keys["kim"], "unused")
        produce(root, topic, [{"value": "early"}])
        for one in [reader, other]:
            one.consumer.assign([TopicPartition(topic, 0, 0)])
            wait_until("it has read what is there", lambda: one.has(b"early"))
        wait_until("both fetches wait", lambda: nodes.metric_sum("phalanx_kafka_waiting_fetches") >= 2)
        began = time.monotonic()
        nodes.ask("access", *change, stdin="another password")
        wait_until("the fetch has ended", lambda: reader.has(expected))
        took = time.monotonic() - began
        produce(root, topic, [{"value": "late"}])
        wait_until("the other reader has the record", lambda: other.has(b"late"))
        assert not reader.has(b"late") and other.got == [b"early", b"late"], (reader.got, other.got)
        print(f"ok: `access {change[0]}` ended a waiting fetch within {took:.1f} s, and not that of another user")
        for one in [reader, other]:
            one.consumer.close()


def check_waiting_member(nodes: SecuredCluster) -> None:
    """A join waits for a member that does not poll, which has five minutes for that."""
    admin = AdminClient(config_of(nodes, ADMINISTRATOR))
    only(admin.create_topics([NewTopic("shared", 1)]))
    first, second = Reader(nodes, ADMINISTRATOR, "team"), Reader(nodes, nodes.create_user("sue"), "team")
    first.consumer.subscribe(["shared"], on_revoke=lambda *_: None)
    wait_until("the first member has the partition", lambda: first.has() or first.consumer.assignment())
    second.consumer.subscribe(["shared"])
    wait_until("the second one joins", lambda: len(only(admin.describe_consumer_groups(["team"])).members) == 2)
    nodes.ask("access", "deny", "user:sue", "receive", "~kafka.group.team")
    wait_until("its join is refused", lambda: second.has(KafkaError.GROUP_AUTHORIZATION_FAILED))
    print("ok: a denial ends a join that waits")
    for one in [second, first]:
        one.consumer.close()


def check_audit(nodes: SecuredCluster) -> None:
    key = nodes.create_user("tom")
    for name, who in [("tom", "user:tom"), (key.name, f"key:{key.name}"), ("PHX0", "key:PHX0")]:
        reader = Reader(nodes, Login(name, "guess"), "unused")
        wait_until("the login is refused", lambda: reader.has(KafkaError._AUTHENTICATION))
        assert nodes.has_failed_login(who), who
        reader.consumer.close()
    print("ok: a wrong password, a wrong secret and an unknown key are in the audit log, with their addresses")


if __name__ == "__main__":
    with SecuredCluster(sys.argv[1], shards=1, gateway="kafka", audit_file=True) as running:
        check_changes(running)
        check_waiting_member(running)
        check_audit(running)
