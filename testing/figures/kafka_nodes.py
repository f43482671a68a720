"""Three nodes that serve Kafka's protocol, and what they use of the machine."""

import contextlib
import os
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import psutil
from phalanx_harness import NODES, Cluster, cpu_seconds, free_ports, install
from programs import output, started

#: The default of `cluster.shards`.
SHARDS = 8
#: By default, both systems let a new group wait for 3 s.
GATEWAY = "initial_rebalance_delay_ms = 0"
BROKER = """
process.roles=broker,controller
node.id={node}
listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller_port}
controller.listener.names=CONTROLLER
controller.quorum.voters={voters}
log.dirs={directory}/node-{node}
group.initial.rebalance.delay.ms=0
log.retention.check.interval.ms=5000
# The files of one turn must be gone before the next.
log.segment.delete.delay.ms=1000
log.initial.task.delay.ms=1000
"""
#: As Kafka's start scripts set them.
JVM_OPTIONS = [
    "-Xms1g",
    "-Xmx1g",
    "-XX:+UseG1GC",
    "-XX:MaxGCPauseMillis=20",
    "-XX:InitiatingHeapOccupancyPercent=35",
    "-XX:+ExplicitGCInvokesConcurrent",
]
#: Nodes are quiet once they have written fewer than `QUIET_BYTES` in `QUIET_S` seconds.
QUIET_BYTES = 2 << 20
QUIET_S = 2
QUIET_CHECKS_MAX = 30
BLOCK_BYTES = 512


class ApacheKafka:
    """Each node is a broker and a controller. The members have the names of those of `Cluster`."""

    def __init__(self, stack: contextlib.ExitStack) -> None:
        self.directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        self._running = stack.enter_context(contextlib.ExitStack())
        self._jars = f"{install.original('kafka')}/*"
        self._processes: dict[int, subprocess.Popen[str]] = {}
        free = iter(free_ports(2 * len(NODES)))
        self.gateway_ports = dict(zip(NODES, free))
        controller_ports = dict(zip(NODES, free))
        for node in NODES:
            settings = BROKER.format(
                node=node,
                port=self.gateway_ports[node],
                controller_port=controller_ports[node],
                voters=",".join(f"{voter}@127.0.0.1:{port}" for voter, port in controller_ports.items()),
                directory=self.directory,
            )
            self._config(node).write_text(settings)
            tool = ["java", "-XX:TieredStopAtLevel=1", "-cp", self._jars, "kafka.tools.StorageTool"]
            output(*tool, "format", "--cluster-id=phalanx-original-kafkA", "--config", self._config(node))
        for node in NODES:
            self.restart(node)

    def restart(self, node: int) -> None:
        command = ["java", *JVM_OPTIONS, "-cp", self._jars, "kafka.Kafka", self._config(node)]
        self._processes[node] = self._running.enter_context(started(*command, cwd=self.directory))
        # An orderly stop of the last node would wait for a quorum.
        self._running.callback(self._processes[node].kill)

    def kill(self, node: int) -> None:
        self._processes[node].kill()
        self._processes[node].wait()

    def pids(self) -> list[int]:
        return [process.pid for process in self._processes.values()]

    def _config(self, node: int) -> Path:
        return self.directory / f"{node}.properties"


class System(NamedTuple):
    """A row of the tables. Kafka's two rows share their nodes, and differ in the settings of their topics."""

    name: str
    nodes: Cluster | ApacheKafka
    topic_settings: tuple[str, ...] = ()

    @property
    def servers(self) -> str:
        return ",".join(f"127.0.0.1:{port}" for port in self.nodes.gateway_ports.values())

    def cpu_s(self) -> float:
        return cpu_seconds(self.nodes.pids())

    def written_bytes(self) -> int:
        """Linux counts a page when it becomes dirty, so this includes what is not synced yet."""
        return sum(psutil.Process(pid).io_counters().write_bytes for pid in self.nodes.pids())

    def disk_bytes(self) -> int:
        """An adopted segment has a name in the log and one in the value log, and counts once."""
        blocks_by_inode: dict[int, int] = {}
        for path in self.files():
            with contextlib.suppress(FileNotFoundError):
                status = path.stat()
                blocks_by_inode[status.st_ino] = status.st_blocks
        return BLOCK_BYTES * sum(blocks_by_inode.values())

    def wait_quiet(self) -> None:
        """Waits for the writes that follow a load, such as checkpoints."""
        for _ in range(QUIET_CHECKS_MAX):
            before = self.written_bytes()
            time.sleep(QUIET_S)
            if self.written_bytes() - before < QUIET_BYTES:
                return
        raise AssertionError(f"{self.name} keeps writing without a load")

    def files(self) -> Iterator[Path]:
        for folder, _, names in os.walk(self.nodes.directory):
            yield from filter(Path.is_file, (Path(folder, name) for name in names))


def evict(files: list[Path]) -> None:
    """Drops files from the page cache."""
    for path in files:
        with contextlib.suppress(FileNotFoundError), open(path, "rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def phalanx(name: str, binary: Path, stack: contextlib.ExitStack) -> System:
    limits = "[limits]\nthrottle_replays = true" if os.environ.get("THROTTLE_REPLAYS") == "1" else ""
    cluster = Cluster(binary, shards=SHARDS, wal=limits, gateway="kafka", gateway_config=GATEWAY)
    nodes = stack.enter_context(cluster)
    nodes.wait_preallocated()
    return System(name, nodes)
