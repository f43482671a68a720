"""What a declaration has confirmed is not deleted because of something that happened before it."""

import time
from contextlib import contextmanager

import pika
import pytest
from phalanx_harness import Cluster, wait_until


@pytest.fixture(scope="module")
def cluster(phalanx):
    with Cluster(phalanx, shards=1, gateway="amqp") as cluster:
        yield cluster


def connect(cluster, node):
    url = f"amqp://guest:guest@{cluster.gateway_addresses[node]}/%2f?heartbeat=0"
    return pika.BlockingConnection(pika.URLParameters(url))


@contextmanager
def expecting_404(cluster):
    """A channel with a connection of its own, because pika raises the error again in the connection's next wait."""
    with connect(cluster, 2) as connection, pytest.raises(pika.exceptions.ChannelClosedByBroker, match="404"):
        yield connection.channel()


def exists(cluster, queue):
    return cluster.run("queue", "info", queue).returncode == 0


def has_consumer(cluster, queue):
    return any(consumer["attached"] for consumer in cluster.ask("queue", "info", queue)["consumers"])


def declare_exchange(channel, name):
    channel.exchange_declare(name, "fanout", durable=True, auto_delete=True)


def test_what_is_declared_again_after_a_node_has_died_outlasts_the_consumers_of_that_node(cluster):
    queues = ["updates", "native", "checked", "forgotten"]
    lost = connect(cluster, 1).channel()
    cluster.ask("queue", "create", "native", "--auto-delete")
    for queue in queues:
        if queue != "native":
            lost.queue_declare(queue, durable=True, auto_delete=True)
        lost.basic_consume(queue, print)
    for exchange in ["events", "unwanted"]:
        declare_exchange(lost, exchange)
        lost.queue_bind("forgotten", exchange)
    with connect(cluster, 2) as connection, cluster.killed(1):
        wait_until("the consumers are away", lambda: not any(has_consumer(cluster, queue) for queue in queues))
        channel = connection.channel()
        channel.confirm_delivery()
        channel.queue_declare("updates", durable=True, auto_delete=True)
        cluster.ask("queue", "create", "native", "--auto-delete")
        declare_exchange(channel, "events")
        for queue in ["updates", "native"]:
            channel.basic_publish("", queue, b"m", mandatory=True)
        with expecting_404(cluster) as other:
            other.queue_declare("checked", passive=True)

        wait_until("the consumers have ended", lambda: not exists(cluster, "forgotten"))
        # This removes the bindings of its predecessor, which the sweep would do later.
        channel.queue_declare("forgotten", durable=True)
        channel.exchange_declare("events", passive=True)
        with expecting_404(cluster) as other:
            other.exchange_declare("unwanted", passive=True)
        for queue in ["updates", "native"]:
            assert next(channel.consume(queue, auto_ack=True))[2] == b"m"
            channel.cancel()
            wait_until("it has ended with its next consumer", lambda queue=queue: not exists(cluster, queue))
        channel.queue_bind("forgotten", "events")
        channel.queue_unbind("forgotten", "events")
        with pytest.raises(pika.exceptions.ChannelClosedByBroker, match="404"):
            channel.exchange_declare("events", passive=True)


def test_a_queue_expires_after_less_than_a_second(cluster):
    with connect(cluster, 2) as connection:
        channel = connection.channel()
        channel.queue_declare("brief", durable=True, arguments={"x-expires": 200})
        # Any question would renew it. A longer pause only makes the expiry more certain.
        time.sleep(0.5)
        with pytest.raises(pika.exceptions.ChannelClosedByBroker, match="404"):
            channel.queue_declare("brief", passive=True)
