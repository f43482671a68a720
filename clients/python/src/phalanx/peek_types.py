"""The results of inspecting messages and ordering groups without receiving them."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime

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

    #: The id of the consumer, 16 bytes.
    consumer_id: bytes
    #: The display name of the consumer.
    name: str


@dataclass(frozen=True)
class Peeked:
    """A message of a queue, as ``peek`` shows it."""

    #: The position of the message in the queue.
    sequence: int
    #: When the message was sent, by the cluster's clock.
    enqueued: datetime
    #: ``ready``, ``delayed``, ``leased``, ``parked``, ``leaving`` for another queue, or ``unknown``.
    state: str
    #: Delivery attempts, including the current one.
    attempts: int
    #: Remaining time of its delay or lease, in seconds; `None` in other states.
    left: float | None
    #: The consumer of a leased message.
    holder: Holder | None
    #: The message. Its body may be truncated.
    message: Message
    #: The length of the whole body, in bytes.
    body_len: int

    @classmethod
    def from_wire(cls, one: pb.PeekedMessage) -> Peeked:
        """Creates an instance from its protobuf message."""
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

    #: The messages. The work per page is limited, so a page may be short or empty although more messages
    #: follow.
    messages: tuple[Peeked, ...]
    #: The sequence at which the next page starts, or `None` on the last page.
    next_sequence: int | None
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
    #: The age of the group's first message, in seconds.
    oldest_age: float
    #: The consumer that has messages of the group in flight.
    holder: Holder | None
    #: The sequence of the group's first message; 0 from older nodes.
    first_sequence: int

    @classmethod
    def from_wire(cls, one: pb.QueueGroup) -> OrderingGroup:
        """Creates an instance from its protobuf message."""
        holder = Holder(one.holder.consumer_id, one.holder.name) if one.HasField("holder") else None
        return cls(one.key, one.messages, one.leased, one.oldest_age_ms / 1000, holder, one.first_sequence)
