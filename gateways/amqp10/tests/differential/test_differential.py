"""The same JMS programs run on ActiveMQ Artemis and on Phalanx. See docs/internals/differential-tests.md."""

from collections import deque
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path

import jvm
import pytest
from generator import generate
from phalanx_harness import Cluster, Program, free_ports
from phalanx_harness.differential import AgainstServer, Judge, Options, replay, search
from rules import Rules
from session import ArtemisSession, PhalanxSession

#: After so long, a message that Artemis has delivered counts as missing.
PATIENCE_MS = 10_000
SHRINKING_PATIENCE_MS = 500


@pytest.fixture(scope="module")
def cluster(phalanx):
    # With more shards, it is chance whether a transaction may receive from a temporary queue and another.
    with Cluster(phalanx, nodes=(1,), shards=1, gateway="amqp10") as cluster:
        yield cluster


@pytest.fixture(scope="module")
def judge(cluster, tmp_path_factory):
    ports = free_ports(2)
    with Program("driver", jvm.command(*ports), tmp_path_factory.mktemp("artemis")) as driver:
        driver.wait_for("ready", 1)
        yield Judge(generate, partial(compare, cluster, *ports), "docs/protocols/amqp-1-0.md")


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
    replay(judge, Path(__file__).with_name("programs")).check()


def test_random_programs_end_as_on_artemis(judge):
    search(judge, Options(programs=200, jobs=16)).check()
