"""Does to a cluster what it does by itself, with an operator's commands, and checks that each has had its effect.

Each operation calls `begin` with its description, right before the cluster changes. A failure is an exception.
"""

import itertools
import json
import re
import time
from collections.abc import Sequence
from dataclasses import dataclass
from subprocess import CompletedProcess
from typing import Any, Protocol, TypeVar

from ..cluster import Cluster
from ..waiting import wait_until
from .run import RUN_NAME

#: A shard's own queues, which cannot move.
OUTBOX_PREFIX = "~outbox."
#: What moving-queues.md gives as reasons for which a move of an existing queue does not happen.
DOCUMENTED_FAILURES = "still being created"
#: A drain that has had no effect for so long has failed, seconds.
DRAIN_S_MAX = 60

Item = TypeVar("Item")


class Begin(Protocol):
    def __call__(self, description: str, moving: str | None = None) -> None: ...


class Missed(Exception):
    """A move had nothing to move, as when the program has deleted its queue."""


@dataclass(frozen=True)
class Request:
    """The program that asks for a move, and when it does, by `time.monotonic`."""

    namespace: str
    run_name: str
    asked_s: float


@dataclass(frozen=True)
class Listing:
    namespace: str
    began_s: float
    #: The rows of `queue list` and `topic list`, each with its command's first word as `kind`.
    rows: list[dict[str, Any]]


class Operations:
    def __init__(self, cluster: Cluster, client_nodes: Sequence[int]) -> None:
        self._cluster = cluster
        self._client_nodes = client_nodes
        self._listing = Listing("", 0, [])
        self._shards = sorted(row["group"] for row in self._placements() if row["group"])

    def move(
        self,
        begin: Begin,
        request: Request,
        pick: int | str = 0,
        shared: bool = False,
        to: int = 0,
        beside: int | None = None,
        times: int = 1,
    ) -> None:
        """Moves a queue or topic of one program, or with `shared` one that no program owns, as a gateway's.

        A generator that knows which one matters gives the end of its name as `pick`. With `beside`, it goes to
        the shard of another of these objects, or away from there if it is on that shard. With `times`, it goes
        back and forth without a pause, so that a move meets what the last one has left behind.
        """
        # One listing serves all programs that were waiting in line when it began.
        if self._listing.namespace != request.namespace or self._listing.began_s < request.asked_s:
            self._list(request.namespace)
        own = [row for row in self._listing.rows if request.run_name in row["name"]]
        common = [row for row in self._listing.rows if not re.search(RUN_NAME, row["name"])]
        candidates = (common or own) if shared else (own or common)
        if isinstance(pick, str):
            candidates = [row for row in candidates if row["name"].endswith(pick)]
        if not candidates:
            raise Missed
        moving = candidates[0] if isinstance(pick, str) else _pick(candidates, pick)
        name = moving["name"]
        # It may have moved with another since, and a move to its own shard would succeed without an effect.
        info = self._cluster.run("--namespace", request.namespace, moving["kind"], "info", name)
        self._check(info, request.namespace, moving)
        source = json.loads(info.stdout)["shard"]
        target = _pick([shard for shard in self._shards if shard != source], to)
        relation = ""
        # First come the objects that the program's own ones name in their settings, such as a transit queue.
        named = [row for row in common if any(row["name"] in one.get("settings", {}).values() for one in own)]
        if beside is not None and (others := [row for row in named + own + common if row is not moving]):
            other = _pick(others, beside)
            relation = f", {'away from' if other['shard'] == source else 'to'} {other['name']}"
            target = target if other["shard"] == source else other["shard"]
        begin(f"{name} moves from shard {source} to {target}{relation}{f', {times} times' * (times > 1)}", name)
        for shard in itertools.islice(itertools.cycle([target, source]), times):
            # The command succeeds only when the catalog has the object on that shard.
            ran = self._cluster.run("--namespace", request.namespace, "cluster", "move-queue", name, str(shard))
            self._check(ran, request.namespace, moving)
            moving["shard"] = shard

    def transfer(self, begin: Begin, pick: int = 0) -> None:
        placements = self._placements()
        placement = _pick(placements, pick)
        group, leader = placement["group"], placement["leader_node"]
        node = _pick([node for node in placement["nodes"] if node != leader], pick // len(placements))
        begin(f"the leader of group {group} changes from node {leader} to {node}")
        self._cluster.ask("cluster", "transfer-leader", str(group), str(node))
        assert _pick(self._placements(), pick)["leader_node"] == node, f"node {node} does not lead group {group}"

    def drain(self, begin: Begin, pick: int = 0) -> None:
        """All replicas of a node go to the spare one, so that the drained node is the next spare."""
        node = _pick(self._holders(), pick)
        begin(f"the replicas of node {node} move to the spare node")
        self._cluster.ask("cluster", "drain", str(node), "--no-wait")
        wait_until(f"node {node} has no replicas", lambda: node not in self._holders(), DRAIN_S_MAX)
        self._cluster.ask("cluster", "resume", str(node))

    def restart(self, begin: Begin, pick: int = 0) -> None:
        node = _pick([node for node in self._holders() if node not in self._client_nodes], pick)
        begin(f"node {node} restarts")
        self._cluster.stop(node)
        self._start(node)

    def kill(self, begin: Begin, pick: int = 0) -> None:
        """Prefers a node that leads a group."""
        others = [node for node in self._holders() if node not in self._client_nodes]
        leaders = [row["leader_node"] for row in self._placements() if row["leader_node"] in others]
        node = _pick(leaders or others, pick)
        begin(f"node {node} is killed")
        self._cluster.kill(node)
        wait_until("other nodes lead its groups", lambda: self._cluster.run("cluster", "status").returncode == 0)
        self._start(node)

    def crash(self, begin: Begin) -> None:
        node = self._client_nodes[0]
        begin(f"node {node}, which has the clients, is killed")
        self._cluster.kill(node)
        self._start(node)

    def rise(self, begin: Begin, first_level: int) -> None:
        begin(f"the feature level rises from {first_level}")
        self._cluster.raise_level()

    def _start(self, node: int) -> None:
        self._cluster.restart(node)
        self._placements()

    def _check(self, ran: CompletedProcess[str], namespace: str, row: dict[str, Any]) -> None:
        """A command may fail only because its queue or topic is gone, or as the manual says."""
        if ran.returncode != 0:
            self._list(namespace)
            # A deleted topic keeps its uid under another name, for as long as it has subscriptions.
            exists = any((other["uid"], other["name"]) == (row["uid"], row["name"]) for other in self._listing.rows)
            assert not exists or re.search(DOCUMENTED_FAILURES, ran.stderr), ran.stderr
            raise Missed

    def _list(self, namespace: str) -> None:
        began_s = time.monotonic()
        rows = [
            row | {"kind": kind}
            for kind in ("queue", "topic")
            for row in self._cluster.ask("--namespace", namespace, kind, "list", "--internal")
            if row["state"] == "live" and not row["name"].startswith(OUTBOX_PREFIX)
        ]
        self._listing = Listing(namespace, began_s, sorted(rows, key=lambda row: row["name"]))

    def _placements(self) -> list[dict[str, Any]]:
        """Waits until all replicas are in place and have caught up."""
        return list(self._cluster.ask("cluster", "status", "--wait")["placements"])

    def _holders(self) -> list[int]:
        return sorted({node for row in self._placements() for node in row["nodes"]})


def _pick(items: Sequence[Item], number: int) -> Item:
    return items[number % len(items)]
