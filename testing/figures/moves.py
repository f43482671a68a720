"""How long clients wait when their queue moves to another shard, and when the balancer moves one."""

import itertools
import subprocess
import threading
import time
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor

from phalanx_harness import Cluster
from programs import Setup, output, started
from samples import Sample

BODY_BYTES = 256
#: A backlog grows by a file of so many numbered messages, which is sent again and again.
FILE_MESSAGES = 250_000
#: How often the file has been sent at each move.
BACKLOG_FILES = [1, 8]
#: What the producer sends with one command.
BATCH = ("0" * BODY_BYTES + "\n") * 500
#: Clients run this long before and after a move.
MARGIN_S = 1
BALANCE_S_MAX = 150


def pause(setup: Setup) -> Iterator[Sample]:
    count = setup.scaled(FILE_MESSAGES)
    with Cluster(setup.phalanx, shards=2, wal="") as nodes:
        file = nodes.directory / "bodies"
        file.write_text("".join(f"{number:0{BODY_BYTES}}\n" for number in range(count)))
        for files in BACKLOG_FILES:
            queue = f"q{files}"
            nodes.ask("queue", "create", queue, "--length-max=100000000", "--bytes-max=64GiB")
            for _ in range(files):
                output(nodes.binary, "send", queue, "--lines", "--file", file, env=nodes.environment())
            backlog = (number % count for number in range(files * count))
            for column, seconds in _move_under_load(nodes, queue, backlog).items():
                yield Sample("Moving a queue", f"{files * count:,} messages", column, seconds)
            nodes.ask("queue", "delete", queue, "--yes")


def balance(setup: Setup) -> Iterator[Sample]:
    with Cluster(setup.phalanx, shards=2) as nodes:
        for queue in ["first", "idle", "second"]:
            nodes.ask("queue", "create", queue)
        assert _shard(nodes, "first") == _shard(nodes, "second")
        start = time.monotonic()
        while _shard(nodes, "first") == _shard(nodes, "second"):
            assert time.monotonic() - start < BALANCE_S_MAX, "the balancer has moved nothing"
            for queue in ["first", "second"]:
                nodes.ask("send", queue, "--lines", stdin=BATCH)
            time.sleep(1)
        yield Sample("Balancer", "two busy queues on one shard", "Apart after, s", time.monotonic() - start)


def _shard(nodes: Cluster, queue: str) -> int:
    return int(nodes.ask("queue", "info", queue)["shard"])


def _move_under_load(nodes: Cluster, queue: str, backlog: Iterable[int]) -> dict[str, float]:
    done = threading.Event()
    consume = [nodes.binary, "consume", queue, "--output=raw"]
    target = 3 - _shard(nodes, queue)
    with (
        ThreadPoolExecutor() as threads,
        started(*consume, env=nodes.environment(), stdout=subprocess.PIPE) as consumer,
    ):
        assert consumer.stdout
        sends = threads.submit(_longest_gap_s, _sends(nodes, queue), done)
        deliveries = threads.submit(_longest_gap_s, _deliveries(consumer.stdout, backlog), done)
        try:
            time.sleep(MARGIN_S)
            start = time.monotonic()
            output(nodes.binary, "cluster", "move-queue", queue, target, env=nodes.environment())
            move_s = time.monotonic() - start
            time.sleep(MARGIN_S)
        finally:
            done.set()
        gaps = {"Longest send, s": sends.result(), "Longest wait for a delivery, s": deliveries.result()}
        consumer.stdout.close()
    return {"Move, s": move_s, **gaps}


def _sends(nodes: Cluster, queue: str) -> Iterator[None]:
    """Each includes the start of a process."""
    while True:
        nodes.ask("send", queue, "--lines", stdin=BATCH)
        yield


def _deliveries(lines: Iterable[str], backlog: Iterable[int]) -> Iterator[None]:
    for line, expected in zip(lines, itertools.chain(backlog, itertools.repeat(0)), strict=False):
        assert int(line) == expected, f"message {int(line)} came in the place of {expected}"
        yield
    raise AssertionError("the consumer has ended")


def _longest_gap_s(events: Iterator[None], done: threading.Event) -> float:
    longest_s = 0.0
    next(events)
    while not done.is_set():
        start = time.monotonic()
        next(events)
        longest_s = max(longest_s, time.monotonic() - start)
    return longest_s
