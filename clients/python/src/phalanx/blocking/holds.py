"""Holds for the blocking client."""

from __future__ import annotations

from phalanx import aio
from phalanx.blocking import loop
from phalanx.hold_types import GroupHold


class HoldCalls:
    """The client's methods for holds."""

    _aio: aio.Client

    def hold_group(
        self,
        queue: str,
        consumer_id: bytes,
        group: bytes | str | None = None,
        *,
        lease: float | None = None,
        wait: float = 0.0,
    ) -> GroupHold | None:
        """Locks an ordering group for a consumer. See :meth:`phalanx.aio.Client.hold_group`."""
        return loop.run(self._aio.hold_group(queue, consumer_id, group, lease=lease, wait=wait))

    def renew_hold(self, queue: str, consumer_id: bytes) -> GroupHold:
        """Renews the hold and the leases of its deliveries, or raises `HoldLost`."""
        return loop.run(self._aio.renew_hold(queue, consumer_id))

    def get_hold(self, queue: str, consumer_id: bytes) -> GroupHold:
        """Reads the hold and its group's state, or raises `HoldLost`."""
        return loop.run(self._aio.get_hold(queue, consumer_id))

    def set_group_state(self, queue: str, consumer_id: bytes, state: bytes) -> None:
        """Replaces the state of the held group, or raises `HoldLost`. An empty state removes it."""
        loop.run(self._aio.set_group_state(queue, consumer_id, state))

    def release_hold(self, queue: str, consumer_id: bytes) -> None:
        """Releases the hold, if any. Its deliveries return to the queue in order, and do not count as
        attempts.
        """
        loop.run(self._aio.release_hold(queue, consumer_id))
