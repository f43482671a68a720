"""The access rules for each operation, over TLS and WebSocket."""

from datetime import UTC, datetime, timedelta

import pytest
from azure.core.exceptions import ClientAuthenticationError
from azure.servicebus import ServiceBusMessage, TransportType
from azure.servicebus.exceptions import ServiceBusAuthorizationError, ServiceBusError
from azure.servicebus.management import ServiceBusAdministrationClient
from phalanx_harness import Login
from sdk import Namespace, receive

#: Each is also a user who may do only that, and the beginning of the names of that user's entities.
ACTIONS = ["send", "receive", "browse", "observe", "manage"]
RECEIVERS = ["receive", "browse"]
REFUSALS = (ClientAuthenticationError, ServiceBusAuthorizationError)


def send_and_schedule(sender):
    with sender:
        sender.send_messages(ServiceBusMessage("now"))
        tomorrow = datetime.now(UTC) + timedelta(days=1)
        sender.cancel_scheduled_messages(sender.schedule_messages(ServiceBusMessage("later"), tomorrow))


def receive_and_settle(open_receiver, *names):
    with open_receiver(*names) as receiver:
        [message] = receive(receiver, 1)
        receiver.renew_message_lock(message)
        receiver.defer_message(message)
        [message] = receiver.receive_deferred_messages(message.sequence_number)
        receiver.dead_letter_message(message, reason="tried")
    with open_receiver(*names, sub_queue="deadletter") as receiver:
        receiver.complete_message(*receive(receiver, 1))


def hold_session(client, queue):
    with client.get_queue_receiver(queue, session_id="a") as receiver:
        receiver.session.set_state("kept")
        receiver.session.renew_lock()
        assert receiver.session.get_state() == b"kept"


def is_allowed(operation):
    try:
        operation()
    except REFUSALS:
        return False
    except ServiceBusError as error:
        # With a custom endpoint, the SDK reports a refused token as a failed connection.
        if type(error.inner_exception).__name__ != "TokenAuthFailure":
            raise
        return False
    return True


@pytest.fixture(scope="module")
def namespace(phalanx):
    with Namespace(phalanx, audit_file=True) as namespace:
        namespace.administration().create_queue("foreign")
        yield namespace


@pytest.mark.parametrize("user", ACTIONS)
def test_each_operation_needs_its_permission(namespace, user):
    queue, sessions, topic = f"{user}.queue", f"{user}.sessions", f"{user}.topic"
    with namespace.administration() as root, namespace.client() as client:
        properties = root.create_queue(queue)
        root.create_queue(sessions, requires_session=True)
        root.create_topic(topic)
        root.create_subscription(topic, "all")
        for sender in [client.get_queue_sender(queue), client.get_topic_sender(topic)]:
            sender.send_messages(ServiceBusMessage("first"))
    # This SDK attaches a receiver before it peeks.
    actions = "browse,receive" if user == "browse" else user
    key = namespace.create_user(user, [("allow", actions, f"{user}.*")])
    with namespace.administration(key) as admin, namespace.client(key, retry_total=0) as client:
        for users, operation in [
            (["send"], lambda: send_and_schedule(client.get_queue_sender(queue))),
            (["send"], lambda: send_and_schedule(client.get_topic_sender(topic))),
            (RECEIVERS, lambda: receive_and_settle(client.get_queue_receiver, queue)),
            (RECEIVERS, lambda: receive_and_settle(client.get_subscription_receiver, topic, "all")),
            (RECEIVERS, lambda: hold_session(client, sessions)),
            (["browse"], lambda: client.get_queue_receiver(queue).peek_messages()),
            (ACTIONS, lambda: admin.get_queue_runtime_properties(queue)),
            (["manage"], lambda: admin.create_queue(f"{user}.new")),
            (["manage"], lambda: admin.update_queue(properties, max_delivery_count=3)),
            (["manage"], lambda: admin.create_subscription(topic, "new")),
            (["manage"], lambda: admin.create_rule(topic, "all", "new")),
            (["manage"], lambda: admin.delete_topic(topic)),
            ([], lambda: admin.create_queue(f"{user}.forwarding", forward_to="foreign")),
            ([], lambda: admin.get_queue("foreign")),
            ([], lambda: send_and_schedule(client.get_queue_sender("foreign"))),
        ]:
            assert is_allowed(operation) == (user in users), (user, operation.__code__)
        assert {found.name.split(".")[0] for found in admin.list_queues()} == {user}


def test_a_large_message_crosses_a_websocket(namespace):
    body = "x" * 200_000
    with namespace.client(transport_type=TransportType.AmqpOverWebsocket) as client:
        client.get_queue_sender("foreign").send_messages(ServiceBusMessage(body))
        assert str(*receive(client.get_queue_receiver("foreign"), 1)) == body


def test_a_wrong_key_is_refused_and_audited(namespace):
    key = namespace.create_user("bob")
    admin = namespace.administration()
    admin.create_queue("guessed")
    with namespace.client(Login(key.name, "guess"), retry_total=0) as client:
        assert not is_allowed(lambda: send_and_schedule(client.get_queue_sender("guessed")))
    assert namespace.has_failed_login(f"key:{key.name}")
    assert admin.get_queue_runtime_properties("guessed").total_message_count == 0


def test_keys_and_connection_strings_work_until_they_are_revoked(namespace):
    key = namespace.create_user("ann")
    printed = namespace.ask("access", "key", "user:ann", "--servicebus", namespace.address())
    trust = {"connection_verify": str(namespace.authority)}
    admin = ServiceBusAdministrationClient.from_connection_string(printed["connection_string"], **trust)
    admin.create_queue("keys")
    # A sender takes any detach for a broken connection, and learns the reason when it tries again.
    client = namespace.client(key, retry_total=1, retry_backoff_factor=0)
    with client, client.get_queue_sender("keys") as sender:
        namespace.ask("access", "revoke-keys", "user:ann")
        assert not is_allowed(lambda: sender.send_messages(ServiceBusMessage("late")))
    assert not is_allowed(lambda: admin.get_queue("keys"))
    assert namespace.administration().get_queue_runtime_properties("keys").total_message_count == 0
