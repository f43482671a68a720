"""OpenTofu applies, changes and destroys resources.tf. Each plan is made at another node than its apply."""

import os
import shutil
import subprocess
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from phalanx_harness import Cluster
from sdk import isolate

#: Time limit of a command, seconds.
COMMAND_S = 900

pytestmark = pytest.mark.slow


@pytest.fixture
def nodes(phalanx):
    with Cluster(phalanx, gateway="pubsub", gateway_config='push_hosts = "127.0.0.1"') as cluster:
        yield cluster


def test_the_plan_is_empty_after_each_apply_and_destroy_leaves_nothing(opentofu, nodes, tmp_path):
    isolate()
    shutil.copy(Path(__file__).with_name("resources.tf"), tmp_path)
    first, second, _ = [f"http://127.0.0.1:{port}/" for port in nodes.gateway_ports.values()]
    variables = {
        "CHECKPOINT_DISABLE": "1",
        # Nothing is published, so the hook is never called.
        "TF_VAR_hook": first + "hook",
        # The provider asks Google whose token it has. With these, that request ends at the gateway.
        "HTTPS_PROXY": first,
        "NO_PROXY": "127.0.0.1",
        "GCE_METADATA_HOST": urlsplit(first).netloc,
    }

    def run(node, *words):
        command = [opentofu / "bin/tofu", *words, "-no-color", "-input=false"]
        environment = os.environ | variables | {"TF_VAR_endpoint": node + "v1/"}
        subprocess.run(command, cwd=tmp_path, env=environment, check=True, timeout=COMMAND_S)

    # With this option, it asks no registry.
    run(first, "init", f"-plugin-dir={opentofu / 'plugins'}")
    for changed in ["false", "true", "false"]:
        variables["TF_VAR_changed"] = changed
        run(first, "apply", "-auto-approve")
        run(second, "plan", "-detailed-exitcode")
    run(first, "destroy", "-auto-approve")
    assert nodes.ask("topic", "list") == []
