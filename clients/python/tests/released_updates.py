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
        return ask(f"queue info {release}")["settings"], ask(f"topic info {release}.log")["settings"]

    queue = ask(f"queue create {release} --count-all-deliveries --forward-to next --forward-paused")["settings"]
    topic = ask(f"topic create {release}.log --compact --key-ttl 1h --refuses-forwarded")["settings"]
    found = update("lease=45", "length_max=7")
    assert found == (queue | {"lease_ms": 45_000}, topic | {"length_max": 7}), found
    if release == "f1fe735b":
        queue, topic = update("forward_to=None", "key_ttl=None")
        assert not queue["forward_to"] and queue["forward_paused"], queue
        assert not topic["key_ttl_ms"] and topic["refuses_forwarded"], topic
    print(f"ok: {release}")


if __name__ == "__main__":
    with DevCluster() as running:
        for commit in ["37429af", "80a86269", "f1fe735b"]:
            with tempfile.TemporaryDirectory() as folder:
                check(running, commit, folder)
