"""Queue statistics, their history over the last hour, and the list of namespaces."""

from __future__ import annotations

from collections.abc import Sequence

from phalanx import aio
from phalanx.blocking import loop
from phalanx.books_types import Books, BooksPage
from phalanx.stats_types import History, QueueFilter, QueueOrder, QueueStats, QueueStatsPage


class StatsAdmin:
    """The methods of ``client.admin`` for statistics. See :class:`phalanx.aio.Admin`."""

    _aio: aio.Admin

    def queue_stats(
        self,
        name: str = "",
        *,
        pattern: str = "",
        only: QueueFilter = "all",
        order: QueueOrder = "name",
        reverse: bool = False,
        offset: int = 0,
        limit: int = 100,
    ) -> QueueStatsPage:
        """Returns a page of queues and subscriptions with their statistics, which may be up to 2 s old."""
        return loop.run(
            self._aio.queue_stats(
                name, pattern=pattern, only=only, order=order, reverse=reverse, offset=offset, limit=limit
            )
        )

    def queue_stats_of(self, name: str) -> QueueStats:
        """Returns the statistics of one queue or subscription. Linearizable."""
        return loop.run(self._aio.queue_stats_of(name))

    def queue_history(self, name: str) -> History:
        """Returns the statistics of one queue or subscription over the last hour."""
        return loop.run(self._aio.queue_history(name))

    def cluster_history(self) -> History:
        """Returns the statistics of the last hour, summed over the namespace's current queues and
        subscriptions.
        """
        return loop.run(self._aio.cluster_history())

    def list_namespaces(self) -> list[str]:
        """Returns the namespaces that have a queue or topic which the caller may observe, sorted by name."""
        return loop.run(self._aio.list_namespaces())

    def books(self, name: str) -> Books:
        """Returns the books of a queue, topic or subscription, which account for every message that it
        accepted.

        Linearizable. Requires feature level 10.
        """
        return loop.run(self._aio.books(name))

    def list_books(
        self, names: Sequence[str] = (), *, discarded_within: float | None = None, limit: int = 100
    ) -> BooksPage:
        """Returns the books of the namespace, including internal queues and objects deleted within the last
        day.
        """
        return loop.run(self._aio.list_books(names, discarded_within=discarded_within, limit=limit))
