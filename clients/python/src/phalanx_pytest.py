"""Fixtures that pytest finds once this package is installed. Nothing starts unless a test asks for one.

pytest loads this in every run, so it is outside `phalanx`: a suite may configure gRPC before importing it.
"""

from __future__ import annotations

import os
import shlex
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from phalanx.testing import DevCluster

Options = str | Sequence[str | os.PathLike[str]]


@pytest.fixture(scope="session")
def phalanx_options() -> Options:
    """Further options of `phalanx dev`, as a list or a string. Override this fixture to give some."""
    return []


@pytest.fixture
def phalanx_dev(phalanx_options: Options) -> Iterator[DevCluster]:
    """A new cluster for this test, with the environment variables that lead clients to it."""
    with _cluster_in_environment(phalanx_options) as cluster:
        yield cluster


@pytest.fixture(scope="session")
def phalanx_session(phalanx_options: Options) -> Iterator[DevCluster]:
    """Like `phalanx_dev`, but one cluster for all tests; with xdist, one for each worker."""
    with _cluster_in_environment(phalanx_options) as cluster:
        yield cluster


@contextmanager
def _cluster_in_environment(options: Options) -> Iterator[DevCluster]:
    from phalanx.testing import DevCluster

    words = shlex.split(options) if isinstance(options, str) else options
    with DevCluster(*words) as cluster, pytest.MonkeyPatch.context() as patch:
        for name, value in cluster.environment.items():
            patch.setenv(name, value)
        yield cluster
