"""Installs the clients that requirements.txt cannot bring. A test that needs one names its fixture."""

import shutil

import pytest
from phalanx_harness import install


def pytest_configure(config):
    config.addinivalue_line("markers", "upgrade: needs the binary of an earlier release in OLD_PHALANX")


def install_program(program, package):
    if not shutil.which(program):
        install.debian(package)


@pytest.fixture(scope="session")
def kcat():
    install_program("kcat", "kcat")


@pytest.fixture(scope="session")
def openssl():
    install_program("openssl", "openssl")


@pytest.fixture(scope="session")
def node_packages():
    """Lets `node` find the clients for JavaScript."""
    packages = install.npm("kafkajs@2.2.4", "@platformatic/kafka@2.20.0")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("NODE_PATH", str(packages / "node_modules"))
        yield


@pytest.fixture(scope="session")
def connect_jars():
    """The folder with Kafka Connect and its connectors for files."""
    connect = [f"org.apache.kafka:connect-{part}:4.4.0" for part in ["runtime", "file"]]
    # Kafka's archive has these, but Connect's pom leaves the logger to its user.
    log4j = [f"org.apache.logging.log4j:log4j-{part}:2.26.1" for part in ["core", "slf4j-impl"]]
    return install.maven(*connect, *log4j)
