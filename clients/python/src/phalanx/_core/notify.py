"""Wakes tasks that wait for a change."""

from __future__ import annotations

import asyncio


class Notify:
    """Wakes all tasks that are waiting at that moment. Earlier notifications are not remembered.

    To miss none, check the state and call :meth:`wait` without an `await` in between.
    """

    def __init__(self) -> None:
        self._next: asyncio.Future[None] | None = None

    def notify_waiters(self) -> None:
        """Wakes all waiting tasks."""
        if self._next is not None:
            if not self._next.done():
                self._next.set_result(None)
            self._next = None

    async def wait(self, timeout: float | None = None) -> bool:
        """Waits for the next notification. `False`: it did not come in time."""
        if self._next is None:
            self._next = asyncio.get_running_loop().create_future()
        # Unlike `wait_for`, `wait` does not cancel the future, which other tasks wait for too.
        done, _ = await asyncio.wait([self._next], timeout=timeout)
        return bool(done)
