"""Reads messages and ordering groups without receiving them, and replaces single messages."""

from __future__ import annotations

from typing import List, Optional

from phalanx import aio
from phalanx.admin_types import Selection
from phalanx.blocking import loop
from phalanx.message import MessageLike
from phalanx.peek_types import OrderingGroup, PeekPage


class PeekAdmin:
    """The part of ``client.admin`` for looking into queues. See :class:`phalanx.aio.Admin`."""

    _aio: aio.Admin

    def peek(
        self,
        name: str,
        which: Optional[Selection] = None,
        *,
        from_sequence: int = 0,
        max_messages: int = 10,
        newest_first: bool = False,
        body_bytes_max: Optional[int] = None,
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

    def oldest_groups(self, name: str, most: int = 20) -> List[OrderingGroup]:
        """The ordering groups whose first messages are the oldest, oldest first; at most 1,000."""
        return loop.run(self._aio.oldest_groups(name, most))

    def replace_message(self, name: str, sequence: int, target: str, message: MessageLike) -> None:
        """Removes a message and sends another one. See :meth:`phalanx.aio.Admin.replace_message`."""
        loop.run(self._aio.replace_message(name, sequence, target, message))
