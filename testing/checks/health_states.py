"""Puts three real nodes into ten states, and prints what each place that reports health says of each.

Exits 1 if a place says something else than docs/operating/health.md, and 2 when it cannot run. It needs root,
Prometheus and libfaketime, and takes about six minutes. It works in network and mount namespaces of its
own, and freezes and fills only a file system that it has made in a file.
"""

from __future__ import annotations

import argparse
import glob
import html
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any, NamedTuple

from phalanx_harness import NODES, TIMEOUT_S, wait_until
from phalanx_harness.isolated import IsolatedCluster, enter_own_namespaces
from phalanx_harness.watched import RULES

# The node that is struck. Its data is on the file system that this program makes.
VICTIM = 3
GROUPS = (0, 1, 2)
DISK_BYTES = 512 << 20
# More than the log holds, and enough for a copy to last half a minute.
BACKLOG_MIB = 30
PROMETHEUS = "127.0.0.1:9090"
CONSOLE = "127.0.0.1:7720"
# These depend on the load of the machine, not on the state.
LOAD_ALERTS = {"SlowDisk", "SlowCommits", "Overloaded", "NothingConsumed", "LogOverBudget"}
#: A log that the backlog outgrows, and copies that are slow enough to be seen. The console is a process apart.
SECTIONS = """[wal]
segment_bytes = 4194304
budget_bytes = 20971520
[limits]
request_bytes = 1572864
copy_bytes_per_second = 1048576
[console]
listen = "off"
"""


class Row(NamedTuple):
    """What each place says. In what is expected, these are regular expressions."""

    sends: str
    check: str
    status: str
    top: str
    console: str
    readyz: str
    metrics: str
    alerts: str


def run(line: str) -> None:
    subprocess.run(line.split(), check=True, stdout=subprocess.DEVNULL)


def get(url: str, opener: Any = urllib.request.build_opener(), seconds: float = 3) -> tuple[int, str]:
    """Status and body; the status is 0 without an answer."""
    try:
        with opener.open(url, timeout=seconds) as answer:
            return answer.status, answer.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()
    except OSError:
        return 0, ""


