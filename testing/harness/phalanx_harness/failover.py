"""The kills that clients behind one address go through: first the leader, then the node that serves them."""

from __future__ import annotations

from collections.abc import Callable

from .balancer import Balancer
from .cluster import Cluster


class Failover:
    """Clients connect to `address`, which leads to a node that does not lead `queue`."""

    def __init__(self, nodes: Cluster, queue: str) -> None:
        self._nodes = nodes
        self._queue = queue
        leader = nodes.leader(queue)
        self._by_preference = sorted(nodes.nodes, key=lambda node: node == leader)
        self._balancer = Balancer(self._ports())
        self.address = self._balancer.address

    def run(
        self,
        wait_for_progress: Callable[[], None],
        while_away: Callable[[], None] = lambda: None,
    ) -> None:
        """Makes both kills at each level of the cluster. The node of the last kill stays down.

        `while_away` is called right after the clients have lost their node.
        """
        nodes = self._nodes
        for _ in nodes.each_level():
            # If the clients' node were the leader, no connection would have to outlast a change of leader.
            nodes.make_leader(self._queue, self._by_preference[-1])
            wait_for_progress()
            with nodes.killed(nodes.leader(self._queue)):
                wait_for_progress()
            self._kill_the_clients_node()
            while_away()
            wait_for_progress()

    def _kill_the_clients_node(self) -> None:
        node = self._by_preference[self._balancer.position]
        # It goes last, so that old and new connections are on one node when it is back.
        self._by_preference.sort(key=lambda other: other == node)
        self._balancer.ports = self._ports()
        self._nodes.kill(node)

    def _ports(self) -> list[int]:
        return [self._nodes.gateway_ports[node] for node in self._by_preference]
