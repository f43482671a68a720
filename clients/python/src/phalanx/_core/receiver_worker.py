"""Receives and settles with unary calls. Settles that are added during a call go into the next one."""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Sequence

from phalanx import errors, limits
from phalanx._core import calls
from phalanx._core.backoff import Backoff
from phalanx._core.call import Core, random_id
from phalanx._core.in_flight import LeasedMessage
from phalanx._core.lease import Lease
from phalanx._core.notify import Notify
from phalanx._core.parts import layout, unary
from phalanx._core.router import QueueKey
from phalanx._core.settle_queue import DAMAGED, Action, SettleQueue
from phalanx.message import is_whole
from phalanx.v1 import messages_pb2 as pb

_log = logging.getLogger("phalanx")
#: After these errors no settle can succeed.
_FINAL_ERRORS = (errors.QueueGone, errors.QueueNotFound, errors.Denied, errors.Closed)
#: How often to check for overdue settles, in seconds.
_EXPIRE_PAUSE_S = limits.SETTLE_DEADLINE_S / 10


class ReceiverWorker:
    """One receiver. Its task runs while there is something to settle."""

    def __init__(self, core: Core, queue: QueueKey, lease_ms: int, auto_ack: bool, selector: str) -> None:
        self._core = core
        self._queue = queue
        self._lease_ms = lease_ms
        self._auto_ack = auto_ack
        self._selector = selector
        self.consumer_id = random_id()
        self._settle_queue = SettleQueue(limits.SETTLE_DEADLINE_S)
        self._progress = Notify()
        self._task: asyncio.Future[None] | None = None
        #: The parts of a partitioned queue. Each has a worker for its settles, so that none waits for another.
        self._parts: Sequence[QueueKey] = ()
        self._part_workers: dict[QueueKey, ReceiverWorker] = {}

    @property
    def holder(self) -> tuple[QueueKey, bytes]:
        """The queue, and the id that holds the leases."""
        return self._queue, self.consumer_id

    async def receive(self, max_messages: int, wait: float) -> list[LeasedMessage]:
        """Leases messages. Makes several calls if `wait` is longer than one call may wait."""
        settles_deadline = time.monotonic() + self._core.settings.request_deadline
        while sum(len(worker._settle_queue) for worker in self._all_workers()) > limits.SETTLES_WAITING_MAX:
            left = settles_deadline - time.monotonic()
            if left <= 0:
                raise errors.Unavailable(f"more than {limits.SETTLES_WAITING_MAX} settles are waiting for a response")
            await self._progress.wait(left)
        until = time.monotonic() + wait
        while True:
            left = max(0.0, until - time.monotonic())
            received = await self._receive_once(max_messages, min(left, limits.RECEIVE_WAIT_MAX_S), [])
            if received or left <= limits.RECEIVE_WAIT_MAX_S:
                return received

    async def receive_parked(self, sequences: Sequence[int]) -> list[LeasedMessage]:
        """Leases parked messages by their sequences."""
        return await self._receive_once(limits.RECEIVE_MESSAGES_MAX, 0.0, sequences) if sequences else []

    async def _receive_once(self, max_messages: int, wait: float, sequences: Sequence[int]) -> list[LeasedMessage]:
        request = pb.ReceiveRequest(
            consumer_id=self.consumer_id,
            max_messages=min(max(max_messages, 1), limits.RECEIVE_MESSAGES_MAX),
            lease_ms=self._lease_ms,
            auto_ack=self._auto_ack,
            selector=self._selector,
            sequences=sequences,
        )
        response, self._parts = await unary.receive(self._core, self._queue, request, wait)
        for part in set(self._parts) - self._part_workers.keys():
            worker = self._part_workers[part] = ReceiverWorker(self._core, part, self._lease_ms, self._auto_ack, "")
            worker.consumer_id = self.consumer_id
            worker._progress = self._progress
        now = time.monotonic()
        received: list[LeasedMessage] = []
        for delivery in response.deliveries:
            lease = Lease(delivery.token, now + delivery.lease_left_ms / 1000)
            lease.is_acked = self._auto_ack
            if is_whole(delivery.message):
                received.append((delivery, lease))
            elif not self._auto_ack:
                self.settle(lease, DAMAGED, is_awaited=False)
        return received

    def settle(self, lease: Lease, action: Action, is_awaited: bool = True) -> asyncio.Future[None]:
        """Requests a settle or an extension."""
        if self._parts:
            part = self._parts[layout.of_token(lease.token, len(self._parts))]
            return self._part_workers[part].settle(lease, action, is_awaited)
        future = self._settle_queue.add(lease, action, is_awaited)
        if self._settle_queue.has_unsent and (self._task is None or self._task.done()):
            self._task = asyncio.ensure_future(self._run())
        if action.kind == pb.SETTLE_ACTION_EXTEND:
            since = time.monotonic()
            lasts = action.lease_ms / 1000 if action.lease_ms else lease.granted_s
            future.add_done_callback(lambda settled: _extended(settled, lease, since, lasts))
        return future

    def _all_workers(self) -> list[ReceiverWorker]:
        return [self, *self._part_workers.values()]

    async def _run(self) -> None:
        expiring = asyncio.ensure_future(self._expire())
        try:
            await self._send_settles()
        except Exception as error:
            _log.exception("the receiver of %s failed", self._queue.name)
            self._settle_queue.close(errors.OutcomeUnknown(f"the client failed: {error!r}"))
        finally:
            expiring.cancel()
            self._progress.notify_waiters()

    async def _expire(self) -> None:
        while True:
            await asyncio.sleep(_EXPIRE_PAUSE_S)
            self._settle_queue.expire(time.monotonic())

    async def _send_settles(self) -> None:
        backoff = Backoff()
        while self._settle_queue.has_unsent:
            items = self._settle_queue.next_frame()
            try:
                outcomes, is_repeated = await calls.settle(self._core, self._queue, self.consumer_id, items)
            except _FINAL_ERRORS as error:
                self._settle_queue.close(error)
                return
            except errors.Error as error:
                _log.debug("settle on %s failed: %s", self._queue.name, error)
                self._settle_queue.requeue_unanswered()
                await asyncio.sleep(backoff.next(error.retry_after))
                continue
            backoff.reset()
            if is_repeated:
                self._settle_queue.mark_repeated()
            for outcome in outcomes:
                self._settle_queue.apply_outcome(outcome)
            self._settle_queue.finish_unanswered()
            self._progress.notify_waiters()

    async def close(self) -> None:
        """Waits until all settles are complete."""
        if tasks := [worker._task for worker in self._all_workers() if worker._task is not None]:
            await asyncio.wait(tasks, timeout=limits.CLOSE_DEADLINE_S)
        await self.abort()

    async def abort(self) -> None:
        """Stops immediately."""
        await layout.wait_for_all(worker.abort() for worker in self._part_workers.values())
        if self._task is not None:
            self._task.cancel()
            await asyncio.gather(self._task, return_exceptions=True)
        self._settle_queue.close(errors.Closed("the receiver was closed"))


def _extended(settled: asyncio.Future[None], lease: Lease, since: float, lasts: float) -> None:
    if not settled.cancelled() and settled.exception() is None:
        lease.set_deadline(since + lasts)
