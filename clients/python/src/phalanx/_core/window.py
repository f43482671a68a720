"""A producer's window: messages that were not sent yet, and batches in flight.

Invariants: messages leave `unsent` in the order of their arrival, and batches leave `in_flight` in the order
of their numbers, which are consecutive. `used_*` covers both. A batch with a number is sent until the server
responds, even if its callers were told at the deadline that its outcome is unknown.
"""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass, field

from phalanx import errors, limits
from phalanx._core.confirmation import Confirmation, UnreportedErrors
from phalanx.message import Sent, seal, size_of
from phalanx.v1 import messages_pb2 as pb


@dataclass(frozen=True)
class WindowLimits:
    """Limits and options of one producer."""

    messages: int = limits.PRODUCER_WINDOW_MESSAGES
    bytes: int = limits.PRODUCER_WINDOW_BYTES
    coalesce: int = limits.COALESCE_MESSAGES
    #: The timeout from `enqueue` to the confirmation, in seconds.
    send_deadline: float = limits.SEND_DEADLINE_S
    #: For topics: whether each message must match a subscription.
    mandatory: bool = False
    #: The queue that checksums cover, as ``namespace/queue``. Empty means no checksums.
    sealed_for: str = ""
    #: Stops at the first message that fails. A batch is only sent when the one before it is confirmed, so the
    #: promise holds whatever happens to the stream.
    stop_on_refusal: bool = False


@dataclass
class Item:
    """The messages of one `enqueue` call, and the future that its caller has."""

    messages: list[pb.Message]
    bytes: int
    #: Whether it is a single message. It may then share a batch, and its confirmation is one `Sent`, not a
    #: list.
    single: bool
    deadline: float
    future: Confirmation
    #: Position in the order of enqueuing, for `flush`.
    ordinal: int = 0

    @property
    def is_unresolved(self) -> bool:
        """Whether the caller still waits for the result."""
        return not self.future.done()

    def resolve(self, sent: Iterator[Sent]) -> None:
        """Resolves with its part of the batch's results."""
        mine = [next(sent) for _ in self.messages]
        if self.is_unresolved:
            self.future.set_result(mine[0] if self.single else mine)

    def fail(self, error: errors.Error) -> None:
        """Resolves with an error."""
        if self.is_unresolved:
            self.future.set_exception(error.again())


@dataclass
class Batch:
    """Messages that are sent under one batch number."""

    number: int
    items: list[Item] = field(default_factory=list)
    bytes: int = 0
    #: Whether it was sent on a stream that ended without a reply to it.
    outcome_unknown: bool = False

    @property
    def count(self) -> int:
        """Number of messages."""
        return sum(len(item.messages) for item in self.items)

    def add(self, item: Item) -> None:
        """Adds an item."""
        self.items.append(item)
        self.bytes += item.bytes

    def to_wire(self, mandatory: bool) -> pb.ProducerBatch:
        """Converts this value to its protobuf message."""
        messages = [message for item in self.items for message in item.messages]
        return pb.ProducerBatch(number=self.number, messages=messages, mandatory=mandatory)


def check(messages: list[pb.Message]) -> int:
    """Rejects a batch that no queue accepts, before it gets a number. Returns its size, in bytes."""
    if not messages:
        raise errors.Invalid("a batch needs at least one message")
    if len(messages) > limits.BATCH_MESSAGES_MAX:
        raise errors.Invalid(f"a batch has at most {limits.BATCH_MESSAGES_MAX} messages, not {len(messages)}")
    size = sum(size_of(message) for message in messages)
    one = len(messages) == 1
    bytes_max = limits.MESSAGE_BYTES_MAX if one else limits.BATCH_BYTES_MAX
    if size > bytes_max:
        raise errors.Invalid(f"a {'message' if one else 'batch'} has at most {bytes_max} bytes, not {size}")
    return size


