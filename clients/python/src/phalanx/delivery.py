"""Delivery code shared by the blocking and asyncio interfaces."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Mapping
from datetime import datetime
from typing import Protocol

from phalanx import errors, limits
from phalanx._core.lease import Lease, ReturnReason
from phalanx._core.router import QueueKey
from phalanx._core.settle_queue import Action
from phalanx.admin_types import time_of
from phalanx.message import Message, from_wire
from phalanx.v1 import messages_pb2 as pb

#: Headers that a reject sets on the dead letter.
RejectHeaders = Mapping[str, str | bytes] | None


class SettleTarget(Protocol):
    """Carries out the settles of a delivery: its consumer or its receiver."""

    @property
    def holder(self) -> tuple[QueueKey, bytes]:
        """The queue, and the id that holds the leases."""

    def settle(self, lease: Lease, action: Action, is_awaited: bool = True) -> asyncio.Future[None]:
        """Requests a settle or an extension. The future resolves to its result."""


class BaseDelivery:
    """A received message and its lease.

    If a delivery is garbage-collected without being settled, its lease is no longer extended, and the message
    is redelivered when the lease ends. While the application holds a delivery of a consumer, the client
    extends its lease, up to ``max_processing``.

    If two workers must never process the message at the same time, watch :attr:`is_lost`, and store the
    :attr:`token` with the data that you change: a later delivery has a higher token.
    """

    def __init__(self, delivery: pb.Delivery, lease: Lease, settling: SettleTarget) -> None:
        #: The message. Its body, group and header values are bytes.
        self.message: Message = from_wire(delivery.message)
        #: The fencing token. It increases with every delivery of the queue.
        self.token: int = delivery.token
        #: The position of the message in its queue.
        self.sequence: int = delivery.sequence
        #: Number of this delivery attempt, from 1.
        self.attempt: int = delivery.attempt
        #: When the message was sent, by the cluster's clock.
        self.enqueued: datetime = time_of(delivery.enqueued_ms)
        #: Why the previous attempt ended; `None` for a first delivery.
        self.redelivery: ReturnReason | None = (
            ReturnReason.from_wire(delivery.redelivery) if delivery.redelivery else None
        )
        #: The state that a consumer stored with the message's ordering group, see :meth:`Transaction.ack`;
        #: empty if there is none.
        self.group_state: bytes = delivery.group_state
        self._lease = lease
        self._settle_target = settling

    @property
    def body(self) -> bytes:
        """The body of the message."""
        body = self.message.body
        return body if isinstance(body, bytes) else body.encode()

    @property
    def lease_left(self) -> float:
        """The remaining time of the lease, in seconds."""
        return max(0.0, self._lease.deadline - time.monotonic())

    @property
    def is_lost(self) -> bool:
        """Whether the lease has ended. The message is then delivered again, so stop working on it."""
        return self._lease.lost_reason is not None

    @property
    def lost_reason(self) -> ReturnReason | None:
        """Why the lease ended; `None` if it has not."""
        return self._lease.lost_reason

    @property
    def holder(self) -> tuple[QueueKey, bytes]:
        """The queue, and the id of the consumer or receiver that holds the lease."""
        return self._settle_target.holder

    def settle_silently(self, action: Action) -> None:
        """Settles the delivery without reporting the result. Used after a transaction has settled it."""
        self._settle_target.settle(self._lease, action, is_awaited=False)

    def __repr__(self) -> str:
        return f"<{type(self).__name__} token={self.token} sequence={self.sequence} attempt={self.attempt}>"

    def __del__(self) -> None:
        lease = getattr(self, "_lease", None)
        if lease is not None:
            lease.is_abandoned = True


def nack_action(delay: float) -> Action:
    """Returns the message, to be redelivered after `delay` seconds."""
    return Action(pb.SETTLE_ACTION_NACK, delay_ms=max(0, round(delay * 1000)))


def extend_action(lease: float | None) -> Action:
    """Extends the lease to `lease` seconds from now, or by its original duration if `lease` is `None`."""
    return Action(pb.SETTLE_ACTION_EXTEND, lease_ms=0 if lease is None else max(1, round(lease * 1000)))


def reject_action(cause: str, headers: RejectHeaders) -> Action:
    """Rejects the message. Checks the limits here, because the server would end the consumer's stream."""
    values = {name: value.encode() if isinstance(value, str) else value for name, value in (headers or {}).items()}
    size = sum(len(name.encode()) + len(value) for name, value in values.items())
    count_max = limits.REJECT_HEADERS_MAX
    bytes_max = limits.REJECT_DETAILS_BYTES_MAX
    if len(values) > count_max or size > bytes_max:
        raise errors.Invalid(
            f"a reject has {len(values)} headers of {size} bytes: at most {count_max} headers and {bytes_max} bytes"
        )
    for name in values:
        if not 1 <= len(name.encode()) <= limits.HEADER_NAME_BYTES_MAX or name.startswith("phalanx-"):
            rule = f"a name must have 1 to {limits.HEADER_NAME_BYTES_MAX} bytes, and must not begin with phalanx-"
            raise errors.Invalid(f"header {name!r} of a reject: {rule}")
    cause = cause.encode(errors="replace")[: bytes_max - size].decode(errors="ignore")
    return Action(pb.SETTLE_ACTION_REJECT, details=pb.RejectDetails(cause=cause, headers=values).SerializeToString())
