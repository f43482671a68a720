"""Lets a model of AWS's documents judge programs. See docs/internals/model-judges.md."""

from functools import partial
from pathlib import Path

import pytest
from generator import generate
from phalanx_harness import Cluster
from phalanx_harness.differential import Guided, Judge, Options, replay, search
from session import side


@pytest.fixture(scope="module")
def node(phalanx):
    with Cluster(phalanx, nodes=(1,), shards=2, gateway="sqs") as node:
        yield node


@pytest.fixture
def judge(node):
    compare = Guided(partial(side, node.gateway_addresses[1]))
    return Judge(generate, compare, "docs/protocols/sqs.md", signature=lambda difference: difference.rule)


def test_saved_programs_do_what_the_documents_allow(judge):
    replay(judge, Path(__file__).parent / "programs").check()


def test_random_programs_do_what_the_documents_allow(judge):
    search(judge, Options(programs=200, jobs=40, starts_per_s=10)).check()
