"""A consumer of all parts of a queue, which share its window.

Parts that may have messages take turns. Each gets some of the free window as credit with a drain, so that it
gives back at once what it cannot use. The window is exceeded only by a part that responds late.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Sequence
from dataclasses import replace

from phalanx import errors
from phalanx._core.call import Core, random_id
from phalanx._core.consumer_worker import ConsumerOptions, ConsumerWorker, next_delivery, window_of
from phalanx._core.in_flight import LeasedMessage
from phalanx._core.lease import Lease
from phalanx._core.notify import Notify
from phalanx._core.parts import layout
from phalanx._core.parts.probe import Probe
from phalanx._core.router import QueueKey
from phalanx._core.settle_queue import RELEASE, Action
from phalanx.v1 import messages_pb2 as pb

#: How long to wait for a part's response before its credit goes to other parts, in seconds.
_PULL_WAIT_S = 0.5


class _PartWorker(ConsumerWorker):
    """The stream of one part, which brings messages only when they are pulled."""

    _with_credit = True

    def __init__(self, core: Core, part: QueueKey, options: ConsumerOptions, whole: PartitionedConsumer) -> None:
        super().__init__(core, part, options)
        self.probe = Probe(core, part, self.consumer_id)
        self._whole = whole
        #: Deliveries that the current stream has carried.
        self._received = 0
        #: Credit that has not been sent yet, and credit that counts against the shared window.
        self._unsent_credit = 0
        self._lent = 0
        #: Deliveries since the pull began.
        self._pulled = 0
        self._is_pulling = False
        self._pull_ended = Notify()

    @property
    def used(self) -> int:
        """The part's share of the window. Pending settles count too, unless the part is unreachable."""
        return self._lent + (len(self.in_flight) if self._is_attached else self.in_flight.count_in_use())

    @property
    def used_bytes(self) -> int:
        """A part that cannot be reached cannot free its bytes, and must not stop the others."""
        return self.in_flight.body_bytes if self._is_attached else 0

    async def pull(self, credit: int) -> int:
        """Requests the messages that are ready, and returns how many arrived."""
        self._unsent_credit = self._lent = credit
        self._pulled = 0
        self._is_pulling = True
        self._work.notify_waiters()
        await self._pull_ended.wait(_PULL_WAIT_S)
        self._lent = 0
        self._whole.room.notify_waiters()
        while self._is_pulling:
            await self._pull_ended.wait()
        return self._pulled

    def _next_credit(self) -> pb.Credit | None:
        credit = self._unsent_credit
        self._unsent_credit = 0
        return pb.Credit(until=self._received + credit, drain=True) if credit else None

    def _awaits_response(self) -> bool:
        return self._is_pulling or super()._awaits_response()

    def _apply_response(self, frame: pb.ConsumeResponse) -> bool:
        is_new_stream = frame.HasField("attached")
        count = len(frame.deliveries)
        self._received = count + (0 if is_new_stream else self._received)
        self._pulled += count
        self._lent = max(self._lent - count, 0)
        if frame.drained or is_new_stream:
            self._unsent_credit = 0
            self._is_pulling = False
            self._pull_ended.notify_waiters()
        is_within_limits = super()._apply_response(frame)
        # With `auto_ack`, closing would not return what the last pull brings.
        while self.auto_ack and self.in_flight.is_closing and (lease := self.in_flight.take_latest_ready()):
            self.settle(lease, RELEASE, is_awaited=False)
        self._whole.note_frame(self, count)
        return is_within_limits

    def _end(self, error: errors.Error | None) -> None:
        super()._end(error)
        self._whole.note_end(error)


class Arrivals:
    """Buffers the deliveries of all parts, with the subset of the ``InFlight`` interface that the application
    uses.
    """

    def __init__(self) -> None:
        #: The part of each buffered delivery, in arrival order.
        self.order: deque[ConsumerWorker] = deque()
        self.is_closing = False
        self.has_ended = False
        self.error: errors.Error | None = None
        self.changed = Notify()

    def next(self) -> LeasedMessage | None:
        """Takes the next delivery, if any. Thread-safe."""
        while True:
            try:
                received = self.order.popleft().in_flight.next()
            except IndexError:
                return None
            if received is not None:
                return received


