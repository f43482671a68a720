"""Detects stalled streams by timing outstanding responses."""

from __future__ import annotations

import asyncio
import time


class Stall:
    """A timeout for replies that needs no new timer for each request."""

    def __init__(self, limit: float) -> None:
        self._limit = limit
        self._waiting_since: float | None = None

    def set_waiting(self, is_waiting: bool) -> None:
        """Sets whether a reply is outstanding now."""
        if not is_waiting:
            self._waiting_since = None
        elif self._waiting_since is None:
            self._waiting_since = time.monotonic()

    def progress(self, is_waiting: bool) -> None:
        """A reply came. If another one is outstanding, its time begins now."""
        self._waiting_since = time.monotonic() if is_waiting else None

    async def elapsed(self) -> None:
        """Returns when a reply has been outstanding for `limit`."""
        while True:
            now = time.monotonic()
            # If no reply is outstanding now, none can be overdue before the limit has passed.
            left = self._limit if self._waiting_since is None else self._waiting_since + self._limit - now
            if left <= 0:
                return
            await asyncio.sleep(left)
