"""The workload `amqp-get`: one message at a time with `basic.get`, which must be linearizable."""

from functools import partial
from random import Random

from amqp_clients import ERRORS, LEAVES, commit, connect, create, publish_with_confirms
from driver import Driver
from recording import Operation, Transaction, value_in

QUEUE = "amqp-get"


def get(driver: Driver, dice: Random) -> None:
    with connect(dice.choice(driver.addresses)) as channel:
        channel.tx_select()
        while driver.is_consuming and dice.random() > LEAVES:
            receive = Operation("dequeue", queue=QUEUE, asked_ns=driver.now_ns())
            try:
                method, _, body = channel.basic_get(QUEUE)
            except ERRORS as error:
                receive.end("info", error=repr(error))
                raise
            if method is None:
                receive.end("ok")
                driver.rest(2)
                continue
            value = value_in(body)
            receive.end("ok", value=value, redelivered=method.redelivered, attempt=None if method.redelivered else 1)
            with Transaction(driver.number()) as transaction:
                transaction.add("ack", queue=QUEUE, value=value)
                channel.basic_ack(method.delivery_tag)
                commit(channel, transaction)


def main() -> None:
    driver = Driver(ERRORS)
    create(driver, QUEUE, "fifo", {})
    driver.work([partial(publish_with_confirms, driver, QUEUE)] * 2, [partial(get, driver)] * 2)
    driver.drain()


if __name__ == "__main__":
    main()
