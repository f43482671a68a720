"""What the tests need in addition to requirements.txt, and the option of test_differential.py."""

import pytest
from phalanx_harness import install


def pytest_addoption(parser):
    parser.addoption("--one-node", action="store_true", help="one node instead of three, for long runs")


def pytest_configure(config):
    # pika warns at each connection. This is the class that applications use, so it stays under test.
    config.addinivalue_line("filterwarnings", "ignore:BlockingConnection is deprecated:DeprecationWarning")


@pytest.fixture(scope="session")
def nodejs():
    """The command that runs a program with amqplib."""
    return ["env", f"NODE_PATH={install.npm('amqplib@2.4.6') / 'node_modules'}", "node"]
