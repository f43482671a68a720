"""Lets a model of Microsoft's documents judge programs. See docs/internals/model-judges.md."""

from contextlib import nullcontext
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest
from disturbed import interrupt, level
from generator import generate
from phalanx_harness import Cluster
from phalanx_harness.differential import Disturbed, Judge, Options, replay, search
from session import compare

PROGRAMS = Path(__file__).with_name("programs")
#: Programs that wait in line for their moves would need longer ticks.
DISTURBED = Options(programs=128, jobs=50, starts_per_s=1, shrink=2)


@pytest.fixture(scope="module")
def node(phalanx):
    with Cluster(phalanx, nodes=(1,), shards=2, gateway="servicebus") as node:
        yield node


@pytest.fixture
def judge(node):
    return judge_of(node)


@pytest.fixture
def disturbed(phalanx):
    cluster = partial(Cluster, phalanx, gateway="servicebus")
    return Disturbed(generate, cluster, lambda nodes: nullcontext(judge_of(nodes)), level, interrupt)


def judge_of(nodes):
    comparison = partial(compare, nodes.gateway_ports[1])
    return Judge(generate, comparison, "docs/protocols/service-bus.md", signature=lambda difference: difference.rule)


def test_saved_programs_do_what_the_documents_allow(judge):
    replay(judge, PROGRAMS).check()


def test_random_programs_do_what_the_documents_allow(judge):
    search(judge, Options(programs=150, jobs=50, starts_per_s=5)).check()


def test_saved_disturbances_change_no_outcome(disturbed):
    replay(disturbed, PROGRAMS / "disturbed").check()


@pytest.mark.slow
def test_disturbed_programs_do_what_the_documents_allow(disturbed):
    search(disturbed, DISTURBED).check()


@pytest.mark.slow
def test_programs_with_kills_do_what_the_documents_allow(disturbed):
    search(replace(disturbed, kills=True), DISTURBED).check()
