"""Connections of pika last no longer than what proved them: `revocation.py BINARY`."""

from __future__ import annotations

import sys
import time

import pika
from phalanx_harness import PASSWORD, Login, SecuredCluster, wait_until
from pika.exceptions import AMQPConnectionError, ChannelClosedByBroker, ConnectionClosedByBroker


def connect(nodes: SecuredCluster, node: int, login: Login) -> pika.BlockingConnection:
    credentials, port = pika.PlainCredentials(*login), nodes.gateway_ports[node]
    parameters = pika.ConnectionParameters("127.0.0.1", port, credentials=credentials, heartbeat=0)
    return pika.BlockingConnection(parameters)


class Worker:
    """Consumes a new queue."""

    def __init__(self, nodes: SecuredCluster, node: int, login: Login, queue: str) -> None:
        self.queue, self.bodies, self.end = queue, [], ""
        self.connection = connect(nodes, node, login)
        channel = self.connection.channel()
        channel.queue_declare(queue, durable=True)
        channel.basic_consume(queue, lambda *delivery: self.bodies.append(delivery[-1]))

    def has_news(self) -> bool:
        """Whether it has got a message, or was closed."""
        try:
            self.connection.process_data_events(0)
        except (ChannelClosedByBroker, ConnectionClosedByBroker) as closed:
            self.end = f"{closed.reply_code} {closed.reply_text}"
        return bool(self.bodies or self.end)


def check_changes(nodes: SecuredCluster) -> None:
    keys = {user: nodes.create_user(user) for user in ["ann", "bob", "eve", "joe", "kim"]}
    stay = [Worker(nodes, 1, Login("ann", PASSWORD), "ann-stays"), Worker(nodes, 2, keys["bob"], "bob-stays")]
    revoked, withdrawn = "320 CONNECTION_FORCED - credential revoked", "access to the vhost was withdrawn"
    cases = [
        (keys["ann"], ["revoke-keys", "user:ann"], revoked),
        (Login("bob", PASSWORD), ["password", "user:bob"], revoked),
        (Login("eve", PASSWORD), ["delete", "user:eve"], revoked),
        (keys["joe"], ["deny", "user:joe", "receive", "*"], "403 ACCESS_REFUSED"),
        (keys["kim"], ["revoke", "user:kim", "send,receive,browse,manage", "*"], withdrawn),
    ]
    for login, change, expected in cases:
        workers = [Worker(nodes, node, login, f"{change[0]}-{node}") for node in nodes.gateway_ports]
        began = time.monotonic()
        nodes.ask("access", *change, stdin="another password")
        for worker in workers:
            nodes.ask("send", worker.queue, "late")
            wait_until(f"{worker.queue} has ended", worker.has_news)
            assert not worker.bodies and expected in worker.end, (change, worker.bodies, worker.end)
        print(f"ok: `access {change[0]}` ended the consumers at all nodes within {time.monotonic() - began:.1f} s")
    for worker in stay:
        nodes.ask("send", worker.queue, "late")
        wait_until(f"{worker.queue} has its message", worker.has_news)
        assert (worker.bodies, worker.end) == ([b"late"], ""), worker.end
    print("ok: connections of the same users with other credentials stay")


def check_renewal(nodes: SecuredCluster) -> None:
    """After `update-secret`, a connection rests on the new secret."""
    worker = Worker(nodes, 1, nodes.create_user("sue"), "renewed")
    worker.connection.update_secret(PASSWORD, "a password in place of the key")
    nodes.ask("access", "revoke-keys", "user:sue")
    nodes.ask("send", worker.queue, "late")
    wait_until("the message is there", worker.has_news)
    assert worker.bodies.pop() == b"late"
    nodes.set_password("sue", "another password")
    wait_until("the connection has ended", worker.has_news)
    assert "credential revoked" in worker.end, worker.end
    print("ok: a renewed secret takes the place of the first one")


def check_audit(nodes: SecuredCluster) -> None:
    try:
        connect(nodes, 1, Login("ann", "guess"))
    except AMQPConnectionError:
        assert nodes.has_failed_login("user:ann")
        print("ok: a wrong password is in the audit log, with its address")
    else:
        raise AssertionError("a wrong password was taken")


if __name__ == "__main__":
    with SecuredCluster(sys.argv[1], shards=1, gateway="amqp", audit_file=True) as running:
        check_changes(running)
        check_renewal(running)
        check_audit(running)
