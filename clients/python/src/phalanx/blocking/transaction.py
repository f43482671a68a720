"""Transactions for the blocking client."""

from __future__ import annotations

from collections.abc import Iterable

from phalanx import aio
from phalanx.blocking import loop
from phalanx.blocking.consumer import Delivery
from phalanx.call_types import SettleItem
from phalanx.message import MessageLike, Sent


class Transaction:
    """Settles deliveries and sends messages atomically. See :class:`phalanx.aio.Transaction`."""

    def __init__(self, transaction: aio.Transaction) -> None:
        self._aio = transaction

    def ack(self, delivery: Delivery, *, group_state: bytes | None = None) -> Transaction:
        """Acknowledges the delivery. `group_state` is stored with the message's ordering group."""
        self._aio.ack(delivery, group_state=group_state)
        return self

    def reject(self, delivery: Delivery) -> Transaction:
        """Rejects the delivery: its message is dead-lettered, or dropped if there is no such target."""
        self._aio.reject(delivery)
        return self

    def settle_as(self, queue: str, consumer_id: bytes, items: Iterable[SettleItem]) -> Transaction:
        """Settles deliveries by their tokens. If the transaction fails, they stay in flight."""
        self._aio.settle_as(queue, consumer_id, items)
        return self

    def set_group_state(self, queue: str, consumer_id: bytes, state: bytes) -> Transaction:
        """Replaces the state of the held group. Without the hold, the whole transaction is rejected."""
        self._aio.set_group_state(queue, consumer_id, state)
        return self

    def cancel_scheduled(self, queue: str, sequences: Iterable[int]) -> Transaction:
        """Cancels messages. Unless all of them are still scheduled, the whole transaction is rejected."""
        self._aio.cancel_scheduled(queue, sequences)
        return self

    def send(self, queue: str, messages: Iterable[MessageLike]) -> Transaction:
        """Appends messages to a queue, or publishes them to a topic."""
        self._aio.send(queue, messages)
        return self

    def commit(self) -> list[Sent]:
        """Commits the transaction. See :meth:`phalanx.aio.Transaction.commit`."""
        return loop.run(self._aio.commit())
