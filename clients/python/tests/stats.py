#!/usr/bin/env python3
"""Tests the numbers and the history of queues against three real nodes: `stats.py BINARY`."""

from __future__ import annotations

import asyncio
import sys
from typing import get_args

import phalanx
from phalanx import aio
from phalanx_harness import Cluster


def pages(client: phalanx.Client) -> None:
    admin = client.admin
    admin.create_queue("idle")
    admin.create_queue("orders.eu", phalanx.QueueSettings(length_max=5))
    for body in "abcd":
        client.send("orders.eu", body)
    page = admin.queue_stats(order="waiting")
    assert [(queue.name, queue.waiting) for queue in page.queues] == [("orders.eu", 4), ("idle", 0)], page
    assert (page.matching, page.totals.in_trouble, page.missing_shards) == (2, 1, [])
    assert [queue.name for queue in admin.queue_stats(reverse=True, offset=1, limit=1).queues] == ["idle"]
    assert admin.queue_stats("ORD", pattern="*.eu", only="nearly_full").matching == 1
    for order in get_args(phalanx.QueueOrder):
        assert admin.queue_stats(order=order).matching == 2
    for only in get_args(phalanx.QueueFilter):
        assert admin.queue_stats(only=only).totals.queues == 2
    try:
        admin.queue_stats(order="size")  # type: ignore[arg-type]
        raise AssertionError("an unknown order was taken")
    except ValueError:
        pass
    orders, idle = admin.queue_stats_of("orders.eu"), admin.queue_stats_of("idle")
    assert (orders.condition, orders.fullness, orders.trend[-1]) == (phalanx.QueueCondition.NEARLY_FULL, 0.8, 4)
    assert orders.sent_per_second > 0 and orders.oldest_age and idle.oldest_age is None
    assert admin.queue_history("orders.eu").samples[-1].waiting == admin.cluster_history().samples[-1].waiting == 4
    assert admin.list_namespaces() == ["default"]


def books(client: phalanx.Client) -> None:
    client.admin.purge_queue("orders.eu")
    client.send("orders.eu", "e")
    orders = client.admin.books("orders.eu")
    assert (orders.accepted, orders.here, orders.discarded, orders.count("purged")) == (5, 1, 4, 4), orders
    page = client.admin.list_books(discarded_within=3600)
    assert ([one.name for one in page.books], page.totals.unread) == (["orders.eu"], 4), page


async def other_namespace(addresses: list[str]) -> None:
    async with aio.Client(addresses, namespace="shop") as client:
        await client.admin.create_queue("bills")
        assert [queue.name for queue in (await client.admin.queue_stats()).queues] == ["bills"]
        assert (await client.admin.cluster_history()).samples[-1].waiting == 0
        assert await client.admin.list_namespaces() == ["default", "shop"]


def main() -> None:
    with Cluster(sys.argv[1]) as cluster:
        with phalanx.Client(cluster.addresses) as client:
            pages(client)
            books(client)
        asyncio.run(other_namespace(cluster.addresses))
    print("pages, histories and namespaces: ok")


if __name__ == "__main__":
    main()
