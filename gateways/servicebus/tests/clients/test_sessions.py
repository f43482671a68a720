"""Sessions and `$management` with azure-servicebus, and transactions with Qpid Proton."""

from datetime import UTC, datetime, timedelta

import pytest
from azure.servicebus import NEXT_AVAILABLE_SESSION, ServiceBusMessage
from azure.servicebus.exceptions import MessageNotFoundError, SessionCannotBeLockedError
from phalanx_harness import TIMEOUT_S, Cluster
from proton import Message
from proton.handlers import TransactionHandler
from proton.utils import BlockingConnection
from sdk import connect, plain_administration, receive


@pytest.fixture(scope="module")
def node(phalanx):
    with Cluster(phalanx, nodes=(1,), shards=2, gateway="servicebus") as node:
        yield node


@pytest.fixture
def address(node):
    return node.gateway_addresses[1]


def texts(messages):
    return [str(message) for message in messages]


def test_a_session_changes_hands_with_its_state_and_deferred_messages(address):
    plain_administration(address).create_queue("carts", requires_session=True)
    with connect(address, retry_total=0) as client:
        messages = [ServiceBusMessage(text, session_id="ann") for text in "abc"]
        with client.get_queue_sender("carts") as sender:
            sender.send_messages(messages)
        with client.get_queue_receiver("carts", session_id=NEXT_AVAILABLE_SESSION) as first:
            rival = client.get_queue_receiver("carts", session_id="ann")
            with pytest.raises(SessionCannotBeLockedError), rival:
                pass
            deferred, _ = receive(first, 2)
            first.defer_message(deferred)
            first.session.set_state("open")
            locked_until = first.session.locked_until_utc
            assert locked_until < first.session.renew_lock() < locked_until + timedelta(minutes=1)
        with client.get_queue_receiver("carts", session_id="ann") as second:
            assert second.session.get_state() == b"open"
            assert texts(second.peek_messages(9)) == ["a", "b", "c"]
            assert texts(receive(second, 2)) == ["b", "c"]
            second.complete_message(*second.receive_deferred_messages(deferred.sequence_number))
        assert list(client.list_queue_sessions("carts")) == ["ann"]


def test_a_scheduled_message_is_cancelled_once(address):
    plain_administration(address).create_queue("reminders")
    tomorrow = datetime.now(UTC) + timedelta(days=1)
    with connect(address, retry_total=0) as client, client.get_queue_sender("reminders") as sender:
        first, _ = sender.schedule_messages([ServiceBusMessage(text) for text in "ab"], tomorrow)
        sender.cancel_scheduled_messages(first)
        with pytest.raises(MessageNotFoundError):
            sender.cancel_scheduled_messages(first)
        with client.get_queue_receiver("reminders") as receiver:
            assert texts(receiver.peek_messages(9)) == ["b"]


class Outcome(TransactionHandler):
    word = None

    def on_transaction_committed(self, _):
        self.word = "committed"

    def on_transaction_aborted(self, _):
        self.word = "aborted"

    def on_transaction_commit_failed(self, _):
        self.word = "failed"


def test_a_transaction_is_whole_or_absent(address):
    for queue in ["input", "output"]:
        plain_administration(address).create_queue(queue, requires_session=queue == "output")
    connection = BlockingConnection(address, timeout=TIMEOUT_S, allowed_mechs="ANONYMOUS")
    inputs, outputs = [connection.create_sender(queue) for queue in ["input", "output"]]
    inputs.send(Message("input"))
    receiver = connection.create_receiver("input")

    def transact(word, sessions):
        """Proton sends the discharge without waiting for the outcomes of the steps."""
        assert receiver.receive().body == "input", "Proton releases it after a rollback"
        outcome = Outcome()
        transaction = connection.container.declare_transaction(connection.conn, outcome)
        connection.wait(lambda: transaction.id)
        transaction.accept(receiver.fetcher.unsettled.popleft())
        for session in sessions:
            transaction.send(outputs.link, Message(word, group_id=session))
        transaction.discharge(failed=word == "aborted")
        connection.wait(lambda: outcome.word)
        assert outcome.word == word, outcome.word

    transact("aborted", ["s"])
    transact("failed", ["s", None])
    transact("committed", ["s"] * 50)
    connection.close()
    with connect(address) as client:
        with client.get_queue_receiver("input") as left:
            assert not left.peek_messages()
        with client.get_queue_receiver("output", session_id="s") as results:
            assert [message.body for message in receive(results, 50)] == [b"committed"] * 50


def test_a_step_with_a_lost_lock_is_refused_at_once(address):
    plain_administration(address).create_queue("slow", lock_duration=timedelta(seconds=5))
    connection = BlockingConnection(address, timeout=TIMEOUT_S, allowed_mechs="ANONYMOUS")
    connection.create_sender("slow").send(Message("m"))
    receiver = connection.create_receiver("slow")
    # It comes again when its first lock has expired.
    assert [receiver.receive().body for _ in range(2)] == ["m", "m"]
    transaction = connection.container.declare_transaction(connection.conn, Outcome())
    connection.wait(lambda: transaction.id)
    expired = receiver.fetcher.unsettled.popleft()
    transaction.accept(expired)
    connection.wait(lambda: expired.remote_state)
    assert expired.remote_state == expired.REJECTED
    assert expired.remote.condition.name == "com.microsoft:message-lock-lost"
    connection.close()


def test_a_transaction_settles_on_one_shard_only(address):
    connection = BlockingConnection(address, timeout=TIMEOUT_S, allowed_mechs="ANONYMOUS")
    transaction = connection.container.declare_transaction(connection.conn, Outcome())
    connection.wait(lambda: transaction.id)
    receivers = []
    # New queues go to both shards.
    for queue in [f"spread{number}" for number in range(4)]:
        plain_administration(address).create_queue(queue)
        connection.create_sender(queue).send(Message("m"))
        receivers.append(connection.create_receiver(queue))
        receivers[-1].receive()
        delivery = receivers[-1].fetcher.unsettled.popleft()
        transaction.accept(delivery)
        connection.wait(lambda delivery=delivery: delivery.remote_state)
        if delivery.remote_state == delivery.REJECTED:
            break
    assert "cannot span" in delivery.remote.condition.description
    connection.close()