class Cluster(IsolatedCluster):
    """Three nodes with a Prometheus and a console. `stack` ends these two, and unmounts the victim's disk."""

    def __init__(self, arguments: argparse.Namespace, work: Path, stack: ExitStack) -> None:
        super().__init__(arguments.phalanx, shards=len(GROUPS) - 1, wal=SECTIONS)
        self.arguments, self.work, self.stack = arguments, work, stack
        self.disk = work / "disk"
        self.browser = urllib.request.build_opener(urllib.request.HTTPCookieProcessor())

    def set_up(self) -> None:
        self.make_disk()
        self.stack.enter_context(self)
        wait_until("the cluster is ready", self.is_well)
        for queue in ("probe", "backlog"):
            self.ask("queue", "create", queue)
        self.start_watchers()

    def data(self, node: int) -> Path:
        return self.disk / "data" if node == VICTIM else super().data(node)

    def log(self, node: int) -> Path:
        return self.work / f"node-{node}.log"

    def admin_address(self, node: int) -> str:
        return f"{self.host(node)}:{self.admin_ports[node]}"

    def _program(self, node: int) -> list[str]:
        *prefix, binary = super()._program(node)
        return [*prefix, self.arguments.nodes[node - 1] if self.arguments.nodes else binary]

    def make_disk(self) -> None:
        image = self.work / "disk.img"
        with open(image, "wb") as file:
            file.truncate(DISK_BYTES)
        self.disk.mkdir()
        run(f"mkfs.ext4 -q -m 0 {image}")
        run(f"mount -o loop {image} {self.disk}")
        self.stack.callback(run, f"umount --lazy {self.disk}")

    def own_disk(self) -> Path:
        """The file system that may be frozen and filled."""
        if not os.path.ismount(self.disk):
            raise SystemExit(f"{self.disk} is not the file system that was made for it")
        return self.disk

    def spawn(self, name: str, command: list[str], **more: Any) -> subprocess.Popen[bytes]:
        with open(self.work / f"{name}.log", "ab") as log:
            process = subprocess.Popen(command, stderr=log, **more)
        self.stack.callback(process.wait)
        self.stack.callback(process.kill)
        return process

    def start_watchers(self) -> None:
        targets = [{"targets": [self.admin_address(node) for node in NODES]}]
        config = {
            "global": {"scrape_interval": "2s", "evaluation_interval": "1s"},
            "rule_files": [str(RULES)],
            "scrape_configs": [{"job_name": "phalanx", "static_configs": targets}],
        }
        (self.work / "prometheus.yml").write_text(json.dumps(config))
        files = [f"--config.file={self.work}/prometheus.yml", f"--storage.tsdb.path={self.work}/tsdb"]
        self.spawn("prometheus", ["prometheus", *files, f"--web.listen-address={PROMETHEUS}"])
        wait_until("Prometheus answers", lambda: get(f"http://{PROMETHEUS}/-/ready")[0] == 200)
        command = [self.arguments.phalanx, "console", "--listen", CONSOLE]
        console = self.spawn("console", command, env=self.environment(), stdout=subprocess.PIPE)
        assert console.stdout
        get(console.stdout.readline().decode().strip(), self.browser, TIMEOUT_S)

    def phalanx(self, words: str, text: str = "") -> subprocess.CompletedProcess[str]:
        return self.run(*words.split(), stdin=text)

    def is_well(self) -> bool:
        return self.readyz() == "200 200 200" and self.phalanx("check").returncode == 0

    def let_victim_lead(self) -> None:
        for group in GROUPS:
            words = f"cluster transfer-leader {group} {VICTIM}"
            wait_until(words, lambda: self.phalanx(words).returncode == 0)

    def look(self) -> Row:
        places = (self.sends, self.check, self.status, self.top, self.console, self.readyz, self.metrics, self.alerts)
        with ThreadPoolExecutor(len(places)) as pool:
            return Row(*pool.map(lambda place: place(), places))

    def sends(self) -> str:
        return "yes" if self.phalanx("--timeout 5 send probe hello").returncode == 0 else "no"

    def check(self) -> str:
        result = self.phalanx("check")
        return f"{result.returncode}: {verdict(json.loads(result.stdout))}"

    def status(self) -> str:
        result = self.phalanx("cluster status")
        return f"{result.returncode}: {verdict(json.loads(result.stdout or '{}').get('health'))}"

    def top(self) -> str:
        result = self.phalanx("top --once --interval 200ms")
        return verdict(json.loads(result.stdout or "{}").get("health"))

    def console(self) -> str:
        page = get(f"http://{CONSOLE}/cluster", self.browser, 15)[1]
        first = re.search(r'class="banner (\w+)"><p>(.*?)</p>', page)
        return f"{first[1]}: {html.unescape(re.sub('<.*?>', '', first[2])).split('. ')[0]}" if first else "-"

    def readyz(self) -> str:
        return " ".join(str(get(f"http://{self.admin_address(node)}/readyz", seconds=2)[0] or "-") for node in NODES)

    def metrics(self) -> str:
        pages = "".join(get(f"http://{self.admin_address(node)}/metrics", seconds=2)[1] for node in NODES)
        led = set(re.findall(r'^phalanx_group_leads\{group="(\d+)"\} 1', pages, re.M))
        kinds = set(re.findall(r'^phalanx_conditions\{kind="(\w+)".*\} [1-9]', pages, re.M))
        return " ".join([f"{len(led)} led", *sorted(kinds)])

    def alerts(self) -> str:
        """Those that fire, or will if the state lasts."""
        alerts = json.loads(get(f"http://{PROMETHEUS}/api/v1/alerts", seconds=15)[1])["data"]["alerts"]
        names = {alert["labels"]["alertname"].removeprefix("Phalanx") for alert in alerts}
        return " ".join(sorted(names - LOAD_ALERTS)) or "none"


def verdict(health: dict[str, Any] | None) -> str:
    if health is None:
        return "-"
    kinds = dict.fromkeys(problem.get("kind", "") for problem in health["problems"])
    return " ".join([health["status"], *kinds]).strip()


@contextmanager
def well(_: Cluster) -> Iterator[None]:
    yield


