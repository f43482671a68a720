"""Three real nodes, and a real Prometheus that scrapes them every second: for .ci/monitoring and deploy/grafana/draw."""

import json
import os
import re
import shutil
import socket
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.parse
import urllib.request
from contextlib import contextmanager
from http import HTTPStatus
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
RULES = ROOT / "deploy/prometheus/phalanx.rules.yml"
DASHBOARD = ROOT / "deploy/grafana/phalanx.json"
NODES = 3
# `phalanx dev` puts the peers' ports so far above the clients', and those for monitors as far above these.
SPACING = 100
# Whatever is waited for happens within this time, or never.
PATIENCE_S = 60
# What stands for variables of the dashboard: scrapes are a second apart here.
VARIABLES = {"$__interval": "1s", "$__rate_interval": "10s", "$job": "phalanx"}


def install() -> None:
    if shutil.which("prometheus") and shutil.which("promtool"):
        return
    if subprocess.run([ROOT / ".ci/debian-packages", "prometheus"]).returncode != 0:
        sys.exit(2)


def is_free(port: int) -> bool:
    with socket.socket() as listener:
        try:
            listener.bind(("127.0.0.1", port))
        except OSError:
            return False
        return True


def free_ports() -> tuple[int, int]:
    """The first client port for three nodes, and one for Prometheus. Below those of outgoing connections."""
    low, high = map(int, os.environ.get("FREE_PORT_RANGE", "20000-31999").split("-"))
    for first in range(low, high, 500):
        wanted = [first + SPACING * kind + node for kind in range(3) for node in range(NODES)] + [first + 300]
        if all(map(is_free, wanted)):
            return first, wanted[-1]
    print("no free ports", file=sys.stderr)
    sys.exit(2)


def until(what: str, look):
    """What `look` finds, as soon as it finds something."""
    end = time.monotonic() + PATIENCE_S
    while time.monotonic() < end:
        if found := look():
            return found
        time.sleep(0.2)
    raise SystemExit(f"never happened: {what}")


def expression(target: dict) -> str:
    """What a panel of the dashboard asks."""
    asked = target["expr"]
    for name, value in VARIABLES.items():
        asked = asked.replace(name, value)
    return asked


class Cluster:
    """What was started, in `work`, a directory that goes with it. The nodes are called node-1 to node-3, in Prometheus too."""

    def __init__(self, phalanx: str, work: Path):
        self.phalanx, self.work, self.started = phalanx, work, []
        self.first, port = free_ports()
        self.prometheus = f"127.0.0.1:{port}"
        self.monitors = {f"node-{node + 1}": f"127.0.0.1:{self.first + 2 * SPACING + node}" for node in range(NODES)}
        self.servers = ",".join(f"127.0.0.1:{self.first + node}" for node in range(NODES))

    def command(self, words: str) -> list[str]:
        """A command of a client."""
        return [self.phalanx, "--servers", self.servers, *words.split()]

    def start(self, *command: object, **more) -> subprocess.Popen:
        """Starts a process that ends with the cluster."""
        process = subprocess.Popen([str(word) for word in command], **more)
        self.started.append(process)
        return process

    def start_nodes(self) -> dict[str, int]:
        """Starts `phalanx dev` and waits until it is ready; the processes of its nodes."""
        introduction = self.work / "dev.log"
        with open(introduction, "w") as log:
            dev = self.start(self.phalanx, "dev", "--port", self.first, "--data", self.work / "data", stderr=log)
        is_ready = re.compile(r"^ready", re.M)
        until("the cluster is ready", lambda: dev.poll() is not None or is_ready.search(introduction.read_text()))
        text = introduction.read_text()
        if dev.poll() is not None:
            raise SystemExit(text)
        return {f"node-{node}": int(process) for node, process in re.findall(r"^node (\d+) .* pid (\d+) ", text, re.M)}

    def watch(self) -> None:
        """Starts Prometheus and waits until it has scraped every node."""
        jobs = [{"targets": [address], "labels": {"instance": node}} for node, address in self.monitors.items()]
        config = {
            "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
            "rule_files": [str(RULES)],
            "scrape_configs": [{"job_name": "phalanx", "static_configs": jobs}],
        }
        # JSON is YAML.
        (self.work / "prometheus.yml").write_text(json.dumps(config))
        storage = f"--storage.tsdb.path={self.work}/tsdb"
        listen = f"--web.listen-address={self.prometheus}"
        self.start("prometheus", f"--config.file={self.work}/prometheus.yml", storage, listen, "--log.level=warn")
        until("every node was scraped", self._is_scraped)

    def _is_scraped(self) -> bool:
        try:
            return len(self.query("count_over_time(phalanx_messages_ready[10s]) >= 5")) == NODES
        except OSError:
            return False

    def ask(self, path: str, **parameters: object) -> dict:
        """What Prometheus answers."""
        url = f"http://{self.prometheus}/api/v1/{path}?{urllib.parse.urlencode(parameters)}"
        try:
            with urllib.request.urlopen(url, timeout=10) as answer:
                return json.load(answer)["data"]
        except urllib.error.HTTPError as error:
            if error.code == HTTPStatus.SERVICE_UNAVAILABLE:
                raise  # it is still starting
            raise SystemExit(f"{parameters}: {error.read().decode()}") from None

    def query(self, asked: str) -> list:
        return self.ask("query", query=asked)["result"]

    def stop(self) -> None:
        for process in reversed(self.started):
            process.terminate()
            try:
                process.wait(PATIENCE_S)
            except subprocess.TimeoutExpired:
                process.kill()


@contextmanager
def cluster(phalanx: str):
    """A cluster that has not been started yet; whatever was started ends with the block."""
    with tempfile.TemporaryDirectory() as work:
        made = Cluster(str(Path(phalanx).resolve()), Path(work))
        try:
            yield made
        finally:
            made.stop()
