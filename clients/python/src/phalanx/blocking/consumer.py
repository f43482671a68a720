"""Consumers, receivers and their deliveries."""

from __future__ import annotations

import asyncio
import concurrent.futures
import threading
from collections.abc import Sequence
from types import TracebackType

from phalanx._core.lease import ReturnReason
from phalanx._core.parts.consumer import AnyConsumer
from phalanx._core.receiver_worker import ReceiverWorker
from phalanx._core.settle_queue import ACK, DEFER, RELEASE, Action
from phalanx.blocking import loop
from phalanx.delivery import BaseDelivery, RejectHeaders, extend_action, nack_action, reject_action


class Delivery(BaseDelivery):
    """A received message and its lease. Settle it with :meth:`ack`, :meth:`nack` or :meth:`reject`.

    These methods wait for the server's response. Their ``_nowait`` variants return a future instead. The
    client sends the settle even if you drop that future. Any thread may settle a delivery.
    """

    def ack(self) -> None:
        """Acknowledges the message, which removes it from the queue.

        :raises LeaseOver: the lease had already ended, and nothing was changed.
        :raises OutcomeUnknown: no response arrived in time. The client keeps retrying the settle while the
            consumer is open.
        """
        self.ack_nowait().result()

    def nack(self, delay: float = 0.0) -> None:
        """Returns the message to its position in the queue, for redelivery after `delay` seconds (at most 12
        h).

        With 0 the queue's back-off applies, or the message is available at once if the queue has none. Raises
        the same errors as :meth:`ack`.
        """
        self.nack_nowait(delay).result()

    def release(self) -> None:
        """Returns the message immediately, without counting the delivery as an attempt.

        Use this for messages that were not processed. Raises the same errors as :meth:`ack`.
        """
        self.release_nowait().result()

    def defer(self) -> None:
        """Parks the message until it is received by its sequence, with :meth:`Receiver.receive_parked`.

        Raises the same errors as :meth:`ack`.
        """
        self.defer_nowait().result()

    def reject(self, cause: str = "", headers: RejectHeaders = None) -> None:
        """Rejects the message permanently: it goes to the dead-letter target, or is dropped if there is none.

        The dead letter gets `cause` as its header ``phalanx-dead-letter-cause``, and up to 16 `headers`.
        Their total size is limited to 4,096 bytes, and a cause that does not fit is truncated.

        Raises the same errors as :meth:`ack`.
        """
        self.reject_nowait(cause, headers).result()

    def extend(self, lease: float | None = None) -> None:
        """Extends the lease to `lease` seconds from now, or by its original duration if `lease` is `None`.

        A consumer extends leases automatically, so its deliveries need this only beyond ``max_processing``.
        """
        self._settle(extend_action(lease)).result()

    def ack_nowait(self) -> concurrent.futures.Future[None]:
        """Like :meth:`ack`, but returns a future instead of waiting for the response."""
        return self._settle(ACK)

    def nack_nowait(self, delay: float = 0.0) -> concurrent.futures.Future[None]:
        """Like :meth:`nack`, but returns a future instead of waiting for the response."""
        return self._settle(nack_action(delay))

    def release_nowait(self) -> concurrent.futures.Future[None]:
        """Like :meth:`release`, but returns a future instead of waiting for the response."""
        return self._settle(RELEASE)

    def defer_nowait(self) -> concurrent.futures.Future[None]:
        """Like :meth:`defer`, but returns a future instead of waiting for the response."""
        return self._settle(DEFER)

    def reject_nowait(self, cause: str = "", headers: RejectHeaders = None) -> concurrent.futures.Future[None]:
        """Like :meth:`reject`, but returns a future instead of waiting for the response."""
        return self._settle(reject_action(cause, headers))

    def wait_lost(self, timeout: float | None = None) -> ReturnReason | None:
        """Waits until the lease ends, at most `timeout` seconds.

        Returns the reason, or `None` if the lease has not ended.
        """

        async def lost() -> ReturnReason | None:
            try:
                return await asyncio.wait_for(self._lease.lost(), timeout)
            except TimeoutError:
                return None

        return loop.run(lost())

    def _settle(self, action: Action) -> concurrent.futures.Future[None]:
        settling = self._settle_target
        lease = self._lease
        return loop.submit(lambda: settling.settle(lease, action))


class Consumer:
    """A stream of deliveries of one queue. Created by ``client.consumer``; iterate over it.

    The stream ends after :meth:`close`, or with an error when the server rejects the consumer permanently,
    because the queue was deleted or another consumer took over its id. Lost connections and leader changes do
    not end it. ``with`` closes it, and so may another thread.
    """

    def __init__(self, worker: AnyConsumer) -> None:
        self._worker = worker
        self._lock = threading.Lock()

    @property
    def id(self) -> bytes:
        """The id of the consumer, 16 bytes."""
        return self._worker.consumer_id

    @property
    def is_over(self) -> bool:
        """Whether the consumer has ended, so that no more deliveries will arrive."""
        return self._worker.in_flight.has_ended or self._worker.in_flight.is_closing

    def next(self, timeout: float | None = None) -> Delivery | None:
        """Returns the next delivery, or `None` if none arrives within `timeout` seconds or the consumer has
        ended.
        """
        received = None
        # With `auto_ack` a delivery is acknowledged as it is taken, which must happen on the loop.
        if not self._worker.auto_ack:
            with self._lock:
                received = self._worker.in_flight.next()
        if received is None:
            received = loop.run(self._worker.next(timeout))
        return None if received is None else Delivery(*received, self._worker)

    def set_window(self, messages: int, size: int) -> None:
        """Changes the limits on messages and bytes in flight. Shrinking them does not affect current
        deliveries.

        With 0 messages the consumer is paused: it keeps its deliveries, and gets no new ones until the window
        is larger again.
        """
        loop.on_loop(lambda: self._worker.set_window(messages, size))

    def close(self) -> None:
        """Closes the consumer.

        Waits until all settles are complete, then immediately returns all unsettled deliveries to the queue,
        including those that are buffered in the client.

        :raises OutcomeUnknown: closing did not complete within 5 s.
        """
        loop.run(self._worker.close())

    def __iter__(self) -> Consumer:
        return self

    def __next__(self) -> Delivery:
        delivery = self.next()
        if delivery is None:
            raise StopIteration
        return delivery

    def __enter__(self) -> Consumer:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()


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

    def receive(self, max_messages: int = 1, wait: float = 0.0) -> list[Delivery]:
        """Leases up to `max_messages` (1 to 1,024) messages. Waits up to `wait` seconds for the first one.

        Returns an empty list if none arrives. The call is retried with the same request id, so the messages
        of a lost response are returned by the retry.

        :raises OutcomeUnknown: no response arrived. Messages may have been leased, and are redelivered when
            their leases end.
        """
        return [Delivery(*received, self._worker) for received in loop.run(self._worker.receive(max_messages, wait))]

    def receive_parked(self, sequences: Sequence[int]) -> list[Delivery]:
        """Leases parked messages by their sequences.

        Messages are parked when they were deferred or have exhausted their delivery attempts. Messages that
        are no longer parked are skipped. So are messages of an ordering group that has another message in
        flight. If you return such a message, it is delivered to any consumer again.
        """
        return [Delivery(*received, self._worker) for received in loop.run(self._worker.receive_parked(sequences))]

    def close(self) -> None:
        """Waits until all settles are complete."""
        loop.run(self._worker.close())

    def __enter__(self) -> Receiver:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()
