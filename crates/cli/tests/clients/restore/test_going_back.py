"""What running clients hold from a lost history is refused afterwards, or cannot be mistaken for something new.

Each way of going back happens once, to the clients of all protocols. docs/operating/going-back.md has the table.
"""

from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import disasters
import pika.exceptions
import pytest
from azure.servicebus.exceptions import (
    MessageLockLostError,
    MessageNotFoundError,
    ServiceBusError,
    SessionCannotBeLockedError,
    SessionLockLostError,
)
from confluent_kafka import KafkaException
from google.api_core.exceptions import InvalidArgument
from holders import (
    Amqp10,
    Holders,
    IbmMq,
    KafkaGroups,
    KafkaProducers,
    KafkaReaders,
    Native,
    PubSub,
    RabbitMq,
    RustConsumer,
    ServiceBus,
    Sqs,
    numbered,
    receive_body,
)
from phalanx import LeaseOver, SequenceGap, SettleItem, SettleOutcome, VersionMismatch
from phalanx_harness import TIMEOUT_S
from proton import ConnectionException

KINDS = [
    Native,
    RustConsumer,
    KafkaReaders,
    KafkaGroups,
    KafkaProducers,
    Sqs,
    PubSub,
    ServiceBus,
    IbmMq,
    RabbitMq,
    Amqp10,
]
WAYS = ["restore", "recovery", "promotion", "second_restore"]

pytestmark = pytest.mark.filterwarnings("ignore:.*(BlockingConnection|return_immediately):DeprecationWarning")


@pytest.fixture(scope="module", params=WAYS)
def holders(request, phalanx):
    """The programs, when a successor serves the copy."""
    is_twice = request.param == "second_restore"
    with disasters.Sites(phalanx, first_level=disasters.RELEASED_LEVEL if is_twice else None) as sites:
        with Holders(sites.first, KINDS) as holders:
            for holder in holders:
                holder.before()
            with getattr(disasters, request.param)(sites):
                if is_twice:
                    holders[KafkaProducers].start_again()
                for holder in holders:
                    holder.in_lost_history()
            yield holders


@pytest.mark.parametrize("queue", ["native", "native-late"])
def test_a_token_or_sequence_of_a_lost_message_reaches_no_new_one(holders, queue):
    native = holders[Native]
    client, lost = native.client, native.deliveries[queue]
    if queue == "native-late":
        client.admin.create_queue(queue)
    client.send(queue, "new")
    new = native.take(queue)
    assert new.token > lost.token
    assert new.sequence > lost.sequence
    assert client.settle_as(queue, native.consumer, [SettleItem.ack(lost.token)]) == [SettleOutcome.LEASE_OVER]
    client.settle_as(queue, native.consumer, [SettleItem.nack(new.token, 0)])
    client.settle_as(queue, native.consumer, [SettleItem.late_ack(lost.token, lost.sequence, lost.attempt)])
    client.admin.delete_messages(queue, [lost.sequence])
    assert native.take(queue).message.body == b"new"


def test_a_running_python_consumer_goes_on_and_its_lost_delivery_settles_nothing(holders):
    native = holders[Native]
    native.client.send("native-stream", "new")
    new = native.stream.next(TIMEOUT_S)
    assert new.body == b"new"
    with pytest.raises(LeaseOver):
        native.streamed.ack()
    assert native.client.admin.queue_info("native-stream").leased == 1
    new.ack()


def test_a_running_rust_consumer_goes_on(holders):
    holders[RustConsumer].pass_message("new")


def test_a_producer_is_told_of_its_lost_batch_and_a_lost_request_is_stored_again(holders):
    native = holders[Native]
    with pytest.raises(SequenceGap):
        native.client.send_numbered("native-numbered", ["new"], producer_id=native.producer, number=3)
    native.client.send("native-requests", "lost", request_id=native.request)
    assert native.take("native-requests").message.body == b"lost"


def test_a_lost_version_of_a_record_is_not_given_again(holders):
    native = holders[Native]
    assert native.client.records.put("native", "key", "new") > native.version
    with pytest.raises(VersionMismatch):
        native.client.records.put("native", "key", "stale", if_version=native.version)


def test_a_native_reader_at_a_lost_offset_or_sequence_skips_no_new_message(holders):
    native = holders[Native]
    new = numbered("new", 5)
    native.client.send_batch("native-log", new)
    fetched = native.client.log("native-log").fetch(native.log_offset).messages
    assert [one.message.body.decode() for one in fetched] == new
    start = f"--from={native.log_sequence + 1}"
    for name, options in [("all", []), ("filtered", ["--filter", "not exists(x)"])]:
        native.nodes.ask("subscription", "create", "native-log", name, start, *options)
        assert native.take(f"native-log/{name}").message.body == b"new 0"


@pytest.mark.parametrize(("topic", "partition"), KafkaReaders.partitions)
def test_a_kafka_consumer_at_a_lost_offset_skips_no_new_record(holders, topic, partition):
    kafka = holders[KafkaReaders]
    kafka.create_partition(topic)
    new = numbered("new", 15)
    kafka.write(topic, new, partition)
    consumer = kafka.consumers[topic]
    consumer.resume(consumer.assignment())
    assert kafka.read_until(consumer, new[-1]) == new
    # The offsets that were skipped do not count as records.
    count = len(new) + (10 if topic == "kafka-old" else 0)
    assert kafka.nodes.ask("topic", "info", topic)["fields"]["records"] == count
    assert kafka.nodes.ask("topic", "info", f"{topic}~{partition}")["records"] == count