class PartitionedConsumer:
    """Implements the interface of :class:`ConsumerWorker` over all parts. An error in one part ends it."""

    def __init__(self, core: Core, queue: QueueKey, parts: Sequence[QueueKey], options: ConsumerOptions) -> None:
        layout.refuse_options(exclusive=options.exclusive, priority=options.priority, selector=options.selector)
        self.consumer_id = options.consumer_id or random_id()
        self.holder: tuple[QueueKey, bytes] = (queue, self.consumer_id)
        self.auto_ack = options.auto_ack
        self.in_flight = Arrivals()
        #: Notified when the window may have become free.
        self.room = Notify()
        self._window = window_of(max(options.window_messages, 1), options.window_bytes)
        options = replace(options, consumer_id=self.consumer_id)
        self._parts = [_PartWorker(core, part, options, self) for part in parts]
        #: Parts get their credit in the order in which they wait for this.
        self._credit_lock = asyncio.Lock()
        self._pulls: list[asyncio.Future[None]] = []
        self._closing: asyncio.Future[list[BaseException | None]] | None = None

    async def open(self, deadline: float) -> None:
        """Attaches to all parts."""
        await layout.open_all(self, (part.open(deadline) for part in self._parts))
        if not self.in_flight.has_ended:
            self._pulls = [asyncio.ensure_future(self._keep_pulling(part)) for part in layout.shuffled(self._parts)]

    async def next(self, timeout: float | None) -> LeasedMessage | None:
        """The delivery that has arrived first."""
        return await next_delivery(self.in_flight, self if self.auto_ack else None, timeout)

    def settle(self, lease: Lease, action: Action, is_awaited: bool = True) -> asyncio.Future[None]:
        """Requests a settle or an extension."""
        return self._parts[layout.of_token(lease.token, len(self._parts))].settle(lease, action, is_awaited)

    def set_window(self, messages: int, size: int) -> None:
        """With 0 messages no part gets credit."""
        self._window = window_of(messages, size)
        for part in self._parts:
            part.set_window(max(messages, 1), size)
        self.room.notify_waiters()

    async def close(self) -> None:
        """Closes all parts."""
        self.in_flight.is_closing = True
        self._stop_pulling()
        await layout.wait_for_all(part.close() for part in self._parts)

    async def abort(self) -> None:
        """Stops immediately."""
        self.note_end(None)
        await layout.wait_for_all(part.abort() for part in self._parts)

    def note_frame(self, part: ConsumerWorker, deliveries: int) -> None:
        """A part has processed a frame with this many deliveries."""
        if deliveries and not self.in_flight.is_closing and not self.in_flight.has_ended:
            self.in_flight.order.extend([part] * deliveries)
            self.in_flight.changed.notify_waiters()
        self.room.notify_waiters()

    def note_end(self, error: errors.Error | None) -> None:
        """A part has ended. After an error, the others return their deliveries."""
        if self.in_flight.has_ended:
            return
        self.in_flight.has_ended = True
        self.in_flight.error = error
        self._stop_pulling()
        if error is not None:
            self._closing = asyncio.gather(*(part.close() for part in self._parts), return_exceptions=True)

    def _stop_pulling(self) -> None:
        for task in self._pulls:
            task.cancel()
        self.in_flight.order.clear()
        self.in_flight.changed.notify_waiters()

    def _free_messages(self) -> int:
        if sum(part.used_bytes for part in self._parts) >= self._window.bytes:
            return 0
        return self._window.messages - sum(part.used for part in self._parts)

    async def _keep_pulling(self, part: _PartWorker) -> None:
        while True:
            async with self._credit_lock:
                while (free := self._free_messages()) <= 0:
                    # No frame reports leases that expire while their part is unreachable, so check
                    # periodically.
                    await self.room.wait(_PULL_WAIT_S)
            credit = min(free, (self._window.messages + 1) // 2, part.probe.wanted)
            got = await part.pull(credit)
            part.probe.note_pull(got)
            if got < credit:
                await part.probe.wait_for_offer()


AnyConsumer = ConsumerWorker | PartitionedConsumer
