"""A producer for partitioned queues, with one worker per part."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Sequence
from dataclasses import replace

from phalanx import errors, limits
from phalanx._core.call import Core
from phalanx._core.confirmation import Confirmation
from phalanx._core.parts import layout
from phalanx._core.producer_worker import ProducerWorker
from phalanx._core.router import QueueKey
from phalanx._core.window import Window, WindowLimits
from phalanx.v1 import messages_pb2 as pb

#: Unkeyed messages stick to one part for this many messages, which keeps batches as large as with one queue.
_RUN_MESSAGES_MAX = limits.BATCH_MESSAGES_MAX


class PartWindows:
    """The windows of all parts, with the subset of the :class:`Window` interface that other threads use."""

    def __init__(self, windows: list[Window]) -> None:
        self._windows = windows

    @property
    def used_messages(self) -> int:
        """The sum over all parts."""
        return sum(window.used_messages for window in self._windows)

    @property
    def refuses_messages(self) -> bool:
        """Whether any part rejects new messages."""
        return any(window.refuses_messages for window in self._windows)

    def has_room(self, messages: int, size: int, ahead: tuple[int, int]) -> bool:
        """Whether they can be enqueued without a wait or a rejection, whatever their part is."""
        if messages > 1 or self._windows[0].bounds.stop_on_refusal:
            return False
        return all(window.has_room(messages, size, ahead) for window in self._windows)

    def stop(self, error: errors.Error) -> None:
        """Stops all parts, with `stop_on_refusal`."""
        for window in self._windows:
            window.stop(error)


class PartitionedProducer:
    """Implements the interface of :class:`ProducerWorker` over all parts. Each part gets the whole window."""

    def __init__(self, core: Core, parts: Sequence[QueueKey], bounds: WindowLimits) -> None:
        self._bounds = bounds
        self._parts = [
            ProducerWorker(core, part, replace(bounds, sealed_for=core.settings.sealed_for(*part))) for part in parts
        ]
        self.window = PartWindows([part.window for part in self._parts])
        #: The part that currently gets unkeyed messages, and how many it has been given.
        self._run_index = random.randrange(len(parts))
        self._run_messages = 0
        #: With `stop_on_refusal`: the only part that may have unconfirmed messages.
        self._active = self._parts[0]
        self._active_lock = asyncio.Lock()

    async def open(self, deadline: float) -> None:
        """Opens all parts."""
        await layout.open_all(self, (part.open(deadline) for part in self._parts))

    async def enqueue(self, messages: list[pb.Message], single: bool) -> Confirmation:
        """With `stop_on_refusal`, first waits until no other part can reject an earlier message."""
        if not self._bounds.stop_on_refusal:
            return await self._choose(messages).enqueue(messages, single)
        async with self._active_lock:
            part = self._choose(messages)
            if part is not self._active:
                await self._active.wait_for_results()
                if self._active.window.refuses_messages:
                    raise self._active.window.refusal()
                self._active = part
            return await part.enqueue(messages, single)

    def enqueue_checked(self, messages: list[pb.Message], single: bool, size: int) -> Confirmation:
        """Adds a message for which the caller has already found room."""
        return self._choose(messages).enqueue_checked(messages, single, size)

    async def flush(self) -> None:
        """Flushes all parts."""
        await layout.wait_for_all(part.flush() for part in self._parts)

    async def close(self) -> None:
        """Closes all parts."""
        await layout.wait_for_all(part.close() for part in self._parts)

    async def abort(self) -> None:
        """Stops immediately."""
        await layout.wait_for_all(part.abort() for part in self._parts)

    def _choose(self, messages: list[pb.Message]) -> ProducerWorker:
        count = len(self._parts)
        try:
            index = layout.of_batch(messages, count)
        except errors.Invalid as error:
            self.window.stop(error)
            raise
        if index is not None:
            return self._parts[index]
        used = self._parts[self._run_index].window.used_messages
        if not 0 < used < self._bounds.messages or self._run_messages >= _RUN_MESSAGES_MAX:
            # Round robin, skipping parts that are slow or have no leader.
            in_turn = [(self._run_index + step + 1) % count for step in range(count)]
            self._run_index = min(in_turn, key=lambda other: self._parts[other].window.used_messages)
            self._run_messages = 0
        self._run_messages += len(messages)
        return self._parts[self._run_index]


AnyProducer = ProducerWorker | PartitionedProducer
