"""Applies, changes and destroys queues.tf, and kills a leader midway: terraform.py PHALANX TERRAFORM [INIT OPTIONS]

TERRAFORM is `terraform` or `tofu`. After each apply, a plan must find nothing to change.
"""

import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from balancer import Balancer
from phalanx_harness import Cluster, wait_until
from sdk import isolate

#: Time limit of an apply, seconds. The provider waits long between its reads.
APPLY_S = 900

phalanx, terraform, *init_options = sys.argv[1:]
isolate()
with Cluster(phalanx, gateway="sqs") as nodes, tempfile.TemporaryDirectory() as directory:
    shutil.copy(Path(__file__).with_name("queues.tf"), directory)
    endpoint = Balancer(nodes.gateway_ports.values()).endpoint
    os.environ.update(AWS_ENDPOINT_URL=endpoint, TF_VAR_endpoint=endpoint, CHECKPOINT_DISABLE="1")

    def start(*words):
        return subprocess.Popen([terraform, *words, "-no-color", "-input=false"], cwd=directory)

    assert start("init", *init_options).wait() == 0
    for timeout in ["45", "0"]:
        os.environ["TF_VAR_timeout"] = timeout
        applying = start("apply", "-auto-approve")
        wait_until(
            "the first queue is there",
            lambda: applying.poll() is not None or nodes.run("queue", "info", "failed").returncode == 0,
            APPLY_S,
        )
        with nodes.killed(nodes.leader("failed")):
            assert applying.wait() == 0
        assert start("plan", "-detailed-exitcode").wait() == 0
    assert start("destroy", "-auto-approve").wait() == 0
    assert nodes.ask("queue", "list") == nodes.ask("topic", "list") == []
