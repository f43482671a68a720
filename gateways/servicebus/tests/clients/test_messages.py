"""What azure-servicebus sends comes back as it was, through every way to settle."""

import datetime
import uuid

import pytest
from azure.servicebus import ServiceBusMessage, ServiceBusReceiveMode, ServiceBusSubQueue
from azure.servicebus.exceptions import MessagingEntityNotFoundError, ServiceBusAuthorizationError
from sdk import Namespace, receive

FIELDS = {
    "message_id": "id",
    "subject": "ü",
    "to": "to",
    "reply_to": "replies",
    "correlation_id": "request",
    "content_type": "text/plain",
    "session_id": "key",
    "partition_key": "key",
    "reply_to_session_id": "back",
    "time_to_live": datetime.timedelta(days=1),
}
PROPERTIES = {
    b"text": b"1",
    b"int": 1,
    b"double": 1.0,
    b"flag": True,
    b"none": None,
    b"uuid": uuid.UUID(int=7),
}


def assert_unchanged(message, delivery_count):
    assert {name: getattr(message, name) for name in FIELDS} == FIELDS, repr(message)
    assert repr({name: message.application_properties[name] for name in PROPERTIES}) == repr(PROPERTIES)
    assert message.delivery_count == delivery_count
    assert message.raw_amqp_message.header.durable is None


@pytest.fixture(scope="module")
def namespace(phalanx):
    """Each test leaves the queue empty."""
    with Namespace(phalanx) as namespace:
        namespace.administration().create_queue("orders", max_message_size_in_kilobytes=4096)
        yield namespace


@pytest.fixture
def client(namespace):
    with namespace.client() as client:
        yield client


@pytest.fixture
def sender(client):
    with client.get_queue_sender("orders") as sender:
        yield sender


def test_a_message_is_unchanged_by_every_way_to_settle(client, sender):
    sender.send_messages(ServiceBusMessage("body", application_properties=dict(PROPERTIES), **FIELDS))
    with client.get_queue_receiver("orders") as receiver:
        for count, settle in enumerate([receiver.abandon_message, receiver.defer_message]):
            [message] = receive(receiver, 1)
            assert_unchanged(message, count)
            receiver.renew_message_lock(message)
            settle(message)
        [message] = receiver.receive_deferred_messages(message.sequence_number)
        receiver.dead_letter_message(message, reason="no street", error_description="Elm")
    with client.get_queue_receiver("orders", sub_queue=ServiceBusSubQueue.DEAD_LETTER) as receiver:
        [message] = receive(receiver, 1)
        assert_unchanged(message, 2)
        assert (message.dead_letter_reason, message.dead_letter_error_description) == ("no street", "Elm")
        receiver.complete_message(message)
        assert receiver.peek_messages(sequence_number=1) == []


def test_a_large_batch_and_a_large_message_arrive_in_order(client, sender):
    bodies = [str(number) for number in range(1500)]
    sender.send_messages([ServiceBusMessage(body) for body in bodies])
    # The receiver says that it takes 1 MiB, and takes more.
    bodies.append("x" * 2**21)
    sender.send_messages(ServiceBusMessage(bodies[-1]))
    mode = ServiceBusReceiveMode.RECEIVE_AND_DELETE
    with client.get_queue_receiver("orders", receive_mode=mode) as receiver:
        assert [str(message) for message in receive(receiver, len(bodies))] == bodies


def test_a_stranger_cannot_tell_which_queues_exist(namespace):
    with namespace.client(namespace.create_user("stranger", rules=[]), retry_total=0) as client:
        for name in ["orders", "missing"]:
            with pytest.raises(ServiceBusAuthorizationError), client.get_queue_sender(name):
                pass


def test_a_missing_entity_is_not_found(namespace):
    with namespace.client(retry_total=0) as client:
        for link in [
            client.get_queue_sender("missing"),
            client.get_queue_receiver("missing"),
            client.get_subscription_receiver("missing", "billing"),
        ]:
            with pytest.raises(MessagingEntityNotFoundError), link:
                pass
