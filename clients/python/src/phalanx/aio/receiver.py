"""The receiver, which polls with unary calls instead of a stream."""

from __future__ import annotations

from collections.abc import Sequence
from types import TracebackType

from phalanx._core.receiver_worker import ReceiverWorker
from phalanx.aio.consumer import Delivery


class Receiver:
    """Receives messages with unary calls. Created by ``client.receiver``.

    The client does *not* extend the leases of these deliveries; call :meth:`Delivery.extend`.
    """

    def __init__(self, worker: ReceiverWorker) -> None:
        self._worker = worker

    @property
    def id(self) -> bytes:
        """The id under which the receiver holds its leases, 16 bytes."""
        return self._worker.consumer_id

    async def receive(self, max_messages: int = 1, wait: float = 0.0) -> list[Delivery]:
        """Leases up to `max_messages` (1 to 1,024) messages. Waits up to `wait` seconds for the first one.

        Returns an empty list if none arrives. The call is retried with the same request id, so the messages
        of a lost response are returned by the retry.

        :raises OutcomeUnknown: no response arrived. Messages may have been leased, and are redelivered when
            their leases end.
        """
        received = await self._worker.receive(max_messages, wait)
        return [Delivery(delivery, lease, self._worker) for delivery, lease in received]

    async def receive_parked(self, sequences: Sequence[int]) -> list[Delivery]:
        """Leases parked messages by their sequences.

        Messages are parked when they were deferred or have exhausted their delivery attempts. Messages that
        are no longer parked are skipped. So are messages of an ordering group that has another message in
        flight. If you return such a message, it is delivered to any consumer again.
        """
        received = await self._worker.receive_parked(sequences)
        return [Delivery(delivery, lease, self._worker) for delivery, lease in received]

    async def close(self) -> None:
        """Waits until all settles are complete."""
        await self._worker.close()

    async def __aenter__(self) -> Receiver:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.close()
