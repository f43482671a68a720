"""Three real nodes on free loopback ports, for tests. They are stopped when the test ends."""

from __future__ import annotations

import os
import random
import socket
import subprocess
import time
import urllib.request
from pathlib import Path
from typing import Dict, List

NODES = (1, 2, 3)
SHARDS = 4
#: Time limit for a node to become ready, and to stop, seconds.
START_S, STOP_S = 60.0, 15.0
#: Pause between two checks whether a node is ready, seconds.
POLL_S = 0.05
LOG = "[wal]\nsegment_bytes = 16777216\nbudget_bytes = 134217728\n[limits]\nrequest_bytes = 4194304\n"


#: Below the range from which systems take ports for outgoing connections, which could otherwise take one
#: before the node binds it. Tests that run side by side get ranges of their own.
PORT_FIRST, PORT_LAST = map(int, os.environ.get("FREE_PORT_RANGE", "10000-29999").split("-"))


def _free_ports(count: int) -> List[int]:
    ports: List[int] = []
    while len(ports) < count:
        with socket.socket() as one:
            try:
                one.bind(("127.0.0.1", random.randint(PORT_FIRST, PORT_LAST)))
            except OSError:
                continue
            if one.getsockname()[1] not in ports:
                ports.append(one.getsockname()[1])
    return ports


class Cluster:
    """Use it with `with`, which starts the nodes."""

    def __init__(
        self, binary: Path, directory: Path, *,
        shards: int = SHARDS, gateway: str = "", config: str = "", console: str = "",
    ) -> None:
        """`gateway` names a section of `[gateway]`. Each node then serves it on its `gateway_ports`.

        `config` has further sections for every node. With a `console` name, each serves it on its `console_ports`,
        and `config` may begin with further keys of `[console]`.
        """
        self._shards, self._gateway, self._sections, self._console = shards, gateway, config, console
        self._binary = binary.resolve()
        self._directory = directory
        free = iter(_free_ports(5 * len(NODES)))
        self._ports = {node: [next(free) for _ in range(3)] for node in NODES}
        self.gateway_ports = dict(zip(NODES, free))
        self.console_ports = dict(zip(NODES, free))
        self._processes: Dict[int, subprocess.Popen[bytes]] = {}
        self.addresses = [f"127.0.0.1:{self._ports[node][0]}" for node in NODES]

    def _config(self, node: int) -> Path:
        home = self._directory / f"node-{node}"
        home.mkdir(parents=True, exist_ok=True)
        client, peer, admin = self._ports[node]
        text = f"[node]\nid = {node}\ndata_dir = '{home / 'data'}'\n[client]\nlisten = \"127.0.0.1:{client}\"\n"
        text += f'[peer]\nlisten = "127.0.0.1:{peer}"\n[admin]\nlisten = "127.0.0.1:{admin}"\n'
        text += f"[cluster]\nshards = {self._shards}\n"
        if self._gateway:
            text += f'[gateway.{self._gateway}]\nlisten = "127.0.0.1:{self.gateway_ports[node]}"\n'
        for other, ports in self._ports.items():
            text += f'[[peers]]\nid = {other}\npeer = "127.0.0.1:{ports[1]}"\nclient = "127.0.0.1:{ports[0]}"\n'
        text += LOG
        if self._console:
            text += f'[console]\nlisten = "127.0.0.1:{self.console_ports[node]}"\nname = "{self._console}"\n'
        path = home / "config.toml"
        path.write_text(text + self._sections)
        return path

    def start(self, node: int) -> None:
        """Starts a node and does not wait until it is ready."""
        config = self._config(node)
        environment = {name: value for name, value in os.environ.items() if not name.startswith("PHALANX_")}
        with open(self.log(node), "ab") as log:
            self._processes[node] = subprocess.Popen(
                [self._binary, "server", "--until-stdin-closes", "--config", config],
                stdin=subprocess.PIPE, stdout=log, stderr=log, env=environment,
            )

    def log(self, node: int) -> Path:
        """The log file of a node."""
        return self._directory / f"node-{node}" / "log"

    def wait_ready(self, seconds: float = START_S) -> None:
        """Waits until all nodes are ready."""
        end = time.monotonic() + seconds
        for node in NODES:
            url = f"http://127.0.0.1:{self._ports[node][2]}/readyz"
            while True:
                try:
                    with urllib.request.urlopen(url, timeout=START_S):
                        break
                except OSError as error:
                    ended = self._processes[node].poll()
                    if ended is not None or time.monotonic() > end:
                        raise RuntimeError(f"node {node} is not ready (ended: {ended}): {error}") from error
                    time.sleep(POLL_S)

    def pid(self, node: int) -> int:
        """The process id of a node."""
        return self._processes[node].pid

    def kill(self, node: int) -> None:
        """Kills a node with SIGKILL and waits until its process has ended."""
        self._processes[node].kill()
        self._processes[node].wait()

    def __enter__(self) -> Cluster:
        try:
            for node in NODES:
                self.start(node)
            self.wait_ready()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        for process in self._processes.values():
            if process.stdin is not None:
                process.stdin.close()
        for process in self._processes.values():
            try:
                process.wait(STOP_S)
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()
