"""The client that is not in requirements.txt, and the options of the tests with a size."""

import pytest
from phalanx_harness import install


def pytest_addoption(parser):
    group = parser.getgroup("test_rules.py")
    group.addoption("--seed", type=int, default=1, help="seed of the generated rules and messages")
    group.addoption("--rules", type=int, default=60, help="number of generated rules")
    group = parser.getgroup("test_many_sessions.py")
    group.addoption("--sessions", type=int, default=10_000, help="number of sessions")
    group.addoption("--receivers", type=int, default=100, help="number of receivers")


@pytest.fixture(scope="session")
def nodejs():
    """The command that runs a program with @azure/service-bus."""
    return ["env", f"NODE_PATH={install.npm('@azure/service-bus@7.10.0') / 'node_modules'}", "node"]
