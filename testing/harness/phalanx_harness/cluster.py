"""Three real nodes on free loopback ports, each of which a test can kill and start again."""

from __future__ import annotations

import contextlib
import functools
import json
import os
import signal
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, NamedTuple, Self

from .ports import free_ports
from .waiting import TIMEOUT_S, wait_until

NODES = (1, 2, 3)
SHARDS = 4
#: The feature level from which failover tests also run. It is that of 0.2.0, the first with all gateways.
OLD_LEVEL = 9
#: Time limit for a node to stop before it is killed, seconds.
STOP_S = 15
#: After a failure, so many lines of each node's log are shown.
SHOWN_LINES = 8
#: A small write-ahead log, and the largest request that fits it.
SMALL_WAL = "[wal]\nsegment_bytes = 16777216\nbudget_bytes = 134217728\n[limits]\nrequest_bytes = 4194304\n"


class Login(NamedTuple):
    """A user and its password, or the id of an access key and its secret."""

    name: str
    secret: str


def clean_environment() -> dict[str, str]:
    """The environment without the developer's own settings of Phalanx."""
    return {name: value for name, value in os.environ.items() if not name.startswith("PHALANX_")}


class Cluster:
    """Use it with `with`, which starts the nodes, and in the end stops them and removes `directory`."""

    def __init__(
        self,
        binary: str | Path,
        *,
        nodes: tuple[int, ...] = NODES,
        founders: tuple[int, ...] | None = None,
        shards: int | None = SHARDS,
        cluster_config: str = "",
        wal: str = SMALL_WAL,
        gateway: str = "",
        gateway_config: str = "",
        gateway_nodes: tuple[int, ...] | None = None,
        console: str = "",
        console_config: str = "",
        first_level: int | None = None,
    ) -> None:
        """`wal` has the sections `[wal]` and `[limits]`; empty, it gives the defaults.

        With `founders`, only these nodes create the cluster. Each other one joins it when `start` is called.

        `cluster_config` has further keys of `[cluster]`. If `shards` is `None`, their number follows the nodes.

        `gateway` names a section of `[gateway]`, which each node then serves on its `gateway_ports`. With a name
        in `console`, each serves the console on its `console_ports`. `gateway_config` and `console_config` have
        further keys of these sections. In the first, `{second_port}` stands for the node's `second_ports`,
        and `{address}` for its `gateway_addresses`. With `gateway_nodes`, only these have the gateway.

        With `first_level`, the cluster has that feature level, and not the newest, until `raise_level`.
        """
        self.binary = Path(binary).resolve()
        self.nodes = nodes
        self.founders = founders
        self.gateway = gateway
        self.first_level = first_level
        self._shards = shards
        self._cluster_config = cluster_config
        self._gateway_config = gateway_config
        self._gateway_nodes = gateway_nodes or nodes
        self._console = console
        self._console_config = console_config
        self._sections = wal
        self._temporary = tempfile.TemporaryDirectory()
        self.directory = Path(self._temporary.name)
        self._processes: dict[int, subprocess.Popen[bytes]] = {}
        #: Whose commands these are, unless a call names somebody else.
        self._login: Login | None = None

        free = iter(free_ports(6 * len(self.nodes)))
        self.client_ports = dict(zip(self.nodes, free))
        self.peer_ports = dict(zip(self.nodes, free))
        self.admin_ports = dict(zip(self.nodes, free))
        self.gateway_ports = dict(zip(self.nodes, free))
        self.second_ports = dict(zip(self.nodes, free))
        self.console_ports = dict(zip(self.nodes, free))
        #: Where the other nodes call a node. Set it before the start to put a relay between them.
        self.advertised_peer_ports = dict(self.peer_ports)
        self.addresses = [f"{self.host(node)}:{port}" for node, port in self.client_ports.items()]
        self.gateway_addresses = {node: f"{self.host(node)}:{port}" for node, port in self.gateway_ports.items()}

    def __enter__(self) -> Self:
        try:
            for node in self.founders or self.nodes:
                self.start(node)
            self.wait_ready()
            if self.first_level is not None:
                self._check_level(self.first_level)
        except BaseException as error:
            self.__exit__(type(error))
            raise
        return self

    def __exit__(self, error_type: type[BaseException] | None, *_: object) -> None:
        if error_type is not None and issubclass(error_type, Exception):
            self.show_logs()
        for process in self._processes.values():
            if process.stdin is not None:
                process.stdin.close()
        for node, process in self._processes.items():
            try:
                process.wait(STOP_S)
            except subprocess.TimeoutExpired:
                self.kill(node)
        self._temporary.cleanup()

    def start(self, node: int, variables: Mapping[str, str] | None = None) -> None:
        """Starts a node, with these `variables` in its environment, and does not wait until it is ready."""
        config = self.home(node) / "config.toml"
        config.parent.mkdir(exist_ok=True)
        config.write_text(self._config(node))
        # The node ends with its standard input, so it does not outlive a test that is killed.
        command = [*self._program(node), "server", "--until-stdin-closes", "--config", str(config)]
        variables = {**clean_environment(), **(variables or {})}
        if self.first_level is not None:
            variables["PHALANX_TEST_FOUNDING_LEVEL"] = str(self.first_level)
        with open(self.log(node), "ab") as log:
            self._processes[node] = subprocess.Popen(
                command, stdin=subprocess.PIPE, stdout=log, stderr=log, env=variables
            )

    def wait_ready(self, timeout_s: float = TIMEOUT_S) -> None:
        """Waits until all nodes that have been started are ready."""
        for node in list(self._processes):
            wait_until(f"node {node} is ready", functools.partial(self._is_ready, node), timeout_s)

    def wait_preallocated(self) -> None:
        """Waits until the nodes' logs have stopped growing. Until then, the disk is too busy for a measurement."""

        def blocks() -> int:
            total = 0
            for path in self.directory.glob("*/data/wal/*"):
                with contextlib.suppress(FileNotFoundError):
                    total += path.stat().st_blocks
            return total

        def is_unchanged() -> bool:
            before = blocks()
            time.sleep(1)
            return blocks() == before

        wait_until("the logs are preallocated", is_unchanged)

    def kill(self, node: int) -> None:
        """Kills a node with SIGKILL and waits until its process has ended."""
        self._processes[node].kill()
        self._processes[node].wait()

    def stop(self, node: int) -> None:
        """Stops a node with SIGTERM, as an operator would, and waits until it has ended without an error."""
        self._processes[node].terminate()
        status = self._processes[node].wait(TIMEOUT_S)
        assert status == 0, f"node {node} has stopped with status {status}"

    def restart(self, node: int) -> None:
        """Starts a killed node and waits until all are ready."""
        self.start(node)
        self.wait_ready()

    @contextlib.contextmanager
    def killed(self, node: int) -> Iterator[None]:
        """Kills a node, and starts it again after the block."""
        self.kill(node)
        yield
        self.restart(node)

    def raise_level(self) -> None:
        """Raises the feature level from `first_level` to the newest. All nodes must be running."""
        assert self.first_level is not None, "the cluster was founded at the newest level"
        self._check_level(self.first_level)
        newest = self.ask("cluster", "upgrade", "--yes")["newest_level"]
        assert newest > self.first_level, f"the nodes know no level above {self.first_level}"
        self._check_level(newest)

    def each_level(self, traffic: Callable[[], None] | None = None) -> Iterator[None]:
        """Runs a loop's body once. With `first_level`, it then raises the level and runs the body again.

        Killed nodes are started before the rise, which needs them all. A test whose clients do not run by
        themselves passes `traffic`, which is called again and again while the level rises.
        """
        yield
        if self.first_level is None:
            return
        for node in [node for node in self.nodes if self._processes[node].returncode == -signal.SIGKILL]:
            self.start(node)
        self.wait_ready()
        with ThreadPoolExecutor(1) as thread:
            rise = thread.submit(self.raise_level)
            while traffic and not rise.done():
                traffic()
            rise.result()
        yield

    def is_running(self, node: int) -> bool:
        return node in self._processes and self._processes[node].poll() is None

    def pid(self, node: int) -> int:
        return self._processes[node].pid

    def pids(self) -> list[int]:
        return [self.pid(node) for node in self.nodes]

    def host(self, node: int) -> str:
        """The IP address on which a node listens."""
        return "127.0.0.1"

    def home(self, node: int) -> Path:
        """The folder with a node's configuration, its log, and its `data`."""
        return self.directory / f"node-{node}"

    def data(self, node: int) -> Path:
        return self.home(node) / "data"

    def log(self, node: int) -> Path:
        return self.home(node) / "log"

    def show_logs(self) -> None:
        """Prints the end of each node's log on standard error."""
        for node in self._processes:
            lines = self.log(node).read_text(errors="replace").splitlines()[-SHOWN_LINES:]
            print(f"node {node}:", *lines, sep="\n", file=sys.stderr)

    def environment(self, login: Login | None = None) -> dict[str, str]:
        """The environment in which a command of `phalanx` goes to this cluster."""
        variables = clean_environment() | {"PHALANX_SERVERS": ",".join(self.addresses)}
        if login := login or self._login:
            variables |= {"PHALANX_USER": login.name, "PHALANX_PASSWORD": login.secret}
        return variables

    def run(self, *words: str | Path, stdin: str = "", login: Login | None = None) -> subprocess.CompletedProcess[str]:
        """Runs a command of `phalanx` with JSON output. It may fail."""
        command = [self.binary, "--output", "json", *words]
        variables = self.environment(login)
        return subprocess.run(command, env=variables, input=stdin, capture_output=True, text=True, timeout=TIMEOUT_S)

    def ask(self, *words: str | Path, stdin: str = "", login: Login | None = None) -> Any:
        """The result of a command that must succeed."""
        ran = self.run(*words, stdin=stdin, login=login)
        assert ran.returncode == 0, f"{words}: {ran.stderr}"
        return json.loads(ran.stdout or "null")

    def leader(self, queue: str) -> int:
        """The node that leads a queue."""
        return int(self.ask("queue", "info", queue)["leader_node"])

    def make_leader(self, queue: str, node: int) -> None:
        """Lets a node lead a queue's shard, as soon as it has caught up."""

        def leads() -> bool:
            info = self.ask("queue", "info", queue)
            if info["leader_node"] != node:
                self.run("cluster", "transfer-leader", str(info["shard"]), str(node))
            return bool(info["leader_node"] == node)

        wait_until(f"node {node} leads {queue}", leads)

    def metric(self, node: int, series: str) -> float:
        """The value of a series that the node must have. Labels are written as on its page."""
        lines = self._get(node, "metrics").splitlines()
        values = [float(line.split()[-1]) for line in lines if line.startswith(f"{series} ")]
        assert len(values) == 1, f"node {node} has {len(values)} values of {series}"
        return values[0]

    def metric_sum(self, series: str) -> float:
        """The sum over all nodes."""
        return sum(self.metric(node, series) for node in self.nodes)

    def _check_level(self, expected: int) -> None:
        """A binary that ignored `first_level` would pass all tests, at the wrong level."""
        level = self.ask("cluster", "status", "--wait")["feature_level"]
        assert level == expected, f"the cluster has feature level {level}, not {expected}"

    def _get(self, node: int, page: str) -> str:
        url = f"http://{self.host(node)}:{self.admin_ports[node]}/{page}"
        with urllib.request.urlopen(url, timeout=TIMEOUT_S) as response:
            return str(response.read().decode())

    def _is_ready(self, node: int) -> bool:
        status = self._processes[node].poll()
        assert status is None, f"node {node} has ended with status {status}"
        try:
            self._get(node, "readyz")
        except OSError:
            return False
        return True

    def _program(self, node: int) -> list[str]:
        """The words before the arguments of a node."""
        return [str(self.binary)]

    def _config(self, node: int) -> str:
        host = self.host(node)
        founders = self.founders or self.nodes
        text = f"[node]\nid = {node}\ndata_dir = '{self.data(node)}'\n"
        text += f"[client]\nlisten = '{host}:{self.client_ports[node]}'\n"
        text += f"[peer]\nlisten = '{host}:{self.peer_ports[node]}'\n"
        text += f"[admin]\nlisten = '{host}:{self.admin_ports[node]}'\n"
        text += "[cluster]\n" if self._shards is None else f"[cluster]\nshards = {self._shards}\n"
        if node not in founders:
            seeds = ",".join(f"{self.host(peer)}:{self.advertised_peer_ports[peer]}" for peer in founders)
            text += f"join = '{seeds}'\n"
        text += f"{self._cluster_config}\n"
        for peer in founders:
            text += f"[[peers]]\nid = {peer}\npeer = '{self.host(peer)}:{self.advertised_peer_ports[peer]}'\n"
            text += f"client = '{self.host(peer)}:{self.client_ports[peer]}'\n"
        if self.gateway and node in self._gateway_nodes:
            keys = self._gateway_config.replace("{second_port}", str(self.second_ports[node]))
            keys = keys.replace("{address}", self.gateway_addresses[node])
            text += f"[gateway.{self.gateway}]\nlisten = '{self.gateway_addresses[node]}'\n{keys}\n"
        if self._console:
            text += f"[console]\nlisten = '{host}:{self.console_ports[node]}'\nname = '{self._console}'\n"
            text += f"{self._console_config}\n"
        return text + self._sections
