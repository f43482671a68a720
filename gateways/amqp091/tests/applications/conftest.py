"""The brokers that the applications use. RabbitMQ is started as in the tests of the clients."""

import sys
from pathlib import Path

import pytest
from phalanx_harness import ADMINISTRATOR, SecuredCluster

sys.path.append(str(Path(__file__).resolve().parents[1] / "clients"))

from rabbitmq_server import Broker, rabbitmq


def pytest_configure(config):
    # pika warns at each connection.
    config.addinivalue_line("filterwarnings", "ignore:BlockingConnection is deprecated:DeprecationWarning")


@pytest.fixture(scope="module")
def original():
    # Without these, RabbitMQ lacks the lists of links and shovels that the tools ask for.
    plugins = ["rabbitmq_federation_management", "rabbitmq_shovel_management"]
    with rabbitmq(has_statistics=True, plugins=plugins) as broker:
        yield broker


@pytest.fixture
def cluster(phalanx):
    management = "management_listen = '127.0.0.1:{second_port}'"
    with SecuredCluster(phalanx, gateway="amqp", gateway_config=management) as nodes:
        yield nodes


@pytest.fixture
def ours(cluster):
    """A `Broker` for each node of the cluster."""
    ports = cluster.second_ports.items()
    return [Broker(cluster.gateway_ports[node], port, port, ADMINISTRATOR) for node, port in ports]
