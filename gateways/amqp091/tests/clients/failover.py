#!/usr/bin/env python3
"""Real clients of RabbitMQ use three real nodes while the leader of all queues is killed: `failover.py BINARY`.

Each client program gets the URLs of nodes and the path of a stop file. It publishes 0, 1, 2, ... until that file
exists, consumes them, and prints `confirmed N` and `received N`.
`AMQP_JARS` is the class path of the Java client.
"""

import os
import sys
from contextlib import ExitStack
from pathlib import Path

import pika
from phalanx_harness import Cluster, Program

HERE = Path(__file__).parent
#: Messages that each client must receive before the kill, and again after it.
PROGRESS = 200


def check(client, *, ordered=True, once=True):
    client.wait_for_success()
    confirmed = client.numbers("confirmed")
    received = client.numbers("received")
    first = list(dict.fromkeys(received))
    assert set(confirmed) == set(first), f"{client.name} lost or made up {set(confirmed) ^ set(first)}"
    assert not ordered or first == sorted(first), f"{client.name} got its messages out of order"
    assert not once or first == received, f"{client.name} got messages twice"
    print(f"{client.name}: {len(confirmed)} confirmed, none lost, {len(received) - len(first)} twice")


def consume_alone(url):
    channel = pika.BlockingConnection(pika.URLParameters(f"{url}?heartbeat=0")).channel()
    channel.queue_declare("ledger", durable=True)
    channel.basic_consume("ledger", print, exclusive=True)
    return channel


def run(cluster, stack):
    cluster.ask("queue", "create", "probe")
    leader = cluster.leader("probe")
    urls = {node: f"amqp://guest:guest@{address}/%2f" for node, address in cluster.gateway_addresses.items()}
    killed = urls.pop(leader)
    one, other = urls.values()
    stop = cluster.directory / "stop"
    python = [sys.executable, "-u"]
    os.environ["CELERY_BROKER_URL"] = one
    worker = [*python, "-m", "celery", "-A", "with_celery", "worker", "--pool", "solo"]
    stack.enter_context(Program("worker", worker, HERE))
    commands = {
        "pika": [*python, "with_pika.py", stop, "pika", one],
        "aio-pika": [*python, "with_aio_pika.py", stop, one, other],
        "amqplib": ["node", "with_amqplib.js", stop, other, one],
        "java": ["java", "-cp", os.environ["AMQP_JARS"], "WithJava.java", stop, one, other],
        "celery": [*python, "with_celery.py", stop],
        "pika-on-the-killed-node": [*python, "with_pika.py", stop, "pika-on-the-killed-node", killed, other],
    }
    clients = {name: stack.enter_context(Program(name, command, HERE)) for name, command in commands.items()}
    for client in clients.values():
        client.wait_for("received", PROGRESS)
    _holder = consume_alone(killed)
    cluster.kill(leader)
    # A client that recovers asks once, while the consumer of the dead node still counts.
    consume_alone(other).connection.close()
    for client in clients.values():
        client.wait_for("received", len(client.numbers("received")) + PROGRESS)
    stop.touch()
    for name in ("pika", "aio-pika", "amqplib", "java"):
        check(clients[name])
        info = cluster.ask("queue", "info", name)
        assert (info["ready"], info["leased"]) == (0, 0), f"acknowledged messages of {name} are still there"
    check(clients["celery"], ordered=False)
    # What that node held comes back after the reconnect grace, and AMQP does not say which acks had arrived.
    check(clients["pika-on-the-killed-node"], ordered=False, once=False)


if __name__ == "__main__":
    with Cluster(sys.argv[1], shards=1, gateway="amqp") as nodes, ExitStack() as programs:
        run(nodes, programs)
