"""Every way to more and to fewer pods. None comes with a command of Phalanx."""

from __future__ import annotations

from ..commands import expect_refusal
from ..installation import Installation
from ..placement import wait_for_nodes
from ..traffic import Traffic
from . import plain


def by_helm(site: Installation, traffic: Traffic) -> None:
    plain.install(site, traffic)
    for before, count in [(3, 5), (5, 3)]:
        with traffic.step(f"{before} to {count} by --set"):
            site.release("upgrade", "--reuse-values", f"--set=replicaCount={count}")
            wait_for_nodes(site, count)
    # The two pods return to the volumes that they have left.
    for before, count, revision in [(3, 5, "2"), (5, 3, "1")]:
        with traffic.step(f"{before} to {count} by helm rollback"):
            site.helm("rollback", "phalanx", revision)
            wait_for_nodes(site, count)
    with traffic.step("1 and 2 pods are refused"):
        for count in (1, 2):
            size = f"--set=replicaCount={count}"
            expect_refusal("replicaCount", site.release, "upgrade", "--reuse-values", size)
            expect_refusal("denied", site.kubectl, "scale", "statefulset/phalanx", f"--replicas={count}")
        wait_for_nodes(site, 3)


def without_helm(site: Installation, traffic: Traffic) -> None:
    def synchronise(count: str) -> None:
        """As Argo CD does: the templates see the cluster's version and APIs, but none of its objects."""
        apis = [f"--api-versions={name}" for name in site.kubectl("api-versions").split()]
        options = ["--skip-tests", f"--set=replicaCount={count}"]
        site.apply(site.release("template", plain.GATEWAYS, *apis, *options))

    with traffic.step("helm template | kubectl apply, 5 nodes", is_serving=False):
        synchronise("5")
        wait_for_nodes(site, 5)
        traffic.begin()
    with traffic.step("5 to 3 by template | apply"):
        synchronise("3")
        wait_for_nodes(site, 3)
    for before, count in [(3, 5), (5, 3)]:
        with traffic.step(f"{before} to {count} by kubectl scale"):
            site.kubectl("scale", "statefulset/phalanx", f"--replicas={count}")
            wait_for_nodes(site, count)
    with traffic.step("3 to 5 by template | apply"):
        synchronise("5")
        wait_for_nodes(site, 5)
    with traffic.step("1 pod by apply is refused; delete a pod"):
        expect_refusal("denied", synchronise, "1")
        # The other objects were applied all the same, and a pod must still start with them.
        site.kubectl("delete", "pod", "phalanx-2")
        wait_for_nodes(site, 5)
