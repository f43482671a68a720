"""A large shard gets a new replica under steady writes: `large_copy.py PHALANX [MEGABYTES [MIB_PER_SECOND]]`.

Prints how long the copy takes, and the latency of sends with and without it. The defaults are 5,000 MB and
8 MiB/s. It needs disk for three times the shard, and is no part of .ci/run. The cluster has one shard, so that
the measured sends go through the one that is copied; all other settings are the defaults, unless variables
PHALANX_* set them.
"""

import json
import os
import shutil
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Mapping

from phalanx_harness import Cluster, wait_until

MIB = 1024 * 1024
LINE = b"x" * 4095 + b"\n"
COPY_BYTES_PER_SECOND = int(os.environ.get("PHALANX_LIMITS_COPY_BYTES_PER_SECOND", 64 * MIB)) or 64 * MIB
# A copy that takes this many times as long as the rate allows is taken never to end.
PATIENCE_FACTOR = 5
START_SECONDS = 60
COMMAND_SECONDS = 20


class CopyCluster(Cluster):
    """Three nodes with the default log. Two of them join, so that one can be replaced."""

    def __init__(self, phalanx: str) -> None:
        super().__init__(phalanx, founders=(1,), shards=1, wal="")

    def start(self, node: int, variables: Mapping[str, str] | None = None) -> None:
        # The harness would drop the caller's settings.
        super().start(node, {**os.environ, "PHALANX_CONSOLE_LISTEN": "off", **(variables or {})})

    def command(self, words: str) -> list[str]:
        return [str(self.binary), "--servers", ",".join(self.addresses[:2]), "--output", "json", *words.split()]

    def attempt(self, words: str) -> str:
        """The output of a command; empty if it fails or still waits."""
        try:
            ran = subprocess.run(self.command(words), capture_output=True, text=True, timeout=COMMAND_SECONDS)
        except subprocess.TimeoutExpired:
            return ""
        return (ran.stdout or "done") if ran.returncode == 0 else ""

    def is_settled(self) -> bool:
        """Whether three nodes are there, and all replicas vote."""
        return '"node":3,' in self.attempt("cluster status") and bool(self.attempt("cluster status --wait"))

    def send(self, bytes_per_second: float, goes_on: Callable[[int], bool]) -> None:
        """Sends messages of 4 KiB for as long as `goes_on` says so of the bytes sent."""
        command = self.command("--timeout 120 send backlog --lines")
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, bufsize=0) as sender:
            assert sender.stdin
            begun = time.monotonic()
            sent = 0
            while goes_on(sent):
                sent += sender.stdin.write(LINE * 16)
                time.sleep(max(0.0, begun + sent / bytes_per_second - time.monotonic()))
        if sender.returncode != 0:
            raise SystemExit("sends failed")

    def measure(self, what: str, seconds: int) -> None:
        command = self.command(f"bench w1 --seconds {seconds}")
        (figures,) = json.loads(subprocess.check_output(command, stderr=subprocess.DEVNULL))
        latencies = "p50 {send_ms_p50:.2f} ms, p99 {send_ms_p99:.2f} ms, max {send_ms_max:.0f} ms, {failed} failed"
        print(f"sends {what}, over {seconds} s: {latencies.format(**figures)}", flush=True)


def copy_under_load(cluster: CopyCluster, shard_bytes: int) -> None:
    least_seconds = max(3, shard_bytes // COPY_BYTES_PER_SECOND)
    cluster.measure("with two replicas", min(least_seconds, 15))
    measuring = threading.Thread(target=cluster.measure, args=("during the copy", least_seconds))
    begun = time.monotonic()
    cluster.start(3)
    measuring.start()
    try:
        wait_until("the new replica votes", cluster.is_settled, START_SECONDS + PATIENCE_FACTOR * least_seconds)
        seconds = time.monotonic() - begun
    finally:
        measuring.join()
        for node in cluster.nodes:
            for line in cluster.log(node).read_text().splitlines():
                if "the rows of a copy were sent" in line or "caught up by a snapshot" in line:
                    print(f"node {node}: {line}")
    limit_seconds = shard_bytes / COPY_BYTES_PER_SECOND
    print(f"the new replica votes after {seconds:.1f} s (the fill at the rate limit: {limit_seconds:.1f} s)")
    cluster.measure("with three replicas", min(least_seconds, 15))


def run(cluster: CopyCluster, shard_bytes: int, write_bytes_per_second: float) -> None:
    for node in (2, 3):
        cluster.start(node)
    wait_until("the cluster starts", cluster.is_settled, START_SECONDS)
    wait_until("the queue is created", lambda: cluster.attempt("queue create backlog"), START_SECONDS)
    cluster.kill(3)
    shutil.rmtree(cluster.data(3))
    wait_until("node 3 may come back", lambda: cluster.attempt("cluster replace 3"), START_SECONDS)
    cluster.send(float("inf"), lambda sent: sent < shard_bytes)
    print(f"the shard has {shard_bytes / 1e6:.0f} MB, and gets {write_bytes_per_second / MIB:g} MiB/s", flush=True)
    is_over = threading.Event()
    writer = threading.Thread(target=cluster.send, args=(write_bytes_per_second, lambda _: not is_over.is_set()))
    writer.start()
    try:
        copy_under_load(cluster, shard_bytes)
        if not writer.is_alive():
            raise SystemExit("the steady writes have failed")
    finally:
        is_over.set()
        writer.join()


def main() -> None:
    if len(sys.argv) not in (2, 3, 4):
        raise SystemExit(__doc__)
    megabytes = float(sys.argv[2]) if len(sys.argv) > 2 else 5_000
    mib_per_second = float(sys.argv[3]) if len(sys.argv) > 3 else 8
    with CopyCluster(sys.argv[1]) as cluster:
        run(cluster, int(megabytes * 1e6), mib_per_second * MIB)


main()
