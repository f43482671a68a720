"""Volumes are lost, grow and outlive a release; a backup outlives them. The commands are the manual's."""

from __future__ import annotations

import contextlib
import json
import subprocess
import urllib.request
from collections.abc import Iterator

from ..cluster.layout import CONTROL_ADDRESS
from ..commands import expect_refusal, poll
from ..installation import Installation
from ..placement import wait_for_nodes
from ..traffic import Traffic
from . import plain, production

STORE_PORT = 9000
BUCKET = {
    "AWS_ENDPOINT_URL": f"http://{CONTROL_ADDRESS}:{STORE_PORT}",
    "AWS_ALLOW_HTTP": "true",
    "AWS_REGION": "eu-west-1",
    "AWS_ACCESS_KEY_ID": "tester",
    "AWS_SECRET_ACCESS_KEY": "secret",
}
BACKUPS = "s3://backups/phalanx/"


def volume_names(site: Installation) -> set[str]:
    return {claim["spec"]["volumeName"] for claim in site.items("persistentvolumeclaims")}


def volumes(site: Installation, traffic: Traffic) -> None:
    plain.install(site, traffic)
    with traffic.step("delete a volume, and replace it"):
        before = volume_names(site)
        site.kubectl("delete", "pvc", "data-phalanx-3", "--wait=false")
        site.kubectl("delete", "pod", "phalanx-3")
        site.phalanx("cluster", "replace", "3")
        site.phalanx("cluster", "status", "--wait")
        wait_for_nodes(site, 3)
        assert len(volume_names(site) - before) == 1, "the pod has its old volume"

    larger = "--set=persistence.size=30Gi"
    with traffic.step("grow the volumes"):
        before = site.pod_ids()
        expect_refusal("grow-the-volumes", site.release, "upgrade", "--reuse-values", larger)
        claims = site.kubectl("get", "pvc", "--selector=app.kubernetes.io/instance=phalanx", "--output=name")
        patch = {"spec": {"resources": {"requests": {"storage": "30Gi"}}}}
        site.kubectl("patch", "--patch", json.dumps(patch), *claims.split())
        site.kubectl("delete", "statefulset", "phalanx", "--cascade=orphan")
        site.release("upgrade", "--reuse-values", larger)
        site.kubectl("wait", "pvc", "--all", "--for=jsonpath={.status.capacity.storage}=30Gi")
        wait_for_nodes(site, 3)
        assert site.pod_ids() == before, "a pod was restarted"

    with traffic.step("uninstall; install on the kept volumes", is_serving=False):
        # So that messages of each protocol wait on the volumes.
        traffic.stop("receive")
        traffic.wait_for("confirmed")
        site.helm("uninstall", "phalanx")
        poll("all pods have ended", lambda: not site.node_pods())
        site.release("install", plain.GATEWAYS, larger)
        wait_for_nodes(site, 3)
        traffic.start("receive")


@contextlib.contextmanager
def object_store(site: Installation) -> Iterator[None]:
    def create_bucket() -> bool:
        with contextlib.suppress(OSError):
            request = urllib.request.Request(f"{BUCKET['AWS_ENDPOINT_URL']}/backups", method="PUT")
            urllib.request.urlopen(request).close()
            return True
        return False

    command = [f"{site.plan.clients}/bin/moto_server", f"--host={CONTROL_ADDRESS}", f"--port={STORE_PORT}"]
    with open(site.folder / "logs/store.log", "w") as log:
        with subprocess.Popen(command, stdout=log, stderr=log, env=BUCKET) as store:
            try:
                poll("the store has a bucket", create_bucket)
                yield
            finally:
                store.kill()


def wait_for_next_backup(site: Installation) -> None:
    def successes() -> dict[str, int]:
        jobs = site.items("jobs", "/apis/batch/v1")
        assert not any(job["status"].get("failed") for job in jobs), "a backup has failed"
        return {job["metadata"]["name"]: job["status"].get("succeeded", 0) for job in jobs}

    earlier = successes()
    poll(
        "the CronJob has run", lambda: any(done for name, done in successes().items() if name not in earlier)
    )


def backup(site: Installation, traffic: Traffic) -> None:
    def install(*options: str) -> None:
        production.create_secrets(site)
        site.create_secret("phalanx-bucket", BUCKET)
        site.release("install", production.values(site), "--set=backup.secret=phalanx-bucket", *options)
        wait_for_nodes(site, 3)

    with object_store(site):
        with traffic.step("helm install, production values", is_serving=False):
            install()
            traffic.begin()
        with traffic.step("scheduled backup to a bucket"):
            schedule = {"backup": {"to": BACKUPS, "schedule": "* * * * *"}}
            site.release("upgrade", "--reuse-values", values=schedule)
            wait_for_next_backup(site)
        with traffic.step("back up, delete everything, restore", is_serving=False):
            # What is confirmed from here on can come only from the newest backup.
            traffic.stop("receive")
            traffic.wait_for("confirmed")
            traffic.stop("send")
            wait_for_next_backup(site)
            before = volume_names(site)
            site.helm("uninstall", "phalanx")
            site.delete()
            site.create()
            install(f"--set=restore.from={BACKUPS}")
            assert not before & volume_names(site), "a volume has survived"
            traffic.start("send")
            traffic.start("receive")
