"""Numbers of many queues at once, their last hour, and the namespaces."""

from __future__ import annotations

from typing import List

from phalanx import limits
from phalanx._core import rpc
from phalanx._core.call import Core, Idempotency
from phalanx._core.router import QueueKey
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
