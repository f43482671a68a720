"""One message through one node, with azure-servicebus."""

from azure.servicebus import ServiceBusMessage
from phalanx_harness import Cluster
from sdk import connect, plain_administration, receive


def test_a_sent_message_is_delivered_and_completing_it_removes_it(phalanx):
    with Cluster(phalanx, nodes=(1,), shards=1, gateway="servicebus") as node:
        address = node.gateway_addresses[1]
        plain_administration(address).create_queue("jobs")
        with connect(address) as client:
            client.get_queue_sender("jobs").send_messages(ServiceBusMessage("hello"))
            receiver = client.get_queue_receiver("jobs")
            [message] = receive(receiver, 1)
            assert str(message) == "hello"
            receiver.complete_message(message)
            assert receiver.peek_messages(sequence_number=1) == []
