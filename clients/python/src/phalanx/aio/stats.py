"""Queue statistics, their history over the last hour, and the list of namespaces."""

from __future__ import annotations

from collections.abc import Sequence

from phalanx import limits
from phalanx._core import rpc
from phalanx._core.call import Core, Idempotency
from phalanx._core.router import QueueKey
from phalanx.books_types import Books, BooksPage
from phalanx.stats_types import History, QueueFilter, QueueOrder, QueueStats, QueueStatsPage
from phalanx.v1 import stats_pb2 as pb


class StatsAdmin:
    """The methods of ``client.admin`` for statistics.

    The caller gets only the queues that it may observe. While a node of an older version handles the call or
    leads a shard, these calls raise :class:`phalanx.Other` with the reason ``UNSUPPORTED`` or
    ``UNIMPLEMENTED``.
    """

    _core: Core
    _namespace: str

    async def queue_stats(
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
        """Returns a page of queues and subscriptions with their statistics, which may be up to 2 s old.

        :param name: a case-insensitive substring of the name. If it contains the wildcard ``*``, it must
            match the whole name.
        :param pattern: the pattern of a policy: words between dots, ``*`` for one word, ``#`` for any number.
        :param order: the sort order: ascending for names, otherwise largest or worst first. Ties are sorted
            by name.
        :param limit: maximum number of rows of the page, at most 1,000.
        :raises ValueError: `only` or `order` is unknown.
        """
        request = pb.ListQueueStatsRequest(
            namespace=self._namespace,
            name=name,
            pattern=pattern,
            filter=f"QUEUE_FILTER_{only.upper()}",
            order=f"QUEUE_ORDER_{order.upper()}",
            reverse=reverse,
            offset=offset,
            limit=limit,
        )
        return QueueStatsPage.from_wire(await self._core.call(rpc.LIST_QUEUE_STATS, request, Idempotency.READ_ONLY))

    async def queue_stats_of(self, name: str) -> QueueStats:
        """Returns the statistics of one queue or subscription. Linearizable.

        :raises QueueNotFound: the name does not exist, or belongs to a topic or binding.
        """
        request = pb.GetQueueStatsRequest(namespace=self._namespace, name=name)
        key = QueueKey(self._namespace, name)
        return QueueStats.from_wire(await self._core.call(rpc.GET_QUEUE_STATS, request, Idempotency.READ_ONLY, key))

    async def queue_history(self, name: str) -> History:
        """Returns the statistics of one queue or subscription over the last hour.

        :raises QueueNotFound: the name does not exist, or belongs to a topic or binding.
        """
        request = pb.QueueHistoryRequest(namespace=self._namespace, name=name)
        key = QueueKey(self._namespace, name)
        return History.from_wire(await self._core.call(rpc.QUEUE_HISTORY, request, Idempotency.READ_ONLY, key))

    async def cluster_history(self) -> History:
        """Returns the statistics of the last hour, summed over the namespace's current queues and
        subscriptions.
        """
        request = pb.ClusterHistoryRequest(namespace=self._namespace)
        return History.from_wire(await self._core.call(rpc.CLUSTER_HISTORY, request, Idempotency.READ_ONLY))

    async def list_namespaces(self) -> list[str]:
        """Returns the namespaces that have a queue or topic which the caller may observe, sorted by name."""
        namespaces: list[str] = []
        token = ""
        while True:
            request = pb.ListNamespacesRequest(namespace=self._namespace, page_size=limits.PAGE_SIZE, page_token=token)
            page = await self._core.call(rpc.LIST_NAMESPACES, request, Idempotency.READ_ONLY)
            namespaces += page.namespaces
            token = page.next_page_token
            if not token:
                return namespaces

    async def books(self, name: str) -> Books:
        """Returns the books of a queue, topic or subscription, which account for every message that it
        accepted.

        Linearizable. Requires feature level 10.
        """
        request = pb.GetBooksRequest(namespace=self._namespace, name=name)
        key = QueueKey(self._namespace, name)
        return Books.from_wire(await self._core.call(rpc.GET_BOOKS, request, Idempotency.READ_ONLY, key))

    async def list_books(
        self, names: Sequence[str] = (), *, discarded_within: float | None = None, limit: int = 100
    ) -> BooksPage:
        """Returns the books of the namespace, including internal queues and objects deleted within the last
        day.

        :param names: only these names, also in the totals. At most 1,000.
        :param discarded_within: only books with a message that was discarded within this many seconds.
        :param limit: the maximum number of books to return, up to 1,000.
        """
        request = pb.ListBooksRequest(
            namespace=self._namespace,
            names=[names] if isinstance(names, str) else names,
            discarded_within_ms=0 if discarded_within is None else max(1, round(discarded_within * 1000)),
            limit=limit,
        )
        return BooksPage.from_wire(await self._core.call(rpc.LIST_BOOKS, request, Idempotency.READ_ONLY))
