"""The same programs run on Google's emulator and on Phalanx. See docs/internals/differential-tests.md."""

from collections import deque
from contextlib import closing, contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path

import api
import pytest
from disturbed import interrupt, level
from emulator import EmulatorSubscriber
from generator import generate
from phalanx_harness import Cluster, Program, free_ports, install
from phalanx_harness.differential import AgainstServer, Disturbed, Judge, Options, replay, search
from rules import Rules
from session import Session
from subscriber import PhalanxSubscriber

JAVA = ["java", "-Xmx1g", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
#: After so long, a message that the emulator has delivered counts as missing.
PATIENCE_S = 10
SHRINKING_PATIENCE_S = 0.5
PROGRAMS = Path(__file__).with_name("programs")
DISTURBED = Options(programs=128, jobs=8, shrink=2)


@pytest.fixture(scope="module")
def emulator(tmp_path_factory):
    (port,) = free_ports(1)
    (jar,) = install.original("pubsub-emulator").glob("*.jar")
    command = [*JAVA, "-jar", jar, "--host=127.0.0.1", f"--port={port}"]
    with Program("emulator", command, tmp_path_factory.mktemp("emulator")):
        yield f"127.0.0.1:{port}"


@pytest.fixture(scope="module")
def cluster(phalanx):
    with Cluster(phalanx, nodes=(1,), shards=2, gateway="pubsub") as cluster:
        yield cluster


@pytest.fixture(scope="module")
def judge(emulator, cluster):
    with judge_of(emulator, cluster) as judge:
        yield judge


@pytest.fixture
def disturbed(phalanx, emulator):
    cluster = partial(Cluster, phalanx, gateway="pubsub")
    return Disturbed(generate, cluster, partial(judge_of, emulator), level, interrupt)


@contextmanager
def judge_of(emulator, cluster):
    with api.connect(emulator) as original, api.connect(cluster.gateway_addresses[1]) as ours:
        yield Judge(generate, partial(compare, original, ours), "docs/protocols/pubsub.md")


def compare(original, ours, program, run):
    rules = Rules()
    for step in program:
        step.call(rules)
    counts = deque()
    patience_s = SHRINKING_PATIENCE_S if run.is_shrinking else PATIENCE_S
    comparison = AgainstServer(
        partial(side, original, partial(EmulatorSubscriber, counts)),
        partial(side, ours, partial(PhalanxSubscriber, counts, patience_s)),
    )
    return comparison(program, run)


@contextmanager
def side(channel, new_subscriber, run):
    with closing(Session(channel, new_subscriber, run.name)) as session:
        yield lambda step: step.call(session)


def test_saved_programs_end_as_on_the_emulator(judge):
    replay(judge, PROGRAMS).check()


def test_random_programs_end_as_on_the_emulator(judge):
    search(judge, Options(programs=200)).check()


def test_saved_disturbances_change_no_outcome(disturbed):
    replay(disturbed, PROGRAMS / "disturbed").check()


@pytest.mark.slow
def test_disturbed_programs_end_as_on_the_emulator(disturbed):
    search(disturbed, DISTURBED).check()


@pytest.mark.slow
def test_programs_with_kills_end_as_on_the_emulator(disturbed):
    search(replace(disturbed, kills=True), DISTURBED).check()
