"""The pytest plugin of suites with real clients. `testing/harness/test` loads it."""

from __future__ import annotations

import signal
from collections.abc import Generator, Iterable
from pathlib import Path

import pytest

from .cluster import OLD_LEVEL, Cluster
from .repository import binary

#: `pytest.raises` and `pytest.fail` raise the second, which is no `Exception`.
FAILURES = (Exception, pytest.fail.Exception)


def pytest_configure() -> None:
    """Lets fixtures clean up when the runner stops a suite at its deadline."""
    signal.signal(signal.SIGTERM, signal.default_int_handler)


@pytest.fixture(scope="session")
def phalanx() -> Path:
    """The binary under test."""
    return binary()


@pytest.fixture(scope="module", params=[None, OLD_LEVEL], ids=["newest", f"from-level-{OLD_LEVEL}"])
def first_level(request: pytest.FixtureRequest) -> int | None:
    """The option of `Cluster`. A test that uses it runs at the newest feature level, and from an old one."""
    level: int | None = request.param
    return level


@pytest.hookimpl(wrapper=True)
def pytest_pyfunc_call(pyfuncitem: pytest.Function) -> Generator[None, object, object]:
    """Shows the logs of a failed test's clusters. A fixture that yields one never sees the exception."""
    try:
        return (yield)
    except FAILURES:
        _show_logs(pyfuncitem.funcargs.values())
        raise


@pytest.hookimpl(wrapper=True)
def pytest_fixture_setup(
    fixturedef: pytest.FixtureDef[object], request: pytest.FixtureRequest
) -> Generator[None, object, object]:
    """Shows the logs of a failed fixture's clusters. A scenario that several tests judge runs in one."""
    try:
        return (yield)
    except FAILURES:
        _show_logs(map(request.getfixturevalue, fixturedef.argnames))
        raise


def pytest_sessionfinish(session: pytest.Session) -> None:
    """Fails a run in which a test was skipped, which would otherwise be reported as a pass."""
    reporter = session.config.pluginmanager.get_plugin("terminalreporter")
    if reporter is not None and reporter.stats.get("skipped") and session.exitstatus == pytest.ExitCode.OK:
        reporter.write_line("\nFAILED: a skipped test has not passed")
        session.exitstatus = pytest.ExitCode.TESTS_FAILED


def _show_logs(fixtures: Iterable[object]) -> None:
    for fixture in fixtures:
        if isinstance(fixture, Cluster):
            fixture.show_logs()
