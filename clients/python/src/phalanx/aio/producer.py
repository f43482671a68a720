"""The producer, which sends messages to one queue."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from types import TracebackType

from phalanx._core.parts.producer import AnyProducer
from phalanx.message import MessageLike, Sent, all_to_wire, to_wire


class Producer:
    """Sends messages to one queue: pipelined, in order, and without duplicates.

    Created by ``client.producer``. The order of the calls to :meth:`enqueue` is the order in the queue, also
    across reconnects and leader changes. ``async with`` closes it.
    """

    def __init__(self, worker: AnyProducer) -> None:
        self._worker = worker

    async def send(self, message: MessageLike) -> Sent:
        """Sends a message and waits for its confirmation."""
        return await (await self.enqueue(message))

    async def enqueue(self, message: MessageLike) -> asyncio.Future[Sent]:
        """Adds a message to the send window, and waits while the window is full.

        The returned future resolves when the message is on disk on a majority of the replicas, when it is
        certain that it never will be, or at the deadline. The message is sent even if you drop the future.
        `OutcomeUnknown` from the future means that the message may have been appended, or may still be. Every
        other error means that it was not.

        :raises Unavailable: the window stayed full until the send deadline.
        :raises Invalid: the message is invalid for any queue.
        :raises Closed: the producer was closed.
        :raises ProducerStopped: an earlier message failed, and `stop_on_refusal` is set.
        """
        return await self._worker.enqueue([to_wire(message)], True)

    async def enqueue_batch(self, messages: Iterable[MessageLike]) -> asyncio.Future[list[Sent]]:
        """Adds a batch of 1 to 1,024 messages and up to 20 MiB.

        The queue appends the batch atomically. Otherwise like :meth:`enqueue`.
        """
        return await self._worker.enqueue(all_to_wire(messages), False)

    async def flush(self) -> None:
        """Waits until all previously enqueued messages are confirmed or have failed.

        Raises the first error since the last flush that the program has not read from its future. So you can
        drop all futures and check for errors here.
        """
        await self._worker.flush()

    async def close(self) -> None:
        """Flushes, then closes the producer."""
        await self._worker.close()

    @property
    def in_window(self) -> int:
        """The number of messages in the window, both unsent and unconfirmed."""
        return self._worker.window.used_messages

    async def __aenter__(self) -> Producer:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if error is None:
            await self.close()
        else:
            await self._worker.abort()
