"""What the workloads with pika share."""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Iterator
from random import Random

import pika
from driver import Driver
from pika.adapters.blocking_connection import BlockingChannel
from pika.adapters.utils.connection_workflow import AMQPConnectorException
from recording import Operation, Transaction, body_of

ERRORS = (pika.exceptions.AMQPError, AMQPConnectorException, OSError)
EXCHANGE = "jepsen"
#: Shorter than the longest faults, so that some clients give up in the middle of one, seconds.
TIMEOUT_S = 3
HEARTBEAT_S = 10
#: Share of the steps after which a client goes to another node.
LEAVES = 0.01

# It writes a page for each lost connection.
logging.getLogger("pika").setLevel(logging.CRITICAL)


@contextlib.contextmanager
def connect(address: str) -> Iterator[BlockingChannel]:
    options = f"heartbeat={HEARTBEAT_S}&stack_timeout={TIMEOUT_S}&blocked_connection_timeout={TIMEOUT_S}"
    with pika.BlockingConnection(pika.URLParameters(f"amqp://guest:guest@{address}/%2F?{options}")) as connection:
        yield connection.channel()


def create(driver: Driver, queue: str, queue_class: str, arguments: dict[str, str]) -> None:
    def declare() -> None:
        with connect(driver.addresses[0]) as channel:
            channel.exchange_declare(EXCHANGE, "direct", durable=True)
            channel.queue_declare(queue, durable=True, arguments=arguments)
            channel.queue_bind(queue, EXCHANGE, queue)

    driver.insist(declare)
    driver.declare(queue, queue_class)


def publish(channel: BlockingChannel, queue: str, value: int, message_type: str | None = None) -> None:
    # Not mandatory: if a gateway does not know the binding, the message counts as lost.
    channel.basic_publish(EXCHANGE, queue, body_of(value), pika.BasicProperties(delivery_mode=2, type=message_type))


def publish_with_confirms(driver: Driver, queue: str, dice: Random) -> None:
    with connect(dice.choice(driver.addresses)) as channel:
        channel.confirm_delivery()
        while driver.is_producing and dice.random() > LEAVES:
            value = driver.number()
            send = Operation("enqueue", queue=queue, value=value)
            try:
                publish(channel, queue, value)
            except ERRORS as error:
                # Not even a nack promises that the message is absent.
                send.end("info", error=repr(error))
                raise
            send.end("ok")
            driver.rest()
            driver.wait_for_room(queue)


def commit(channel: BlockingChannel, transaction: Transaction) -> None:
    transaction.begin_commit()
    channel.tx_commit()
    transaction.outcome = "ok"
