"""Deliveries by credit, over reconnects and leader changes."""

from __future__ import annotations

import asyncio
import time
from typing import List, Optional

from phalanx import errors, limits
from phalanx._core.parts import unary
from phalanx._core.parts.credit import AnyCredit
from phalanx.call_types import ReceivedMessage, SettleItem


class CreditStream:
    """A stream that brings as many messages as it has credit for, however many are settled.

    No lease is extended, and leases outlast the stream. Settle with ``settle_as``. Close it, or use
    ``async with``. Its methods raise the error that has ended it, such as `HoldLost`.
    """

    def __init__(self, worker: AnyCredit) -> None:
        self._worker = worker
        #: The id that holds the leases.
        self.consumer_id = worker.consumer_id

    async def add_credit(self, messages: int) -> None:
        """Allows so many more deliveries. During a drain, it first waits for its end."""
        if not 0 <= messages < 2**32:
            raise errors.Invalid(f"a credit of {messages} messages: 0 to {2**32 - 1} are allowed")
        await self._wait_for_drain()
        self._worker.credit += messages
        self._worker.changed.notify_waiters()

    async def next(self, timeout: Optional[float] = None) -> List[ReceivedMessage]:
        """The messages that have arrived. Waits up to `timeout` seconds for the first; default: for ever."""
        end = None if timeout is None else time.monotonic() + timeout
        while self._worker.error is None:
            left = None if end is None else end - time.monotonic()
            arrived = self._worker.take_arrived()
            if arrived or (left is not None and left <= 0):
                return [ReceivedMessage.from_wire(delivery) for delivery in arrived]
            await self._worker.changed.wait(left)
        raise self._worker.error

    async def drain(self) -> List[ReceivedMessage]:
        """Uses the credit for what is ready, and gives up the rest. Returns all messages that are left."""
        self._worker.wants_drain = True
        self._worker.changed.notify_waiters()
        await self._wait_for_drain()
        return await self.next(0)

    async def close(self) -> None:
        """Ends the stream, and releases the messages that it has not returned.

        :raises OutcomeUnknown: this took more than 5 s. They then return when their leases end.
        """
        try:
            if self._worker.error is None:
                await asyncio.wait_for(self._release_rest(), limits.CLOSE_DEADLINE_S)
        except (errors.HoldLost, errors.QueueGone, errors.QueueNotFound):
            pass  # The leases have ended with it.
        except asyncio.TimeoutError:
            raise errors.OutcomeUnknown("no reply to the close in time") from None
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
        # The later ones of a group go first, because a return also ends the leases behind it.
        items = [SettleItem.release(message.token) for message in reversed(await self.drain())]
        await unary.settle(self._worker.core, self._worker.queue, self.consumer_id, items)
