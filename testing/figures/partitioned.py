"""What a message of a partitioned queue costs, and how evenly its parts and nodes share the work."""

import json
import subprocess
import time
from collections.abc import Iterator

from phalanx_harness import Cluster, cpu_seconds, wait_until
from programs import Setup, started
from samples import Sample

#: Parts, 0 for an ordinary queue, and the clients' window. Parts that share a window get smaller batches.
CASES = [(0, 256), (1, 256), (2, 512), (4, 1024), (8, 2048), (8, 256)]
SHARDS = 8
SECONDS = 4
#: `phalanx bench` sends for this long before it counts.
WARM_UP_S = 1
TABLE = "Partitioned queue, W2"


def measure(setup: Setup) -> Iterator[Sample]:
    with Cluster(setup.phalanx, shards=SHARDS, wal="") as nodes:
        nodes.wait_preallocated()
        for count, window in CASES:
            row = f"parts: {count}" if count else "ordinary"
            for column, value in _run(nodes, count, window, max(3, setup.scaled(SECONDS))).items():
                yield Sample(TABLE, f"{row}, window {window}", column, value)


def _run(nodes: Cluster, count: int, window: int, seconds: int) -> dict[str, float]:
    command = [nodes.binary, "bench", "w2", "--seconds", seconds, "--window", window, "-o", "json"]
    command += ["--parts", count] if count else []
    before = [cpu_seconds([pid]) for pid in nodes.pids()]
    with started(*command, env=nodes.environment(), stdout=subprocess.PIPE) as bench:
        wait_until("the queue is there", lambda: nodes.ask("queue", "list"))
        name = nodes.ask("queue", "list")[0]["name"]
        # The queue is deleted when the run ends.
        time.sleep(seconds - 1.5)
        info = nodes.ask("queue", "info", name)
        (result,) = json.loads(bench.communicate()[0])
        assert bench.returncode == 0, result
    used = [cpu_seconds([pid]) - earlier for pid, earlier in zip(nodes.pids(), before)]
    sent = [part["sent_total"] for part in info.get("parts", [info])]
    return {
        "Sent/s": result["sent_per_second"],
        "Consumed/s": result["consumed_per_second"],
        "CPU s per million": 1e6 * sum(used) / (result["sent_per_second"] * (seconds + WARM_UP_S)),
        "Busiest part, % of messages": 100 * max(sent) / sum(sent),
        "Busiest node, % of CPU": 100 * max(used) / sum(used),
    }
