"""Nodes that each have a network namespace, so that a test can cut their links. It needs Linux and `ip`."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path
from typing import Any

from .cluster import NODES, Cluster

#: Has the id of the process for which the namespaces were made. That id stays the same across `exec`.
OWNER_VARIABLE = "ISOLATED_CLUSTER_PID"
#: The last byte of the address from which the test calls the nodes.
HUB = 254


def enter_own_namespaces() -> None:
    """Starts this script again in network and mount namespaces of its own, unless it is there. Call it first."""
    if not _has_own_namespaces():
        user = ["--user", "--map-root-user"] if os.geteuid() else []
        variables = {**os.environ, OWNER_VARIABLE: str(os.getpid()), "no_proxy": "*"}
        os.execvpe("unshare", ["unshare", *user, "--net", "--mount", sys.executable, "-B", *sys.argv], variables)


class IsolatedCluster(Cluster):
    """Its nodes are on a bridge without a route out. A process can have only one such cluster."""

    def __init__(self, binary: str | Path, *, nodes: tuple[int, ...] = NODES, **options: Any) -> None:
        """The `options` are those of `Cluster`."""
        if not _has_own_namespaces():
            raise RuntimeError("call enter_own_namespaces() first, or this would change the machine's network")
        subprocess.run(["mount", "-t", "tmpfs", "none", "/run"], check=True)
        # A bridge without an address of its own takes that of a link, and would change it with the links.
        _ip("link set lo up", "link add hub address 02:00:00:00:00:01 type bridge", "link set hub up")
        _ip(f"addr add {self.host(HUB)}/24 dev hub")
        for node in nodes:
            name = self.link(node)
            _ip(f"netns add {name}", f"link add {name} master hub type veth peer name eth0 netns {name}")
            self.ip(node, "link set lo up", f"addr add {self.host(node)}/24 dev eth0", "link set eth0 up")
            self.set_links([node], "up")
        # This looks for free ports, so loopback must be up by now.
        super().__init__(binary, nodes=nodes, **options)

    def host(self, node: int) -> str:
        return f"10.77.0.{node}"

    def link(self, node: int) -> str:
        """The name of a node's namespace, and of its link's end at the bridge."""
        return f"node-{node}"

    def set_links(self, nodes: list[int], state: str) -> None:
        """Sets links `up` or `down`. Calls to a node whose link is down get no answer, not even a refusal."""
        _ip(*(f"link set {self.link(node)} {state}" for node in nodes))

    def ip(self, node: int, *lines: str) -> None:
        """Runs commands of `ip` in a node's namespace."""
        _ip(*lines, options=("-netns", self.link(node)))

    def _program(self, node: int) -> list[str]:
        return ["nsenter", f"--net=/run/netns/{self.link(node)}", *super()._program(node)]

    def _config(self, node: int) -> str:
        # Beyond loopback, a node otherwise demands TLS.
        return f"insecure = true\n{super()._config(node)}"


def _has_own_namespaces() -> bool:
    return os.environ.get(OWNER_VARIABLE) == str(os.getpid())


def _ip(*lines: str, options: tuple[str, ...] = ()) -> None:
    subprocess.run(["ip", *options, "-batch", "-"], input="\n".join(lines) + "\n", text=True, check=True)
