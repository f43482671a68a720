#!/usr/bin/env python3
"""Real clients of Kafka log in with each mechanism, and access rules hold for them: `access.py BINARY`."""

import secrets
import subprocess
import sys
import tempfile
from pathlib import Path

import kafka
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from features import consume, only, produce, refusal
from nodes import TIMEOUT_S, started

PASSWORD = secrets.token_hex(16)
RULES = {
    "writer": [("send", "orders~*")],
    "reader": [("browse", "orders~*"), ("receive", "~kafka.group.reader"), ("observe", "~kafka.group.another")],
}


def create_user(nodes, user, password_file):
    """Returns its access key."""

    def access(verb, *words):
        return nodes.ask("access", verb, f"user:{user}", *words, PHALANX_USER="administrator", PHALANX_PASSWORD=PASSWORD)

    access("password", "--file", password_file)
    for actions, names in RULES[user]:
        access("allow", actions, names)
    key = access("key")
    return key["id"], key["secret"]


def sasl(mechanism, user, password):
    names = ["security.protocol", "sasl.mechanism", "sasl.username", "sasl.password"]
    return dict(zip(names, ["SASL_PLAINTEXT", mechanism, user, password]))


def kcat(nodes, login):
    options = [word for name, value in login.items() for word in ["-X", f"{name}={value}"]]
    command = ["kcat", "-b", nodes.servers, "-L", "-m", "2", *options]
    return subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S)


def check(nodes, password_file):
    keys = {user: create_user(nodes, user, password_file) for user in RULES}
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
    assert refusal(lambda: stranger.commit(offsets=position, asynchronous=False)) == KafkaError.GROUP_AUTHORIZATION_FAILED
    transactional = Producer(writer | {"transactional.id": "mine", "log_level": 0})
    assert refusal(transactional.init_transactions) == KafkaError.TRANSACTIONAL_ID_AUTHORIZATION_FAILED
    print("ok: rules hold for topics, groups and transactional ids")


def main(binary):
    with tempfile.TemporaryDirectory() as directory:
        password_file, key_secret = Path(directory, "password"), Path(directory, "key-secret")
        for file, text in [(password_file, PASSWORD), (key_secret, secrets.token_hex(32))]:
            file.touch(0o600)
            file.write_text(text)
        config = f"[access]\nenabled = true\npassword_file = '{password_file}'\nkey_secret = '{key_secret}'\n"
        with started(binary, config=config) as nodes:
            check(nodes, password_file)


if __name__ == "__main__":
    main(sys.argv[1])
