"""What idle shards cost three nodes, and how soon they have leaders again when a node is lost."""

import contextlib
import os
import re
import signal
import subprocess
import time
from collections.abc import Iterator
from datetime import datetime

from footprint import idle_percent
from phalanx_harness import Cluster, memory_mib
from programs import Setup, started
from samples import Sample

SHARDS = [8, 256]
STATES = {"asleep": "", "awake": "idle_shards_sleep = false"}
TRIALS = 5
#: Shards and queues that are added in one step.
GROWTH = 16
CONSUMERS = 8
#: Replicas compare their digests once, 10 s after their last entry, and only then stay asleep.
QUIET_S = 20
#: Measurements whose mean is taken, since some timers are longer than one of them.
WINDOWS = 3
FALL_ASLEEP_S = 3
FAILOVER_S_MAX = 3
#: The lines that a leader logs when it begins and ends, with their time and group.
LEADS = re.compile(r"(\d{4}-[\d-]+T[\d:.]+Z).*\bleads( no more)?\W+group_id\W+(\d+)")
#: A frozen process neither answers nor refuses, like one that is cut off.
LOSSES = {"Led after a kill, s": signal.SIGKILL, "Led after a freeze, s": signal.SIGSTOP}


def measure(shards: int, setup: Setup) -> Iterator[Sample]:
    """There are as many queues as shards, and some have a waiting consumer."""
    count = min(setup.scaled(shards), max(SHARDS))
    for state, config in STATES.items():
        with Cluster(setup.phalanx, shards=min(count, GROWTH), cluster_config=config) as nodes:
            _grow(nodes, count)
            row = f"{count} shards, {state}"
            # The next pass is then ten minutes away. In a window of seconds, it would count far too much.
            nodes.ask("cluster", "scrub", "--start", "--wait")
            yield Sample("Idle cluster", row, "% of a core", _percent_with_consumers(setup, nodes, count))
            yield Sample("Idle cluster", row, "MiB", sum(map(memory_mib, nodes.pids())))
            for _ in range(setup.scaled(TRIALS)):
                for column, how in LOSSES.items():
                    yield Sample("Idle cluster", row, column, _failover_s(nodes, how))


def _grow(nodes: Cluster, count: int) -> None:
    file = nodes.directory / "queues.toml"
    for first in range(0, count, GROWTH):
        total = min(first + GROWTH, count)
        if first > 0:
            nodes.ask("cluster", "add-shards", f"--total={total}")
        file.write_text("".join(f"[[queue]]\nname = 'q{number}'\n" for number in range(first, total)))
        nodes.ask("apply", "--file", file)


def _percent_with_consumers(setup: Setup, nodes: Cluster, queues: int) -> float:
    with contextlib.ExitStack() as consumers:
        for number in range(min(CONSUMERS, queues)):
            command = [nodes.binary, "consume", f"q{number}"]
            consumers.enter_context(started(*command, env=nodes.environment(), stderr=subprocess.DEVNULL))
        time.sleep(setup.scaled(QUIET_S))
        return sum(idle_percent(setup, nodes.pids()) for _ in range(WINDOWS)) / WINDOWS


def _failover_s(nodes: Cluster, how: signal.Signals) -> float:
    """The time from the loss of a node until the last of its groups has a new leader.

    It is read from the logs, because a question would wake the shards.
    """
    lost = nodes.leader("q0")
    time.sleep(FALL_ASLEEP_S)
    sizes = {node: nodes.log(node).stat().st_size for node in nodes.nodes if node != lost}
    start = time.time()
    os.kill(nodes.pid(lost), how)
    time.sleep(FAILOVER_S_MAX)
    text = "".join(nodes.log(node).read_bytes()[size:].decode() for node, size in sizes.items())
    with nodes.killed(lost):
        assert all(row["leader_node"] in sizes for row in nodes.ask("cluster", "status")["groups"])
    # After a few seconds the balancer hands leaderships over between the survivors, which is no fail-over.
    first_lines: dict[str, tuple[str, str]] = {}
    for stamp, no_more, group in sorted(LEADS.findall(text)):
        first_lines.setdefault(group, (stamp, no_more))
    stamps = [stamp for stamp, no_more in first_lines.values() if not no_more]
    return datetime.fromisoformat(max(stamps)).timestamp() - start
