"""The producer's background tasks, which keep a stream open while there is work and resend unconfirmed
batches.
"""

from __future__ import annotations

import asyncio
import logging
import time

from phalanx import errors
from phalanx._core import outcome, rpc, status
from phalanx._core.backoff import Backoff
from phalanx._core.call import Core, random_id
from phalanx._core.confirmation import Confirmation
from phalanx._core.notify import Notify
from phalanx._core.outcome import StreamEnd
from phalanx._core.router import QueueKey
from phalanx._core.stall import Stall
from phalanx._core.status import Failure
from phalanx._core.stream import OpenStream, connect, first_of, open_first
from phalanx._core.window import Window, WindowLimits, not_sent
from phalanx.v1 import messages_pb2 as pb

_log = logging.getLogger("phalanx")
_Stream = OpenStream[pb.SendStreamRequest, pb.SendStreamResponse]
#: The result of a stream's tasks when the producer is closed and no batch is pending.
_FINISHED = "finished"


class ProducerWorker:
    """One producer and its tasks."""

    def __init__(self, core: Core, queue: QueueKey, bounds: WindowLimits) -> None:
        self._core = core
        self._queue = queue
        self.window = Window(bounds, random_id())
        #: Serves the callers of `enqueue` in the order of their calls.
        self._enqueue_lock = asyncio.Lock()
        #: Notified when an item leaves the window (`_room`), enters it (`_work`), or is resolved
        #: (`_progress`).
        self._room = Notify()
        self._work = Notify()
        self._progress = Notify()
        self._backoff = Backoff()
        self._tasks: list[asyncio.Future[None]] = []

    async def open(self, deadline: float) -> None:
        """Opens the first stream."""
        first = await open_first(self._connect, deadline)
        self._tasks = [asyncio.ensure_future(self._run(first)), asyncio.ensure_future(self._expire())]

    async def enqueue(self, messages: list[pb.Message], single: bool) -> Confirmation:
        """Adds messages as soon as the window has room. Returns their confirmation."""
        try:
            return await self._enqueue(messages, single)
        except (errors.Invalid, errors.Unavailable) as error:
            self.window.stop(error)
            raise

    async def _enqueue(self, messages: list[pb.Message], single: bool) -> Confirmation:
        window = self.window
        item = window.item(messages, single)
        if self._enqueue_lock.locked() or not window.has_room(len(messages), item.bytes):
            # The first waiter gives up at its deadline, so later waiters are not blocked forever.
            async with self._enqueue_lock:
                while not window.has_room(len(messages), item.bytes) and not window.refuses_messages:
                    if not await self._room.wait(max(item.deadline - time.monotonic(), 0)):
                        raise not_sent()
        if window.refuses_messages:
            raise window.refusal()
        window.push(item)
        self._work.notify_waiters()
        return item.future

    def enqueue_checked(self, messages: list[pb.Message], single: bool, size: int) -> Confirmation:
        """Adds messages for which the caller has already found room. Returns their confirmation."""
        item = self.window.item(messages, single, size)
        if self.window.stopped is not None:
            self.window.fail_alone(item, self.window.stopped)  # what waits is earlier, and still sent
        elif self.window.closed:
            item.fail(errors.Closed("the producer was closed"))
        else:
            self.window.push(item)
            self._work.notify_waiters()
        return item.future

    async def flush(self) -> None:
        """Waits until all messages that were enqueued before are confirmed or have failed.

        Raises the first error since the last call that no caller has seen.
        """
        await self.wait_for_results()
        error = self.window.unreported_errors.take()
        if error is not None:
            raise error

    async def wait_for_results(self) -> None:
        """Like :meth:`flush`, but reports no error."""
        target = self.window.next_ordinal
        while True:
            oldest = self.window.oldest_unresolved()
            if oldest is None or oldest.ordinal >= target:
                break
            await self._progress.wait()

    async def close(self) -> None:
        """Accepts no more messages, flushes, and ends the tasks."""
        self.window.closed = True
        self._work.notify_waiters()
        self._room.notify_waiters()
        try:
            await self.flush()
        finally:
            await self.abort()

    async def abort(self) -> None:
        """Stops immediately. Unconfirmed messages have an unknown outcome."""
        self.window.closed = True
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        self._fail_all(errors.OutcomeUnknown("the producer was closed before the confirmation arrived"))

    def _fail_all(self, error: errors.Error) -> None:
        """Fails everything that is left.

        Batches fail with `error`, messages that were never sent with `Closed`.
        """
        window = self.window
        for item in window.unsent:
            item.fail(errors.Closed("the producer was closed before the message could be sent"))
        window.unsent.clear()
        for batch in window.in_flight:
            for item in batch.items:
                window.fail(item, error)
        window.in_flight.clear()
        self._notify_progress()
        self._work.notify_waiters()

    def _notify_progress(self) -> None:
        self._room.notify_waiters()
        self._progress.notify_waiters()

    async def _expire(self) -> None:
        while True:
            now = time.monotonic()
            if self.window.expire(now):
                self._notify_progress()
            oldest = self.window.oldest_unresolved()
            # Deadlines rise in the order of enqueuing, except for callers that waited for room.
            until = oldest.deadline if oldest is not None else now + self.window.bounds.send_deadline
            await asyncio.sleep(max(until - now, 0.001))

    async def _connect(self) -> _Stream | Failure:
        open_request = pb.ProducerOpen(
            namespace=self._queue.namespace, queue=self._queue.name, producer_id=self.window.producer_id
        )

        async def handshake(stream: _Stream) -> Failure | None:
            await stream.write(pb.SendStreamRequest(open=open_request))
            return await stream.refusal()

        return await connect(self._core, self._queue, rpc.SEND_STREAM, handshake)

    async def _run(self, first: _Stream) -> None:
        try:
            await self._run_streams(first)
        except Exception as error:
            # A bug in the client. Callers that wait for a confirmation must learn that there will be none.
            _log.exception("the producer of %s failed", self._queue.name)
            self.window.closed = True
            self._fail_all(errors.OutcomeUnknown(f"the client failed: {error!r}"))

    async def _run_streams(self, first: _Stream) -> None:
        stream: _Stream | Failure = first
        while True:
            if isinstance(stream, OpenStream):
                end = await self._run_stream(stream)
                if end is None:
                    return
            else:
                end = StreamEnd(stream)
            outcome.stream_ended(self.window, end)
            self._notify_progress()
            _log.debug("stream of sends to %s ended: %s", self._queue.name, end.failure.error)
            await asyncio.sleep(self._backoff.next(end.failure.retry_after))
            while not self.window.has_work:
                if self.window.closed:
                    return
                await self._work.wait()
            stream = await self._connect()

    async def _run_stream(self, stream: _Stream) -> StreamEnd | None:
        """Sends and receives until the stream ends.

        Returns `None` if the producer is closed and no batch is pending.
        """
        patience = self._core.router.patience
        limit = patience.stall_timeout()
        stall = Stall(limit)

        async def watch() -> StreamEnd:
            await stall.elapsed()
            return StreamEnd(patience.stream_stalled(stream.target.address, limit))

        try:
            end = await first_of(self._read(stream, stall), self._write(stream, stall), watch())
        finally:
            stream.end()
        if end == _FINISHED:
            return None
        assert isinstance(end, StreamEnd), "reading ends with a reason"
        self._core.update_router(self._queue, stream.target, end.failure)
        return end

    async def _read(self, stream: _Stream, stall: Stall) -> StreamEnd | str:
        while True:
            frame = await stream.read()
            if frame is None:
                return StreamEnd(status.stream_ended(stream.target.address))
            if isinstance(frame, Failure):
                return StreamEnd(frame)
            for confirmation in frame.confirmations:
                end = outcome.confirm(self.window, confirmation, stream.target.address)
                if end is not None:
                    return end
            stall.progress(self.window.sent_count > 0)
            self._backoff.reset()
            self._notify_progress()
            self._work.notify_waiters()
            if self.window.is_finished:
                return _FINISHED

    async def _write(self, stream: _Stream, stall: Stall) -> str | None:
        """Writes frames. Returns `None` if the stream has ended, in which case `_read` returns the reason."""
        while True:
            while not self.window.has_batch_to_send:
                if self.window.is_finished:
                    return _FINISHED
                await self._work.wait()
            frame = self.window.next_frame()
            stall.set_waiting(is_waiting=True)
            if not await stream.write(frame):
                return None
