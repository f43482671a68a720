"""The queue of pending settles, both unsent and awaiting a response.

Invariants: settles are sent in the order in which they were requested, and their responses arrive in that
order. When a stream breaks, its pending settles are resent before all others. The server gives a retried
settle the same result as the first attempt.
"""

from __future__ import annotations

import asyncio
import time
from collections import deque
from dataclasses import dataclass, field
from itertools import chain

from phalanx import errors, limits
from phalanx._core.lease import Lease
from phalanx.v1 import messages_pb2 as pb

#: The number of streams on which a settle may get no response before the client gives up.
_SENDS_MAX = 10
#: Tokens that are processed of one outcome. No consumer has more in flight.
_OUTCOME_TOKENS_MAX = limits.CONSUMER_WINDOW_MESSAGES_MAX
_EXPECTED_RESULTS = {
    pb.SETTLE_ACTION_ACK: pb.SETTLE_RESULT_ACKED,
    pb.SETTLE_ACTION_NACK: pb.SETTLE_RESULT_NACKED,
    pb.SETTLE_ACTION_REJECT: pb.SETTLE_RESULT_REJECTED,
    pb.SETTLE_ACTION_EXTEND: pb.SETTLE_RESULT_EXTENDED,
    pb.SETTLE_ACTION_RELEASE: pb.SETTLE_RESULT_NACKED,
    pb.SETTLE_ACTION_DEFER: pb.SETTLE_RESULT_NACKED,
}


@dataclass(frozen=True)
class Action:
    """How to settle a delivery, or for how long to extend its lease."""

    kind: pb.SettleAction
    #: For a nack only.
    delay_ms: int = 0
    #: For an extension only. 0 means the original length of the lease.
    lease_ms: int = 0
    #: For a late ack only: sequence and attempt of the delivery.
    late: tuple[int, int] | None = None
    #: For a reject only: an encoded ``RejectDetails``.
    details: bytes = b""

    def to_wire(self) -> pb.SettleItem:
        """The protobuf form, without tokens."""
        item = pb.SettleItem(action=self.kind, delay_ms=self.delay_ms, lease_ms=self.lease_ms)
        if self.late:
            item.late.sequence, item.late.attempt = self.late
        if self.details:
            item.details.ParseFromString(self.details)
        return item


ACK = Action(pb.SETTLE_ACTION_ACK)
REJECT = Action(pb.SETTLE_ACTION_REJECT)
#: For a message that does not match its checksum. It is redelivered after a second, and parked after too many
#: attempts.
DAMAGED = Action(pb.SETTLE_ACTION_NACK, delay_ms=1000)
RELEASE = Action(pb.SETTLE_ACTION_RELEASE)
DEFER = Action(pb.SETTLE_ACTION_DEFER)


@dataclass(frozen=True)
class LeaseUpdate:
    """What a result means for a delivery in flight.

    It is settled, its lease has ended (`lost`), or it was extended.
    """

    token: int
    lost: bool = False
    #: When the extension was sent; `None` if it is none. The lease lasts `lease_ms` from then. 0 means its
    #: original length.
    extended_at: float | None = None
    lease_ms: int = 0


def _mark_retrieved(future: asyncio.Future[None]) -> None:
    if not future.cancelled():
        future.exception()  # so that asyncio does not complain about a dropped future


@dataclass
class _PendingSettle:
    lease: Lease
    action: Action
    deadline: float
    futures: list[asyncio.Future[None]] = field(default_factory=list)
    sent_at: float = 0.0
    sends: int = 0

    def resolve(self, error: errors.Error | None) -> None:
        for future in self.futures:
            if future.done():
                continue
            if error is None:
                future.set_result(None)
            else:
                future.set_exception(error.again())
        self.futures = []

    def resolve_with_result(self, result: int) -> LeaseUpdate:
        if result != _EXPECTED_RESULTS[self.action.kind]:
            return self.resolve_lease_over()  # an earlier settle of the same delivery has won
        self.resolve(None)
        if self.action.kind == pb.SETTLE_ACTION_EXTEND:
            return LeaseUpdate(self.lease.token, extended_at=self.sent_at, lease_ms=self.action.lease_ms)
        return LeaseUpdate(self.lease.token)

    def resolve_lease_over(self) -> LeaseUpdate:
        """The server no longer knows the lease.

        For a retried settle the outcome is then unknown: the first attempt may have ended the lease, and the
        server forgets settles when it forgets the consumer.
        """
        message = f"the lease of delivery {self.lease.token} has ended"
        if self.sends > 1 and self.action.kind != pb.SETTLE_ACTION_EXTEND:
            self.resolve(errors.OutcomeUnknown(f"{message}; an earlier attempt may have settled it"))
        else:
            self.resolve(errors.LeaseOver(message))
        return LeaseUpdate(self.lease.token, lost=True)


