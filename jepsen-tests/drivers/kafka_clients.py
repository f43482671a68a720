"""Clients of confluent-kafka that record what they do."""

from __future__ import annotations

import logging
import threading
import time
from functools import partial
from queue import Empty, SimpleQueue
from random import Random
from typing import Any, NamedTuple

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition
from driver import Driver
from recording import Fact, Operation, Outcome, Transaction, body_of, value_in

#: Shorter than the longest faults, so that some requests are given up and repeated, seconds.
IMPATIENT_TIMEOUT_S = 3
#: Longer than a coordinator takes to follow a dead one, seconds.
CALL_TIMEOUT_S = 30
#: After this time, sending offsets is taken to hang, seconds.
OFFSETS_TIMEOUT_S = 8
#: Shares of transactions that are aborted, and whose producer is replaced before it commits.
ABORTS, FENCES = 0.15, 0.03


class Record(NamedTuple):
    topic: str
    partition: int
    facts: dict[str, Fact]


def queue_of(topic: str, partition: int) -> str:
    return f"{topic}~{partition}"


def settings(driver: Driver, timeout_s: int = CALL_TIMEOUT_S) -> dict[str, Any]:
    return {
        "bootstrap.servers": ",".join(driver.addresses),
        "socket.timeout.ms": timeout_s * 1000,
        "socket.connection.setup.timeout.ms": IMPATIENT_TIMEOUT_S * 1000,
        "reconnect.backoff.max.ms": 500,
        "log_level": 4,
    }


def new_consumer(driver: Driver, group: str, reports_end: bool = False) -> Consumer:
    own = {
        "group.id": group,
        "isolation.level": "read_committed",
        "enable.auto.commit": False,
        "enable.partition.eof": reports_end,
        "auto.offset.reset": "earliest",
        "check.crcs": True,
        "session.timeout.ms": 6000,
        "heartbeat.interval.ms": 1000,
    }
    return Consumer(settings(driver) | own)


def record_read(message: Message, **facts: Fact) -> None:
    read = Operation("dequeue", queue=queue_of(message.topic(), message.partition()), **facts)
    read.end("ok", value=value_in(message.value()), sequence=message.offset())


def record_offset(send: Operation, error: KafkaError | None, message: Message) -> None:
    """Readers must find the record there. Below feature level 10, a transaction learns no offsets."""
    if not error and (offset := message.offset()) is not None and offset >= 0:
        send.learned["sequence"] = offset


def send_offsets(producer: Producer, offsets: list[TopicPartition], membership: object) -> None:
    """librdkafka ignores the timeout of this call, and hangs if the coordinator was missing from the metadata:
    https://github.com/confluentinc/librdkafka/issues/5511."""
    errors: SimpleQueue[Exception | None] = SimpleQueue()

    def call() -> None:
        try:
            producer.send_offsets_to_transaction(offsets, membership, OFFSETS_TIMEOUT_S)
            errors.put(None)
        except Exception as error:
            errors.put(error)

    threading.Thread(target=call, daemon=True).start()
    try:
        if error := errors.get(timeout=OFFSETS_TIMEOUT_S):
            raise error
    except Empty:
        raise KafkaException(KafkaError(KafkaError._TIMED_OUT, "sending offsets hangs")) from None


class TransactionalId:
    """The producers of one transactional id, one after the other."""

    def __init__(self, driver: Driver) -> None:
        self._driver, self._number = driver, driver.number()
        self._producer: Producer | None = None
        self._timeout_s = IMPATIENT_TIMEOUT_S

    def fence(self) -> None:
        """Starts the next producer. That ends what earlier ones have left open."""
        self._producer = None
        # In turns, because an impatient one gets nothing done on a slow machine.
        self._timeout_s = IMPATIENT_TIMEOUT_S if self._timeout_s == CALL_TIMEOUT_S else CALL_TIMEOUT_S
        own = {"transactional.id": f"jepsen-{self._number}", "transaction.timeout.ms": CALL_TIMEOUT_S * 1000}
        producer = Producer(settings(self._driver, self._timeout_s) | own)
        producer.init_transactions(self._timeout_s)
        self._producer = producer

    def producer(self) -> Producer:
        if self._producer is None:
            self.fence()
        return self._producer

    def transact(
        self, dice: Random, records: list[Record], consumed: tuple[list[TopicPartition], object] | None = None
    ) -> Outcome:
        """Writes records, and the offsets that a member of a group has `consumed`. Then commits, or does not."""
        producer, began = self.producer(), time.monotonic()
        timeout_s = self._timeout_s
        transaction = Transaction(self._driver.number())
        try:
            with transaction:
                producer.begin_transaction()
                for topic, partition, facts in records:
                    value, queue = self._driver.number(), queue_of(topic, partition)
                    send = transaction.add(
                        "enqueue", queue=queue, value=value, producer=self._number, place=value, **facts
                    )
                    producer.produce(
                        topic, body_of(value), partition=partition, on_delivery=partial(record_offset, send)
                    )
                if consumed:
                    send_offsets(producer, *consumed)
                # Otherwise an abort would drop the records in the client.
                producer.flush(CALL_TIMEOUT_S)
                self._end(dice, producer, transaction)
            may_have_given_up = time.monotonic() - began >= timeout_s
        except KafkaException as error:
            logging.warning("%r", error)
            may_have_given_up = True
        # Requests do not name their transaction. One that was given up may arrive in the next one of its epoch,
        # and tear it, in Kafka too.
        if self._producer is producer and may_have_given_up:
            self._producer = None
        return transaction.outcome

    def _end(self, dice: Random, producer: Producer, transaction: Transaction) -> None:
        chance = dice.random()
        if chance < ABORTS:
            producer.abort_transaction(CALL_TIMEOUT_S)
            return
        is_fenced = chance < ABORTS + FENCES
        if is_fenced:
            self.fence()
        transaction.begin_commit(is_fenced)
        try:
            producer.commit_transaction(CALL_TIMEOUT_S)
        except KafkaException as error:
            if is_fenced:
                transaction.outcome = "fail"
            elif error.args[0].txn_requires_abort():
                producer.abort_transaction(CALL_TIMEOUT_S)
                transaction.outcome = "fail"
            raise
        transaction.outcome = "ok"
