"""Updates by the Python package of each release keep the settings that it does not know."""

import io
import json
import os
import subprocess
import sys
import tarfile
import tempfile
from pathlib import Path

from phalanx.testing import DevCluster

ROOT = Path(__file__).resolve().parents[3]
PROGRAM = """
import os, sys
from dataclasses import replace
import phalanx

assert phalanx.__file__.startswith(os.environ["PYTHONPATH"])
with phalanx.Client(os.environ["PHALANX_SERVERS"].split(",")) as client:
    admin, queue, topic = client.admin, sys.argv[1], sys.argv[1] + ".log"
    admin.update_queue(queue, replace(admin.queue_info(queue).queue.settings, {}))
    admin.update_topic(topic, replace(admin.topic_info(topic).topic.settings, {}))
    admin.update_subscription(topic, "s", replace(admin.list_subscriptions(topic)[0].settings, {}))
"""


def check(cluster, release, directory):
    variables = os.environ | cluster.environment
    archive = subprocess.check_output(["git", "archive", f"{release}:clients/python/src"], cwd=ROOT)
    with tarfile.open(fileobj=io.BytesIO(archive)) as files:
        files.extractall(directory)

    def ask(line):
        command = [os.environ["PHALANX_BINARY"], "--output", "json", *line.split()]
        return json.loads(subprocess.check_output(command, env=variables))

    def update(*changes):
        command = [sys.executable, "-c", PROGRAM.format(*changes), release]
        subprocess.run(command, env=variables | {"PYTHONPATH": directory}, check=True)
        return read()

    def read():
        lines = [f"queue info {release}", f"topic info {release}.log", f"queue info {release}.log/s"]
        return [ask(line)["settings"] for line in lines]

    ask(f"queue create {release} --forward-to next --forward-paused")
    ask(f"topic create {release}.log --compact --key-ttl 1h --refuses-forwarded")
    ask(f"subscription create {release}.log s --forward-to next")
    queue, topic, subscription = read()
    for _ in range(2):
        found = update("lease=45", "length_max=7", "lease=45")
        lease = {"lease_ms": 45_000}
        assert found == [queue | lease, topic | {"length_max": 7}, subscription | lease], found
    if release == "f1fe735b":
        changes = ["forward_to=None, lease=9", "key_ttl=None, length_max=9", "forward_to=None, lease=9"]
        queue, topic, subscription = update(*changes)
        assert not queue["forward_to"] and queue["forward_paused"], queue
        assert not topic["key_ttl_ms"] and topic["refuses_forwarded"], topic
        assert not subscription["forward_to"] and not subscription["backoff_on_expiry"], subscription
        assert update(*changes) == [queue, topic, subscription]
        update("forward_dedup_by='id'", "forward_dedup_by='id'", "")
        assert update("forward_dedup_by=None", "forward_dedup_by=None", "") == [queue, topic, subscription]
    print(f"ok: {release}")


if __name__ == "__main__":
    with DevCluster() as running:
        for commit in ["37429af", "80a86269", "f1fe735b"]:
            with tempfile.TemporaryDirectory() as folder:
                check(running, commit, folder)