class SettleQueue:
    """The pending settles and extensions of one consumer."""

    def __init__(self, settle_deadline: float) -> None:
        self._deadline = settle_deadline
        self._unsent: deque[_PendingSettle] = deque()
        #: By token. A later extension replaces an earlier one that was not sent yet.
        self._extensions: dict[int, _PendingSettle] = {}
        self._unanswered: deque[_PendingSettle] = deque()
        self._closed: errors.Error | None = None

    def add(self, lease: Lease, action: Action, is_awaited: bool = True) -> asyncio.Future[None]:
        """Requests a settle or an extension. The future resolves to the result only if `is_awaited`."""
        future: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        future.add_done_callback(_mark_retrieved)
        settle = _PendingSettle(lease, action, time.monotonic() + self._deadline, [future] if is_awaited else [])
        if lease.is_acked:
            settle.resolve(
                None
                if action.kind == pb.SETTLE_ACTION_ACK
                else errors.LeaseOver("the message was acknowledged automatically on delivery")
            )
            return future
        if self._closed is not None:
            settle.resolve(self._closed)
        elif action.kind != pb.SETTLE_ACTION_EXTEND:
            lease.is_settling = True
            self._unsent.append(settle)
        else:
            earlier = self._extensions.pop(lease.token, None)
            if earlier is not None:
                settle.futures = earlier.futures + settle.futures
            self._extensions[lease.token] = settle
        return future

    def __len__(self) -> int:
        """Number of pending settles and extensions."""
        return len(self._unsent) + len(self._extensions) + len(self._unanswered)

    @property
    def has_unsent(self) -> bool:
        """Whether there is something to send."""
        return bool(self._unsent or self._extensions)

    @property
    def has_unanswered(self) -> bool:
        """Whether a settle was sent and is awaiting its response."""
        return bool(self._unanswered)

    def next_frame(self) -> list[pb.SettleItem]:
        """The items of the next frame. Adjacent tokens with the same action share a range."""
        now = time.monotonic()
        items: list[pb.SettleItem] = []
        last: Action | None = None
        details_count = 0
        for _ in range(limits.SETTLES_PER_FRAME):
            # Retried settles come first, then extensions, because they are more urgent than new settles.
            if self._unsent and (self._unsent[0].sends > 0 or not self._extensions):
                settle = self._unsent.popleft()
            elif self._extensions:
                settle = self._extensions.pop(min(self._extensions))
            else:
                break
            settle.sent_at = now
            settle.sends += 1
            last = _add_to_frame(items, last, settle)
            self._unanswered.append(settle)
            details_count += bool(settle.action.details)
            if details_count == limits.REJECT_DETAILS_PER_FRAME:
                break
        return items

    def requeue_unanswered(self) -> list[LeaseUpdate]:
        """The stream broke: queues its pending settles again.

        Returns the results of those that were given up.
        """
        updates: list[LeaseUpdate] = []
        while self._unanswered:
            settle = self._unanswered.pop()
            if settle.sends < _SENDS_MAX:
                self._unsent.appendleft(settle)
            else:
                settle.resolve(errors.OutcomeUnknown("the server did not respond to the settle"))
                updates.append(LeaseUpdate(settle.lease.token, lost=True))
        return updates

    def mark_repeated(self) -> None:
        """Marks the settles that were sent as retried: the first attempt may have been applied."""
        for settle in self._unanswered:
            settle.sends = max(settle.sends, 2)

    def apply_outcome(self, outcome: pb.SettleOutcome) -> list[LeaseUpdate]:
        """Applies an outcome.

        Each of its tokens resolves the first settle of that token. The server responds in order and skips
        unknown tokens, so earlier settles are resolved too: their leases have ended.
        """
        updates: list[LeaseUpdate] = []
        last = min(outcome.tokens.last, outcome.tokens.first + _OUTCOME_TOKENS_MAX - 1)
        for token in range(outcome.tokens.first, last + 1):
            if not any(settle.lease.token == token for settle in self._unanswered):
                continue
            settle = self._unanswered.popleft()
            while settle.lease.token != token:
                updates.append(settle.resolve_lease_over())
                settle = self._unanswered.popleft()
            updates.append(settle.resolve_with_result(outcome.result))
        return updates

    def lease_ended(self, token: int) -> None:
        """The server has ended the lease, so no settle of it was or will be applied."""
        for name in ("_unanswered", "_unsent"):
            settles: deque[_PendingSettle] = getattr(self, name)
            over = [settle for settle in settles if settle.lease.token == token]
            if over:
                setattr(self, name, deque(settle for settle in settles if settle.lease.token != token))
            for settle in over:
                settle.resolve_lease_over()
        extension = self._extensions.pop(token, None)
        if extension is not None:
            extension.resolve_lease_over()

    def finish_unanswered(self) -> list[LeaseUpdate]:
        """The server has processed everything that was sent.

        The rest concerns leases that it no longer knows.
        """
        left = self._unanswered
        self._unanswered = deque()
        return [settle.resolve_lease_over() for settle in left]

    def expire(self, now: float) -> None:
        """Reports overdue settles as unknown. They are still retried."""
        for settle in chain(self._unanswered, self._unsent, self._extensions.values()):
            if settle.deadline <= now:
                settle.resolve(errors.OutcomeUnknown("no response to the settle before the deadline"))

    def close(self, error: errors.Error) -> None:
        """Fails all settles, now and later. Those that may have been applied have an unknown outcome."""
        if self._closed is None:
            self._closed = error
        for settle in chain(self._unanswered, self._unsent, self._extensions.values()):
            settle.resolve(error.unknown() if settle.sends > 0 else error)
        self._unanswered.clear()
        self._unsent.clear()
        self._extensions.clear()


def _add_to_frame(items: list[pb.SettleItem], last: Action | None, settle: _PendingSettle) -> Action:
    """Adds `settle` to the frame, in the last range if its token is the next one."""
    token = settle.lease.token
    if not items or last != settle.action or settle.action.details:
        items.append(settle.action.to_wire())
    tokens = items[-1].tokens
    # The server skips unknown tokens of a wider range, and reports the end of their leases instead. For a
    # retried settle that report may never come, so it gets a range, and thus a result, of its own.
    if tokens and settle.sends == 1 and tokens[-1].last + 1 == token:
        tokens[-1].last = token
    else:
        tokens.append(pb.TokenRange(first=token, last=token))
    return settle.action
