"""One node of a real RabbitMQ, on loopback, with its files in a temporary folder."""

import base64
import json
import os
import subprocess
import sys
import tempfile
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from http.client import HTTPConnection
from pathlib import Path

import pika
from phalanx_harness import free_ports, install, wait_until

PACKAGE = "rabbitmq-server=4.2.5"
#: One scheduler that sleeps when it has no work, instead of spinning.
ERLANG_FLAGS = "+S 1 +sbwt none +sbwtdcpu none +sbwtdio none"
ERLANG_NETWORK = "-start_epmd false -kernel inet_dist_use_interface {127,0,0,1}"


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
        with closing(HTTPConnection("127.0.0.1", port)) as connection:
            connection.request(method, path, body, headers)
            response = connection.getresponse()
            return response.status, response.read().decode()


@contextmanager
def rabbitmq():
    """Installs and starts the node, and yields it as a `Broker`."""
    try:
        prefix = install.conda(PACKAGE)
    except (OSError, subprocess.CalledProcessError) as error:
        print(f"cannot install {PACKAGE}: {error}", file=sys.stderr)
        sys.exit(2)
    port, api_port, metrics_port, peer_port, mapper_port = free_ports(5)
    with ExitStack() as stack:
        home = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        (home / "plugins").write_text("[rabbitmq_management, rabbitmq_prometheus].\n")
        settings = [
            "management.tcp.ip = 127.0.0.1",
            f"management.tcp.port = {api_port}",
            "log.file.level = error",
            "management_agent.disable_metrics_collector = true",
            "collect_statistics_interval = 1000",
            "prometheus.tcp.ip = 127.0.0.1",
            f"prometheus.tcp.port = {metrics_port}",
        ]
        (home / "rabbitmq.conf").write_text("\n".join([*settings, ""]))
        environment = {
            "PATH": f"{prefix}/bin:{os.environ['PATH']}",
            "HOME": home,
            "ERL_EPMD_PORT": str(mapper_port),
            "RABBITMQ_NODENAME": "original@localhost",
            "RABBITMQ_NODE_IP_ADDRESS": "127.0.0.1",
            "RABBITMQ_NODE_PORT": str(port),
            "RABBITMQ_DIST_PORT": str(peer_port),
            "RABBITMQ_CONFIG_FILE": home / "rabbitmq.conf",
            "RABBITMQ_ENABLED_PLUGINS_FILE": home / "plugins",
            "RABBITMQ_MNESIA_BASE": home / "data",
            "RABBITMQ_LOG_BASE": home / "log",
            "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": f"{ERLANG_FLAGS} {ERLANG_NETWORK}",
            # The script then replaces itself with the server, so that a kill reaches it.
            "RUNNING_UNDER_SYSTEMD": "true",
        }
        mapper = [f"{prefix}/bin/epmd", "-port", str(mapper_port), "-address", "127.0.0.1"]
        for command in (mapper, [f"{prefix}/lib/rabbitmq/sbin/rabbitmq-server"]):
            process = subprocess.Popen(command, env=environment, cwd=home, stdout=subprocess.DEVNULL)
            stack.callback(process.wait)
            stack.callback(process.kill)
        broker = Broker(port, api_port, metrics_port)
        wait_until("RabbitMQ accepts clients", lambda: process.poll() is not None or broker.accepts())
        assert process.poll() is None, "RabbitMQ did not start"
        yield broker