@contextmanager
def dead(cluster: Cluster, nodes: tuple[int, ...] = (VICTIM,)) -> Iterator[None]:
    for node in nodes:
        cluster.kill(node)
    yield
    for node in nodes:
        cluster.start(node)


@contextmanager
def two_frozen(cluster: Cluster) -> Iterator[None]:
    for node in (2, VICTIM):
        os.kill(cluster.pid(node), signal.SIGSTOP)
    yield
    for node in (2, VICTIM):
        os.kill(cluster.pid(node), signal.SIGCONT)


@contextmanager
def partitioned(cluster: Cluster) -> Iterator[None]:
    def routes(verb: str) -> None:
        for node in set(NODES) - {VICTIM}:
            cluster.ip(node, f"route {verb} blackhole {cluster.host(VICTIM)}")
            cluster.ip(VICTIM, f"route {verb} blackhole {cluster.host(node)}")

    routes("add")
    yield
    routes("del")


@contextmanager
def disk_full(cluster: Cluster) -> Iterator[None]:
    filler = cluster.own_disk() / "filler"
    with open(filler, "wb", buffering=0) as file, suppress(OSError):
        for offset in range(0, DISK_BYTES, 1 << 20):
            os.posix_fallocate(file.fileno(), offset, 1 << 20)
    yield
    filler.unlink()


@contextmanager
def disk_hung(cluster: Cluster) -> Iterator[None]:
    run(f"fsfreeze --freeze {cluster.own_disk()}")
    try:
        yield
    finally:
        # A process that waits for a frozen file system cannot even be killed.
        run(f"fsfreeze --unfreeze {cluster.own_disk()}")


def send_backlog(cluster: Cluster) -> None:
    cluster.phalanx("queue purge backlog --yes").check_returncode()
    for _ in range(BACKLOG_MIB):
        cluster.phalanx("send backlog --lines", ("." * 4095 + "\n") * 256).check_returncode()


@contextmanager
def catching_up(cluster: Cluster) -> Iterator[None]:
    with dead(cluster):
        send_backlog(cluster)
    yield


@contextmanager
def damaged(cluster: Cluster) -> Iterator[None]:
    send_backlog(cluster)
    cluster.phalanx("send backlog --lines", "#" * 4095).check_returncode()

    def is_stored() -> bool:
        for path in cluster.disk.glob("data/checkpoint/**/*.values"):
            # The node is running, and a sweep may remove the file meanwhile.
            with suppress(FileNotFoundError):
                if b"#" * 100 in path.read_bytes():
                    return True
        return False

    wait_until("the message is in a checkpoint", is_stored)
    time.sleep(3)
    with dead(cluster):
        # A repair fetches only the damaged rows. It must not be over before every place has been asked, so
        # all bodies get flipped bits, and the link is slow.
        for path in cluster.disk.glob("data/checkpoint/**/*.values"):
            path.write_bytes(path.read_bytes().replace(b"." * 2000, b"." * 1999 + b"/"))
        run(f"tc qdisc add dev {cluster.link(VICTIM)} root tbf rate 8mbit burst 64kb latency 20ms")
    yield
    run(f"tc qdisc del dev {cluster.link(VICTIM)} root")


@contextmanager
def clock_wrong(cluster: Cluster) -> Iterator[None]:
    cluster.kill(VICTIM)
    cluster.start(VICTIM, {"LD_PRELOAD": str(fake_time()), "FAKETIME": "+10m", "FAKETIME_DONT_FAKE_MONOTONIC": "1"})
    yield
    cluster.kill(VICTIM)
    cluster.start(VICTIM)


def fake_time() -> str | None:
    installed = glob.glob("/usr/lib/*/faketime/libfaketimeMT.so.1")
    return os.environ.get("FAKETIME_LIBRARY") or next(iter(installed), None)


def warning(kind: str, console: str, readyz: str, metrics: str, alerts: str) -> Row:
    said = f"warning {kind}"
    # The console ranks a node that is down above all other warnings.
    tone = "bad" if "node_silent" in kind else "warning"
    banner = f"{tone}: {console}.*"
    return Row("yes", f"1: {said}", f"0: {said}", said, banner, readyz, f"3 led{metrics}", alerts)


