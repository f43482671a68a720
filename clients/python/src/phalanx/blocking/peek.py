"""Reads messages and ordering groups without receiving them, and replaces single messages."""

from __future__ import annotations

from datetime import datetime

from phalanx import aio, limits
from phalanx.admin_types import Selection
from phalanx.blocking import loop
from phalanx.hold_types import GroupState
from phalanx.message import MessageLike
from phalanx.peek_types import OrderingGroup, PeekPage


class PeekAdmin:
    """The methods of ``client.admin`` for inspecting queues. See :class:`phalanx.aio.Admin`."""

    _aio: aio.Admin

    def peek(
        self,
        name: str,
        which: Selection | None = None,
        *,
        from_sequence: int = 0,
        max_messages: int = 10,
        newest_first: bool = False,
        body_bytes_max: int | None = None,
    ) -> PeekPage:
        """Reads a page of messages without receiving them. See :meth:`phalanx.aio.Admin.peek`."""
        peeking = self._aio.peek(
            name,
            which,
            from_sequence=from_sequence,
            max_messages=max_messages,
            newest_first=newest_first,
            body_bytes_max=body_bytes_max,
        )
        return loop.run(peeking)

    def group_state(self, name: str, group: bytes | str) -> GroupState:
        """Reads the state and the holder of an ordering group. Requires feature level 9."""
        return loop.run(self._aio.group_state(name, group))

    def group_keys(
        self, name: str, most: int = limits.PAGE_SIZE, *, state_updated_after: datetime | None = None
    ) -> list[bytes]:
        """Returns up to `most` ordering keys that have messages or a state.

        With `state_updated_after`, returns only keys whose state was set after that time.
        """
        return loop.run(self._aio.group_keys(name, most, state_updated_after=state_updated_after))

    def oldest_groups(self, name: str, most: int = 20) -> list[OrderingGroup]:
        """Returns up to 1,000 ordering groups, sorted by the age of their first message, oldest first."""
        return loop.run(self._aio.oldest_groups(name, most))

    def replace_message(self, name: str, sequence: int, target: str, message: MessageLike) -> None:
        """Removes a message and sends another one. See :meth:`phalanx.aio.Admin.replace_message`."""
        loop.run(self._aio.replace_message(name, sequence, target, message))