@pytest.mark.parametrize("protocol", KafkaGroups.protocols)
def test_a_member_of_a_lost_generation_joins_again_and_skips_no_new_record(holders, protocol):
    kafka = holders[KafkaGroups]
    new = numbered("new", 8)
    assert [value for value in kafka.pass_records(protocol, "", new) if value.startswith("new")] == new


@pytest.mark.parametrize("case", ["aborting", "halfway", "late"])
def test_a_kafka_producer_commits_neither_what_it_had_aborted_nor_half_a_transaction(holders, case):
    kafka = holders[KafkaProducers]
    name = getattr(kafka, case)
    producer = kafka.producers[name]
    with pytest.raises(KafkaException):
        if case == "aborting":
            producer.begin_transaction()
        producer.produce(name, "second half", partition=0)
        producer.commit_transaction(TIMEOUT_S)
    kafka.producers[name] = kafka.transactional(name)
    kafka.begin(name, "new")
    kafka.producers[name].commit_transaction(TIMEOUT_S)
    assert kafka.read_topic(name, "new") == ["new"]


def test_an_idempotent_kafka_producer_has_each_confirmed_record_stored_once(holders):
    kafka = holders[KafkaProducers]
    confirmed = []
    with suppress(KafkaException, SystemError):
        if kafka.write(kafka.idempotent, ["next"], producer=kafka.producers[kafka.idempotent]) == [None]:
            confirmed.append("next")
    kafka.write(kafka.idempotent, ["end"])
    assert kafka.read_topic(kafka.idempotent, "end") == ["kept", *confirmed, "end"]


def test_a_lost_receipt_handle_deletes_no_new_message(holders):
    sqs = holders[Sqs]
    sqs.connect()
    sqs.send(["new"])
    handle = receive_body(sqs, "new")
    sqs.sqs.change_message_visibility(QueueUrl=sqs.url, ReceiptHandle=handle, VisibilityTimeout=0)
    # Like SQS, a standard queue may accept an outdated handle without deleting anything.
    with suppress(sqs.sqs.exceptions.ReceiptHandleIsInvalid):
        sqs.sqs.delete_message(QueueUrl=sqs.url, ReceiptHandle=sqs.handle)
    receive_body(sqs, "new")


def test_sqs_and_sns_give_no_lost_sequence_number_or_message_id_again(holders):
    sqs = holders[Sqs]
    sqs.connect()
    for lost, new in zip(sqs.sent, sqs.send_in_order("lost")):
        assert int(new["SequenceNumber"]) > int(lost["SequenceNumber"])
        assert new["MessageId"] != lost["MessageId"]


def test_a_lost_ack_id_is_refused_and_its_message_id_is_not_given_again(holders):
    pubsub = holders[PubSub]
    assert pubsub.publish("new") != pubsub.message_id
    receive_body(pubsub, "new")
    with pytest.raises(InvalidArgument):
        pubsub.settle([pubsub.ack_id])


def test_lost_sequence_numbers_and_lock_tokens_of_service_bus_reach_no_new_message(holders):
    bus = holders[ServiceBus]
    scheduled = bus.schedule("new")
    assert all(new > lost for new, lost in zip(scheduled, bus.scheduled))
    with bus.client.get_queue_sender(bus.name) as sender, suppress(MessageNotFoundError):
        sender.cancel_scheduled_messages(bus.scheduled[0])
    deferred = bus.lock("new deferred")
    bus.receiver.defer_message(deferred)
    with pytest.raises(MessageNotFoundError):
        bus.receiver.receive_deferred_messages(bus.deferred.sequence_number)
    bus.receiver.close()
    locked = bus.lock("new")
    with pytest.raises(MessageLockLostError):
        bus.receiver.renew_message_lock(bus.locked)
    bus.receiver.complete_message(locked)
    left = bus.receiver.peek_messages(10, sequence_number=1)
    assert [str(message) for message in left] == ["new", "new deferred"]


def test_a_lost_session_lock_keeps_nobody_out_and_changes_nothing(holders):
    bus = holders[ServiceBus]
    receiver, _ = bus.lock_session("new")
    receiver.session.set_state("new")
    former = bus.session_receiver
    # OpenSSL keeps the error of a broken connection for its thread, and reports it for the next read of any other.
    with ThreadPoolExecutor(1) as thread:
        assert isinstance(thread.submit(former.complete_message, bus.of_session).exception(), ServiceBusError)
        for _ in range(2):
            error = thread.submit(former.session.set_state, "lost").exception()
    assert isinstance(error, (SessionCannotBeLockedError, SessionLockLostError)), error
    assert receiver.session.get_state() == b"new"
    assert [str(message) for message in receiver.peek_messages(10, sequence_number=1)] == ["new"]


def test_the_id_of_a_lost_message_of_ibm_mq_gets_no_new_one(holders):
    mq = holders[IbmMq]
    mq.nodes.ask("send", mq.name, "new")
    assert mq.browse_id() != mq.message_id
    assert mq._request("DELETE", f"message?messageId={mq.message_id}") == ""


def test_a_delivery_tag_of_rabbitmq_ends_with_its_connection(holders):
    rabbit = holders[RabbitMq]
    rabbit.connect()
    rabbit.channel.basic_ack(rabbit.tag)
    with pytest.raises(pika.exceptions.ChannelClosedByBroker, match="unknown delivery tag"):
        rabbit.channel.basic_qos(prefetch_count=1)
    rabbit.connect()
    receive_body(rabbit, "kept")


def test_a_delivery_of_amqp_10_ends_with_its_connection(holders):
    amqp = holders[Amqp10]
    with pytest.raises(ConnectionException):
        amqp.receiver.accept()
        amqp.connection.create_sender(amqp.name)
    amqp.connect()
    assert amqp.take().body == "kept"
    amqp.connection.close()
