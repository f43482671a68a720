#!/usr/bin/env python3
"""Real clients of Kafka log in with each mechanism, and access rules hold for them: `access.py BINARY`."""

import subprocess
import sys

import kafka
from brokers import Brokers
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from features import consume, only, produce, refusal
from phalanx_harness import PASSWORD, TIMEOUT_S, SecuredCluster

RULES = {
    "writer": [("allow", "send", "orders~*")],
    "reader": [
        ("allow", "browse", "orders~*"),
        ("allow", "receive", "~kafka.group.reader"),
        ("allow", "observe", "~kafka.group.another"),
    ],
}


class SecuredBrokers(Brokers, SecuredCluster):
    """Brokers with access rules."""


def sasl(mechanism, user, password):
    names = ["security.protocol", "sasl.mechanism", "sasl.username", "sasl.password"]
    return dict(zip(names, ["SASL_PLAINTEXT", mechanism, user, password]))


def kcat(nodes, login):
    options = [word for name, value in login.items() for word in ["-X", f"{name}={value}"]]
    command = ["kcat", "-b", nodes.servers, "-L", "-m", "2", *options]
    return subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S)


def check(nodes):
    keys = {user: nodes.create_user(user, rules) for user, rules in RULES.items()}
    administrator = nodes.config | sasl("PLAIN", "administrator", PASSWORD)
    admin = AdminClient(administrator)
    for created in admin.create_topics([NewTopic("orders", 1), NewTopic("secret", 1)]).values():
        created.result()

    for offset, mechanism in enumerate(["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"]):
        login = sasl(mechanism, *keys["writer"])
        assert produce(nodes.config | login, "orders", [{"value": mechanism}]) == [offset]
    listing = kcat(nodes, login).stdout
    assert '"orders"' in listing and "secret" not in listing, listing
    assert "Authentication failed" in kcat(nodes, login | {"sasl.password": "guess"}).stderr
    other = kafka.KafkaProducer(
        bootstrap_servers=nodes.servers.split(","),
        security_protocol="SASL_PLAINTEXT",
        sasl_mechanism="SCRAM-SHA-256",
        sasl_plain_username=keys["writer"][0],
        sasl_plain_password=keys["writer"][1],
    )
    assert other.send("orders", b"kafka-python").get(TIMEOUT_S).offset == 3
    other.close()
    print("ok: PLAIN with passwords and keys, SCRAM with keys")

    writer, reader = nodes.config | login, nodes.config | sasl("PLAIN", "reader", PASSWORD)
    assert len(consume(reader, "orders", 4)) == 4
    denied = KafkaError.TOPIC_AUTHORIZATION_FAILED
    assert consume(writer, "orders", 1)[0].error().code() in (denied, KafkaError.GROUP_AUTHORIZATION_FAILED)
    assert refusal(lambda: produce(reader, "orders", [{"value": "no"}])) == denied
    assert refusal(lambda: produce(writer, "secret", [{"value": "no"}])) == denied
    admin = AdminClient(writer)
    assert refusal(lambda: only(admin.create_topics([NewTopic("mine", 1)]))) == denied
    assert refusal(lambda: only(admin.delete_topics(["orders"]))) == denied
    assert refusal(lambda: only(admin.delete_records([TopicPartition("orders", 0, 1)]))) == denied
    position = [TopicPartition("orders", 0, 1)]
    Consumer(reader | {"group.id": "reader"}).commit(offsets=position, asynchronous=False)
    stranger = Consumer(reader | {"group.id": "another"})
    assert (
        refusal(lambda: stranger.commit(offsets=position, asynchronous=False)) == KafkaError.GROUP_AUTHORIZATION_FAILED
    )
    transactional = Producer(writer | {"transactional.id": "mine", "log_level": 0})
    assert refusal(transactional.init_transactions) == KafkaError.TRANSACTIONAL_ID_AUTHORIZATION_FAILED
    print("ok: rules hold for topics, groups and transactional ids")


if __name__ == "__main__":
    with SecuredBrokers(sys.argv[1]) as cluster:
        check(cluster)
