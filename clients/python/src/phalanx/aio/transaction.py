"""Transactions settle deliveries and send messages atomically."""

from __future__ import annotations

from collections.abc import Iterable

from phalanx import errors
from phalanx._core import calls
from phalanx._core.call import Core, random_id
from phalanx._core.parts.transaction import transact
from phalanx._core.router import QueueKey
from phalanx._core.settle_queue import ACK, REJECT, RELEASE
from phalanx.call_types import SettleItem
from phalanx.delivery import BaseDelivery
from phalanx.message import MessageLike, Sent, all_to_wire, seal
from phalanx.v1 import messages_pb2 as pb


class Transaction:
    """Settles deliveries and sends messages atomically. Nothing happens until :meth:`commit`.

    Created by ``client.transaction``. A worker that consumes from one queue and sends to another processes
    each message exactly once this way, even across crashes. All deliveries must be on one shard: create their
    queues with ``colocate_with``. Messages for queues on other shards arrive exactly once, a moment later.
    """

    def __init__(self, core: Core, namespace: str) -> None:
        self._core = core
        self._namespace = namespace
        self._settled: list[tuple[BaseDelivery, bool]] = []
        self._settles: dict[tuple[str, bytes], pb.TransactSettle] = {}
        self._sends: dict[str, pb.TransactSend] = {}
        self._cancels: dict[str, pb.TransactCancel] = {}

    def ack(self, delivery: BaseDelivery, *, group_state: bytes | None = None) -> Transaction:
        """Acknowledges the delivery: its message is removed.

        :param group_state: up to 64 KiB to store with the message's ordering group. Every later delivery of
            the group carries this state. An empty state removes it.
        """
        settle = self._settle(delivery, rejected=False)
        settle.acked.append(delivery.token)
        if group_state is not None:
            settle.kept.append(pb.KeptState(token=delivery.token, state=group_state))
        return self

    def reject(self, delivery: BaseDelivery) -> Transaction:
        """Rejects the delivery: its message is dead-lettered, or dropped if there is no such target."""
        self._settle(delivery, rejected=True).rejected.append(delivery.token)
        return self

    def settle_as(self, queue: str, consumer_id: bytes, items: Iterable[SettleItem]) -> Transaction:
        """Settles deliveries by their tokens. If the transaction fails, they stay in flight."""
        self._settle_of(queue, consumer_id).items.extend(item.to_wire() for item in items)
        return self

    def set_group_state(self, queue: str, consumer_id: bytes, state: bytes) -> Transaction:
        """Replaces the state of the held group. Without the hold, the whole transaction is rejected."""
        self._settle_of(queue, consumer_id).held_group_state = state
        return self

    def cancel_scheduled(self, queue: str, sequences: Iterable[int]) -> Transaction:
        """Cancels messages. Unless all of them are still scheduled, the whole transaction is rejected."""
        self._cancels.setdefault(queue, pb.TransactCancel(queue=queue)).sequences.extend(sequences)
        return self

    def send(self, queue: str, messages: Iterable[MessageLike]) -> Transaction:
        """Appends messages to a queue, or publishes them to a topic.

        Several topics need feature level 9.
        """
        send = self._sends.setdefault(queue, pb.TransactSend(queue=queue))
        wire = all_to_wire(messages)
        seal(wire, self._core.settings.sealed_for(self._namespace, queue))
        send.messages.extend(wire)
        return self

    async def commit(self) -> list[Sent]:
        """Commits the transaction. Returns one result for each message.

        The results are grouped by queue, in the order in which the queues were first named. The call is
        retried until its deadline with the same request id, so the transaction is applied at most once.

        :raises OutcomeUnknown: the transaction may have been applied. If it was not, the messages are
            redelivered when their leases end. Every other error means that nothing was done, and the
            deliveries return to the queue immediately.
        """
        unknown = False
        answer = RELEASE
        try:
            sent = await self._perform()
            answer = ACK
            return sent
        except errors.OutcomeUnknown:
            unknown = True
            raise
        finally:
            # The consumer still has the delivery in flight, so it is settled there too. The server remembers
            # the result and repeats it.
            for delivery, rejected in [] if unknown else self._settled:
                delivery.settle_silently(REJECT if rejected and answer is ACK else answer)

    def _settle(self, delivery: BaseDelivery, rejected: bool) -> pb.TransactSettle:
        queue, consumer_id = delivery.holder
        if queue.namespace != self._namespace:
            raise errors.Invalid(f"queue {queue.name!r} is not in the namespace of the transaction")
        self._settled.append((delivery, rejected))
        return self._settle_of(queue.name, consumer_id)

    def _settle_of(self, queue: str, consumer_id: bytes) -> pb.TransactSettle:
        new = pb.TransactSettle(queue=queue, consumer_id=consumer_id)
        return self._settles.setdefault((queue, consumer_id), new)

    async def _perform(self) -> list[Sent]:
        sends = list(self._sends.values())
        queues = [*(queue for queue, _ in self._settles), *self._cancels, *self._sends]
        if not queues:
            return []
        request = pb.TransactRequest(
            namespace=self._namespace,
            request_id=random_id(),
            settles=self._settles.values(),
            sends=sends,
            cancels=self._cancels.values(),
        )
        key = QueueKey(self._namespace, queues[0])
        if request.cancels or any(one.items or one.HasField("held_group_state") for one in request.settles):
            await calls.require_holds_level(self._core, key, "this transaction")
        return await transact(self._core, request)
