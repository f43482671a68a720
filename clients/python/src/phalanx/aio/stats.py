"""Numbers of many queues at once, their last hour, and the namespaces."""

from __future__ import annotations

from typing import List, Optional, Sequence

from phalanx import limits
from phalanx._core import rpc
from phalanx._core.call import Core, Idempotency
from phalanx._core.router import QueueKey
from phalanx.books_types import Books, BooksPage
from phalanx.stats_types import History, QueueFilter, QueueOrder, QueueStats, QueueStatsPage
from phalanx.v1 import stats_pb2 as pb


class StatsAdmin:
    """The part of ``client.admin`` for numbers.

    The caller gets only the queues that it may observe. While a node of an older version answers or leads a
    shard, these calls raise :class:`phalanx.Other` with the reason ``UNSUPPORTED`` or ``UNIMPLEMENTED``.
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
        """One page of the queues and subscriptions with their numbers, which may be 2 s old.

        :param name: a part of the name, in any case. With ``*``, which stands for any characters: the whole name.
        :param pattern: the pattern of a policy: words between dots, ``*`` for one word, ``#`` for any number.
        :param order: names rise; all other orders begin with the largest or worst. Equal queues come by name.
        :param limit: most rows of the page, at most 1,000.
        :raises ValueError: `only` or `order` is not known.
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
        """The numbers of one queue or subscription. Linearizable.

        :raises QueueNotFound: also for a topic or binding.
        """
        request, key = pb.GetQueueStatsRequest(namespace=self._namespace, name=name), QueueKey(self._namespace, name)
        return QueueStats.from_wire(await self._core.call(rpc.GET_QUEUE_STATS, request, Idempotency.READ_ONLY, key))

    async def queue_history(self, name: str) -> History:
        """The last hour of one queue or subscription.

        :raises QueueNotFound: also for a topic or binding.
        """
        request, key = pb.QueueHistoryRequest(namespace=self._namespace, name=name), QueueKey(self._namespace, name)
        return History.from_wire(await self._core.call(rpc.QUEUE_HISTORY, request, Idempotency.READ_ONLY, key))

    async def cluster_history(self) -> History:
        """The last hour of the namespace: the sum of the queues and subscriptions that it has now."""
        request = pb.ClusterHistoryRequest(namespace=self._namespace)
        return History.from_wire(await self._core.call(rpc.CLUSTER_HISTORY, request, Idempotency.READ_ONLY))

    async def list_namespaces(self) -> List[str]:
        """The namespaces with a queue or topic that the caller may observe, by name."""
        namespaces: List[str] = []
        token = ""
        while True:
            request = pb.ListNamespacesRequest(namespace=self._namespace, page_size=limits.PAGE_SIZE, page_token=token)
            page = await self._core.call(rpc.LIST_NAMESPACES, request, Idempotency.READ_ONLY)
            namespaces += page.namespaces
            token = page.next_page_token
            if not token:
                return namespaces

    async def books(self, name: str) -> Books:
        """Where the messages of a queue, topic or subscription went. Linearizable. Needs feature level 10."""
        request = pb.GetBooksRequest(namespace=self._namespace, name=name)
        key = QueueKey(self._namespace, name)
        return Books.from_wire(await self._core.call(rpc.GET_BOOKS, request, Idempotency.READ_ONLY, key))

    async def list_books(
        self, names: Sequence[str] = (), *, discarded_within: Optional[float] = None, limit: int = 100
    ) -> BooksPage:
        """The books of the namespace, with those of internal queues and of what was deleted within the last day.

        :param names: only these names, also in the totals. At most 1,000.
        :param discarded_within: only books with a message that was discarded within so many seconds.
        :param limit: the most books to return, up to 1,000.
        """
        request = pb.ListBooksRequest(
            namespace=self._namespace,
            names=[names] if isinstance(names, str) else names,
            discarded_within_ms=0 if discarded_within is None else max(1, round(discarded_within * 1000)),
            limit=limit,
        )
        return BooksPage.from_wire(await self._core.call(rpc.LIST_BOOKS, request, Idempotency.READ_ONLY))
