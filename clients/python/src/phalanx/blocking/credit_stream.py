"""Credit-based consumption for the blocking client."""

from __future__ import annotations

from phalanx import aio
from phalanx.blocking import loop
from phalanx.call_types import ReceivedMessage


class CreditStream:
    """A consumer that receives one message per unit of credit. See :class:`phalanx.aio.CreditStream`."""

    def __init__(self, stream: aio.CreditStream) -> None:
        self._aio = stream
        #: The consumer id that holds the leases.
        self.consumer_id = stream.consumer_id

    def add_credit(self, messages: int) -> None:
        """Grants credit for more deliveries."""
        loop.run(self._aio.add_credit(messages))

    def next(self, timeout: float | None = None) -> list[ReceivedMessage]:
        """Returns the buffered messages. Waits up to `timeout` seconds for the first, by default forever."""
        return loop.run(self._aio.next(timeout))

    def drain(self) -> list[ReceivedMessage]:
        """Spends the credit on messages that are ready, discards the rest of it, and returns all buffered
        messages.
        """
        return loop.run(self._aio.drain())

    def close(self) -> None:
        """Closes the stream, and releases the messages that are still buffered."""
        loop.run(self._aio.close())

    def __enter__(self) -> CreditStream:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
