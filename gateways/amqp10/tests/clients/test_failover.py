"""Kills the leader, then the gateway's node, under real clients.

Each program takes an address and a NAME, which is its client id. It has the durable subscription `numbers`
to `NAME/#`. In each round it publishes the round's number, and forwards one number from the subscription to
the queues `NAME-left` and `NAME-right`: in a transaction, if its client has them. It rolls every fourth back,
connects again after an error, and ends when the file `stop` exists. It prints `published ROUND`,
`forwarded ROUND NUMBER`, `aborted ROUND NUMBER` and `failed REASON`.
"""

import contextlib
import sys
from collections import Counter
from pathlib import Path
from typing import NamedTuple

import pytest
from phalanx_harness import Cluster, Failover, Program
from proton import Message
from with_proton import CREDIT, Topic, connect, subscribe

HERE = Path(__file__).resolve().parent
#: Each program forwards so many messages before and after each kill.
STAGE_MESSAGES = 30
#: So many are published right after the subscribers have lost their node.
AWAY_MESSAGES = 10
LAST = "last"
CLIENTS = ["proton", "rhea", "fe2o3"]
#: rhea has no transactions.
TRANSACTIONAL = ["proton", "fe2o3"]


class Outcome(NamedTuple):
    """A program that has ended, and what it has left in the cluster."""

    program: Program
    #: The numbers in its subscription.
    waiting: list[int]
    #: The rounds and numbers in its two queues.
    left: list[tuple[int, int]]
    right: list[tuple[int, int]]
    #: The numbers that were published while it had no node.
    while_away: list[int]

    def copies(self):
        return Counter(self.waiting + [number for _, number in self.left])


def wait_for_progress(programs):
    counts = {program: len(program.events("forwarded")) for program in programs}
    for program, count in counts.items():
        program.wait_for("forwarded", count + STAGE_MESSAGES)


def publish(address, name, bodies):
    with connect(address, "publisher") as connection:
        publisher = connection.create_sender(f"{name}/other", options=Topic())
        for body in bodies:
            publisher.send(Message(str(body)))


def publish_while_away(address, programs, published):
    """The numbers are negative, so that no round has them."""
    numbers = [-1 - len(published) - index for index in range(AWAY_MESSAGES)]
    for program in programs:
        publish(address, program.name, numbers)
    published.extend(numbers)


def read_to_last(receiver):
    while (body := receiver.receive().body) != LAST:
        receiver.accept()
        yield tuple(map(int, body.split()))


def read_queue(connection, queue):
    connection.create_sender(queue).send(Message(LAST))
    return list(read_to_last(connection.create_receiver(queue, CREDIT)))


def read_outcome(address, program, while_away):
    program.wait_for_success()
    name = program.name
    publish(address, name, [LAST])
    with connect(address, name) as connection:
        waiting = [number for (number,) in read_to_last(subscribe(connection, name))]
        left = read_queue(connection, f"{name}-left")
        right = read_queue(connection, f"{name}-right")
    return Outcome(program, waiting, left, right, while_away)


def print_failures(program):
    reasons = Counter(" ".join(words[1:]) for words in program.lines() if words[:1] == ["failed"])
    for reason, count in reasons.items():
        print(f"{program.name}: {count} x {reason}")


@pytest.fixture(scope="module")
def nodes(phalanx, first_level):
    with Cluster(phalanx, shards=1, gateway="amqp10", first_level=first_level) as nodes:
        yield nodes


@pytest.fixture(scope="module")
def outcomes(nodejs, fe2o3, nodes):
    """Runs all programs through all kills. Yields their outcomes by name."""
    commands = {
        "proton": [sys.executable, HERE / "with_proton.py"],
        "rhea": [*nodejs, HERE / "with_rhea.js"],
        "fe2o3": [fe2o3],
    }
    # With one shard, everything has the leader of this queue.
    queue = "proton-left"
    with contextlib.ExitStack() as stack:
        nodes.ask("queue", "create", queue)
        failover = Failover(nodes, queue)
        programs = []
        for name, command in commands.items():
            program = stack.enter_context(Program(name, [*command, failover.address, name], nodes.directory))
            stack.callback(print_failures, program)
            programs.append(program)
        away = []
        failover.run(
            lambda: wait_for_progress(programs),
            lambda: publish_while_away(failover.address, programs, away),
        )
        (nodes.directory / "stop").touch()
        yield {program.name: read_outcome(failover.address, program, away) for program in programs}


@pytest.mark.parametrize("name", CLIENTS)
def test_forwarded_messages_are_stored_once_and_in_order(outcomes, name):
    program, _, left, right, _ = outcomes[name]
    for queue in (left, right):
        assert queue == sorted(set(queue))
        assert set(program.events("forwarded")) <= set(queue)


@pytest.mark.parametrize("name", CLIENTS)
def test_a_durable_subscription_misses_nothing(outcomes, name):
    outcome = outcomes[name]
    assert {*outcome.program.numbers("published"), *outcome.while_away} <= set(outcome.copies())


@pytest.mark.parametrize("name", TRANSACTIONAL)
def test_a_transaction_is_whole_or_absent(outcomes, name):
    outcome = outcomes[name]
    assert outcome.left == outcome.right
    copies = outcome.copies()
    assert max(copies.values()) == 1, f"forwarded and not consumed: {copies.most_common(5)}"


@pytest.mark.parametrize("name", TRANSACTIONAL)
def test_a_rolled_back_transaction_stores_nothing(outcomes, name):
    program, _, left, _, _ = outcomes[name]
    aborted = set(program.events("aborted"))
    assert aborted and aborted.isdisjoint(left)
