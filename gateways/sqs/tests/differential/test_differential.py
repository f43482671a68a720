"""Lets a model of AWS's documents judge programs. See docs/internals/model-judges.md."""

from contextlib import nullcontext
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest
from disturbed import interrupt, level
from generator import generate
from phalanx_harness import Cluster
from phalanx_harness.differential import Disturbed, Guided, Judge, Options, replay, search
from session import side

PROGRAMS = Path(__file__).with_name("programs")
DISTURBED = Options(programs=128, jobs=24, starts_per_s=10, shrink=2)


@pytest.fixture(scope="module")
def node(phalanx):
    with Cluster(phalanx, nodes=(1,), shards=2, gateway="sqs") as node:
        yield node


@pytest.fixture
def judge(node):
    return judge_of(node)


@pytest.fixture
def disturbed(phalanx):
    cluster = partial(Cluster, phalanx, gateway="sqs")
    return Disturbed(generate, cluster, lambda nodes: nullcontext(judge_of(nodes)), level, interrupt)


def judge_of(nodes):
    compare = Guided(partial(side, nodes.gateway_addresses[1]))
    return Judge(generate, compare, "docs/protocols/sqs.md", signature=lambda difference: difference.rule)


def test_saved_programs_do_what_the_documents_allow(judge):
    replay(judge, PROGRAMS).check()


def test_random_programs_do_what_the_documents_allow(judge):
    search(judge, Options(programs=200, jobs=40, starts_per_s=10)).check()


def test_saved_disturbances_change_no_outcome(disturbed):
    replay(disturbed, PROGRAMS / "disturbed").check()


@pytest.mark.slow
def test_disturbed_programs_do_what_the_documents_allow(disturbed):
    search(disturbed, DISTURBED).check()


@pytest.mark.slow
def test_programs_with_kills_do_what_the_documents_allow(disturbed):
    search(replace(disturbed, kills=True), DISTURBED).check()
