"""The producer, which sends messages to one queue."""

from __future__ import annotations

import concurrent.futures
import threading
from collections.abc import Iterable
from types import TracebackType
from typing import Any

from phalanx import errors
from phalanx._core.confirmation import Confirmation
from phalanx._core.parts.producer import AnyProducer
from phalanx._core.window import check
from phalanx.blocking import loop
from phalanx.message import MessageLike, Sent, all_to_wire, to_wire
from phalanx.v1 import messages_pb2 as pb


class _ThreadFuture(concurrent.futures.Future[Any]):
    """A confirmation for another thread. Reading it marks its source as seen."""

    source: Confirmation | None = None

    def result(self, timeout: float | None = None) -> Any:
        try:
            return super().result(timeout)
        finally:
            self._mark_seen()

    def exception(self, timeout: float | None = None) -> BaseException | None:
        try:
            return super().exception(timeout)
        finally:
            self._mark_seen()

    def _mark_seen(self) -> None:
        if self.source is not None and self.done():
            self.source.mark_seen()

    def follow(self, source: Confirmation) -> None:
        """Resolves when the source does. Must be called on the loop."""
        self.source = source
        loop.bridge(source, self)


class _AcceptedMessages:
    def __init__(self, messages: list[pb.Message], single: bool, size: int) -> None:
        self.messages = messages
        self.single = single
        self.size = size
        self.confirmation = _ThreadFuture()


class Producer:
    """Sends messages to one queue: pipelined, in order, and without duplicates.

    Created by ``client.producer``. The order of the calls to :meth:`enqueue` is the order in the queue, also
    across reconnects and leader changes. Threads may share a producer. ``with`` closes it.
    """

    def __init__(self, worker: AnyProducer) -> None:
        self._worker = worker
        self._lock = threading.Lock()
        #: Messages that fit into the window and have not been passed to the loop yet. They are passed
        #: together, because waking the loop for each one is slow.
        self._accepted: list[_AcceptedMessages] = []
        #: Number and payload bytes of these messages.
        self._ahead = (0, 0)
        #: Number of callers that wait for room in the window.
        self._waiting = 0

    def send(self, message: MessageLike) -> Sent:
        """Sends a message and waits for its confirmation."""
        return self.enqueue(message).result()

    def enqueue(self, message: MessageLike) -> concurrent.futures.Future[Sent]:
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
        return self._enqueue([to_wire(message)], True)

    def enqueue_batch(self, messages: Iterable[MessageLike]) -> concurrent.futures.Future[list[Sent]]:
        """Adds a batch of 1 to 1,024 messages and up to 20 MiB.

        The queue appends the batch atomically. Otherwise like :meth:`enqueue`.
        """
        return self._enqueue(all_to_wire(messages), False)

    def _enqueue(self, messages: list[pb.Message], single: bool) -> concurrent.futures.Future[Any]:
        try:
            accepted = _AcceptedMessages(messages, single, check(messages))
        except errors.Invalid as error:
            refusal = error
            loop.call_soon(lambda: self._worker.window.stop(refusal))  # after earlier messages
            raise
        with self._lock:
            if self._has_room(accepted):
                self._accepted.append(accepted)
                self._ahead = (self._ahead[0] + len(messages), self._ahead[1] + accepted.size)
                if len(self._accepted) == 1:
                    loop.call_soon(self._pass_to_loop)
                return accepted.confirmation
            self._waiting += 1
        try:
            loop.run(self._wait_and_enqueue(accepted))
        finally:
            with self._lock:
                self._waiting -= 1
        return accepted.confirmation

    def _has_room(self, accepted: _AcceptedMessages) -> bool:
        """Whether the window has room now.

        Callers that already wait for room go first. If the producer rejects messages, the slow path raises
        the reason.
        """
        if self._waiting or self._worker.window.refuses_messages:
            return False
        return self._worker.window.has_room(len(accepted.messages), accepted.size, self._ahead)

    def _pass_to_loop(self) -> None:
        """Adds the accepted messages to the window. Runs on the loop.

        It holds the lock, so that each message is always counted, either here or in the window.
        """
        with self._lock:
            for one in self._accepted:
                one.confirmation.follow(self._worker.enqueue_checked(one.messages, one.single, one.size))
            self._accepted.clear()
            self._ahead = (0, 0)

    async def _wait_and_enqueue(self, accepted: _AcceptedMessages) -> None:
        accepted.confirmation.follow(await self._worker.enqueue(accepted.messages, accepted.single))

    def flush(self) -> None:
        """Waits until all previously enqueued messages are confirmed or have failed.

        Raises the first error since the last flush that the program has not read from its future. So you can
        drop all futures and check for errors here.
        """
        loop.run(self._worker.flush())

    def close(self) -> None:
        """Flushes, then closes the producer."""
        loop.run(self._worker.close())

    @property
    def in_window(self) -> int:
        """The number of messages in the window, both unsent and unconfirmed."""
        return self._worker.window.used_messages

    def __enter__(self) -> Producer:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if error is None:
            self.close()
        else:
            loop.run(self._worker.abort())
