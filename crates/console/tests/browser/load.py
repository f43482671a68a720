#!/usr/bin/env python3
"""What the console costs with many queues: `load.py BINARY [QUEUES]`. It measures, and judges nothing."""

import statistics
import sys
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import phalanx
from phalanx_harness import NODES, Cluster, cpu_seconds, wait_until
from shop import chromium

ORDERS = ["name", "state", "waiting", "oldest", "in-flight", "parked", "sent", "acked", "consumers", "full"]
#: The ten pages that are open.
OPEN_PAGES = ["overview"] * 4 + ["queues?order=waiting", "queues?order=state", "queues", "cluster"]
OPEN_PAGES += ["queue?name=billing.region-00000", "queue?name=billing.region-00007"]
#: A node keeps what it has read of its queues for 2 s, and a page refreshes itself every 3 s.
COLD_S, REFRESH_S = 2.6, 3.0
#: Whole rounds of the nodes' sampling, which has a period of 30 s.
CPU_S = 60
FIRST_PAINT = "performance.getEntriesByName('first-contentful-paint')[0]?.startTime"


def fetch(url):
    started = time.monotonic()
    with urllib.request.urlopen(url) as answer:
        size = len(answer.read())
    return (time.monotonic() - started) * 1000, size


def cpu_shares(cluster, work):
    """Percent of a core that each node takes while `work` runs."""

    def seconds():
        return [cpu_seconds([pid]) for pid in cluster.pids()]

    before, started = seconds(), time.monotonic()
    work()
    return [(end - start) / (time.monotonic() - started) * 100 for start, end in zip(before, seconds())]


def keep_pages_open(base):
    started = time.monotonic()
    for turn in range(int(CPU_S / REFRESH_S) * len(OPEN_PAGES)):
        time.sleep(max(0, started + turn * REFRESH_S / len(OPEN_PAGES) - time.monotonic()))
        fetch(base + OPEN_PAGES[turn % len(OPEN_PAGES)])


def main(binary, queue_count):
    with Cluster(binary, shards=8, console="load") as cluster:
        with phalanx.Client(cluster.addresses) as client, ThreadPoolExecutor(64) as pool:

            def fill(number):
                name = f"billing.region-{number:05}"
                client.admin.create_queue(name)
                for _ in range(1 + number % 2):
                    client.send(name, "x" * 1000)

            list(pool.map(fill, range(queue_count)))
        base = f"http://127.0.0.1:{cluster.console_ports[NODES[0]]}/"
        idle = cpu_shares(cluster, lambda: time.sleep(CPU_S))
        busy = cpu_shares(cluster, lambda: keep_pages_open(base))
        for label, shares in [("no page open", idle), ("ten pages open on node 1", busy)]:
            print(f"percent of a core, {label}:", ", ".join(f"{share:.1f}" for share in shares))
        times = []
        for order in ORDERS:
            time.sleep(COLD_S)
            times.append(fetch(f"{base}queues?order={order}")[0])
        print(f"{queue_count} queues in ten orders, nothing kept: median {statistics.median(times):.0f} ms,", end=" ")
        print(f"slowest {max(times):.0f} ms")
        for page in dict.fromkeys([*OPEN_PAGES, "messages?name=billing.region-00001&open=1", "console.css"]):
            print(f"{fetch(base + page)[1] / 1024:5.1f} KiB  {page}")
        with chromium() as browser:
            page, paints = browser.new_page(), []
            for _ in range(5):
                time.sleep(COLD_S)
                page.goto(f"{base}queues?order=waiting")
                paints.append(wait_until("the page is painted", lambda: page.evaluate(FIRST_PAINT)))
            print(f"first paint of 100 queues: median {statistics.median(paints):.0f} ms")


if __name__ == "__main__":
    main(Path(sys.argv[1]).resolve(), int(sys.argv[2]) if len(sys.argv) > 2 else 10_000)
