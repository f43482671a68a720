"""A node tells its gateways the feature level of the cluster, at its start and when it rises."""

from contextlib import closing

import pika
from phalanx_harness import TIMEOUT_S, Cluster, wait_until
from proton import Message
from proton.utils import BlockingConnection

#: From the next level on, a dead-letter exchange keeps the private headers of other protocols.
FIRST_LEVEL = 10


def keeps_private_headers(cluster, source):
    """Whether the gateway lets an SQS attribute keep its type behind a dead-letter exchange."""
    target = f"{source}-done"
    arguments = {"x-message-ttl": 1, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": target}
    with pika.BlockingConnection(pika.URLParameters(f"amqp://{cluster.gateway_addresses[1]}")) as connection:
        channel = connection.channel()
        channel.queue_declare(target, durable=True)
        channel.queue_declare(source, durable=True, arguments=arguments)
        cluster.ask("send", source, "body", "--header", "n=5", "--header", 'sqs-types={"n":"Number"}')
        wait_until("the dead letter", lambda: channel.queue_declare(target, passive=True).method.message_count)
    return "sqs-types" in cluster.run("queue", "peek", target, "-o", "json").stdout


def test_a_gateway_has_the_level_when_an_upgrade_returns_and_after_a_restart(phalanx):
    with Cluster(phalanx, nodes=(1,), shards=1, gateway="amqp", first_level=FIRST_LEVEL) as cluster:
        assert not keeps_private_headers(cluster, "before")
        cluster.raise_level()
        assert keeps_private_headers(cluster, "after")
        # The node's plan still has the level at which it has founded the cluster.
        cluster.kill(1)
        cluster.restart(1)
        assert keeps_private_headers(cluster, "restarted")


def test_a_released_message_of_a_quorum_queue_comes_again_at_each_level(phalanx):
    gateways = {"gateway": "amqp", "gateway_config": "[gateway.amqp10]\nlisten = '{address}'"}
    with Cluster(phalanx, nodes=(1,), shards=1, first_level=FIRST_LEVEL, **gateways) as cluster:
        address = cluster.gateway_addresses[1]
        with pika.BlockingConnection(pika.URLParameters(f"amqp://{address}")) as connection:
            connection.channel().queue_declare("jobs", durable=True, arguments={"x-queue-type": "quorum"})
        cluster.ask("send", "jobs", "body")
        for _ in cluster.each_level():
            with closing(BlockingConnection(address, timeout=TIMEOUT_S)) as connection:
                receiver = connection.create_receiver("/queues/jobs")
                for _ in range(25):
                    receiver.receive()
                    receiver.release(delivered=False)


def test_a_released_message_of_an_older_quorum_queue_keeps_its_turn_at_each_level(phalanx):
    gateways = {"gateway": "amqp", "gateway_config": "[gateway.amqp10]\nlisten = '{address}'"}
    with Cluster(phalanx, nodes=(1,), shards=1, first_level=FIRST_LEVEL, **gateways) as cluster:
        address = cluster.gateway_addresses[1]
        with pika.BlockingConnection(pika.URLParameters(f"amqp://{address}")) as connection:
            for queue in "released", "closed":
                connection.channel().queue_declare(queue, durable=True, arguments={"x-queue-type": "quorum"})
        for _ in cluster.each_level():
            for queue in "released", "closed":
                assert order_after_a_return(cluster, queue) == [b"returned", b"high", b"low"], queue


def order_after_a_return(cluster, queue):
    """A message that goes first without using a turn leaves the next one to the high priority."""
    address = cluster.gateway_addresses[1]
    with closing(BlockingConnection(address, timeout=TIMEOUT_S)) as connection:
        sender = connection.create_sender(f"/queues/{queue}")
        sender.send(Message(b"returned", inferred=True, priority=4))
        receiver = connection.create_receiver(f"/queues/{queue}")
        receiver.receive()
        for body, priority in (b"low", 4), (b"high", 8):
            sender.send(Message(body, inferred=True, priority=priority))
        if queue == "released":
            receiver.release(delivered=False)
        receiver.close()
    with pika.BlockingConnection(pika.URLParameters(f"amqp://{address}")) as connection:
        channel = connection.channel()
        wait_until("it has returned", lambda: channel.queue_declare(queue, passive=True).method.message_count == 3)
        return [channel.basic_get(queue, auto_ack=True)[2] for _ in range(3)]
