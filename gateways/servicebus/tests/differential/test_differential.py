"""Lets a model of Microsoft's documents judge programs. See docs/internals/model-judges.md."""

from functools import partial
from pathlib import Path

import pytest
from generator import generate
from phalanx_harness import Cluster
from phalanx_harness.differential import Judge, Options, replay, search
from session import compare


@pytest.fixture(scope="module")
def node(phalanx):
    with Cluster(phalanx, nodes=(1,), shards=2, gateway="servicebus") as node:
        yield node


@pytest.fixture
def judge(node):
    comparison = partial(compare, node.gateway_ports[1])
    return Judge(generate, comparison, "docs/protocols/service-bus.md", signature=lambda difference: difference.rule)


def test_saved_programs_do_what_the_documents_allow(judge):
    replay(judge, Path(__file__).parent / "programs").check()


def test_random_programs_do_what_the_documents_allow(judge):
    search(judge, Options(programs=150, jobs=50, starts_per_s=5)).check()
