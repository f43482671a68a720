"""Messages and ordering groups as they are seen without receiving them."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime
from typing import Optional, Tuple

from phalanx.admin_types import time_of
from phalanx.message import Message, from_wire
from phalanx.v1 import admin_pb2 as pb

_STATES = {
    pb.PEEKED_STATE_READY: "ready",
    pb.PEEKED_STATE_DELAYED: "delayed",
    pb.PEEKED_STATE_LEASED: "leased",
    pb.PEEKED_STATE_PARKED: "parked",
    pb.PEEKED_STATE_LEAVING: "leaving",
}


@dataclass(frozen=True)
class Holder:
    """The consumer of a message or an ordering group."""

    #: Id of the consumer, 16 bytes.
    consumer_id: bytes
    #: Name of the consumer, for people.
    name: str


@dataclass(frozen=True)
class Peeked:
    """A message of a queue, as ``peek`` shows it."""

    #: Position of the message in the queue.
    sequence: int
    #: When the message was sent, by the cluster's clock.
    enqueued: datetime
    #: ``ready``, ``delayed``, ``leased``, ``parked``, ``leaving`` for another queue, or ``unknown``.
    state: str
    #: Delivery attempts, including the current one.
    attempts: int
    #: Remaining time of its delay or lease, seconds; `None` in other states.
    left: Optional[float]
    #: The consumer of a leased message.
    holder: Optional[Holder]
    #: The message. Its body may be cut.
    message: Message
    #: Length of the whole body, bytes.
    body_len: int

    @classmethod
    def from_wire(cls, one: pb.PeekedMessage) -> Peeked:
        """From the protobuf form."""
        state = _STATES.get(one.state, "unknown")
        return cls(
            sequence=one.sequence,
            enqueued=time_of(one.enqueued_ms),
            state=state,
            attempts=one.attempts,
            left=one.left_ms / 1000 if state in ("delayed", "leased") else None,
            holder=Holder(one.holder.consumer_id, one.holder.name) if one.HasField("holder") else None,
            message=from_wire(one.message),
            body_len=one.body_bytes,
        )


@dataclass(frozen=True)
class PeekPage:
    """A page of messages, by rising or falling sequence."""

    #: There may be fewer than requested, or none, although more follow: the work for one page is limited.
    messages: Tuple[Peeked, ...]
    #: Where the next page begins; `None`: this was the last.
    next_sequence: Optional[int]
    #: Messages that were compared with the conditions for this page. Those of other groups and states do not
    #: count.
    looked_at: int


@dataclass(frozen=True)
class OrderingGroup:
    """An ordering group that has messages. A strict queue is a single group with an empty key."""

    #: The ordering key.
    key: bytes
    #: Messages with this key, including those in flight.
    messages: int
    #: Messages with this key that are in flight.
    leased: int
    #: Age of the group's first message, seconds.
    oldest_age: float
    #: The consumer that has messages of the group in flight.
    holder: Optional[Holder]
    #: Sequence of the group's first message; 0 from older nodes.
    first_sequence: int

    @classmethod
    def from_wire(cls, one: pb.QueueGroup) -> OrderingGroup:
        """From the protobuf form."""
        holder = Holder(one.holder.consumer_id, one.holder.name) if one.HasField("holder") else None
        return cls(one.key, one.messages, one.leased, one.oldest_age_ms / 1000, holder, one.first_sequence)
