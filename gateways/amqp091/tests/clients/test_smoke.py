"""One message through one node, with pika."""

import pika
from phalanx_harness import TIMEOUT_S, Cluster, wait_until


def test_a_confirmed_message_is_delivered_and_its_ack_removes_it(phalanx):
    with Cluster(phalanx, nodes=(1,), shards=1, gateway="amqp") as node:
        with pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", node.gateway_ports[1])) as client:
            channel = client.channel()
            channel.queue_declare("jobs", durable=True)
            channel.confirm_delivery()
            channel.basic_publish("", "jobs", b"hello", mandatory=True)
            method, _, body = next(channel.consume("jobs", inactivity_timeout=TIMEOUT_S))
            assert body == b"hello"
            channel.basic_ack(method.delivery_tag)

        def is_empty():
            info = node.ask("queue", "info", "jobs")
            return (info["ready"], info["leased"]) == (0, 0)

        wait_until("the queue is empty", is_empty)
