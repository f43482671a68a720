"""Consumers and their deliveries."""

from __future__ import annotations

import asyncio
from types import TracebackType

from phalanx._core.lease import ReturnReason
from phalanx._core.parts.consumer import AnyConsumer
from phalanx._core.settle_queue import ACK, DEFER, RELEASE, Action
from phalanx.delivery import BaseDelivery, RejectHeaders, extend_action, nack_action, reject_action


class Delivery(BaseDelivery):
    """A received message and its lease. Settle it with :meth:`ack`, :meth:`nack` or :meth:`reject`.

    These methods wait for the server's response. Their ``_nowait`` variants return a future instead. The
    client sends the settle even if you drop that future.
    """

    async def ack(self) -> None:
        """Acknowledges the message, which removes it from the queue.

        :raises LeaseOver: the lease had already ended, and nothing was changed.
        :raises OutcomeUnknown: no response arrived in time. The client keeps retrying the settle while the
            consumer is open.
        """
        await self.ack_nowait()

    async def nack(self, delay: float = 0.0) -> None:
        """Returns the message to its position in the queue, for redelivery after `delay` seconds (at most 12
        h).

        With 0 the queue's back-off applies, or the message is available at once if the queue has none. Raises
        the same errors as :meth:`ack`.
        """
        await self.nack_nowait(delay)

    async def release(self) -> None:
        """Returns the message immediately, without counting the delivery as an attempt.

        Use this for messages that were not processed. Raises the same errors as :meth:`ack`.
        """
        await self.release_nowait()

    async def defer(self) -> None:
        """Parks the message until it is received by its sequence, with :meth:`Receiver.receive_parked`.

        Raises the same errors as :meth:`ack`.
        """
        await self.defer_nowait()

    async def reject(self, cause: str = "", headers: RejectHeaders = None) -> None:
        """Rejects the message permanently: it goes to the dead-letter target, or is dropped if there is none.

        The dead letter gets `cause` as its header ``phalanx-dead-letter-cause``, and up to 16 `headers`.
        Their total size is limited to 4,096 bytes, and a cause that does not fit is truncated.

        Raises the same errors as :meth:`ack`.
        """
        await self.reject_nowait(cause, headers)

    async def extend(self, lease: float | None = None) -> None:
        """Extends the lease to `lease` seconds from now, or by its original duration if `lease` is `None`.

        A consumer extends leases automatically, so its deliveries need this only beyond ``max_processing``.
        """
        await self._settle(extend_action(lease))

    def ack_nowait(self) -> asyncio.Future[None]:
        """Like :meth:`ack`, but returns a future instead of waiting for the response."""
        return self._settle(ACK)

    def nack_nowait(self, delay: float = 0.0) -> asyncio.Future[None]:
        """Like :meth:`nack`, but returns a future instead of waiting for the response."""
        return self._settle(nack_action(delay))

    def release_nowait(self) -> asyncio.Future[None]:
        """Like :meth:`release`, but returns a future instead of waiting for the response."""
        return self._settle(RELEASE)

    def defer_nowait(self) -> asyncio.Future[None]:
        """Like :meth:`defer`, but returns a future instead of waiting for the response."""
        return self._settle(DEFER)

    def reject_nowait(self, cause: str = "", headers: RejectHeaders = None) -> asyncio.Future[None]:
        """Like :meth:`reject`, but returns a future instead of waiting for the response."""
        return self._settle(reject_action(cause, headers))

    async def lost(self) -> ReturnReason:
        """Waits until the lease ends, and returns the reason."""
        return await self._lease.lost()

    def _settle(self, action: Action) -> asyncio.Future[None]:
        return self._settle_target.settle(self._lease, action)


class Consumer:
    """A stream of deliveries of one queue. Created by ``client.consumer``; iterate over it.

    The stream ends after :meth:`close`, or with an error when the server rejects the consumer permanently,
    because the queue was deleted or another consumer took over its id. Lost connections and leader changes do
    not end it. ``async with`` closes it.
    """

    def __init__(self, worker: AnyConsumer) -> None:
        self._worker = worker

    @property
    def id(self) -> bytes:
        """The id of the consumer, 16 bytes."""
        return self._worker.consumer_id

    @property
    def is_over(self) -> bool:
        """Whether the consumer has ended, so that no more deliveries will arrive."""
        return self._worker.in_flight.has_ended or self._worker.in_flight.is_closing

    async def next(self, timeout: float | None = None) -> Delivery | None:
        """Returns the next delivery, or `None` if none arrives within `timeout` seconds or the consumer has
        ended.
        """
        received = await self._worker.next(timeout)
        return None if received is None else Delivery(*received, self._worker)

    def set_window(self, messages: int, size: int) -> None:
        """Changes the limits on messages and bytes in flight. Shrinking them does not affect current
        deliveries.

        With 0 messages the consumer is paused: it keeps its deliveries, and gets no new ones until the window
        is larger again.
        """
        self._worker.set_window(messages, size)

    async def close(self) -> None:
        """Closes the consumer.

        Waits until all settles are complete, then immediately returns all unsettled deliveries to the queue,
        including those that are buffered in the client.

        :raises OutcomeUnknown: closing did not complete within 5 s.
        """
        await self._worker.close()

    def __aiter__(self) -> Consumer:
        return self

    async def __anext__(self) -> Delivery:
        delivery = await self.next()
        if delivery is None:
            raise StopAsyncIteration
        return delivery

    async def __aenter__(self) -> Consumer:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.close()
