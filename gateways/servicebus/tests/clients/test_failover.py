"""Kills the leader, then the gateway's node, under unmodified clients, with and without TLS.

Each program takes a connection string and its subscription. It sends rising numbers in a few sessions until
the file `stop` exists, and has two receivers. With sessions, these keep the latest number as the state. It
prints `sent SESSION NUMBER`, `received SEQUENCE SESSION NUMBER HOLDER`, `completed SEQUENCE`,
`accepted SESSION STATE HOLDER`, `stored SESSION STATE HOLDER` and `stopped`.
"""

import contextlib
import sys
from pathlib import Path

import pytest
from azure.servicebus.management import CorrelationRuleFilter
from phalanx_harness import NODES, OLD_LEVEL, Cluster, Failover, Program, wait_until
from sdk import ANY_KEY, Namespace, connection_string, plain_administration

HERE = Path(__file__).resolve().parent
#: All programs share it, so that they have one leader.
TOPIC = "orders"
#: Each program sends and completes so many messages before and after each kill.
STAGE_MESSAGES = 30
#: What a killed gateway held is free after this time. Service Bus allows no less.
LOCK_DURATION = "PT5S"
SESSION_PROGRAMS = ["python-sessions", "node-sessions"]
PROGRAMS = ["python", "node", *SESSION_PROGRAMS]


def create(administration):
    administration.create_topic(TOPIC, requires_duplicate_detection=True)
    for name in PROGRAMS:
        administration.create_subscription(
            TOPIC, name, lock_duration=LOCK_DURATION, requires_session=name in SESSION_PROGRAMS
        )
        administration.create_rule(TOPIC, name, "own", filter=CorrelationRuleFilter(label=name))
        administration.delete_rule(TOPIC, name, "$Default")


def wait_for_progress(programs):
    kinds = ["sent", "completed"]
    counts = {(program, kind): len(program.events(kind)) for program in programs for kind in kinds}
    for (program, kind), count in counts.items():
        program.wait_for(kind, count + STAGE_MESSAGES)


def wait_until_done(nodes, program):
    def is_empty():
        info = nodes.ask("queue", "info", f"{TOPIC}/{program.name}")
        return info["ready"] + info["leased"] == 0

    program.wait_for("stopped", 1)
    wait_until(f"{program.name} has completed everything", is_empty)


@pytest.fixture(scope="module", params=["plain", "tls", f"from-level-{OLD_LEVEL}"])
def nodes(request, phalanx):
    if request.param == "tls":
        nodes = Namespace(phalanx, nodes=NODES)
    else:
        first_level = None if request.param == "plain" else OLD_LEVEL
        nodes = Cluster(phalanx, shards=1, gateway="servicebus", first_level=first_level)
    with nodes:
        yield nodes


@pytest.fixture(scope="module")
def programs(nodejs, nodes):
    """The programs by name, after all kills. They have stopped sending, and have completed everything."""
    tls = isinstance(nodes, Namespace)
    with contextlib.ExitStack() as stack:
        create(nodes.administration() if tls else plain_administration(nodes.gateway_addresses[1]))
        failover = Failover(nodes, f"{TOPIC}/python")
        # Node.js refuses an IP address as the name of a TLS server.
        address = failover.address.replace("127.0.0.1", "localhost") if tls else failover.address
        text = connection_string(address, nodes.key if tls else ANY_KEY, tls)
        trust = ["env", f"NODE_EXTRA_CA_CERTS={nodes.authority}"] if tls else []
        python = [sys.executable, HERE / "with_python.py"]
        node = [*trust, *nodejs, HERE / "with_node.js"]
        programs = []
        for name in PROGRAMS:
            command = python if name.startswith("python") else node
            programs.append(stack.enter_context(Program(name, [*command, text, name], nodes.directory)))
        failover.run(lambda: wait_for_progress(programs))
        (nodes.directory / "stop").touch()
        for program in programs:
            wait_until_done(nodes, program)
        yield dict(zip(PROGRAMS, programs))


@pytest.mark.parametrize("name", PROGRAMS)
def test_each_confirmed_message_is_stored_once(programs, name):
    program = programs[name]
    received = program.events("received")
    stored = {sequence: (session, number) for sequence, session, number, _ in received}
    assert sorted(stored.values()) == sorted(program.events("sent"))


@pytest.mark.parametrize("name", PROGRAMS)
def test_a_completed_message_never_returns(programs, name):
    program = programs[name]
    completed = set()
    for kind, *numbers in program.lines():
        if kind in ("received", "completed"):
            assert numbers[0] not in completed, f"{program.name} {kind} {numbers[0]} after its completion"
        if kind == "completed":
            completed.add(numbers[0])


@pytest.mark.parametrize("name", SESSION_PROGRAMS)
def test_a_session_has_one_holder_its_order_and_its_state(programs, name):
    program = programs[name]
    holders = {}
    states = {}
    latest = {}
    for kind, *words in program.lines():
        if kind not in ("accepted", "received", "stored"):
            continue
        session, number, holder = map(int, words[-3:])
        event = f"{program.name}: {kind} {words}"
        if kind == "accepted":
            # A state whose confirmation was lost may be stored.
            assert states.get(session, 0) <= number <= latest.get(session, 0), f"{event} has a wrong state"
            holders[session] = holder
        assert holders[session] == holder, f"{event} while {holders[session]} holds the session"
        if kind == "received":
            assert number - latest.get(session, 0) in (0, 1), f"{event} after {latest.get(session)}"
            latest[session] = number
        else:
            states[session] = number
