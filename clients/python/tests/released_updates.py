"""An update by the Python package of a release deletes nothing by a guess, and is rejected if it is in doubt.

The packages up to 0.2.0 send the same bytes, and do not say which settings they know.
"""

import io
import subprocess
import sys
import tarfile

import pytest
from phalanx_harness import ROOT, Cluster
from phalanx_harness.repository import binary

RELEASES = {"0.1.0": "37429af", "0.1.1": "80a86269", "0.2.0": "f1fe735b", "0.3.0": "273be604"}
PROGRAM = """
import os, sys
from dataclasses import replace
import phalanx
from phalanx import *

assert phalanx.__file__.startswith(os.environ["PYTHONPATH"])
with phalanx.Client(os.environ["PHALANX_SERVERS"].split(",")) as client:
    admin, name = client.admin, sys.argv[1]
    queue = lambda **changes: admin.update_queue(name, replace(admin.queue_info(name).queue.settings, **changes))
    topic = lambda **changes: admin.update_topic(name, replace(admin.topic_info(name).topic.settings, **changes))
    exec(sys.argv[2])
"""


class Programs:
    """Runs programs with the released packages against one node."""

    def __init__(self, cluster, packages):
        self.cluster, self.packages = cluster, packages

    def create(self, line):
        self.kind, self.name, *options = line.split()
        self.cluster.ask(self.kind, "create", self.name, *options)
        return self.settings()

    def settings(self):
        return self.cluster.ask(self.kind, "info", self.name)["settings"]

    def run(self, release, statement):
        variables = self.cluster.environment() | {"PYTHONPATH": str(self.packages / release)}
        command = [sys.executable, "-c", PROGRAM, self.name, statement]
        return subprocess.run(command, env=variables, capture_output=True, text=True)

    def update(self, release, statement):
        ran = self.run(release, statement)
        assert ran.returncode == 0, ran.stderr
        return self.settings()

    def assert_rejected(self, release, statement, setting):
        before = self.settings()
        assert f"the update omits {setting}," in self.run(release, statement).stderr
        assert self.settings() == before


# At level 9, no object has a declaration.
@pytest.fixture(scope="module", params=[9, None], ids=["level 9", "newest level"])
def programs(request, tmp_path_factory):
    packages = tmp_path_factory.mktemp("packages")
    for release, commit in RELEASES.items():
        archive = subprocess.check_output(["git", "archive", f"{commit}:clients/python/src"], cwd=ROOT)
        with tarfile.open(fileobj=io.BytesIO(archive)) as files:
            files.extractall(packages / release)
    with Cluster(binary(), nodes=(1,), first_level=request.param) as cluster:
        cluster.ask("queue", "create", "next")
        yield Programs(cluster, packages)


@pytest.mark.parametrize("release", ["0.2.0", "0.3.0"])
@pytest.mark.parametrize(
    ("line", "statement", "setting"),
    [
        ("topic stock{} --compact --key-ttl 1h", "topic(key_ttl=None, dedup_window=600)", "key_ttl_ms"),
        ("topic idle{} --expires 1h", "topic(expires=None, retain=86400)", "expires_ms"),
        ("topic brief{} --message-ttl 1h", "topic(message_ttl=None, length_max=7)", "message_ttl_ms"),
        ("queue latest{} --ready-max 3 --overflow drop-oldest", "queue(ready_max=None, lease=45)", "ready_max"),
        ("topic metrics{}~1 --message-ttl 1h", "topic(message_ttl=None)", "message_ttl_ms"),
        ("queue o{}.fifo --forward-to next", "queue(forward_to=None)", "forward_to"),
        ("queue plain{} --forward-to next", "queue(forward_to=None)", "forward_to"),
    ],
)
def test_a_setting_that_is_turned_off_is_off(programs, release, line, statement, setting):
    assert programs.create(line.format(release))[setting]
    assert not programs.update(release, statement)[setting]


def test_an_update_that_can_mean_two_things_is_rejected_and_names_the_setting(programs):
    programs.create("queue doubt --forward-to next")
    programs.assert_rejected("0.2.0", "queue(forward_to=None, lease=45)", "forward_to")
    for release in ["0.1.0", "0.1.1"]:
        programs.assert_rejected(release, "queue(lease=45)", "forward_to")
    assert programs.update("0.2.0", "queue(lease=45)")["forward_to"] == "next"
    assert not programs.update("0.3.0", "queue(forward_to=None, lease=9)")["forward_to"]


def test_a_policy_follows_the_same_rules(programs):
    programs.create("queue capped")
    programs.cluster.ask("policy", "put", "cap", "capped", "--ready-max", "3", "--overflow", "drop-oldest")
    put = "(p,) = admin.policies(); admin.put_policy(replace(p, settings=replace(p.settings, {})))"
    programs.assert_rejected("0.2.0", put.format("ready_max=None, overflow=QueueSettings().overflow"), "ready_max")
    assert not programs.update("0.2.0", put.format("ready_max=None, lease=45"))["ready_max"]


@pytest.mark.parametrize("release", RELEASES)
def test_an_update_keeps_the_settings_of_a_gateways_queue(programs, release):
    options = "--count-all-deliveries --batch-by-group --ttl 4d --ttl-retroactive --annotation sqs.tags={}"
    before = programs.create(f"queue sqs{release} {options}")
    assert programs.update(release, "queue(lease=45)") == before | {"lease_ms": 45_000}


@pytest.mark.parametrize("release", RELEASES)
def test_an_update_keeps_the_settings_that_no_silent_release_knows(programs, release):
    options = "" if programs.cluster.first_level else "--refuses-forwarded"
    before = programs.create(f"topic log{release} {options}")
    assert programs.update(release, "topic(length_max=7)") == before | {"length_max": 7}
