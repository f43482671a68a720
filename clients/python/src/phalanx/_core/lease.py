"""The lease of one delivery, shared by its holder and by the consumer."""

from __future__ import annotations

import enum
import time

from phalanx._core.notify import Notify
from phalanx.v1 import messages_pb2 as pb


class ReturnReason(enum.Enum):
    """Why a lease of a message ended."""

    #: The server gave no reason, or one that this client does not know.
    UNSPECIFIED = 0
    #: The consumer returned the message.
    NACKED = 1
    #: The lease expired.
    EXPIRED = 2
    #: The consumer disconnected and did not come back in time.
    CONSUMER_LOST = 3
    #: An earlier message of its group was returned.
    GROUP_RETURNED = 4
    #: The consumer was closed or released the message.
    CONSUMER_CLOSED = 5

    @classmethod
    def from_wire(cls, reason: int) -> ReturnReason:
        """Reasons that only newer servers know become `UNSPECIFIED`."""
        return cls(reason) if reason in pb.ReturnReason.values() and reason <= 5 else cls.UNSPECIFIED


class Lease:
    """How long a delivery belongs to this client."""

    def __init__(self, token: int, deadline: float) -> None:
        self.token = token
        #: The lease deadline by the local clock. For a new delivery this is a little later than the server's
        #: deadline, by the time that the frame was on its way; after an extension it is a little earlier.
        self.deadline = deadline
        #: The length of the lease when the delivery arrived, in seconds. The default of an extension.
        self.granted_s = deadline - time.monotonic()
        self._lost_reason: ReturnReason | None = None
        #: Nobody holds the delivery any more. Any thread may set this.
        self.is_abandoned = False
        #: A settle has been requested.
        self.is_settling = False
        #: Whether it was acknowledged before the application saw it: at-most-once mode.
        self.is_acked = False
        self._changed = Notify()

    def set_deadline(self, deadline: float) -> None:
        """Sets a new deadline."""
        self.deadline = deadline
        self._changed.notify_waiters()

    def mark_lost(self, reason: ReturnReason) -> None:
        """Ends the lease. The first reason is kept."""
        if self._lost_reason is None:
            self._lost_reason = reason
        self._changed.notify_waiters()

    @property
    def lost_reason(self) -> ReturnReason | None:
        """Why the lease ended; `None` if it has not."""
        if self._lost_reason is not None:
            return self._lost_reason
        return ReturnReason.EXPIRED if self.deadline <= time.monotonic() else None

    @property
    def is_in_use(self) -> bool:
        """Whether the application still works on the delivery, or will."""
        return not self.is_abandoned and not self.is_settling

    async def lost(self) -> ReturnReason:
        """Waits until the lease ends, and returns the reason."""
        while True:
            reason = self.lost_reason
            if reason is not None:
                return reason
            await self._changed.wait(self.deadline - time.monotonic())
