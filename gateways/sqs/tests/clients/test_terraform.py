"""OpenTofu applies, changes and destroys queues.tf, and a leader is killed in the middle of each apply."""

import contextlib
import os
import shutil
import subprocess
from pathlib import Path

import pytest
from balancer import Balancer
from phalanx_harness import Cluster, wait_until
from sdk import isolate

#: Time limit of a command, seconds. The provider waits long between its reads.
COMMAND_S = 900

pytestmark = pytest.mark.slow


@pytest.fixture
def nodes(phalanx):
    with Cluster(phalanx, gateway="sqs") as cluster:
        yield cluster


def test_the_plan_is_empty_after_each_apply_and_destroy_leaves_nothing(opentofu, nodes, tmp_path):
    isolate()
    shutil.copy(Path(__file__).with_name("queues.tf"), tmp_path)
    endpoint = Balancer(nodes.gateway_ports.values()).endpoint
    variables = {"AWS_ENDPOINT_URL": endpoint, "TF_VAR_endpoint": endpoint, "CHECKPOINT_DISABLE": "1"}

    @contextlib.contextmanager
    def running(*words):
        command = [opentofu / "bin/tofu", *words, "-no-color", "-input=false"]
        with subprocess.Popen(command, cwd=tmp_path, env=os.environ | variables) as process:
            try:
                yield process
            finally:
                process.kill()

    def run(*words):
        with running(*words) as process:
            assert process.wait(COMMAND_S) == 0, words

    # With this option, it asks no registry.
    run("init", f"-plugin-dir={opentofu / 'plugins'}")
    for timeout in ["45", "0"]:
        variables["TF_VAR_timeout"] = timeout
        with running("apply", "-auto-approve") as applying:
            wait_until(
                "the first queue is there",
                lambda: applying.poll() is not None or nodes.run("queue", "info", "failed").returncode == 0,
                COMMAND_S,
            )
            with nodes.killed(nodes.leader("failed")):
                assert applying.wait(COMMAND_S) == 0
        run("plan", "-detailed-exitcode")
    run("destroy", "-auto-approve")
    assert nodes.ask("queue", "list") == nodes.ask("topic", "list") == []
