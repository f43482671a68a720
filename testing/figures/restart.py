"""How long a restart with a backlog takes, until a send is confirmed: with an older binary, and after an upgrade.

By itself: testing/harness/run testing/figures/restart.py --before OLD --phalanx NEW
"""

import argparse
import os
import shutil
import signal
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from phalanx_harness import Cluster, wait_until
from programs import Setup, output
from samples import Sample, tables

SHARDS = 8
QUEUE = "backlog"
#: The backlog grows by a file with bodies of this size in all, which is sent again and again.
FILE_BYTES = 128_000_000
#: Time limit for a start, a file and the indexing, seconds.
STEP_S = 1_200
#: A node counts as indexed when a start would read no more of its rows than this, or a thousandth of them.
UNINDEXED_BYTES_MAX = 16 * 1024 * 1024
DISK_BYTES_MAX = 15 * 2**30
#: What a node stores beside the bodies: for each message, and for its log and reserves.
MESSAGE_OVERHEAD_BYTES = 46
NODE_BYTES = 700_000_000


class Backlog(NamedTuple):
    messages: int
    body_bytes: int = 256
    nodes: int = 1
    #: Further options of `phalanx queue create`.
    settings: tuple[str, ...] = ()

    def disk_bytes(self) -> int:
        return self.nodes * (self.messages * (self.body_bytes + MESSAGE_OVERHEAD_BYTES) + NODE_BYTES)


def measure(setup: Setup) -> Iterator[Sample]:
    return compare(None, setup.phalanx, Backlog(setup.scaled(3_000_000)), rounds=3)


def compare(before: Path | None, after: Path, backlog: Backlog, rounds: int) -> Iterator[Sample]:
    table = f"Restart of {backlog.nodes} with {backlog.messages:,} messages of {backlog.body_bytes} bytes"
    numbers = tuple(range(1, backlog.nodes + 1))
    with Cluster(before or after, nodes=numbers, shards=SHARDS, wal="") as nodes:
        yield Sample(table, "sending them", "Seconds", _fill(nodes, backlog))
        if before:
            yield Sample(table, "older binary", "Seconds", _restart_s(nodes))
            nodes.binary = after.resolve()
            yield Sample(table, "upgrade, without indexes", "Seconds", _restart_s(nodes))
            nodes.ask("cluster", "upgrade")
        yield Sample(table, "until pages have indexes", "Seconds", _indexing_s(nodes, backlog))
        # sled replays what it has written since its last start, so the first restart may take longer.
        for number in range(rounds):
            yield Sample(table, "again" if number else "with indexes", "Seconds", _restart_s(nodes))
        waiting = int(nodes.ask("queue", "info", QUEUE)["ready"])
        assert waiting == backlog.messages + rounds + (2 if before else 0), f"{waiting} messages wait"
        assert len(_command(nodes, "consume", QUEUE, "--count=1")) >= backlog.body_bytes


def _fill(nodes: Cluster, backlog: Backlog) -> float:
    nodes.ask("queue", "create", QUEUE, "--length-max=1000000000", "--bytes-max=64GiB", *backlog.settings)
    file = nodes.directory / "bodies"
    size = backlog.body_bytes
    count = min(backlog.messages, FILE_BYTES // size)
    with open(file, "w") as bodies:
        bodies.writelines(os.urandom(size // 2 + 1).hex()[:size] + "\n" for _ in range(count))
    start = time.monotonic()
    for left in range(backlog.messages, 0, -count):
        os.truncate(file, min(left, count) * (size + 1))
        _command(nodes, "send", QUEUE, "--lines", "--file", file)
    file.unlink()
    return time.monotonic() - start


def _indexing_s(nodes: Cluster, backlog: Backlog) -> float:
    bytes_max = max(UNINDEXED_BYTES_MAX, backlog.messages * backlog.body_bytes // 1_000)

    def is_indexed() -> bool:
        return all(nodes.metric(node, "phalanx_checkpoint_unindexed_bytes") <= bytes_max for node in nodes.nodes)

    start = time.monotonic()
    wait_until("pages have indexes", is_indexed, STEP_S)
    return time.monotonic() - start


def _restart_s(nodes: Cluster) -> float:
    """Kills all nodes. Returns the time from their start until all are ready and a send is confirmed."""
    for node in nodes.nodes:
        nodes.kill(node)
    # Nodes write past the page cache, so only an earlier restart of this run would have put their files there.
    for path in filter(Path.is_file, nodes.directory.rglob("*")):
        with open(path, "rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    start = time.monotonic()
    for node in nodes.nodes:
        nodes.start(node)
    nodes.wait_ready(STEP_S)
    nodes.ask("send", QUEUE, "after the restart")
    return time.monotonic() - start


def _command(nodes: Cluster, *words: object) -> str:
    return output(nodes.binary, f"--timeout={STEP_S}", *words, env=nodes.environment())


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--phalanx", type=Path, required=True, help="the binary to measure")
    parser.add_argument("--before", type=Path, help="an older binary, which fills the queue and restarts first")
    parser.add_argument("--messages", type=int, default=3_000_000, help="default: 3000000")
    parser.add_argument("--body-bytes", type=int, default=256, help="default: 256")
    parser.add_argument("--nodes", type=int, choices=[1, 3], default=1, help="default: 1")
    parser.add_argument("--rounds", type=int, default=3, help="restarts with indexes; default: 3")
    parser.add_argument("--setting", action="append", default=[], help="of the queue, such as ttl=1d")
    options = parser.parse_args()
    if min(options.messages, options.body_bytes, options.rounds) < 1:
        parser.error("--messages, --body-bytes and --rounds must be above 0")
    settings = tuple(f"--{setting}" for setting in options.setting)
    backlog = Backlog(options.messages, options.body_bytes, options.nodes, settings)
    room = min(DISK_BYTES_MAX, shutil.disk_usage(tempfile.gettempdir()).free)
    if backlog.disk_bytes() > room:
        parser.error(f"that needs {backlog.disk_bytes() / 2**30:.1f} GiB of disk, and may take {room / 2**30:.1f}")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    samples = []
    for sample in compare(options.before, options.phalanx, backlog, options.rounds):
        print(f"{sample.row}: {sample.value:.2f} s", file=sys.stderr)
        samples.append(sample)
    print(tables(samples))


if __name__ == "__main__":
    main()
