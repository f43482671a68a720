"""Spreads an application's credit over the parts of a queue.

One part at a time has the credit, with a drain, so the parts never deliver more than the application allows.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Sequence

from phalanx import errors
from phalanx._core.call import Core
from phalanx._core.credit_worker import CreditWorker
from phalanx._core.notify import Notify
from phalanx._core.parts import layout
from phalanx._core.parts.probe import Probe
from phalanx._core.router import QueueKey
from phalanx.v1 import messages_pb2 as pb


class _PartStream(CreditWorker):
    def __init__(self, whole: PartitionedCredit, part: QueueKey, attach: pb.ConsumerAttach, deadline: float) -> None:
        own = pb.ConsumerAttach()
        own.CopyFrom(attach)
        own.queue = part.name
        super().__init__(whole.core, own, deadline)
        self.changed = whole.changed
        self.probe = Probe(whole.core, part, whole.consumer_id)
        #: Deliveries since it was last given credit.
        self.pulled = 0
        self._whole = whole

    def _apply(self, frame: pb.ConsumeResponse) -> None:
        before = len(self.arrived)
        super()._apply(frame)
        self.pulled += len(frame.deliveries)
        self._whole.credit = max(self._whole.credit + before - len(self.arrived), 0)
        if not self.wants_drain:
            # Credit that an ended lease has refunded can go to any part.
            self.credit = 0


class PartitionedCredit:
    """Implements the interface of :class:`CreditWorker` over all parts. Each part gets the whole window."""

    def __init__(self, core: Core, parts: Sequence[QueueKey], attach: pb.ConsumerAttach, open_deadline: float) -> None:
        layout.refuse_options(selector=attach.selector, held_group=attach.held_group)
        self.core = core
        self.queue = QueueKey(attach.namespace, attach.queue)
        self.consumer_id = attach.consumer_id
        self.changed = Notify()
        self.credit = 0
        self.wants_drain = False
        self._parts = [_PartStream(self, part, attach, open_deadline) for part in parts]
        #: The parts that may have messages. The others are being probed.
        self._ready_parts = deque(layout.shuffled(self._parts))
        self._probes: dict[QueueKey, asyncio.Future[None]] = {}
        self._task: asyncio.Future[None] | None = None

    @property
    def error(self) -> errors.Error | None:
        """Why a part has ended permanently."""
        return next((part.error for part in self._parts if part.error is not None), None)

    def take_arrived(self) -> Sequence[pb.Delivery]:
        """Removes and returns the buffered deliveries, oldest first within each part."""
        return [delivery for part in self._parts for delivery in part.take_arrived()]

    async def open(self) -> None:
        """Attaches to all parts."""
        await layout.open_all(self, (part.open() for part in self._parts))
        self._task = asyncio.ensure_future(self._run())

    async def abort(self) -> None:
        """Stops immediately."""
        await layout.wait_for_all(part.abort() for part in self._parts)
        if self._task is not None:
            await self._task

    async def _run(self) -> None:
        while self.error is None:
            if self.wants_drain:
                # Ask every part again, because a probe result may be stale.
                for part in layout.shuffled(self._parts):
                    if self.credit:
                        await self._pull(part, self.credit)
                self.credit = 0
                self.wants_drain = False
                self.changed.notify_waiters()
            elif self.credit and self._ready_parts:
                part = self._ready_parts.popleft()
                if await self._pull(part, min(self.credit, part.probe.wanted)):
                    self._ready_parts.append(part)
                else:
                    self._probes[part.queue] = asyncio.ensure_future(self._wait_for_offer(part))
            else:
                await self.changed.wait()
        for probe in self._probes.values():
            probe.cancel()

    async def _pull(self, part: _PartStream, credit: int) -> bool:
        """Returns whether the part may have more."""
        part.credit = credit
        part.pulled = 0
        part.wants_drain = True
        self.changed.notify_waiters()
        while part.wants_drain and self.error is None:
            await self.changed.wait()
        part.probe.note_pull(part.pulled)
        return part.pulled >= credit

    async def _wait_for_offer(self, part: _PartStream) -> None:
        await part.probe.wait_for_offer()
        self._ready_parts.append(part)
        self.changed.notify_waiters()


AnyCredit = CreditWorker | PartitionedCredit
