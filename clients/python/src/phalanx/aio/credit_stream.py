"""Credit-based consumption that survives reconnects and leader changes."""

from __future__ import annotations

import asyncio
import time

from phalanx import errors, limits
from phalanx._core.parts import unary
from phalanx._core.parts.credit import AnyCredit
from phalanx.call_types import ReceivedMessage, SettleItem


class CreditStream:
    """A consumer that receives one message per unit of credit, regardless of how many are settled.

    Leases are not extended automatically, and they outlive the stream. Settle with ``settle_as``. Close the
    stream, or use ``async with``. After a failure, its methods raise the error that ended it, such as
    `HoldLost`.
    """

    def __init__(self, worker: AnyCredit) -> None:
        self._worker = worker
        #: The consumer id that holds the leases.
        self.consumer_id = worker.consumer_id

    async def add_credit(self, messages: int) -> None:
        """Grants credit for more deliveries. If a drain is in progress, waits for it to finish first."""
        if not 0 <= messages < 2**32:
            raise errors.Invalid(f"credit must be 0 to {2**32 - 1} messages, not {messages}")
        await self._wait_for_drain()
        self._worker.credit += messages
        self._worker.changed.notify_waiters()

    async def next(self, timeout: float | None = None) -> list[ReceivedMessage]:
        """Returns the buffered messages. Waits up to `timeout` seconds for the first, by default forever."""
        end = None if timeout is None else time.monotonic() + timeout
        while self._worker.error is None:
            left = None if end is None else end - time.monotonic()
            arrived = self._worker.take_arrived()
            if arrived or (left is not None and left <= 0):
                return [ReceivedMessage.from_wire(delivery) for delivery in arrived]
            await self._worker.changed.wait(left)
        raise self._worker.error

    async def drain(self) -> list[ReceivedMessage]:
        """Spends the credit on messages that are ready, discards the rest of it, and returns all buffered
        messages.
        """
        self._worker.wants_drain = True
        self._worker.changed.notify_waiters()
        await self._wait_for_drain()
        return await self.next(0)

    async def close(self) -> None:
        """Closes the stream, and releases the messages that are still buffered.

        :raises OutcomeUnknown: this took more than 5 s. The messages are then redelivered when their leases
            end.
        """
        try:
            if self._worker.error is None:
                await asyncio.wait_for(self._release_rest(), limits.CLOSE_DEADLINE_S)
        except errors.HoldLost, errors.QueueGone, errors.QueueNotFound:
            pass  # The leases have ended with it.
        except TimeoutError:
            raise errors.OutcomeUnknown("closing the consumer timed out") from None
        finally:
            await self._worker.abort()

    async def __aenter__(self) -> CreditStream:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def _wait_for_drain(self) -> None:
        while self._worker.error is None:
            if not self._worker.wants_drain:
                return
            await self._worker.changed.wait(None)
        raise self._worker.error

    async def _release_rest(self) -> None:
        self._worker.credit = 0
        # Release the later messages of a group first, because returning a message also ends the leases behind
        # it.
        items = [SettleItem.release(message.token) for message in reversed(await self.drain())]
        await unary.settle(self._worker.core, self._worker.queue, self.consumer_id, items)
