"""The consumer's tasks: they keep a stream attached, receive deliveries, and send settles and extensions."""

from __future__ import annotations

import asyncio
import logging
import time
from dataclasses import dataclass
from typing import Protocol

from phalanx import errors, limits
from phalanx._core import rpc, status
from phalanx._core.backoff import Backoff
from phalanx._core.call import Core, random_id
from phalanx._core.in_flight import InFlight, LeasedMessage
from phalanx._core.lease import Lease
from phalanx._core.notify import Notify
from phalanx._core.router import QueueKey
from phalanx._core.settle_queue import ACK, DAMAGED, RELEASE, Action, SettleQueue
from phalanx._core.stall import Stall
from phalanx._core.status import ErrorClass, Failure
from phalanx._core.stream import OpenStream, connect, first_of, open_first
from phalanx.delivery import SettleTarget
from phalanx.v1 import messages_pb2 as pb

_log = logging.getLogger("phalanx")
_Stream = OpenStream[pb.ConsumeRequest, pb.ConsumeResponse]
_CLOSED = "closed"
#: Errors that mean that the server has no consumer left to detach.
_ALREADY_DETACHED = (errors.QueueNotFound, errors.QueueGone, errors.ConsumerReplaced)


@dataclass(frozen=True)
class ConsumerOptions:
    """The options of a consumer."""

    #: The consumer id, 16 bytes, or `None` for a random one.
    consumer_id: bytes | None = None
    name: str = ""
    window_messages: int = limits.CONSUMER_WINDOW_MESSAGES
    window_bytes: int = limits.CONSUMER_WINDOW_BYTES
    #: The lease duration in milliseconds. 0 selects the queue's lease.
    lease_ms: int = 0
    #: How long leases are extended automatically, in seconds. `None` disables extensions.
    max_processing: float | None = limits.MAX_PROCESSING_S
    settle_deadline: float = limits.SETTLE_DEADLINE_S
    #: Consumers with a higher one are served first.
    priority: int = 0
    #: At-most-once mode.
    auto_ack: bool = False
    exclusive: bool = False
    keep_leases: bool = False
    selector: str = ""


def window_of(messages: int, size: int) -> pb.Window:
    """The window, within the server's limits. 0 messages pause the consumer."""
    return pb.Window(messages=min(max(messages, 0), limits.CONSUMER_WINDOW_MESSAGES_MAX), bytes=max(size, 1))


class _DeliverySource(Protocol):
    is_closing: bool
    has_ended: bool
    error: errors.Error | None
    changed: Notify

    def next(self) -> LeasedMessage | None: ...


async def next_delivery(
    source: _DeliverySource, auto_acker: SettleTarget | None, timeout: float | None
) -> LeasedMessage | None:
    """See :meth:`ConsumerWorker.next`."""
    end = None if timeout is None else time.monotonic() + timeout
    while True:
        received = source.next()
        if received is not None and auto_acker is not None:
            auto_acker.settle(received[1], ACK, is_awaited=False)
            received[1].is_acked = True
        if received is not None or source.is_closing:
            return received
        if source.has_ended:
            error = source.error
            source.error = None
            if error is not None:
                raise error
            return None
        left = None if end is None else end - time.monotonic()
        if left is not None and left <= 0:
            return None
        await source.changed.wait(left)


