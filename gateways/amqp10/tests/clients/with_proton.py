"""The program of test_failover.py for Qpid Proton: with_proton.py HOST:PORT NAME"""

import itertools
import sys
import time
from contextlib import closing
from pathlib import Path

from proton import Message, ProtonException, symbol
from proton.handlers import TransactionHandler
from proton.reactor import Container, DurableSubscription, LinkOption
from proton.utils import BlockingConnection

ROLLBACK_EVERY = 4
RECONNECT_DELAY_S = 0.25
CREDIT = 100


class Topic(LinkOption):
    def apply(self, link):
        terminus = link.target if link.is_sender else link.source
        terminus.capabilities.put_object(symbol("topic"))


class Transactions(TransactionHandler):
    """Proton's blocking client has no transactions, so this waits for those of its reactor."""

    def __init__(self, connection):
        self.connection = connection
        self.outcomes = []

    def declare(self):
        transaction = self.connection.container.declare_transaction(self.connection.conn, self)
        self.wait_for_success()
        return transaction

    def wait_for_success(self):
        self.connection.wait(lambda: self.outcomes)
        if error := self.outcomes.pop():
            raise error

    def succeed(self, _):
        self.outcomes.append(None)

    def fail(self, event):
        self.outcomes.append(ProtonException(event.delivery.remote.condition))

    on_transaction_declared = on_transaction_committed = on_transaction_aborted = succeed
    on_transaction_declare_failed = on_transaction_commit_failed = fail


def connect(address, client_id):
    container = Container()
    container.container_id = client_id
    return closing(BlockingConnection(address, container=container))


def subscribe(connection, name):
    options = [Topic(), DurableSubscription()]
    return connection.create_receiver(f"{name}/#", CREDIT, name="numbers", options=options)


def work(connection, name, rounds):
    subscriber = subscribe(connection, name)
    publisher = connection.create_sender(f"{name}/own", options=Topic())
    left = connection.create_sender(f"{name}-left")
    right = connection.create_sender(f"{name}-right")
    transactions = Transactions(connection)
    while not Path("stop").exists():
        number = next(rounds)
        publisher.send(Message(str(number)))
        print("published", number)
        body = f"{number} {subscriber.receive().body}"
        transaction = transactions.declare()
        transaction.send(left.link, Message(body))
        transaction.accept(subscriber.fetcher.unsettled.popleft())
        last = transaction.send(right.link, Message(body))
        connection.wait(lambda last=last: last.remote_state)
        if number % ROLLBACK_EVERY == 0:
            print("aborted", body)
            transaction.abort()
            transactions.wait_for_success()
        else:
            transaction.commit()
            transactions.wait_for_success()
            print("forwarded", body)


def main():
    address, name = sys.argv[1:]
    rounds = itertools.count(1)
    while not Path("stop").exists():
        try:
            with connect(address, name) as connection:
                work(connection, name, rounds)
        except ProtonException as error:
            print("failed", error)
            time.sleep(RECONNECT_DELAY_S)


if __name__ == "__main__":
    main()
