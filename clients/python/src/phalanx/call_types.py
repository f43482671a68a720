"""Arguments and results of ``receive_as`` and ``settle_as``."""

from __future__ import annotations

import enum
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime

from phalanx import errors
from phalanx._core.lease import ReturnReason
from phalanx._core.settle_queue import ACK, DEFER, RELEASE, Action
from phalanx.admin_types import millis, time_of
from phalanx.delivery import RejectHeaders, reject_action
from phalanx.message import Message, _bytes, from_wire
from phalanx.v1 import messages_pb2 as pb


@dataclass(frozen=True)
class ReceivedMessage:
    """A message with the metadata of its delivery."""

    #: The fencing token, which increases with every delivery of the queue and identifies this one in
    #: ``settle_as``.
    token: int
    #: The position of the message in its queue.
    sequence: int
    #: Number of this delivery attempt, from 1.
    attempt: int
    #: When the message was sent, by the cluster's clock.
    enqueued: datetime
    #: The remaining lease at the time the message arrived, in seconds.
    lease_left: float
    #: Why the previous attempt ended; `None` for a first delivery.
    redelivery: ReturnReason | None
    #: The message. Its body, group and header values are bytes.
    message: Message
    #: The state that a consumer stored with the message's ordering group; empty if there is none.
    group_state: bytes = b""
    #: Messages that were still ready after the receive that returned this message, excluding delayed ones.
    ready_count: int = 0

    @classmethod
    def from_wire(cls, delivery: pb.Delivery, ready_count: int = 0) -> ReceivedMessage:
        """Creates an instance from its protobuf message."""
        return cls(
            token=delivery.token,
            sequence=delivery.sequence,
            attempt=delivery.attempt,
            enqueued=time_of(delivery.enqueued_ms),
            lease_left=delivery.lease_left_ms / 1000,
            redelivery=ReturnReason.from_wire(delivery.redelivery) if delivery.redelivery else None,
            message=from_wire(delivery.message),
            group_state=delivery.group_state,
            ready_count=ready_count,
        )


@dataclass(frozen=True)
class SettleItem:
    """A settlement of one delivery, for ``settle_as``. Create it with a method such as :meth:`ack`."""

    #: The token of the delivery.
    token: int
    _action: Action
    _header_changes: tuple[tuple[str, bytes | str | None], ...] = ()

    @classmethod
    def ack(cls, token: int) -> SettleItem:
        """Acknowledges the message, which removes it from the queue."""
        return cls(token, ACK)

    @classmethod
    def late_ack(cls, token: int, sequence: int, attempt: int) -> SettleItem:
        """Like :meth:`ack`, but removes the message even if the lease has ended or was released.

        The message stays if it is in flight again, or has had a later attempt. The outcome is ``ACKED`` if it
        is not in the queue any more, whatever removed it.
        """
        return cls(token, Action(pb.SETTLE_ACTION_ACK, late=(sequence, attempt)))

    @classmethod
    def nack(cls, token: int, delay: float | None = None) -> SettleItem:
        """Returns the message to its position, to be redelivered after `delay` seconds, at most 12 h.

        With `None` or 0 the queue's back-off applies, if it has one.
        """
        return cls(token, Action(pb.SETTLE_ACTION_NACK, delay_ms=millis(delay)))

    @classmethod
    def late_nack(cls, token: int, sequence: int, attempt: int, delay: float | None = None) -> SettleItem:
        """Like :meth:`nack`, but delays the message by `delay` seconds even if the lease has ended.

        Nothing changes if it is in flight again, parked, or has had a later attempt. Requires feature level
        9.
        """
        return cls(token, Action(pb.SETTLE_ACTION_NACK, delay_ms=millis(delay), late=(sequence, attempt)))

    @classmethod
    def reject(cls, token: int, cause: str = "", headers: RejectHeaders = None) -> SettleItem:
        """Rejects the message permanently: it goes to the dead-letter target, or is dropped if there is none.

        For `cause` and `headers` see :meth:`phalanx.Delivery.reject`.
        """
        return cls(token, reject_action(cause, headers))

    @classmethod
    def extend(cls, token: int, lease: float | None = None) -> SettleItem:
        """Extends the lease to `lease` seconds from now (at most 12 h), or by its original duration if
        `None`.
        """
        return cls(token, Action(pb.SETTLE_ACTION_EXTEND, lease_ms=millis(lease)))

    @classmethod
    def release(cls, token: int) -> SettleItem:
        """Returns the message immediately, without counting the delivery as an attempt."""
        return cls(token, RELEASE)

    @classmethod
    def defer(cls, token: int) -> SettleItem:
        """Parks the message until it is received by its sequence."""
        return cls(token, DEFER)

    def with_headers(self, changes: Mapping[str, bytes | str | None]) -> SettleItem:
        """Returns a copy of this nack, release, defer or reject that also changes headers.

        A value of `None` removes a header. The changes are visible in later deliveries, peeks and the dead
        letter, and are limited to 256 KiB per message. Requires feature level 9.
        """
        return replace(self, _header_changes=self._header_changes + tuple(changes.items()))

    def to_wire(self) -> pb.SettleItem:
        """Converts this value to its protobuf message."""
        item = self._action.to_wire()
        item.tokens.add(first=self.token, last=self.token)
        for name, value in dict(self._header_changes).items():
            if value is None:
                item.headers.remove.append(name)
            else:
                item.headers.set[name] = _bytes(value)
        return item


class SettleOutcome(enum.Enum):
    """The outcome of settling a delivery. For a delivery that was already settled, the original outcome."""

    #: The message was acknowledged.
    ACKED = 1
    #: The message was returned, released or deferred.
    NACKED = 2
    #: The message was rejected.
    REJECTED = 3
    #: The lease was extended.
    EXTENDED = 4
    #: The lease had already ended, or belongs to another consumer: nothing was changed.
    LEASE_OVER = 5
    #: The lease had ended when the call was retried after a lost response. The first attempt may have settled
    #: the delivery.
    OUTCOME_UNKNOWN = 6


def outcomes_of(
    items: Sequence[SettleItem], answer: Iterable[pb.SettleOutcome], is_repeated: bool
) -> list[SettleOutcome]:
    """Reads the response to a call that settled these items. It has one result for each of them, in order."""
    results = _results(answer)
    outcomes: list[SettleOutcome] = []
    for item in items:
        token, result = next(results, (0, 0))
        if token != item.token:
            raise errors.OutcomeUnknown("the response is for other deliveries")
        if pb.SETTLE_RESULT_ACKED <= result <= pb.SETTLE_RESULT_EXTENDED:
            outcomes.append(SettleOutcome(result))
        elif is_repeated and item._action.kind != pb.SETTLE_ACTION_EXTEND:
            # The server forgets settles when it forgets the consumer.
            outcomes.append(SettleOutcome.OUTCOME_UNKNOWN)
        else:
            outcomes.append(SettleOutcome.LEASE_OVER)
    return outcomes


def _results(answer: Iterable[pb.SettleOutcome]) -> Iterator[tuple[int, int]]:
    """Token and result of each delivery. The server combines neighbours."""
    for outcome in answer:
        for token in range(outcome.tokens.first, outcome.tokens.last + 1):
            yield token, outcome.result
