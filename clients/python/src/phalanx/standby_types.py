"""A standby region: its lag, and its promotion."""

from __future__ import annotations

from dataclasses import dataclass

from phalanx.v1 import admin_pb2 as pb


@dataclass(frozen=True)
class StandbyNode:
    """A node that follows a cluster from another region."""

    #: The id of the node in its own region.
    node: int
    peer_address: str
    #: The replication lag: the node has everything that was confirmed up to this many seconds ago. `None` if
    #: unknown.
    lag: float | None

    @classmethod
    def from_wire(cls, wire: pb.StandbyNode) -> StandbyNode:
        return cls(wire.node, wire.peer_address, wire.lag_ms / 1000 if wire.HasField("lag_ms") else None)


@dataclass(frozen=True)
class PromotedGroup:
    """The data that a promoted shard, or the catalog (0), may be missing."""

    group: int
    #: The group has everything that was confirmed up to this time, in seconds since the Unix epoch. `None` if
    #: everything may be missing.
    complete_until: float | None
    #: Up to 100 queues that were newer than the catalog, and are gone.
    dropped_queues: tuple[str, ...]
    dropped_count: int
    #: Up to 100 queues that were being moved between shards, and have lost all their messages.
    emptied_queues: tuple[str, ...]
    emptied_count: int

    @classmethod
    def from_wire(cls, wire: pb.PromotedGroup) -> PromotedGroup:
        return cls(
            group=wire.group,
            complete_until=wire.complete_until_ms / 1000 if wire.HasField("complete_until_ms") else None,
            dropped_queues=tuple(wire.dropped_queues),
            dropped_count=wire.dropped_count,
            emptied_queues=tuple(wire.emptied_queues),
            emptied_count=wire.emptied_count,
        )


@dataclass(frozen=True)
class Promotion:
    """The progress or the result of a promotion."""

    #: A description of what the promotion is waiting for. `None` if it is complete, or in a dry run.
    waits_for: str | None
    #: The id of the new cluster. Empty until it exists.
    cluster_id: bytes
    groups: tuple[PromotedGroup, ...]
    #: Standby nodes that do not take part. They join with an empty data directory.
    absent_nodes: tuple[int, ...]
    #: In a dry run, the reasons why the promotion would be rejected.
    objections: tuple[str, ...]
    #: Whether the promotion leaves the first region running.
    is_rehearsal: bool = False

    @classmethod
    def from_wire(cls, wire: pb.PromoteResponse) -> Promotion:
        return cls(
            waits_for=wire.waits_for or None,
            cluster_id=wire.cluster_id,
            groups=tuple(map(PromotedGroup.from_wire, wire.groups)),
            absent_nodes=tuple(wire.absent_nodes),
            objections=tuple(wire.objections),
            is_rehearsal=wire.is_rehearsal,
        )
