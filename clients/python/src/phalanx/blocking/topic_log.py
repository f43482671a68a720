"""Offset-based access to a topic, for programs that track their own position."""

from __future__ import annotations

from collections.abc import Iterable

from phalanx import aio, errors
from phalanx.blocking import loop
from phalanx.log_types import AppendBatch, Appended, FetchedMessage, FetchPage, FoundOffset, Key, LogBounds


class TopicLog:
    """Appends to a topic, and reads it by offset. See :class:`phalanx.aio.TopicLog`."""

    def __init__(self, log: aio.TopicLog) -> None:
        self._aio = log

    def append(self, batch: AppendBatch) -> Appended:
        """Publishes one batch, and raises an error if it is rejected."""
        return loop.run(self._aio.append(batch))

    def append_batches(self, batches: Iterable[AppendBatch]) -> list[Appended | errors.Error]:
        """Publishes batches in a single call, and returns a result or an error for each."""
        return loop.run(self._aio.append_batches(list(batches)))

    def fetch(self, offset: int, *, max_bytes: int = 0, wait: float = 0.0) -> FetchPage:
        """Reads messages starting at `offset`. At the end of the log, waits up to `wait` seconds."""
        return loop.run(self._aio.fetch(offset, max_bytes=max_bytes, wait=wait))

    def wait(self, offset: int, wait: float) -> LogBounds:
        """Waits until the end of the log differs from `offset`, for up to `wait` seconds (at most 20)."""
        return loop.run(self._aio.wait(offset, wait))

    def bounds(self) -> LogBounds:
        """Returns the first and end offsets of the log. Linearizable."""
        return loop.run(self._aio.bounds())

    def find_time(self, time_ms: int) -> FoundOffset | None:
        """Finds the first message at or after a time. Uses the sender's timestamp, or else the publication
        time.
        """
        return loop.run(self._aio.find_time(time_ms))

    def find_highest_time(self) -> FoundOffset | None:
        """Finds the first message with the highest timestamp."""
        return loop.run(self._aio.find_highest_time())

    def latest(self, *keys: Key) -> list[FetchedMessage | None]:
        """Returns the newest message of each key of a compacted topic, or `None` for a missing or deleted
        key.
        """
        return loop.run(self._aio.latest(*keys))

    def trim(self, before: int) -> LogBounds:
        """Advances the start of the log to this offset, unless it is already later."""
        return loop.run(self._aio.trim(before))
