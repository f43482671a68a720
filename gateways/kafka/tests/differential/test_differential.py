"""The programs of the Java test, on a disturbed cluster. See docs/internals/differential-tests.md."""

from contextlib import closing, contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest
from driver import Driver, command, line_of, step_of
from phalanx_harness import Cluster, Program, free_ports
from phalanx_harness.differential import AgainstServer, Disturbed, Judge, Known, Options, replay, search
from servers import GATEWAY, kafka

#: Kafka's clients connect to every broker, so the nodes that restart have no gateway.
BROKERS = (1, 2)
DISTURBED = Options(programs=128, jobs=8, shrink=2)
#: The row in the table of differences for each constant of Harmless.java.
CASES = {
    "NO_OFFSETS_TOPIC": "describing a transaction or its producer",
    "PRODUCER_TIME_FROM_CLOCK": "describing a transaction or its producer",
    "REBALANCE_AFTER_DOWNGRADE": "a group becomes classic again",
    "CLIENT_ID_OF_REPLACED_MEMBER": "a static classic member restarts with other topics or another client id",
    "GROUP_OF_REFUSED_COMMIT": "a group's first commit is rejected because its metadata is too large",
    "STABLE_OFFSET_BEFORE_START": "`DeleteRecords` within a batch of an open transaction",
    "MAX_TIMESTAMP_OF_DELETED_RECORD": "the record with the largest timestamp is deleted",
}
#: All others are differences of queries, which change nothing.
KNOWN = [
    Known(case, lambda difference, name=name: difference.rule == name, name != "REBALANCE_AFTER_DOWNGRADE")
    for name, case in CASES.items()
]


@pytest.fixture(scope="module")
def disturbed(phalanx, tmp_path_factory):
    with kafka(tmp_path_factory.mktemp("kafka")) as (original, _):
        (port,) = free_ports(1)
        with Program("driver", command(port), tmp_path_factory.mktemp("driver")) as program:
            program.wait_for("ready", 1)
            with closing(Driver(port)) as driver:
                cluster = partial(Cluster, phalanx, gateway="kafka", gateway_config=GATEWAY, gateway_nodes=BROKERS)
                judge = partial(judge_of, port, original)
                yield Disturbed(partial(generate, driver), cluster, judge, level, client_nodes=BROKERS)


def generate(driver, random):
    """Leaves out the theme `timeouts`, whose steps cannot wait for a disturbance."""
    while True:
        program = [step_of(line) for line in driver.call("generate", random.getrandbits(40)).split("\t")]
        if not any(step.verb == "time_out" for step in program):
            return program


def level(steps):
    """The features that upgrading.md lists under level 10: markers, Kafka 4's settings, and mixed groups."""
    step = steps[-1]
    has_settings = step.verb in ("topic", "alter") and "=" in line_of(step)
    is_transactional = step.verb == "fence" or (step.verb == "producer" and " id=" in line_of(step))
    describes = step.verb in ("describe_producers", "describe_transaction", "list_transactions")
    protocols = {line_of(one).split()[2] for one in steps if one.verb == "join"}
    return 10 if has_settings or is_transactional or describes or len(protocols) > 1 else 9


@contextmanager
def judge_of(port, original, nodes):
    addresses = original, ",".join(nodes.gateway_addresses[node] for node in BROKERS)
    idle = []

    def compare(program, run):
        try:
            drivers = idle.pop()
        except IndexError:
            drivers = [Driver(port) for _ in addresses]
            for driver, address in zip(drivers, addresses):
                driver.call("connect", address)
        try:
            for difference in AgainstServer(*(partial(side, driver) for driver in drivers))(program, run):
                lines = map(line_of, difference.program)
                yield replace(
                    difference, rule=drivers[0].call("classify", difference.expected, difference.observed, *lines)
                )
        finally:
            idle.append(drivers)

    try:
        yield Judge(list, compare, "docs/protocols/kafka.md", KNOWN, signature=lambda difference: difference.rule)
    finally:
        for drivers in idle:
            for driver in drivers:
                driver.close()


@contextmanager
def side(driver, run):
    def take(step):
        outcome = driver.call("take", line_of(step))
        # A step that hangs on both servers has tested nothing, so it must not pass.
        if "TimeoutException" in outcome:
            raise TimeoutError(f"{step}: {outcome}")
        return outcome

    driver.call("begin", run.name)
    try:
        yield take
    finally:
        driver.call("end")


def test_saved_disturbances_change_no_outcome(disturbed):
    replay(disturbed, Path(__file__).with_name("programs") / "disturbed").check()


@pytest.mark.slow
def test_disturbed_programs_have_the_same_outcomes(disturbed):
    search(disturbed, DISTURBED).check()


@pytest.mark.slow
def test_programs_with_kills_have_the_same_outcomes(disturbed):
    search(replace(disturbed, kills=True), DISTURBED).check()
