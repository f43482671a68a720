"""Chooses the node for each call: the leader of its queue if it is known and reachable, otherwise any node,
which forwards.

Invariant: there is always a target. Addresses that failed are avoided for a while. When all are avoided, the
one that becomes available first is used.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

import grpc
import grpc.aio

from phalanx import errors, limits
from phalanx._core import rpc, status
from phalanx._core.connections import NotConnected, TooManyCalls
from phalanx._core.patience import Patience
from phalanx._core.replaced_clusters import ReplacedClusters
from phalanx._core.rpc import Login, Settings, Target
from phalanx.v1 import admin_pb2 as admin

#: Maximum number of nodes that one selection skips.
_NODES_PASSED_MAX = 5
#: Round trips to connect: TCP, TLS and HTTP/2.
_CONNECT_ROUND_TRIPS = 3


class QueueKey(NamedTuple):
    """Namespace and name of a queue."""

    namespace: str
    name: str


@dataclass
class _Node:
    target: Target
    avoid_until: float = 0.0
    #: How long the node is avoided after its next failure, in seconds.
    penalty: float = limits.PENALTY_MIN_S

    def is_avoided(self, now: float) -> bool:
        return now < self.avoid_until


@dataclass
class _Leader:
    address: str
    learned_at: float
    #: Raft term of the leader; 0 if unknown.
    term: int = 0
    #: When another node was last asked whether this leader still leads.
    last_probed_at: float = 0.0

    def is_fresh(self, now: float) -> bool:
        return now - self.learned_at <= limits.TOPOLOGY_AGE_MAX_S


def _normalize(address: str) -> str:
    """An address as `host:port`, also if it was given as `http://host:port`."""
    scheme, found, rest = address.partition("://")
    bare = rest.rstrip("/") if found else address
    host, _, port = bare.rpartition(":")
    if (found and scheme != "http") or not host or not port.isdigit() or "/" in bare:
        raise errors.Invalid(f"address {address!r}: expected http://host:port or host:port")
    return bare


class Router:
    """The known nodes, and the leaders of queues.

    All callers share it. A node that must not get credentials is not chosen for a caller who has some.
    """

    def __init__(self, addresses: Sequence[str], settings: Settings) -> None:
        self._settings = settings
        self.patience = Patience(settings.stall_timeout)
        #: The configured nodes come first.
        self._nodes: list[_Node] = []
        #: The index of the node to ask next for a leader.
        self._preferred = 0
        self._leaders: dict[QueueKey, _Leader] = {}
        self._replaced = ReplacedClusters()
        self.closed = False
        for address in addresses:
            self.target_at(address)
        if not self._nodes:
            raise errors.Invalid("at least one address is needed")

    def _target_for(self, address: str) -> Target | None:
        """The node at `address`, added if it is new; `None` when too many addresses are known."""
        bare = _normalize(address)
        for node in self._nodes:
            if node.target.address == bare:
                return node.target
        if len(self._nodes) >= limits.ADDRESSES_MAX:
            return None
        self._nodes.append(_Node(Target(bare, self._settings, self._replaced)))
        return self._nodes[-1].target

    def any_node(self, login: Login | None = None) -> Target:
        """A node that is not avoided, if there is one."""
        now = time.monotonic()
        count = len(self._nodes)
        order = [self._nodes[(self._preferred + step) % count] for step in range(count)]
        # The configured nodes take credentials, if the client has any.
        usable = [node for node in order if login is None or node.target.takes_credentials]
        return min(usable or order, key=lambda node: node.avoid_until if node.is_avoided(now) else 0.0).target

    def target_at(self, address: str) -> Target:
        """The node at exactly this address."""
        target = self._target_for(address)
        if target is None:
            raise errors.Invalid(f"more than {limits.ADDRESSES_MAX} addresses")
        return target

    async def target(self, queue: QueueKey, login: Login | None) -> Target:
        """The best node for this queue: its leader, if that can be found and reached."""
        if not self._settings.go_to_leader:
            return await self.connected_node(login)
        known = self._known_leader(queue, login)
        if known is not None and await self._connects(known):
            return known
        seed = await self.connected_node(login)
        begin = time.monotonic()
        request = admin.TopologyRequest(namespace=queue.namespace, queue=queue.name)
        try:
            topology = await seed.unary(rpc.TOPOLOGY, request, self._settings.stall_timeout, login)
        except grpc.aio.AioRpcError as error:
            # A node that rejects the question (the queue may be too new for it) can still forward.
            if status.from_rpc(error).transport:
                self.record_failure(seed)
            return seed
        except TimeoutError, NotConnected:
            self.record_failure(seed)
            return seed
        except TooManyCalls:
            return seed
        self._learn(queue, topology)
        leader = self._known_leader(queue, login)
        round_trip = time.monotonic() - begin
        return leader if leader is not None and await self._connects(leader, round_trip) else seed

    async def connected_node(self, login: Login | None) -> Target:
        """Like :meth:`any_node`, but passes over nodes that do not connect soon."""
        for _ in range(min(len(self._nodes) - 1, _NODES_PASSED_MAX)):
            target = self.any_node(login)
            if await self._connects(target):
                return target
            for node in self._nodes:
                is_usable = login is None or node.target.takes_credentials
                if is_usable and node.target.connections.is_ready() and not node.is_avoided(time.monotonic()):
                    return node.target
        return self.any_node(login)

    async def _connects(self, target: Target, round_trip: float = 0.0) -> bool:
        """Whether the node connects soon; if not, it is avoided.

        Connections to a deleted pod hang instead of failing, and its DNS name may still resolve to the old
        address after the node is back.
        """
        if self.closed:
            return False
        patience = limits.DOUBT_AFTER_S + _CONNECT_ROUND_TRIPS * round_trip
        if await target.connects_within(min(patience, self._settings.connect_timeout)):
            return True
        self.record_failure(target)
        return False

    def _known_leader(self, queue: QueueKey, login: Login | None) -> Target | None:
        """The leader of the queue, unless it is unknown, avoided, or must not get the caller's credentials."""
        now = time.monotonic()
        leader = self._leaders.get(queue)
        if leader is None or not leader.is_fresh(now):
            return None
        for node in self._nodes:
            if node.target.address == leader.address:
                is_usable = not node.is_avoided(now) and (login is None or node.target.takes_credentials)
                return node.target if is_usable else None
        return None

    def _learn(self, queue: QueueKey, topology: admin.TopologyResponse) -> None:
        """Remembers the leader, if the topology names one."""
        leader: Target | None = None
        for node in topology.nodes:
            try:
                target = self._target_for(node.client_address)
            except errors.Invalid:
                continue  # the seed can always forward
            if node.node == topology.leader_node and node.node != 0:
                leader = target
        if leader is None:
            return
        now = time.monotonic()
        known = self._leaders.get(queue)
        if known is not None and known.is_fresh(now) and known.term > topology.leader_term:
            return  # the node that answered does not know the newer leader yet
        last_probed_at = known.last_probed_at if known is not None else 0.0
        if len(self._leaders) >= limits.TOPOLOGY_QUEUES_MAX:
            fresh = [(key, old) for key, old in self._leaders.items() if old.is_fresh(now)]
            # If all are fresh, every second one goes, so that a program with more queues still knows most
            # leaders.
            self._leaders = dict(fresh if len(fresh) < limits.TOPOLOGY_QUEUES_MAX else fresh[::2])
        self._leaders[queue] = _Leader(leader.address, now, topology.leader_term, last_probed_at)

    def is_known_leader(self, queue: QueueKey, target: Target) -> bool:
        """Whether the node is the known leader of the queue."""
        leader = self._leaders.get(queue)
        return leader is not None and leader.address == target.address

    async def leader_has_moved(self, queue: QueueKey, silent: Target, login: Login | None) -> bool:
        """Whether a node other than the silent leader now leads the queue.

        Asks another node, unless one was asked just now.
        """
        other = self._node_to_probe(queue, silent, login)
        if other is not None:
            request = admin.TopologyRequest(namespace=queue.namespace, queue=queue.name)
            try:
                self._learn(queue, await other.unary(rpc.TOPOLOGY, request, limits.DOUBT_AFTER_S, login))
            except TimeoutError, grpc.aio.AioRpcError, NotConnected, TooManyCalls:
                pass  # the next question goes to another node
        known = self._known_leader(queue, login)
        return known is not None and known.address != silent.address

    def _node_to_probe(self, queue: QueueKey, silent: Target, login: Login | None) -> Target | None:
        """The next node to ask about a silent leader; `None` if it is too early to ask again."""
        now = time.monotonic()
        leader = self._leaders.get(queue)
        # If no leader is known, whoever found out is already looking for it.
        if leader is None or leader.address != silent.address or now - leader.last_probed_at < limits.DOUBT_AFTER_S / 2:
            return None
        leader.last_probed_at = now
        for _ in self._nodes:
            self._rotate()
            other = self.any_node(login)
            if other is not silent:
                return other
        return None

    def record_failure(self, target: Target) -> None:
        """The node or the connection to it failed: avoids the node for a while."""
        now = time.monotonic()
        self._leaders = {key: leader for key, leader in self._leaders.items() if leader.address != target.address}
        for node in self._nodes:
            if node.target is target and not node.is_avoided(now):
                node.avoid_until = now + node.penalty
                node.penalty = min(node.penalty * 2, limits.PENALTY_MAX_S)
        self._rotate()

    def record_success(self, target: Target) -> None:
        """The node responded: no longer avoids it."""
        for node in self._nodes:
            if node.target is target:
                node.avoid_until = 0.0
                node.penalty = limits.PENALTY_MIN_S

    def forget_leader(self, queue: QueueKey) -> None:
        """The node does not lead the queue any more: forgets the leader, and asks another node next time."""
        self._leaders.pop(queue, None)
        self._rotate()

    def _rotate(self) -> None:
        self._preferred = (self._preferred + 1) % len(self._nodes)

    async def close(self) -> None:
        """Closes all connections."""
        self.closed = True
        await asyncio.gather(*(node.target.close() for node in self._nodes))
