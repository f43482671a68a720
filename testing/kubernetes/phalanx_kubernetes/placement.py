"""Judges where replicas are by where Kubernetes runs the pods, not by what the nodes say of themselves."""

from __future__ import annotations

from collections import Counter

from .cluster.api import is_ready
from .cluster.layout import MACHINE_LABEL, ZONE_LABEL
from .commands import Refused, poll
from .installation import Installation

REPLICA_COUNT = 3


def wait_for_pods(site: Installation, count: int) -> None:
    """Waits until there are just so many pods, all ready and of the newest template."""

    def are_ready() -> bool:
        owner = site.api.call("GET", f"/apis/apps/v1/namespaces/{site.name}/statefulsets/phalanx")
        pods = site.node_pods().values()
        revisions = {pod["metadata"]["labels"]["controller-revision-hash"] for pod in pods}
        return (
            owner["status"].get("observedGeneration") == owner["metadata"]["generation"]
            and revisions == {owner["status"]["updateRevision"]}
            and len(pods) == count
            and all(map(is_ready, pods))
        )

    poll(f"{count} pods are ready", are_ready)


def problems(site: Installation) -> list[str]:
    status = site.phalanx("cluster", "status")
    machines = {each["metadata"]["name"]: each["metadata"]["labels"] for each in site.api.items("nodes")}
    labels = {node: machines[pod["spec"]["nodeName"]] for node, pod in site.node_pods().items()}
    shares = {node["node"]: node["replicas"] for node in status["nodes"] if node["state"] != "removed"}
    if shares.keys() != labels.keys():
        return [f"the members are {sorted(shares)}, the pods {sorted(labels)}"]

    found = [f"node {node} has no replica" for node, share in shares.items() if not share]
    for zone in {each[ZONE_LABEL] for each in labels.values()}:
        within = [share for node, share in shares.items() if labels[node][ZONE_LABEL] == zone]
        if max(within) - min(within) > 2:
            found.append(f"the nodes of {zone} have {within} replicas")
    for group in status["placements"]:
        name, voters = f"group {group['group']}", group["nodes"]
        if group["doing"] or group["missing"] or len(voters) < REPLICA_COUNT or set(voters) - set(labels):
            found.append(f"{name} is not in place")
            continue
        for label in (MACHINE_LABEL, ZONE_LABEL):
            ((place, count),) = Counter(labels[node][label] for node in voters).most_common(1)
            if 2 * count >= len(voters):
                found.append(f"{place} has the majority of {name}")
    return found


def wait_for_nodes(site: Installation, count: int) -> None:
    """Waits until so many pods are the members, each has its share, and any machine or zone may fail."""

    def is_settled() -> bool:
        if found := problems(site):
            raise Refused("; ".join(found))
        return True

    wait_for_pods(site, count)
    poll("the replicas are in place", is_settled)
    for node, pod in site.node_pods().items():
        assert not pod["status"]["containerStatuses"][0]["restartCount"], f"node {node} has crashed"
