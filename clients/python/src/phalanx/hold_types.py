"""The result types of the methods for holds."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime

from phalanx.admin_types import time_of
from phalanx.v1 import messages_pb2 as pb


@dataclass(frozen=True)
class GroupHold:
    """A consumer's hold on an ordering group."""

    #: The ordering key.
    group: bytes
    #: The remaining time of the hold when the response arrived, in seconds.
    lease_left: float
    #: When the hold expires, by the cluster's clock.
    deadline: datetime
    #: The group's state; empty if there is none.
    state: bytes

    @classmethod
    def from_wire(cls, hold: pb.GroupHold) -> GroupHold:
        """Creates an instance from its protobuf message."""
        return cls(hold.group, hold.lease_left_ms / 1000, time_of(hold.deadline_ms), hold.state)


@dataclass(frozen=True)
class GroupState:
    """The state and holder of an ordering group."""

    #: The state that a consumer stored. Empty if there is none.
    state: bytes
    #: The id of the consumer that has a hold on the group.
    holder: bytes | None
