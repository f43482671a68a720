"""One node of a real RabbitMQ, on loopback, with its files in a temporary folder."""

import base64
import json
import tempfile
from contextlib import closing, contextmanager
from dataclasses import dataclass
from http.client import HTTPConnection
from pathlib import Path

import pika
from phalanx_harness import TIMEOUT_S, free_ports, install, wait_until
from phalanx_harness.rabbitmq import rabbitmq_node

PLUGINS = ["rabbitmq_management", "rabbitmq_prometheus"]
#: One scheduler that sleeps when it has no work, instead of spinning.
ERLANG_FLAGS = "+S 1 +sbwt none +sbwtdcpu none +sbwtdio none"


@dataclass
class Broker:
    """RabbitMQ or a node of Phalanx, by its ports on loopback."""

    port: int
    api_port: int
    metrics_port: int
    login: tuple[str, str] = ("guest", "guest")
    vhost: str = "/"

    def connect(self):
        credentials = pika.PlainCredentials(*self.login)
        parameters = pika.ConnectionParameters("127.0.0.1", self.port, self.vhost, credentials, heartbeat=0)
        return pika.BlockingConnection(parameters)

    def accepts(self):
        try:
            self.connect().close()
        except pika.exceptions.AMQPConnectionError:
            return False
        return True

    def api(self, method, path, body=None):
        """The status and the JSON with which the management API answers."""
        status, text = self.request(self.api_port, method, f"/api/{path}", None if body is None else json.dumps(body))
        return status, json.loads(text or "null")

    def request(self, port, method, path, body=None):
        login = base64.b64encode(":".join(self.login).encode()).decode()
        headers = {"authorization": f"Basic {login}", "content-type": "application/json"}
        with closing(HTTPConnection("127.0.0.1", port, TIMEOUT_S)) as connection:
            connection.request(method, path, body, headers)
            response = connection.getresponse()
            return response.status, response.read().decode()


@contextmanager
def rabbitmq(has_statistics=False, plugins=()):
    """Installs and starts the node, and yields it as a `Broker`. Statistics slow it down."""
    prefix = install.original("rabbitmq")
    port, api_port, metrics_port, peer_port, mapper_port = free_ports(5)
    settings = [
        "management.tcp.ip = 127.0.0.1",
        f"management.tcp.port = {api_port}",
        "log.file.level = error",
        f"management_agent.disable_metrics_collector = {json.dumps(not has_statistics)}",
        "collect_statistics_interval = 1000",
        "prometheus.tcp.ip = 127.0.0.1",
        f"prometheus.tcp.port = {metrics_port}",
    ]
    ports = [port, peer_port, mapper_port]
    with (
        tempfile.TemporaryDirectory() as home,
        rabbitmq_node(prefix, Path(home), ports, [*PLUGINS, *plugins], settings, ERLANG_FLAGS) as (_, server),
    ):
        broker = Broker(port, api_port, metrics_port)
        wait_until("RabbitMQ accepts clients", lambda: server.poll() is not None or broker.accepts())
        assert server.poll() is None, "RabbitMQ did not start"
        yield broker
