#!/usr/bin/env python3
"""Real clients of Kafka log in with each mechanism, and access rules hold for them: `access.py BINARY`."""

import base64
import json
import subprocess
import sys
import time

import kafka
from brokers import Brokers
from confluent_kafka import Consumer, KafkaError, Producer, TopicCollection, TopicPartition
from confluent_kafka.admin import AclBinding, AclBindingFilter, AdminClient, NewTopic
from features import consume, only, produce, refusal
from phalanx_harness import PASSWORD, TIMEOUT_S, SecuredCluster, wait_until

RULES = {
    "writer": [("allow", "send", "orders~*")],
    "reader": [
        ("allow", "browse", "orders~*"),
        ("allow", "receive", "~kafka.group.reader"),
        ("allow", "observe", "~kafka.group.another"),
    ],
}


class SecuredBrokers(Brokers, SecuredCluster):
    """Brokers with access rules, which take the tokens of `sign`."""

    def __init__(self, binary, **options):
        super().__init__(binary, **options)
        self._openssl("genpkey -algorithm ed25519 -out signer.pem")
        self._openssl("pkey -in signer.pem -pubout -out keys.pem")
        self._sections += f"token_keys = '{self.directory / 'keys.pem'}'\n"

    def sign(self, subject, expiry):
        def encode(data):
            return base64.urlsafe_b64encode(data).decode().rstrip("=")

        parts = [{"alg": "EdDSA"}, {"sub": subject, "aud": "phalanx", "exp": expiry}]
        text = ".".join(encode(json.dumps(part).encode()) for part in parts)
        (self.directory / "claims").write_text(text)
        return f"{text}.{encode(self._openssl('pkeyutl -sign -rawin -inkey signer.pem -in claims'))}"

    def _openssl(self, words):
        return subprocess.check_output(["openssl", *words.split()], cwd=self.directory)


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


def check_acls(nodes):
    admin = AdminClient(nodes.config | sasl("PLAIN", "administrator", PASSWORD))
    reader = nodes.config | sasl("PLAIN", "reader", PASSWORD)
    own = AdminClient(reader)
    allow = AclBinding("topic", "sec", "prefixed", "User:reader", "*", "all", "allow")
    deny = AclBinding("topic", "secret", "literal", "User:reader", "*", "write", "deny")
    assert refusal(lambda: only(own.create_acls([allow]))) == KafkaError.CLUSTER_AUTHORIZATION_FAILED
    for acl in [allow, deny, deny]:
        only(admin.create_acls([acl]))
    of_secret = AclBindingFilter("topic", "secret", "match", None, None, "any", "any")
    assert sorted(admin.describe_acls(of_secret).result()) == [allow, deny]
    assert refusal(lambda: produce(reader, "secret", [{"value": "no"}])) == KafkaError.TOPIC_AUTHORIZATION_FAILED
    assert only(admin.delete_acls([AclBindingFilter("any", None, "any", None, None, "any", "deny")])) == [deny]
    assert produce(reader, "secret", [{"value": "yes"}]) == [0]
    assert only(admin.delete_acls([of_secret])) == [allow]
    assert list(own.list_topics(timeout=TIMEOUT_S).topics) == ["orders"]
    orders = only(own.describe_topics(TopicCollection(["orders"]), include_authorized_operations=True))
    assert {one.name for one in orders.authorized_operations} == {"READ", "DESCRIBE", "DESCRIBE_CONFIGS"}
    one_host = AclBinding("topic", "secret", "literal", "User:reader", "127.0.0.1", "read", "allow")
    assert refusal(lambda: only(admin.create_acls([one_host]))) == KafkaError.INVALID_REQUEST
    print("ok: ACLs allow and deny, and read back as they were written")


def check_anonymous(nodes):
    admin = AdminClient(nodes.config | sasl("PLAIN", "administrator", PASSWORD))
    reader = nodes.config | sasl("PLAIN", "reader", PASSWORD)
    only(admin.create_topics([NewTopic("open", 1)]))

    def is_denied(config):
        return refusal(lambda: produce(config, "open", [{"value": "no"}])) == KafkaError.TOPIC_AUTHORIZATION_FAILED

    assert is_denied(nodes.config)
    only(admin.create_acls([AclBinding("topic", "open", "literal", "User:ANONYMOUS", "*", "write", "allow")]))
    assert produce(nodes.config, "open", [{"value": "anonymous"}]) == [0]
    assert is_denied(reader)
    only(admin.create_acls([AclBinding("topic", "open", "literal", "User:*", "*", "write", "allow")]))
    assert produce(reader, "open", [{"value": "everybody"}]) == [1]
    only(admin.create_acls([AclBinding("topic", "open", "literal", "User:*", "*", "all", "deny")]))
    assert is_denied(nodes.config) and is_denied(reader)
    print("ok: User:ANONYMOUS and User:*")


def check_tokens(nodes):
    nodes.ask("access", "allow", "token:shop", "send", "orders~*")
    expiries, outcomes = [], []

    def next_token(_):
        expiries.append(int(time.time()) + 3)
        return nodes.sign("shop", expiries[-1]), expiries[-1]

    login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "OAUTHBEARER", "oauth_cb": next_token}
    producer = Producer(nodes.config | login)

    def send():
        is_late = time.time() > expiries[0]
        producer.produce("orders", b"signed", on_delivery=lambda error, _: outcomes.append(error))
        assert producer.flush(TIMEOUT_S) == 0
        return is_late

    wait_until("a record is sent after the first token has expired", send)
    assert set(outcomes) == {None}, outcomes
    print("ok: OAUTHBEARER with one token after another")


if __name__ == "__main__":
    with SecuredBrokers(sys.argv[1], keys="allow_anonymous = true") as cluster:
        check(cluster)
        check_tokens(cluster)
        check_acls(cluster)
        check_anonymous(cluster)
