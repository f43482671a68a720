"""One node of a real RabbitMQ, on loopback, with its files in a temporary folder."""

import os
import subprocess
import tempfile
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pika
from phalanx_harness import free_ports, wait_until


def accepts(url):
    try:
        pika.BlockingConnection(pika.URLParameters(url)).close()
    except pika.exceptions.AMQPConnectionError:
        return False
    return True


@contextmanager
def rabbitmq(prefix):
    """Yields the node's URL. `prefix` is a conda environment with the package `rabbitmq-server`."""
    port, peer_port, mapper_port = free_ports(3)
    with ExitStack() as stack:
        home = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        (home / "plugins").write_text("[].\n")
        environment = {
            "PATH": f"{prefix}/bin:{os.environ['PATH']}",
            "HOME": home,
            "ERL_EPMD_PORT": str(mapper_port),
            "RABBITMQ_NODENAME": "original@localhost",
            "RABBITMQ_NODE_IP_ADDRESS": "127.0.0.1",
            "RABBITMQ_NODE_PORT": str(port),
            "RABBITMQ_DIST_PORT": str(peer_port),
            "RABBITMQ_ENABLED_PLUGINS_FILE": home / "plugins",
            "RABBITMQ_MNESIA_BASE": home / "data",
            "RABBITMQ_LOG_BASE": home / "log",
            "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": "-start_epmd false -kernel inet_dist_use_interface {127,0,0,1}",
            # The script then replaces itself with the server, so that a kill reaches it.
            "RUNNING_UNDER_SYSTEMD": "true",
        }
        mapper = [f"{prefix}/bin/epmd", "-port", str(mapper_port), "-address", "127.0.0.1"]
        for command in (mapper, [f"{prefix}/lib/rabbitmq/sbin/rabbitmq-server"]):
            process = subprocess.Popen(command, env=environment, cwd=home, stdout=subprocess.DEVNULL)
            stack.callback(process.wait)
            stack.callback(process.kill)
        url = f"amqp://guest:guest@127.0.0.1:{port}/%2f"
        wait_until("RabbitMQ accepts clients", lambda: accepts(url))
        yield url
