"""The workload `amqp`: confirms, consumers, dead letters and transactions, with pika."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from random import Random
from typing import NamedTuple

from amqp_clients import ERRORS, EXCHANGE, LEAVES, commit, connect, create, publish, publish_with_confirms
from driver import PAUSE_S, Driver
from pika.adapters.blocking_connection import BlockingChannel
from recording import Operation, Transaction, value_in

PLAIN = "amqp"
DEAD = "amqp-dead"
#: Has inputs and their results: a commit is atomic only within a shard, and queues may move.
TRANSACTIONAL = "amqp-tx"
INPUT = "input"
PREFETCH = 8
TRANSACTION_MESSAGES_MAX = 4
#: Shares of deliveries and of transactions.
REQUEUES, REJECTS, ROLLBACKS = 0.05, 0.6, 0.15


class Delivery(NamedTuple):
    channel: BlockingChannel
    queue: str
    tag: int
    value: int
    is_input: bool


class Workload:
    def __init__(self, driver: Driver) -> None:
        self.driver = driver
        self.rejecting: set[Delivery] = set()
        self.rejected: set[int] = set()
        self.dead: set[int] = set()

    def publish_in_transactions(self, dice: Random) -> None:
        driver, producer = self.driver, self.driver.number()
        with connect(dice.choice(driver.addresses)) as channel:
            channel.tx_select()
            while driver.is_producing and dice.random() > LEAVES:
                values = [driver.number() for _ in range(dice.randint(2, TRANSACTION_MESSAGES_MAX))]
                with Transaction(driver.number()) as transaction:
                    for value in values:
                        transaction.add(
                            "enqueue", queue=TRANSACTIONAL, value=value, producer=producer, place=value, input=1
                        )
                        publish(channel, TRANSACTIONAL, value, INPUT)
                    if dice.random() < ROLLBACKS:
                        channel.tx_rollback()
                    else:
                        commit(channel, transaction)
                driver.rest(2 * len(values))
                driver.wait_for_room(TRANSACTIONAL)

    def consume(self, queue: str, settle: Callable[[Delivery, Random], None], dice: Random) -> None:
        driver = self.driver
        # Dead letters may pass each other.
        stream, asked_ns = None if queue == DEAD else driver.number(), driver.now_ns()
        with connect(dice.choice(driver.addresses)) as channel:
            channel.basic_qos(prefetch_count=PREFETCH)
            if settle != self.ack_or_requeue:
                channel.tx_select()
            for method, properties, body in channel.consume(queue, inactivity_timeout=PAUSE_S):
                if not driver.is_consuming:
                    return
                if method is None:
                    continue
                value, again = value_in(body), method.redelivered
                receive = Operation("dequeue", queue=queue, stream=stream, asked_ns=asked_ns)
                receive.end("ok", value=value, redelivered=again, attempt=None if again else 1)
                if queue == DEAD:
                    self.dead.add(value)
                if dice.random() < LEAVES:
                    return
                settle(Delivery(channel, queue, method.delivery_tag, value, properties.type == INPUT), dice)

    def ack_or_requeue(self, delivery: Delivery, dice: Random) -> None:
        """Outside of a transaction neither has an answer, so the outcome is never known."""
        requeues = dice.random() < REQUEUES
        Operation("nack" if requeues else "ack", queue=delivery.queue, value=delivery.value).end("info")
        (delivery.channel.basic_nack if requeues else delivery.channel.basic_ack)(delivery.tag)

    def ack_or_reject(self, delivery: Delivery, dice: Random) -> None:
        # Noted before the question, so that the wait for dead letters misses none.
        self.rejecting.add(delivery)
        try:
            if self.driver.is_producing and dice.random() < REJECTS:
                self.reject(delivery)
            else:
                self.transform(delivery, dice)
        finally:
            self.rejecting.remove(delivery)

    def reject(self, delivery: Delivery) -> None:
        letter = Operation("enqueue", queue=DEAD, value=delivery.value)
        with Transaction(self.driver.number()) as transaction:
            transaction.add("ack", queue=delivery.queue, value=delivery.value)
            delivery.channel.basic_reject(delivery.tag, requeue=False)
            commit(delivery.channel, transaction)
        letter.end("ok")
        self.rejected.add(delivery.value)

    def transform(self, delivery: Delivery, dice: Random) -> None:
        """Acknowledges a message, together with its result if it is an input."""
        while True:
            with Transaction(self.driver.number()) as transaction:
                if delivery.is_input:
                    result = self.driver.number()
                    transaction.add("enqueue", queue=delivery.queue, value=result, source=delivery.value)
                    publish(delivery.channel, delivery.queue, result)
                transaction.add("ack", queue=delivery.queue, value=delivery.value)
                delivery.channel.basic_ack(delivery.tag)
                if dice.random() > ROLLBACKS:
                    return commit(delivery.channel, transaction)
                delivery.channel.tx_rollback()


def main() -> None:
    driver = Driver(ERRORS)
    create(driver, PLAIN, "plain", {"x-dead-letter-exchange": EXCHANGE, "x-dead-letter-routing-key": DEAD})
    create(driver, DEAD, "plain", {})
    create(driver, TRANSACTIONAL, "plain", {})
    workload = Workload(driver)
    consumers = [(PLAIN, workload.ack_or_requeue), (DEAD, workload.transform)]
    consumers += [(PLAIN, workload.ack_or_reject), (TRANSACTIONAL, workload.transform)] * 2
    driver.work(
        [partial(publish_with_confirms, driver, PLAIN), workload.publish_in_transactions] * 2,
        [partial(workload.consume, queue, settle) for queue, settle in consumers],
    )
    # Dead letters on their way are in none of the queues. Those that do not come count as lost.
    driver.wait_until(lambda: not workload.rejecting and workload.rejected <= workload.dead)
    driver.drain()


if __name__ == "__main__":
    main()
