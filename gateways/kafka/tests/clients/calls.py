"""Calls of confluent-kafka that wait for their result."""

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition
from phalanx_harness import TIMEOUT_S, wait_until

#: The protocol tells a client to retry after these, but librdkafka gives up on them after a few attempts.
COORDINATOR_MOVES = [
    KafkaError.NOT_COORDINATOR,
    KafkaError.COORDINATOR_NOT_AVAILABLE,
    KafkaError.COORDINATOR_LOAD_IN_PROGRESS,
]


def only(futures):
    """The result of an `AdminClient` call about one thing."""
    (future,) = futures.values()
    return future.result()


def error_of(call):
    """The code of the error that `call` raises, or None."""
    try:
        call()
    except KafkaException as error:
        return error.args[0].code()
    return None


def at_coordinator(call):
    """The result of a group's call. After a node was killed, the brokers take a moment to agree on the next
    coordinator; any other error is raised."""

    def attempt():
        try:
            return [call()]
        except KafkaException as error:
            if error.args[0].code() not in COORDINATOR_MOVES:
                raise
        return None

    return wait_until("the brokers name the coordinator", attempt)[0]


def retry(call, *arguments):
    """The result of a transaction's call, which librdkafka leaves to the application to retry."""

    def attempt():
        try:
            return [call(*arguments)]
        except KafkaException as error:
            if not error.args[0].retriable() and error.args[0].code() not in COORDINATOR_MOVES:
                raise
        return None

    return wait_until(f"{call.__name__} succeeds", attempt)[0]


def begin(config, transactional_id):
    """A new producer that has begun a transaction."""
    producer = Producer(config | {"transactional.id": transactional_id, "transaction.timeout.ms": 900_000})
    producer.init_transactions(TIMEOUT_S)
    producer.begin_transaction()
    return producer


def produce(config, topic, records):
    """`records` has the arguments of each `produce`. Returns their offsets."""
    producer, outcomes = Producer(config), []

    def note(error, sent):
        outcomes.append(error or sent.offset())

    for record in records:
        producer.produce(topic, **record, on_delivery=note)
    assert producer.flush(TIMEOUT_S) == 0
    for outcome in outcomes:
        if isinstance(outcome, KafkaError):
            raise KafkaException(outcome)
    return outcomes


def consume(config, topic, count):
    """The first records of partition 0."""
    consumer = Consumer({"group.id": "reader", "enable.auto.commit": False, **config})
    consumer.assign([TopicPartition(topic, 0, -2)])
    records = consumer.consume(count, TIMEOUT_S)
    consumer.close()
    return records


def sasl(mechanism, user, password):
    """The settings for a login."""
    names = ["security.protocol", "sasl.mechanism", "sasl.username", "sasl.password"]
    return dict(zip(names, ["SASL_PLAINTEXT", mechanism, user, password]))
