"""Numbers of many queues at once, their last hour, and the namespaces."""

from __future__ import annotations

from typing import List, Optional, Sequence

from phalanx import aio
from phalanx.blocking import loop
from phalanx.books_types import Books, BooksPage
from phalanx.stats_types import History, QueueFilter, QueueOrder, QueueStats, QueueStatsPage


class StatsAdmin:
    """The part of ``client.admin`` for numbers. See :class:`phalanx.aio.Admin`."""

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
        """One page of the queues and subscriptions with their numbers, which may be 2 s old."""
        return loop.run(
            self._aio.queue_stats(
                name, pattern=pattern, only=only, order=order, reverse=reverse, offset=offset, limit=limit
            )
        )

    def queue_stats_of(self, name: str) -> QueueStats:
        """The numbers of one queue or subscription. Linearizable."""
        return loop.run(self._aio.queue_stats_of(name))

    def queue_history(self, name: str) -> History:
        """The last hour of one queue or subscription."""
        return loop.run(self._aio.queue_history(name))

    def cluster_history(self) -> History:
        """The last hour of the namespace: the sum of the queues and subscriptions that it has now."""
        return loop.run(self._aio.cluster_history())

    def list_namespaces(self) -> List[str]:
        """The namespaces with a queue or topic that the caller may observe, by name."""
        return loop.run(self._aio.list_namespaces())

    def books(self, name: str) -> Books:
        """Where the messages of a queue, topic or subscription went. Linearizable. Needs feature level 10."""
        return loop.run(self._aio.books(name))

    def list_books(
        self, names: Sequence[str] = (), *, discarded_within: Optional[float] = None, limit: int = 100
    ) -> BooksPage:
        """The books of the namespace, with those of internal queues and of what was deleted within the last day."""
        return loop.run(self._aio.list_books(names, discarded_within=discarded_within, limit=limit))
