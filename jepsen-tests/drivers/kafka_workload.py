"""The workload `kafka`: an idempotent producer, transactions, and a group that turns each input into one result."""

from __future__ import annotations

import logging
import time
from contextlib import closing
from functools import partial
from random import Random

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from driver import DEADLINE_S, PAUSE_S, Client, Driver
from kafka_clients import (
    CALL_TIMEOUT_S,
    IMPATIENT_TIMEOUT_S,
    Record,
    TransactionalId,
    new_consumer,
    queue_of,
    record_read,
    settings,
)
from recording import Operation, body_of, note, value_in

TOPICS = INPUTS, RESULTS, PLAIN = "kafka-inputs", "kafka-results", "kafka"
PARTITIONS = 2
LOGS = [(topic, partition) for topic in TOPICS for partition in range(PARTITIONS)]
GROUP = "transformers"
TRANSACTION_RECORDS_MAX = 5
TRANSFORMED_RECORDS_MAX = 50
#: A member that gets nothing for so long is replaced, seconds. If librdkafka loses its broker while it waits for
#: the metadata of a join, it never joins.
IDLE_S_MAX = 20


def create(driver: Driver, topic: str) -> None:
    admin = AdminClient(settings(driver))
    try:
        admin.create_topics([NewTopic(topic, PARTITIONS)])[topic].result()
    except KafkaException as error:
        if error.args[0].code() != KafkaError.TOPIC_ALREADY_EXISTS:
            raise


def produce(driver: Driver, dice: Random) -> None:
    def report(send: Operation, error: KafkaError | None, message: Message) -> None:
        if error:
            send.end("info", error=str(error))
        else:
            send.end("ok", sequence=message.offset())

    producer, number = Producer(settings(driver, IMPATIENT_TIMEOUT_S) | {"enable.idempotence": True}), driver.number()
    while driver.is_producing:
        value, partition = driver.number(), dice.randrange(PARTITIONS)
        send = Operation("enqueue", queue=queue_of(PLAIN, partition), value=value, producer=number, place=value)
        producer.produce(PLAIN, body_of(value), partition=partition, on_delivery=partial(report, send))
        driver.rest()
        producer.poll(0)
    producer.flush(CALL_TIMEOUT_S)


def produce_inputs(driver: Driver, writer: TransactionalId, dice: Random) -> None:
    count = dice.randint(2, TRANSACTION_RECORDS_MAX)
    writer.transact(dice, [Record(INPUTS, dice.randrange(PARTITIONS), {"input": 1}) for _ in range(count)])
    driver.rest(count)


def poll(consumer: Consumer, wait_s: float) -> Message | None:
    message = consumer.poll(wait_s)
    if message is not None and message.error():
        logging.warning("%s", message.error())
        return None
    return message


def transform(driver: Driver, writer: TransactionalId, dice: Random) -> None:
    """Is a member of the group until it no longer knows which offsets it has committed."""
    batch: list[Message] = []
    membership = None

    def rebalanced(consumer: Consumer, _: object) -> None:
        # Offsets must be sent in the name of the generation in which their records were read.
        nonlocal membership
        membership = consumer.consumer_group_metadata()
        batch.clear()

    writer.producer()
    with closing(new_consumer(driver, GROUP)) as consumer:
        consumer.subscribe([INPUTS], on_assign=rebalanced, on_revoke=rebalanced)
        busy_at = time.monotonic()
        while driver.is_consuming and (batch or time.monotonic() < busy_at + IDLE_S_MAX):
            if (message := poll(consumer, 0 if batch else PAUSE_S)) is not None:
                record_read(message)
                batch.append(message)
                if len(batch) < TRANSFORMED_RECORDS_MAX:
                    continue
            if not batch:
                # An open transaction of a producer that was given up would keep the group from its offsets.
                writer.producer()
                continue
            results = [Record(RESULTS, dice.randrange(PARTITIONS), {"source": value_in(one.value())}) for one in batch]
            ends = {one.partition(): TopicPartition(INPUTS, one.partition(), one.offset() + 1) for one in batch}
            outcome = writer.transact(dice, results, (list(ends.values()), membership))
            if outcome == "info":
                return
            if outcome == "fail":
                for partition, offset in {one.partition(): one.offset() for one in reversed(batch)}.items():
                    consumer.seek(TopicPartition(INPUTS, partition, offset))
            batch.clear()
            driver.rest(TRANSACTION_RECORDS_MAX)
            busy_at = time.monotonic()


def new_reader(driver: Driver, reports_end: bool) -> Consumer:
    consumer = new_consumer(driver, "readers", reports_end)
    consumer.assign([TopicPartition(*log, OFFSET_BEGINNING) for log in LOGS])
    return consumer


def follow(driver: Driver, _: Random) -> None:
    stream = driver.number()
    with closing(new_reader(driver, reports_end=False)) as consumer:
        while driver.is_consuming:
            if (message := poll(consumer, PAUSE_S)) is not None:
                record_read(message, stream=stream)


def has_caught_up(consumer: Consumer) -> bool:
    """Markers and aborted records may follow the group's offsets, so only reading on from there can tell."""
    positions = consumer.committed([TopicPartition(INPUTS, one) for one in range(PARTITIONS)], CALL_TIMEOUT_S)
    for position in positions:
        consumer.assign([TopicPartition(INPUTS, position.partition, max(position.offset, 0))])
        message = consumer.poll(CALL_TIMEOUT_S)
        consumer.unassign()
        if message is None or not message.error() or message.error().code() != KafkaError._PARTITION_EOF:
            return False
    return True


def read_everything(driver: Driver) -> None:
    """What this reader does not find is lost, whoever has seen it before."""
    stream, unread, began = driver.number(), {queue_of(*log) for log in LOGS}, time.monotonic()
    with closing(new_reader(driver, reports_end=True)) as consumer:
        while unread and time.monotonic() < began + DEADLINE_S:
            if (message := consumer.poll(PAUSE_S)) is None:
                continue
            if not message.error():
                record_read(message, stream=stream)
            elif message.error().code() == KafkaError._PARTITION_EOF:
                unread.discard(queue_of(message.topic(), message.partition()))
    took_ms = int((time.monotonic() - began) * 1000)
    for queue in (queue_of(*log) for log in LOGS):
        note("drain", "fail" if queue in unread else "ok", queue=queue, stream=stream, took_ms=took_ms)


def main() -> None:
    driver = Driver((KafkaException,))
    for topic in TOPICS:
        driver.insist(partial(create, driver, topic))
    for log in LOGS:
        driver.declare(queue_of(*log), "log")
    writers, transformers = ([TransactionalId(driver) for _ in range(2)] for _ in range(2))
    producers: list[Client] = [partial(produce_inputs, driver, writer) for writer in writers]
    consumers: list[Client] = [partial(transform, driver, writer) for writer in transformers]
    driver.work([*producers, partial(produce, driver)], [*consumers, partial(follow, driver)])
    # After this no commit of unknown outcome is on its way.
    for writer in writers:
        driver.insist(writer.producer)
    with closing(new_consumer(driver, GROUP, reports_end=True)) as consumer:
        if not driver.wait_until(partial(has_caught_up, consumer)):
            note("drain", "fail", queue=INPUTS, took_ms=DEADLINE_S * 1000, error="the group has not caught up")
    driver.drain()
    for writer in transformers:
        driver.insist(writer.producer)
    read_everything(driver)


if __name__ == "__main__":
    main()
