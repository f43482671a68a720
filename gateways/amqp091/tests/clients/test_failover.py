"""Real clients of RabbitMQ use three real nodes while the leader of all queues is killed.

Each client program gets the URLs of nodes and the path of a stop file. It publishes 0, 1, 2, ... until that
file exists, consumes them, and prints `confirmed N` and `received N`.
"""

import sys
from contextlib import ExitStack
from pathlib import Path

import pika
import pytest
from phalanx_harness import Cluster, Program

HERE = Path(__file__).parent
#: Messages that each client must receive before the kill, and again after it.
PROGRESS = 200
#: Each has a queue of its name, and a connection to a node that survives.
ORDERED = ["pika", "aio-pika", "amqplib"]
#: What its node held comes back, and AMQP does not say which acks had arrived.
DISCONNECTED = "pika-on-the-killed-node"


def consume_alone(url):
    channel = pika.BlockingConnection(pika.URLParameters(f"{url}?heartbeat=0")).channel()
    channel.queue_declare("ledger", durable=True)
    channel.basic_consume("ledger", print, exclusive=True)
    return channel


def wait_for_progress(clients, messages):
    """The time limit is for each message: on a busy machine, Celery takes minutes for all of them."""
    goals = {client: len(client.numbers("received")) + messages for client in clients}
    for client, goal in goals.items():
        while (count := len(client.numbers("received"))) < goal:
            client.wait_for("received", count + 1)


def numbers(client, kind):
    client.wait_for_success()
    return client.numbers(kind)


@pytest.fixture(scope="module")
def cluster(phalanx, first_level):
    with Cluster(phalanx, shards=1, gateway="amqp", first_level=first_level) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def clients(nodejs, cluster):
    """The programs by name, after the failover. They have been told to stop."""
    cluster.ask("queue", "create", "probe")
    leader = cluster.leader("probe")
    urls = {node: f"amqp://guest:guest@{address}/%2f" for node, address in cluster.gateway_addresses.items()}
    killed = urls.pop(leader)
    one, other = urls.values()
    stop = cluster.directory / "stop"
    python = [sys.executable, "-u"]
    celery = ["env", f"CELERY_BROKER_URL={one}", *python]
    worker = [*celery, "-m", "celery", "-A", "with_celery", "worker", "--pool", "solo"]
    commands = {
        "pika": [*python, "with_pika.py", stop, "pika", one],
        "aio-pika": [*python, "with_aio_pika.py", stop, one, other],
        "amqplib": [*nodejs, "with_amqplib.js", stop, other, one],
        "celery": [*celery, "with_celery.py", stop],
        DISCONNECTED: [*python, "with_pika.py", stop, DISCONNECTED, killed, other],
    }
    with ExitStack() as stack:
        stack.enter_context(Program("worker", worker, HERE))
        clients = {name: stack.enter_context(Program(name, words, HERE)) for name, words in commands.items()}
        # Celery decides how long this takes, so two levels share its messages.
        messages = PROGRESS // 2 if cluster.first_level else PROGRESS
        for _ in cluster.each_level():
            # The other two nodes have the clients that must not notice, so the same node is killed each time.
            cluster.make_leader("probe", leader)
            wait_for_progress(clients.values(), messages)
            _holder = consume_alone(killed)
            cluster.kill(leader)
            # A client that recovers asks once, while the consumer of the dead node still counts.
            consume_alone(other).connection.close()
            wait_for_progress(clients.values(), messages)
        stop.touch()
        yield clients


@pytest.mark.parametrize("name", [*ORDERED, "celery", DISCONNECTED])
def test_exactly_the_confirmed_messages_are_received(clients, name):
    assert set(numbers(clients[name], "received")) == set(numbers(clients[name], "confirmed"))


@pytest.mark.parametrize("name", [*ORDERED, "celery"])
def test_a_client_of_a_surviving_node_gets_no_message_twice(clients, name):
    received = numbers(clients[name], "received")
    assert received == list(dict.fromkeys(received))


@pytest.mark.parametrize("name", ORDERED)
def test_messages_keep_their_order(clients, name):
    received = numbers(clients[name], "received")
    assert received == sorted(received)


@pytest.mark.parametrize("name", ORDERED)
def test_acknowledged_messages_are_gone(cluster, clients, name):
    clients[name].wait_for_success()
    info = cluster.ask("queue", "info", name)
    assert (info["ready"], info["leased"]) == (0, 0)
