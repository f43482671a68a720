#!/usr/bin/env python3
"""Tests searching and replacing messages against three real nodes: `search.py BINARY`."""

from __future__ import annotations

import asyncio
import sys
import time

import phalanx
from phalanx import Message, Selection
from phalanx_harness import Cluster

TIMEOUT_S = 60.0


def search(client: phalanx.Client) -> None:
    admin = client.admin
    admin.create_queue("jobs")
    for message in [Message("one anvil", group="z"), Message("a rope", group="a"), Message("two anvils", delay=3600.0)]:
        client.send("jobs", message)
    anvils = Selection(body_contains=b"anvil")
    page = admin.peek("jobs", anvils, newest_first=True, max_messages=1, body_bytes_max=3)
    assert [(one.message.body, one.body_len, one.state) for one in page.messages] == [(b"two", 10, "delayed")]
    assert (page.next_sequence, page.looked_at) == (1, 2)
    assert admin.peek("jobs", body_bytes_max=0).messages[0].message.body == b""
    assert [(group.key, group.first_sequence) for group in admin.oldest_groups("jobs")] == [(b"z", 1), (b"a", 2)]
    assert admin.run_on_selection("jobs", "delete", Selection(body_contains=b"anvil", state="ready")).done == 1
    assert [one.sequence for one in admin.peek("jobs").messages] == [2, 3]


async def replace(addresses: list[str]) -> None:
    async with phalanx.aio.Client(addresses) as client:
        await client.admin.create_queue("fixed")
        await client.admin.replace_message("jobs", 3, "fixed", "three anvils")
        try:
            await client.admin.replace_message("jobs", 3, "fixed", "three anvils")
            raise AssertionError("a message was replaced twice")
        except phalanx.Invalid:
            pass


def who_consumes(client: phalanx.Client) -> None:
    with client.consumer("fixed", name="smith") as consumer:
        delivery = consumer.next(TIMEOUT_S)
        assert delivery is not None and delivery.body == b"three anvils"
        delivery.ack()
        listed = client.admin.queue_info("fixed").consumers[0]
        assert listed.address and listed.since is not None
    deadline = time.monotonic() + TIMEOUT_S
    while (last := client.admin.queue_info("fixed").last_consumer) is None:
        assert time.monotonic() < deadline, "it never became the last consumer"
    assert (last.name, last.acked_total) == ("smith", 1)


def main() -> None:
    with Cluster(sys.argv[1]) as cluster:
        with phalanx.Client(cluster.addresses) as client:
            search(client)
            asyncio.run(replace(cluster.addresses))
            who_consumes(client)
    print("peeks, oldest groups, replaced messages and consumers: ok")


if __name__ == "__main__":
    main()
