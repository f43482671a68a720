"""The task of a stream with credit: it keeps the stream attached, and turns credit into absolute counts.

Invariants: tokens arrive in increasing order, so the last one tells a new stream which leases to redeliver.
No credit is sent while a drain is pending.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Sequence

from phalanx import errors
from phalanx._core import rpc, status
from phalanx._core.backoff import Backoff
from phalanx._core.call import Core
from phalanx._core.notify import Notify
from phalanx._core.router import QueueKey
from phalanx._core.settle_queue import DAMAGED
from phalanx._core.status import ErrorClass, Failure
from phalanx._core.stream import OpenStream, connect, first_of, open_first
from phalanx.message import is_whole
from phalanx.v1 import messages_pb2 as pb

_log = logging.getLogger("phalanx")
_Stream = OpenStream[pb.ConsumeRequest, pb.ConsumeResponse]


class CreditWorker:
    """One consumer with credit. Notify `changed` after setting `credit` or `wants_drain`."""

    def __init__(self, core: Core, attach: pb.ConsumerAttach, open_deadline: float) -> None:
        self.core = core
        self.queue = QueueKey(attach.namespace, attach.queue)
        self.consumer_id = attach.consumer_id
        self.changed = Notify()
        #: The remaining credit: how many more deliveries may arrive.
        self.credit = 0
        self.wants_drain = False
        #: Buffered deliveries by token, oldest first.
        self.arrived: dict[int, pb.Delivery] = {}
        #: Why the stream has ended permanently.
        self.error: errors.Error | None = None
        self._attach = attach
        # An earlier process may have attached with this id.
        self._attach.incarnation = int(time.time() * 1000)
        self._open_deadline = open_deadline
        self._queue_uid = 0
        self._damaged: list[pb.TokenRange] = []
        self._task: asyncio.Future[None] | None = None
        self._begin_counts()

    def take_arrived(self) -> Sequence[pb.Delivery]:
        """Removes and returns the buffered deliveries, oldest first."""
        arrived = self.arrived
        self.arrived = {}
        return list(arrived.values())

    async def open(self) -> None:
        """Attaches the first stream."""
        self._task = asyncio.ensure_future(self._run(await self._connect()))

    async def abort(self) -> None:
        """Ends the stream at once."""
        self.error = self.error or errors.Closed("the stream was closed")
        self.changed.notify_waiters()
        if self._task is not None:
            self._task.cancel()
            await asyncio.gather(self._task, return_exceptions=True)

    def _begin_counts(self) -> None:
        #: Deliveries that this stream has carried, and the count up to which the server may deliver on it.
        self._received = 0
        self._until = 0
        self._awaits_drained = False

    async def _connect(self) -> _Stream:
        async def attempt() -> _Stream | Failure:
            return await connect(self.core, self.queue, rpc.CONSUME, self._handshake)

        return await open_first(attempt, self._open_deadline)

    async def _handshake(self, stream: _Stream) -> Failure | None:
        self._attach.incarnation += 1
        await stream.write(pb.ConsumeRequest(attach=self._attach))
        first = await stream.read()
        if not isinstance(first, pb.ConsumeResponse):
            return first or status.stream_ended(stream.target.address)
        if self._queue_uid not in (0, first.attached.queue_uid):
            return Failure(errors.QueueGone("the queue was recreated"), ErrorClass.REFUSED)
        self._queue_uid = first.attached.queue_uid
        self._begin_counts()
        self._apply(first)
        return None

    async def _run(self, stream: _Stream) -> None:
        backoff = Backoff()
        try:
            while True:
                failure = await first_of(self._read(stream), self._write(stream))
                stream.end()
                self.core.update_router(self.queue, stream.target, failure)
                if failure.error_class is ErrorClass.REFUSED:
                    raise failure.error
                if self._received:
                    backoff = Backoff()
                await asyncio.sleep(backoff.next(failure.retry_after))
                stream = await self._connect()
        except errors.Error as error:
            self.error = error
        finally:
            stream.end()
            self.error = self.error or errors.Closed("the client was closed")
            self.changed.notify_waiters()

    async def _read(self, stream: _Stream) -> Failure:
        while isinstance(frame := await stream.read(), pb.ConsumeResponse):
            self._apply(frame)
        return frame or status.stream_ended(stream.target.address)

    async def _write(self, stream: _Stream) -> Failure | None:
        patience = self.core.router.patience
        limit = patience.stall_timeout()
        while True:
            frame = self._next_frame()
            if frame.ListFields():
                if not await stream.write(frame):
                    return None
            elif not await self.changed.wait(limit if self._awaits_drained else None):
                return patience.stream_stalled(stream.target.address, limit)

    def _next_frame(self) -> pb.ConsumeRequest:
        frame = pb.ConsumeRequest()
        if self._damaged:
            frame.settle.append(DAMAGED.to_wire())
            frame.settle[0].tokens.extend(self._damaged)
            self._damaged = []
        until = self._received + self.credit
        if not self._awaits_drained and (self.wants_drain or until != self._until):
            frame.credit.CopyFrom(pb.Credit(until=until, drain=self.wants_drain))
            self._until = until
            self._awaits_drained = self.wants_drain
        return frame

    def _apply(self, frame: pb.ConsumeResponse) -> None:
        self._received += len(frame.deliveries)
        for delivery in frame.deliveries:
            self._attach.received_up_to = delivery.token
            if is_whole(delivery.message):
                self.arrived[delivery.token] = delivery
                self.credit = max(self.credit - 1, 0)
            else:
                _log.error("a message of %s does not match its checksum, and is returned", self.queue.name)
                self._damaged.append(pb.TokenRange(first=delivery.token, last=delivery.token))
        for ended in frame.ended:
            # The application never saw it, so it has used no credit.
            if self.arrived.pop(ended.token, None) is not None:
                self.credit += 1
        if frame.drained:
            self.credit = 0
            self._until = self._received
            self.wants_drain = self._awaits_drained = False
        self.changed.notify_waiters()
