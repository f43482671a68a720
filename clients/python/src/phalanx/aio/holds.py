"""Holds: exclusive locks on ordering groups. A hold is identified by its consumer id, in any process."""

from __future__ import annotations

import time

from phalanx import errors, limits
from phalanx._core import rpc
from phalanx._core.call import Core, Idempotency
from phalanx._core.router import QueueKey
from phalanx.admin_types import millis
from phalanx.aio.transaction import Transaction
from phalanx.hold_types import GroupHold
from phalanx.message import _bytes
from phalanx.v1 import messages_pb2 as pb


class HoldCalls:
    """The client's methods for holds, which require feature level 9."""

    _core: Core
    namespace: str

    async def hold_group(
        self,
        queue: str,
        consumer_id: bytes,
        group: bytes | str | None = None,
        *,
        lease: float | None = None,
        wait: float = 0.0,
    ) -> GroupHold | None:
        """Locks an ordering group for a consumer, until the consumer releases the hold or fails to renew it.

        Returns `None` if no group was free in time. Receive with ``held_group=True``.

        :param consumer_id: 16 bytes, new for each hold: a retry with the same id gets the same group.
        :param group: the ordering key. Default: the next free group that has a message ready.
        :param lease: how long the hold lasts unless it is renewed, in seconds. Default: the queue's lease.
        :param wait: how long to wait for the next free group, in seconds. A named group is never waited for.
        :raises GroupHeld: another consumer has the named group.
        :raises OutcomeUnknown: the hold may have been acquired. Retry the call, or release the hold.
        """
        key = QueueKey(self.namespace, queue)
        until = time.monotonic() + (wait if group is None else 0.0)

        def wait_left() -> float:
            return min(max(0.0, until - time.monotonic()), limits.RECEIVE_WAIT_MAX_S)

        def request() -> pb.HoldGroupRequest:
            return pb.HoldGroupRequest(
                namespace=self.namespace,
                queue=queue,
                consumer_id=consumer_id,
                group=None if group is None else _bytes(group),
                lease_ms=millis(lease),
                wait_ms=int(wait_left() * 1000),
            )

        while True:
            left = wait_left()
            response = await self._core.call(rpc.HOLD_GROUP, request, Idempotency.IDEMPOTENT, key, extra=left)
            if response.HasField("hold"):
                return GroupHold.from_wire(response.hold)
            if left < limits.RECEIVE_WAIT_MAX_S:
                return None

    async def renew_hold(self, queue: str, consumer_id: bytes) -> GroupHold:
        """Renews the hold and the leases of its deliveries for the hold's lease duration.

        :raises HoldLost: the hold has ended.
        """
        hold = await self._call_hold(rpc.RENEW_HOLD, Idempotency.IDEMPOTENT, queue, consumer_id)
        return GroupHold.from_wire(hold)

    async def get_hold(self, queue: str, consumer_id: bytes) -> GroupHold:
        """Returns the hold and the state of its group.

        :raises HoldLost: the hold has ended.
        """
        hold = await self._call_hold(rpc.GET_HOLD, Idempotency.READ_ONLY, queue, consumer_id)
        return GroupHold.from_wire(hold)

    async def set_group_state(self, queue: str, consumer_id: bytes, state: bytes) -> None:
        """Replaces the state of the held group, at most 1 MiB. An empty state removes it.

        :raises HoldLost: the hold has ended.
        """
        # A transaction has a request id, so a delayed copy of this call cannot overwrite a later state.
        await Transaction(self._core, self.namespace).set_group_state(queue, consumer_id, state).commit()

    async def release_hold(self, queue: str, consumer_id: bytes) -> None:
        """Releases the hold, if any. Its deliveries return to the queue in order, and do not count as
        attempts.
        """
        await self._call_hold(rpc.RELEASE_HOLD, Idempotency.IDEMPOTENT, queue, consumer_id)

    async def _call_hold(
        self,
        method: rpc.Method[pb.HoldRequest, rpc.Response],
        idempotency: Idempotency,
        queue: str,
        consumer_id: bytes,
    ) -> rpc.Response:
        request = pb.HoldRequest(namespace=self.namespace, queue=queue, consumer_id=consumer_id)
        key = QueueKey(self.namespace, queue)
        return await self._core.call(method, request, idempotency, key, definite_error=errors.HoldLost)
