"""Applies confirmations and stream failures to a producer's batches in flight.

Invariant: a message is reported as not appended only in two cases: the server said so for its batch number,
or it was never sent under a number that the server may have accepted. In all other cases its outcome is
unknown.
"""

from __future__ import annotations

from dataclasses import dataclass

from phalanx import errors
from phalanx._core import status
from phalanx._core.call import random_id
from phalanx._core.status import ErrorClass, Failure
from phalanx._core.window import Batch, Window
from phalanx.message import sent_of
from phalanx.v1 import messages_pb2 as pb

#: Streams in a row that may end with a gap in the batch numbers and without a confirmation. After that the
#: server is assumed to have forgotten the producer.
GAPS_MAX = 2
#: Every message of this producer would fail with these.
_FAILS_ALL_MESSAGES = (errors.QueueGone, errors.QueueNotFound, errors.Denied)


@dataclass(frozen=True)
class StreamEnd:
    """How a stream ended."""

    failure: Failure
    #: Whether the server rejected the first batch in flight, as opposed to the whole stream.
    refused_front: bool = False


def confirm(window: Window, confirmation: pb.Confirmation, address: str) -> StreamEnd | None:
    """Applies one confirmation. Returns a `StreamEnd` if the stream must end."""
    if not window.in_flight or confirmation.number < window.in_flight[0].number:
        return None
    if confirmation.number > window.in_flight[0].number or window.sent_count == 0:
        return StreamEnd(status.broken_protocol(address, "a confirmation out of order"))
    result = confirmation.WhichOneof("result")
    if result is None:
        return StreamEnd(status.broken_protocol(address, "a confirmation without a result"))
    if result == "failure":
        refusal = status.from_stream(confirmation.failure)
        if not confirmation.failure.consumed:
            return StreamEnd(refusal, refused_front=True)
        _fail_front(window, refusal.error)
    else:
        batch = _take_front(window)
        window.release(batch.count, batch.bytes)
        if window.bounds.stop_on_refusal:
            window.coalesce = min(window.coalesce * 2, window.bounds.coalesce)
        sent = sent_of(confirmation.sent, batch.count)
        for item in batch.items:
            item.resolve(sent)
    window.gap_count = 0
    return None


def _take_front(window: Window) -> Batch:
    batch = window.in_flight.popleft()
    window.sent_count = max(0, window.sent_count - 1)
    return batch


def _fail_front(window: Window, error: errors.Error) -> None:
    """Fails the first batch in flight, which was certainly not appended."""
    batch = _take_front(window)
    if window.bounds.stop_on_refusal and window.stopped is None and len(batch.items) > 1:
        window.split(batch)
        return
    window.release(batch.count, batch.bytes)
    if isinstance(error, (errors.Invalid, errors.Unroutable)) and len(batch.items) > 1:
        # If several callers share the batch, it is unknown whose message is invalid. From now on each message
        # gets a batch of its own, so that an invalid one affects no others.
        window.coalesce = 1
        error = errors.BatchRefused(f"one of {batch.count} messages: {error.message}")
    _fail(window, batch, error)


def _fail(window: Window, batch: Batch, error: errors.Error) -> None:
    for item in batch.items:
        window.fail(item, error)


def stream_ended(window: Window, end: StreamEnd) -> None:
    """Processes the end of a stream, or a failed attempt to open one, and prepares for the next stream."""
    sent_count = window.sent_count
    window.sent_count = 0
    error = end.failure.error
    error_class = end.failure.error_class
    # If the frame itself was rejected and carried a single batch, that batch is the cause.
    refused_front = end.refused_front or (sent_count == 1 and isinstance(error, errors.Invalid))
    # Batches are accepted in order. So if the server rejected the first unconfirmed batch, it also rejected
    # all later ones, because they would leave a gap, and no outcome is unknown. There is one exception: the
    # server rejected the batch before it reached the log, but an earlier stream had appended it. Then there
    # was no gap, and the later ones may have been appended too.
    front_may_be_appended = bool(window.in_flight) and window.in_flight[0].outcome_unknown
    had_no_gap = error_class is ErrorClass.RETRYABLE and front_may_be_appended
    if not refused_front or had_no_gap or error_class is ErrorClass.OUTCOME_UNKNOWN:
        for index in range(min(sent_count, len(window.in_flight))):
            window.in_flight[index].outcome_unknown = True
    if error_class is not ErrorClass.REFUSED:
        return
    if isinstance(error, errors.SequenceGap) and window.gap_count < GAPS_MAX:
        # A batch may have been lost between two nodes. The next stream sends all of them again; if the gap
        # remains, that was not the cause.
        window.gap_count += 1
    elif isinstance(error, (errors.SequenceGap, errors.ProducerForgotten)):
        _restart_with_new_id(window, error)
    elif not refused_front or isinstance(error, _FAILS_ALL_MESSAGES):
        _fail_everything(window, error)
    else:
        _refuse_front(window, error)


def _refuse_front(window: Window, error: errors.Error) -> None:
    """Handles the first batch in flight, which was rejected without using up its number."""
    if not window.in_flight:
        return
    front = window.in_flight[0]
    if front.outcome_unknown:
        # An earlier stream may have appended it after all, so its number must not be reused for another
        # batch.
        _restart_with_new_id(window, error)
        return
    window.next_number = front.number
    _fail_front(window, error)
    _renumber(window)


def _renumber(window: Window) -> None:
    for batch in window.in_flight:
        batch.number = window.next_number
        window.next_number += 1


def _restart_with_new_id(window: Window, error: errors.Error) -> None:
    """The server no longer knows this producer.

    Batches that it may have appended have an unknown outcome; the others are sent under a new producer id.
    """
    while window.in_flight and window.in_flight[0].outcome_unknown:
        batch = window.in_flight.popleft()
        window.release(batch.count, batch.bytes)
        _fail(window, batch, error.unknown())
    window.producer_id = random_id()
    window.next_number = 1
    _renumber(window)


def _fail_everything(window: Window, error: errors.Error) -> None:
    """Fails everything in the window, because none of it can be sent."""
    while window.in_flight:
        batch = window.in_flight.popleft()
        window.release(batch.count, batch.bytes)
        _fail(window, batch, error.unknown() if batch.outcome_unknown else error)
    while window.unsent:
        item = window.unsent.popleft()
        window.release(len(item.messages), item.bytes)
        window.fail(item, error)
    window.producer_id = random_id()
    window.next_number = 1