STOPPED = "critical not_served node_silent cut_off"
NO_MAJORITY = Row(
    "no",
    f"2: {STOPPED}",
    f"1: {STOPPED}",
    STOPPED,
    "bad: Queues are not served.*",
    "503 - -",
    "0 led cut_off no_leader",
    "GroupWithoutLeader MajorityDown NodeCutOff NodeDown NodeNotReady",
)
ILL = "200 200 503"
STATES: dict[str, tuple[Callable[[Cluster], AbstractContextManager[None]], Row]] = {
    "all well": (well, Row("yes", "0: ok", "0: ok", "ok", "well: .*", "200 200 200", "3 led", "none")),
    "a node dead": (dead, warning("node_silent", "Node 3 has not answered", "200 200 -", "", "NodeDown")),
    "two dead": (lambda cluster: dead(cluster, (2, VICTIM)), NO_MAJORITY),
    "two frozen": (two_frozen, NO_MAJORITY),
    "partitioned": (
        partitioned,
        warning("(cut_off|node_silent)", "Node 3", ILL, " cut_off no_leader", "NodeCutOff .*PeerUnreachable"),
    ),
    "disk full": (disk_full, warning("disk_full", ".*nearly full", "200 200 200", " disk_full", "DiskLow")),
    "disk hung": (disk_hung, warning("disk_hangs", ".*disk hangs", ILL, " .*disk_hangs no_quorum.*", "DiskHangs .*")),
    "catching up": (
        catching_up,
        warning("starting catching_up", ".*catching up", ILL, " catching_up starting", ".*ReplicaCatchingUp"),
    ),
    "damaged": (
        damaged,
        warning("starting damaged", ".*damaged", ILL, " damaged starting", "NodeNotReady ReplicaDamaged"),
    ),
    "clock wrong": (clock_wrong, warning("clock_wrong", "The clock", "200 200 200", " clock_wrong", "ClockWrong")),
}


def try_state(cluster: Cluster, name: str) -> bool:
    """Prints the row of a state. Returns whether it is as expected."""
    enter, expected = STATES[name]
    wait_until("the cluster is well", cluster.is_well)
    cluster.let_victim_lead()
    with enter(cluster):
        begin = time.monotonic()
        while True:
            row, seconds = cluster.look(), time.monotonic() - begin
            is_right = all(map(re.fullmatch, expected, row))
            if is_right or seconds > cluster.arguments.seconds:
                break
            time.sleep(1)
        print(f"| {name} | {' | '.join(row)} | {seconds:.0f}{'' if is_right else ', NOT AS EXPECTED'} |", flush=True)
    return is_right


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("phalanx", type=os.path.abspath, help="the binary")
    parser.add_argument("--nodes", nargs=3, type=os.path.abspath, help="other binaries for the three nodes")
    parser.add_argument("--state", action="append", choices=STATES, help="only this one; may be repeated")
    parser.add_argument("--seconds", type=int, default=60, help="how long to wait for what is expected")
    parser.add_argument("--logs", type=Path, help="a directory that gets the logs")
    arguments = parser.parse_args()
    if os.geteuid() != 0 or not shutil.which("prometheus") or not fake_time():
        print("root, Prometheus and libfaketime are needed (FAKETIME_LIBRARY may name its file)", file=sys.stderr)
        return 2
    enter_own_namespaces()
    for ending in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(ending, lambda *_: sys.exit(1))
    with tempfile.TemporaryDirectory() as work, ExitStack() as stack:
        if arguments.logs:
            stack.callback(lambda: [shutil.copy(log, arguments.logs) for log in Path(work).glob("*.log")])
        cluster = Cluster(arguments, Path(work), stack)
        cluster.set_up()
        print(f"| state | {' | '.join(Row._fields)} | seconds |\n{'|---' * (len(Row._fields) + 2)}|", flush=True)
        are_right = [try_state(cluster, name) for name in arguments.state or STATES]
        wait_until("the cluster is well in the end", cluster.is_well)
    return 0 if all(are_right) else 1


if __name__ == "__main__":
    sys.exit(main())
