"""Pods end and come back with new addresses: drains, restarts and upgrades."""

from __future__ import annotations

from pathlib import Path

from ..commands import WAIT_S_MAX, output
from ..installation import Installation
from ..placement import wait_for_nodes
from ..plan import RELEASED_TAG
from ..traffic import Traffic
from . import plain


def smoke(site: Installation, traffic: Traffic) -> None:
    plain.install(site, traffic)
    with traffic.step("helm test; delete a pod"):
        site.helm("test", "phalanx")
        site.kubectl("delete", "pod", "phalanx-2")
        wait_for_nodes(site, 3)


def drain(site: Installation, traffic: Traffic) -> None:
    plain.install(site, traffic)
    with traffic.step("drain all machines in turn"):
        before = site.pod_ids()
        # Only the disruption budget holds the next drain back. The clients stay, to measure.
        options = [f"--pod-selector=scenario={site.name}", f"--timeout={WAIT_S_MAX}s"]
        for machine in site.kubectl("get", "nodes", "--output=name").split():
            try:
                site.kubectl("drain", machine, *options)
            finally:
                site.kubectl("uncordon", machine)
        wait_for_nodes(site, 3)
        assert not before & site.pod_ids(), "a pod was not evicted"


def rolling_restart(site: Installation, traffic: Traffic) -> None:
    with traffic.step("kubectl rollout restart"):
        before = site.pod_ids()
        site.kubectl("rollout", "restart", "statefulset/phalanx")
        wait_for_nodes(site, 3)
        assert not before & site.pod_ids(), "a pod was not restarted"


def upgrade(site: Installation, traffic: Traffic) -> None:
    site.deploy = Path(site.plan.released_source, "deploy")
    plain.install(site, traffic, {"image": {"tag": RELEASED_TAG}})
    site.deploy = Path(site.plan.source, "deploy")
    with traffic.step("helm upgrade from the last release"):
        site.release("upgrade", "--reuse-values")
        wait_for_nodes(site, 3)
        versions = {node["version"] for node in site.phalanx("cluster", "status")["nodes"]}
        assert versions == {output(site.plan.binary, "--version").split()[1]}, f"the nodes run {versions}"
    with traffic.step("phalanx cluster upgrade; helm test"):
        site.phalanx("cluster", "upgrade")
        site.helm("test", "phalanx")
