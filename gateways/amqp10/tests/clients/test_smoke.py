"""One message through one node, with Qpid Proton."""

from contextlib import closing

from phalanx_harness import TIMEOUT_S, Cluster, wait_until
from proton import Message
from proton.utils import BlockingConnection


def test_a_sent_message_is_delivered_and_accepting_it_removes_it(phalanx):
    with Cluster(phalanx, nodes=(1,), shards=1, gateway="amqp10") as node:
        with closing(BlockingConnection(node.gateway_addresses[1], TIMEOUT_S)) as connection:
            connection.create_sender("jobs").send(Message("hello"))
            receiver = connection.create_receiver("jobs")
            assert receiver.receive().body == "hello"
            receiver.accept()

        def is_empty():
            info = node.ask("queue", "info", "jobs")
            return (info["ready"], info["leased"]) == (0, 0)

        wait_until("the queue is empty", is_empty)