class Window:
    """The state of one producer. It does no I/O and never waits."""

    def __init__(self, bounds: WindowLimits, producer_id: bytes) -> None:
        self.bounds = bounds
        self.producer_id = producer_id
        self.next_number = 1
        self.unsent: deque[Item] = deque()
        self.in_flight: deque[Batch] = deque()
        #: How many batches of `in_flight` were sent on the current stream.
        self.sent_count = 0
        self.coalesce = bounds.coalesce
        #: Streams in a row that ended with a gap in the batch numbers.
        self.gap_count = 0
        self.used_messages = 0
        self.used_bytes = 0
        self.next_ordinal = 0
        self.unreported_errors = UnreportedErrors()
        #: The error that stopped the producer, with `stop_on_refusal`.
        self.stopped: errors.ProducerStopped | None = None
        self.closed = False

    def item(self, messages: list[pb.Message], single: bool, size: int | None = None) -> Item:
        """Creates an item. `size` is given if it was checked before. Must be called on the event loop."""
        size = check(messages) if size is None else size
        seal(messages, self.bounds.sealed_for)
        future = Confirmation(loop=asyncio.get_running_loop())
        return Item(messages, size, single, time.monotonic() + self.bounds.send_deadline, future)

    def has_room(self, messages: int, size: int, ahead: tuple[int, int] = (0, 0)) -> bool:
        """Whether the window has room for this much more, in addition to `ahead` (messages, bytes).

        One item is always allowed. Other threads may call this.
        """
        used_messages = self.used_messages + ahead[0]
        used_bytes = self.used_bytes + ahead[1]
        if used_messages and used_messages + messages > self.bounds.messages:
            return False
        return used_bytes == 0 or used_bytes + size <= self.bounds.bytes

    def push(self, item: Item) -> None:
        """Adds an item."""
        item.ordinal = self.next_ordinal
        self.next_ordinal += 1
        self.used_messages += len(item.messages)
        self.used_bytes += item.bytes
        self.unsent.append(item)

    @property
    def refuses_messages(self) -> bool:
        """Whether it is closed, or stopped after a failure."""
        return self.closed or self.stopped is not None

    def refusal(self) -> errors.Error:
        """The error that is raised for new messages once the window no longer accepts any."""
        return errors.Closed("the producer was closed") if self.stopped is None else self.stopped.again()

    @property
    def is_finished(self) -> bool:
        """Whether the producer is closed and no batch is pending."""
        return self.closed and not self.has_work

    @property
    def has_work(self) -> bool:
        """Whether a stream is needed at all."""
        return bool(self.in_flight or self.unsent)

    @property
    def has_batch_to_send(self) -> bool:
        """Whether there is something to send on the current stream now."""
        if self.sent_count < len(self.in_flight):
            return self._can_follow(self.in_flight[self.sent_count].bytes)
        if self.in_flight and self.bounds.stop_on_refusal:
            return False
        if len(self.in_flight) >= limits.BATCHES_IN_FLIGHT_MAX or not self.unsent:
            return False
        return self._can_follow(self.unsent[0].bytes)

    def _can_follow(self, size: int) -> bool:
        """Whether a batch of this size may be sent behind the previous one: large batches are sent alone."""
        if self.sent_count == 0:
            return True
        return max(self.in_flight[self.sent_count - 1].bytes, size) <= limits.SOLO_BYTES

    def next_frame(self) -> pb.SendStreamRequest:
        """The next frame.

        It contains resent batches first, and then waiting messages, up to the size of a frame.
        """
        batches: list[pb.ProducerBatch] = []
        size = 0
        while size < limits.FRAME_BYTES and self.has_batch_to_send:
            if self.sent_count == len(self.in_flight):
                self._start_next_batch()
            batch = self.in_flight[self.sent_count]
            size += batch.bytes
            batches.append(batch.to_wire(self.bounds.mandatory))
            self.sent_count += 1
        return pb.SendStreamRequest(batches=batches)

    def _start_next_batch(self) -> None:
        """Makes a batch of waiting messages."""
        batch = Batch(self.next_number)
        batch.add(self.unsent.popleft())
        message_bytes_max = limits.COALESCE_MESSAGE_BYTES_MAX
        batch_bytes_max = limits.COALESCE_BYTES
        if self.bounds.stop_on_refusal:
            # Only one batch at a time is in flight, so larger ones are faster.
            message_bytes_max = batch_bytes_max = limits.SOLO_BYTES
        if batch.items[0].single and batch.bytes <= message_bytes_max:
            while self.unsent and len(batch.items) < self.coalesce:
                item = self.unsent[0]
                if not item.single or item.bytes > message_bytes_max or batch.bytes + item.bytes > batch_bytes_max:
                    break
                batch.add(self.unsent.popleft())
        self.next_number += 1
        self.in_flight.append(batch)

    def release(self, messages: int, size: int) -> None:
        """Removes messages from the totals."""
        self.used_messages -= messages
        self.used_bytes -= size

    def split(self, batch: Batch) -> None:
        """Returns the messages of a rejected batch to the front, to be sent in smaller batches.

        So the message that caused the rejection is found, and those before it are appended.
        """
        self.coalesce = max(len(batch.items) // 2, 1)
        self.unsent.extendleft(reversed(batch.items))

    def fail(self, item: Item, error: errors.Error) -> None:
        """Fails an item, and with `stop_on_refusal` all that wait behind it."""
        self.fail_alone(item, error)
        self.stop(error)
        if self.stopped is not None:
            later = self.unsent
            self.unsent = deque()
            for one in later:
                self.release(len(one.messages), one.bytes)
                self.fail_alone(one, self.stopped)

    def fail_alone(self, item: Item, error: errors.Error) -> None:
        """Fails an item. `flush` reports the error if the caller does not read it."""
        if item.is_unresolved or item.future.cancelled():
            item.fail(error)
            self.unreported_errors.note(item.future, error)

    def stop(self, error: errors.Error) -> None:
        """Stops the producer after a failed message, with `stop_on_refusal`.

        Earlier messages are still sent.
        """
        if self.bounds.stop_on_refusal and self.stopped is None:
            self.stopped = errors.ProducerStopped(f"an earlier message failed: {error}", first=error)

    def oldest_unresolved(self) -> Item | None:
        """The first item that is not resolved."""
        for batch in self.in_flight:
            for item in batch.items:
                if item.is_unresolved:
                    return item
        return self.unsent[0] if self.unsent else None

    def expire(self, now: float) -> bool:
        """Fails overdue sends; returns whether there were any.

        The outcome is unknown if they may have been sent.
        """
        resolved = False
        unknown = errors.OutcomeUnknown("no confirmation before the deadline")
        for batch in self.in_flight:
            for item in batch.items:
                if item.is_unresolved and item.deadline <= now:
                    self.fail(item, unknown)
                    resolved = True
        while self.unsent and self.unsent[0].deadline <= now:
            item = self.unsent.popleft()
            self.release(len(item.messages), item.bytes)
            self.fail(item, not_sent())
            resolved = True
        return resolved


def not_sent() -> errors.Error:
    """The error of a message that was not sent before its deadline."""
    return errors.Unavailable("the deadline passed before the message could be sent")
