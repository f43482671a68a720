"""Kills the leader, then the gateway's node, under unmodified clients.

Each program takes its name, publishes numbers under a few ordering keys until the file `stop` exists, and
consumes them. It prints `published ID KEY NUMBER`, `received ID KEY NUMBER`, `acked ID` and `stopped`.
"""

import contextlib
import sys
from pathlib import Path

import pytest
from phalanx_harness import Cluster, Failover, Program, wait_until
from sdk import connect, subscription_path, topic_path

HERE = Path(__file__).resolve().parent
#: All programs share it, so that they have one leader.
TOPIC = "orders"
#: Each program publishes and acknowledges so many messages before and after each kill.
STAGE_MESSAGES = 60
#: The messages of a lost response return after this time. With exactly-once, the default is a minute.
DEADLINE_S = 10
PROGRAMS = {
    "python": [sys.executable, HERE / "with_python.py"],
    "rest": [sys.executable, HERE / "with_rest.py"],
    "node-ordered": ["node", HERE / "with_node.js"],
    "node-once": ["node", HERE / "with_node.js"],
}
#: With exactly-once, Node's client passes a message on when its receipt is confirmed, and repeats each failed
#: receipt after a random delay. So it cannot keep an order through a broken connection.
UNORDERED = {"node-once"}
AT_LEAST_ONCE = {"node-ordered"}


def create(clients):
    clients.publisher.create_topic(name=topic_path(TOPIC))
    for name in PROGRAMS:
        subscription = {
            "name": subscription_path(name),
            "topic": topic_path(TOPIC),
            "ack_deadline_seconds": DEADLINE_S,
            "filter": f'attributes.program = "{name}"',
            "enable_message_ordering": name not in UNORDERED,
            "enable_exactly_once_delivery": name not in AT_LEAST_ONCE,
        }
        clients.subscriber.create_subscription(subscription)


def wait_for_progress(programs):
    kinds = ["published", "acked"]
    counts = {(program, kind): len(program.events(kind)) for program in programs for kind in kinds}
    for (program, kind), count in counts.items():
        program.wait_for(kind, count + STAGE_MESSAGES)


def drain(nodes, program):
    def is_empty():
        info = nodes.ask("queue", "info", f"/{program.name}")
        return info["ready"] + info["leased"] == 0

    program.wait_for("stopped", 1)
    wait_until(f"{program.name} has acknowledged everything", is_empty)


@pytest.fixture(scope="module")
def programs(phalanx, node_packages, first_level):
    """The programs by name, after all kills and with empty subscriptions."""
    nodes = Cluster(phalanx, gateway="pubsub", first_level=first_level)
    with nodes, contextlib.ExitStack() as stack:
        create(connect(nodes.gateway_addresses[1]))
        failover = Failover(nodes, "/python")
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("PUBSUB_EMULATOR_HOST", failover.address)
            started = [
                stack.enter_context(Program(name, [*command, name], nodes.directory))
                for name, command in PROGRAMS.items()
            ]
        failover.run(lambda: wait_for_progress(started))
        (nodes.directory / "stop").touch()
        for program in started:
            drain(nodes, program)
        yield {program.name: program for program in started}


@pytest.mark.parametrize("name", PROGRAMS)
def test_nothing_confirmed_is_lost(programs, name):
    lost = set(programs[name].events("published")) - set(programs[name].events("received"))
    assert not lost


@pytest.mark.parametrize("name", [name for name in PROGRAMS if name not in UNORDERED])
def test_keys_keep_their_order(programs, name):
    program = programs[name]
    received = program.events("received")
    for key in {key for _, key, _ in received}:
        # A repeated publish is another message with the same number, as in Pub/Sub.
        numbers = list(dict.fromkeys(number for _, its_key, number in received if its_key == key))
        assert numbers == sorted(numbers), f"{program.name}, key {key}: {numbers}"


@pytest.mark.parametrize("name", [name for name in PROGRAMS if name not in AT_LEAST_ONCE])
def test_with_exactly_once_nothing_acknowledged_returns(programs, name):
    program = programs[name]
    acked = set()
    for kind, *numbers in program.lines():
        if kind in ("received", "acked"):
            assert numbers[0] not in acked, f"{program.name} {kind} {numbers[0]} after its ack"
        if kind == "acked":
            acked.add(numbers[0])