class ConsumerWorker:
    """One consumer and its tasks."""

    #: Whether its streams deliver only for what `_next_credit` returns.
    _with_credit = False

    def __init__(self, core: Core, queue: QueueKey, options: ConsumerOptions) -> None:
        self._core = core
        self._queue = queue
        self._options = options
        self.consumer_id = options.consumer_id or random_id()
        if len(self.consumer_id) != 16:
            raise errors.Invalid(f"a consumer id must have 16 bytes, not {len(self.consumer_id)}")
        # An earlier process may have attached with this id. The wall clock gives this one a higher
        # incarnation.
        self._incarnation = 1 if options.consumer_id is None else int(time.time() * 1000)
        self._first_incarnation = self._incarnation
        window = window_of(max(options.window_messages, 1), options.window_bytes)
        self.in_flight = InFlight(window, options.max_processing, options.auto_ack)
        self._settle_queue = SettleQueue(options.settle_deadline)
        self._work = Notify()
        self._is_attached = False
        #: The first frame of a stream that was just attached. `_read` processes it.
        self._first: pb.ConsumeResponse | None = None
        self._tasks: list[asyncio.Future[None]] = []

    @property
    def auto_ack(self) -> bool:
        """Whether :meth:`next` acknowledges deliveries before the application sees them."""
        return self._options.auto_ack

    @property
    def holder(self) -> tuple[QueueKey, bytes]:
        """The queue, and the id that holds the leases."""
        return self._queue, self.consumer_id

    async def open(self, deadline: float) -> None:
        """Attaches the first stream."""
        first = await open_first(self._attach, deadline)
        self._tasks = [asyncio.ensure_future(self._run(first)), asyncio.ensure_future(self._sweep())]

    async def next(self, timeout: float | None) -> LeasedMessage | None:
        """Returns the next delivery, or `None` if none arrives in time or the consumer has ended.

        Raises the error that ended the consumer, once.
        """
        return await next_delivery(self.in_flight, self if self.auto_ack else None, timeout)

    def settle(self, lease: Lease, action: Action, is_awaited: bool = True) -> asyncio.Future[None]:
        """Requests a settle or an extension."""
        promise = self._settle_queue.add(lease, action, is_awaited)
        self._work.notify_waiters()
        return promise

    def set_window(self, messages: int, size: int) -> None:
        """Changes the window. With 0 messages the consumer is paused."""
        self.in_flight.set_window(window_of(messages, size))
        self._work.notify_waiters()

    async def close(self) -> None:
        """Waits until all settles are complete, then returns all other deliveries."""
        # In this mode closing returns no messages, so release them here. The later messages of a group go
        # first, because returning a message also ends the leases behind it.
        while self._options.auto_ack:
            lease = self.in_flight.take_latest_ready()
            if lease is None:
                break
            self.settle(lease, RELEASE, is_awaited=False)
        self.in_flight.close()
        self._work.notify_waiters()
        if self._tasks:
            _, late = await asyncio.wait(self._tasks[:1], timeout=self._core.router.patience.close_timeout())
            await self.abort()
            if late:
                raise errors.OutcomeUnknown("closing the consumer timed out")

    async def abort(self) -> None:
        """Stops immediately, and lets the leases expire."""
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        self._end(None)

    def _end(self, error: errors.Error | None) -> None:
        self._settle_queue.close(error or errors.Closed("the consumer was closed"))
        self.in_flight.end(error)

    async def _run(self, first: _Stream) -> None:
        try:
            self._end(await self._run_streams(first))
        except Exception as error:
            # A bug in the client. Callers that wait for a delivery must learn that there will be none.
            _log.exception("the consumer of %s failed", self._queue.name)
            self._end(errors.OutcomeUnknown(f"the client failed: {error!r}"))

    async def _sweep(self) -> None:
        """Extends leases, and reports overdue settles."""
        while not self.in_flight.has_ended:
            await asyncio.sleep(self.in_flight.sweep_interval())
            for lease in self.in_flight.sweep():
                self.settle(lease, Action(pb.SETTLE_ACTION_EXTEND), is_awaited=False)
            self._settle_queue.expire(time.monotonic())

    async def _attach(self) -> _Stream | Failure:
        # A consumer that is closing reattaches only to send the close. It asks for the smallest window, and
        # must not acknowledge anything automatically.
        is_closing = self.in_flight.is_closing
        window = window_of(1, 1) if is_closing else self.in_flight.window_for_attach()
        attach = pb.ConsumerAttach(
            namespace=self._queue.namespace,
            queue=self._queue.name,
            consumer_id=self.consumer_id,
            incarnation=self._incarnation,
            name=self._options.name,
            window=window,
            lease_ms=self._options.lease_ms,
            held=self.in_flight.tokens(),
            priority=self._options.priority,
            auto_ack=self._options.auto_ack and not is_closing,
            exclusive=self._options.exclusive,
            keep_leases=self._options.keep_leases,
            selector=self._options.selector,
            with_credit=self._with_credit,
        )
        if self._options.auto_ack:
            attach.progress.first_incarnation = self._first_incarnation
            attach.progress.last_token = self.in_flight.last_token
        self._incarnation += 1

        async def handshake(stream: _Stream) -> Failure | None:
            await stream.write(pb.ConsumeRequest(attach=attach))
            first = await stream.read()
            if first is None:
                return status.stream_ended(stream.target.address)
            if isinstance(first, Failure):
                return first
            if not first.HasField("attached"):
                return status.broken_protocol(stream.target.address, "the first frame is not `attached`")
            self._first = first
            return None

        return await connect(self._core, self._queue, rpc.CONSUME, handshake)

    async def _run_streams(self, first: _Stream) -> errors.Error | None:
        """Runs until the consumer is closed (`None`) or the server rejects it permanently."""
        stream: _Stream | Failure = first
        backoff = Backoff()
        while True:
            if isinstance(stream, OpenStream):
                backoff.reset()
                failure = await self._run_stream(stream)
                if failure is None:
                    return None
            else:
                failure = stream
            self.in_flight.apply_updates(self._settle_queue.requeue_unanswered())
            _log.debug("stream of deliveries of %s ended: %s", self._queue.name, failure.error)
            if failure.error_class is ErrorClass.REFUSED and not failure.error.retryable:
                is_detached = (
                    self.in_flight.is_closing
                    and not len(self._settle_queue)
                    and isinstance(failure.error, _ALREADY_DETACHED)
                )
                return None if is_detached else failure.error
            await asyncio.sleep(backoff.next(failure.retry_after))
            stream = await self._attach()

    async def _run_stream(self, stream: _Stream) -> Failure | None:
        """Sends and receives until the stream ends.

        Returns `None` if the application closed the consumer and no settle is pending.
        """
        patience = self._core.router.patience
        limit = patience.stall_timeout()
        stall = Stall(limit)

        async def watch() -> Failure:
            await stall.elapsed()
            return patience.stream_stalled(stream.target.address, limit)

        close_sent = asyncio.Event()
        self._is_attached = True
        try:
            end = await first_of(self._read(stream, stall, close_sent), self._write(stream, stall, close_sent), watch())
        finally:
            self._is_attached = False
            stream.end()
        if end == _CLOSED:
            return None
        assert isinstance(end, Failure), "reading ends with a reason"
        self._core.update_router(self._queue, stream.target, end)
        return end

    async def _read(self, stream: _Stream, stall: Stall, close_sent: asyncio.Event) -> Failure | str:
        frame: pb.ConsumeResponse | Failure | None
        frame = self._first
        self._first = None
        while True:
            if isinstance(frame, Failure):
                return frame
            if frame is None:
                return _CLOSED if close_sent.is_set() else status.stream_ended(stream.target.address)
            if not self._apply_response(frame):
                return status.broken_protocol(stream.target.address, "more deliveries than the window allows")
            stall.progress(self._awaits_response() or close_sent.is_set())
            self._work.notify_waiters()
            frame = await stream.read()

    def _next_credit(self) -> pb.Credit | None:
        return None

    def _awaits_response(self) -> bool:
        return self._settle_queue.has_unanswered

    def _apply_response(self, frame: pb.ConsumeResponse) -> bool:
        if frame.HasField("attached"):
            self.in_flight.stream_attached(frame.attached)
        for outcome in frame.settled:
            self.in_flight.apply_updates(self._settle_queue.apply_outcome(outcome))
        # Deliveries first: a frame can contain a delivery and the end of its lease.
        if frame.deliveries and not self.in_flight.add(frame.deliveries):
            return False
        while self.in_flight.damaged:
            self.settle(self.in_flight.damaged.pop(), DAMAGED, is_awaited=False)
        # Release the later messages of a group first, because returning a message also ends the leases behind
        # it.
        while self.in_flight.unwanted:
            self.settle(self.in_flight.unwanted.pop(), RELEASE, is_awaited=False)
        for ended in frame.ended:
            self.in_flight.lease_ended(ended)
            self._settle_queue.lease_ended(ended.token)
        return True

    async def _write(self, stream: _Stream, stall: Stall, close_sent: asyncio.Event) -> None:
        """Writes frames until the stream ends. `_read` returns the reason."""
        while True:
            credit = self._next_credit()
            if self._settle_queue.has_unsent or self.in_flight.window_changed or credit is not None:
                frame = pb.ConsumeRequest(
                    settle=self._settle_queue.next_frame(), window=self.in_flight.changed_window(), credit=credit
                )
            elif self.in_flight.is_closing and not self._awaits_response() and not close_sent.is_set():
                frame = pb.ConsumeRequest(close=True)
                close_sent.set()
            else:
                await self._work.wait()
                continue
            stall.set_waiting(self._awaits_response() or close_sent.is_set())
            if not await stream.write(frame):
                return
