"""The same JMS programs run on ActiveMQ Artemis and on Phalanx. See docs/internals/differential-tests.md."""

from collections import deque
from contextlib import closing, contextmanager, nullcontext
from dataclasses import replace
from functools import partial
from pathlib import Path

import disturbed as disturbances
import jvm
import pytest
from generator import generate
from phalanx_harness import Cluster, Program, free_ports
from phalanx_harness.differential import AgainstServer, Disturbed, Judge, Options, replay, search
from rules import Rules
from session import ArtemisSession, PhalanxSession

#: After so long, a message that Artemis has delivered counts as missing.
PATIENCE_MS = 10_000
SHRINKING_PATIENCE_MS = 500
PAGE = "docs/protocols/amqp-1-0.md"
PROGRAMS = Path(__file__).with_name("programs")
DISTURBED = Options(programs=128, jobs=8, shrink=2)


@pytest.fixture(scope="module")
def cluster(phalanx):
    # With more shards, it is chance whether a transaction may receive from a temporary queue and another.
    with Cluster(phalanx, nodes=(1,), shards=1, gateway="amqp10") as cluster:
        yield cluster


@pytest.fixture(scope="module")
def ports(tmp_path_factory):
    """Those of the driver and of Artemis."""
    ports = free_ports(2)
    with Program("driver", jvm.command(*ports), tmp_path_factory.mktemp("artemis")) as driver:
        driver.wait_for("ready", 1)
        yield ports


@pytest.fixture
def judge(cluster, ports):
    return Judge(generate, partial(compare, cluster, *ports), PAGE)


@pytest.fixture
def disturbed(phalanx, ports):
    def judge(nodes):
        return nullcontext(Judge(generate, partial(compare, nodes, *ports), PAGE, disturbances.KNOWN))

    cluster = partial(Cluster, phalanx, gateway="amqp10")
    return Disturbed(disturbances.generate, cluster, judge, disturbances.level, disturbances.interrupt)


def compare(cluster, driver_port, artemis_port, program, run):
    rules = Rules()
    for step in program:
        step.call(rules)
    counts = deque()
    patience_ms = SHRINKING_PATIENCE_MS if run.is_shrinking else PATIENCE_MS

    @contextmanager
    def side(new_session, address, run):
        with closing(jvm.Driver(driver_port)) as driver:
            session = new_session(driver, address, run.name, counts)
            try:
                yield session.step
            finally:
                session.clean_up()

    comparison = AgainstServer(
        partial(side, ArtemisSession, f"127.0.0.1:{artemis_port}"),
        partial(side, partial(PhalanxSession, cluster, patience_ms), cluster.gateway_addresses[1]),
    )
    return comparison(program, run)


def test_saved_programs_end_as_on_artemis(judge):
    replay(judge, PROGRAMS).check()


def test_random_programs_end_as_on_artemis(judge):
    search(judge, Options(programs=200, jobs=16)).check()


def test_saved_disturbances_change_no_outcome(disturbed):
    replay(disturbed, PROGRAMS / "disturbed").check()


@pytest.mark.slow
def test_disturbed_programs_end_as_on_artemis(disturbed):
    search(disturbed, DISTURBED).check()


@pytest.mark.slow
def test_programs_with_kills_end_as_on_artemis(disturbed):
    search(replace(disturbed, kills=True), DISTURBED).check()
