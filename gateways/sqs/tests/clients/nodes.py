"""Three real nodes that serve SQS clients, and clients that know no other address and no real credentials."""

import contextlib
import json
import os
import subprocess
import sys
import tempfile
import urllib.request
from pathlib import Path

import boto3
from botocore.config import Config

ROOT = Path(__file__).resolve().parents[4]
sys.path.append(str(ROOT / "clients/python/tests"))
from cluster import NODES, Cluster  # noqa: E402

for inherited in [name for name in os.environ if name.startswith(("AWS_", "PHALANX_"))]:
    del os.environ[inherited]
os.environ.update(
    AWS_EC2_METADATA_DISABLED="true",
    AWS_CONFIG_FILE=os.devnull,
    AWS_SHARED_CREDENTIALS_FILE=os.devnull,
    AWS_ACCESS_KEY_ID="test",
    AWS_SECRET_ACCESS_KEY="test",
    AWS_REGION="us-east-1",
    AWS_DEFAULT_REGION="us-east-1",
    AWS_MAX_ATTEMPTS="10",
)


def connect(endpoint, service="sqs", key=("test", "test"), **config):
    """A client of boto3."""
    return boto3.client(
        service, endpoint_url=endpoint, aws_access_key_id=key[0], aws_secret_access_key=key[1], config=Config(**config)
    )


def queue_arn(name):
    return f"arn:aws:sqs:us-east-1:000000000000:{name}"


class Nodes(Cluster):
    """A cluster with a gateway on each node. `config` has further sections of their configuration."""

    def __init__(self, binary, directory, config):
        super().__init__(binary, directory, gateway="sqs")
        self._more_config = config

    def _config(self, node):
        path = super()._config(node)
        path.write_text(path.read_text() + self._more_config)
        return path

    def endpoint(self, node):
        return f"http://127.0.0.1:{self.gateway_ports[node]}"

    def pid(self, node):
        return self._processes[node].pid

    def run(self, *words, **variables):
        """Runs a command of `phalanx`."""
        command = [self._binary, "--servers", ",".join(self.addresses), "--output", "json", *words]
        return subprocess.run(command, env=os.environ | variables, input="", capture_output=True, text=True, timeout=60)

    def ask(self, *words, **variables):
        """The result of a command that must succeed."""
        ran = self.run(*words, **variables)
        assert ran.returncode == 0, f"{words}: {ran.stderr}"
        return json.loads(ran.stdout or "null")

    def leader(self, queue):
        return self.ask("queue", "info", queue)["leader_node"]

    def metric(self, node, name):
        with urllib.request.urlopen(f"http://127.0.0.1:{self._ports[node][2]}/metrics") as page:
            lines = page.read().decode().splitlines()
        return next(float(line.split()[-1]) for line in lines if line.startswith(f"{name} "))

    @contextlib.contextmanager
    def killed(self, node):
        """Kills a node with SIGKILL, and starts it again afterwards."""
        self.kill(node)
        yield
        self.start(node)
        self.wait_ready()


@contextlib.contextmanager
def started(binary, config=""):
    """Runs the nodes. After an error it shows the ends of their logs."""
    with tempfile.TemporaryDirectory() as directory, Nodes(Path(binary), Path(directory), config) as nodes:
        try:
            yield nodes
        except Exception:
            for node in NODES:
                print(f"node {node}:", *nodes.log(node).read_text().splitlines()[-5:], sep="\n", file=sys.stderr)
            raise
