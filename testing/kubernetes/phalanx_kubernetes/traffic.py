"""A pod of senders and one of receivers, and the measurement of a step."""

from __future__ import annotations

import contextlib
import json
import time
from collections.abc import Iterator
from pathlib import Path

from phalanx_harness import ADMINISTRATOR, ROOT

from . import ledger
from .cluster.api import Resource, is_ready
from .cluster.layout import PAUSE_IMAGE
from .commands import poll
from .installation import Installation
from .ledger import LANES, Event
from .report import Row

#: A confirmed message that has not come so long after a step is lost, seconds. Longer than any lease.
ARRIVAL_S_MAX = 90
#: A step is watched for so long after its commands have ended, seconds.
AFTERMATH_S = 3


class Traffic:
    def __init__(self, site: Installation) -> None:
        self.rows: list[Row] = []
        self._site = site
        self._file = site.folder / "events"
        self._file.touch()
        self._events: list[Event] = []
        self._read_bytes = 0
        #: Each step begins where the last one ended, so that no event goes unjudged.
        self._judged_until_s = time.monotonic()

    def begin(self) -> None:
        """Creates the queues and the backlog, and starts the clients."""
        self.start("send", "prepare")
        self.wait_for("confirmed")
        self.start("receive")

    def start(self, role: str, *first_tasks: str) -> None:
        """Starts the pod of the clients that `send`, or of those that `receive`."""
        tasks = [f"{role}_{protocol}" for protocol in LANES]
        self._start_pod(role, self.command(self._site.host, *first_tasks, *tasks))

    def stop(self, role: str) -> None:
        self._site.clients.kubectl("delete", "pod", role)

    def command(self, host: str, *tasks: str) -> list[str]:
        python = f"{self._site.plan.clients}/bin/python"
        return [python, "-Bum", "phalanx_kubernetes.client", host, str(self._file), *tasks]

    def variables(self) -> dict[str, str]:
        variables = {"PYTHONPATH": f"{ROOT}/testing/kubernetes:{self._site.plan.source}/clients/python/src"}
        ports = {port["name"]: port["port"] for port in self._site.service()["ports"]}
        variables["AMQP_PORT"] = str(ports["amqp"])
        variables["RATE"] = str(self._site.plan.rate)
        if self._site.ca.exists():
            user, password = ADMINISTRATOR
            variables |= {"CA_FILE": str(self._site.ca), "USER_NAME": user, "PASSWORD": password}
        return variables

    def events(self) -> list[Event]:
        with open(self._file, "rb") as file:
            file.seek(self._read_bytes)
            # The last line may be half written.
            for line in file.read().split(b"\n")[:-1]:
                self._events.append(Event(*json.loads(line)))
                self._read_bytes += len(line) + 1
        return self._events

    def wait_for(self, kind: str) -> None:
        """Waits until a new message of each lane is `confirmed`, or `received`."""
        now_s = time.monotonic()

        def all_flow() -> bool:
            assert all(map(is_ready, self._site.clients.items("pods"))), "a client has ended"
            return not ledger.stalled_lanes(self.events(), now_s, kind)

        poll(f"messages are {kind}", all_flow, ARRIVAL_S_MAX)

    @contextlib.contextmanager
    def step(self, name: str, *, is_serving: bool = True) -> Iterator[None]:
        """Measures the body. Pauses are left out unless there are nodes and clients all the time."""
        start_s = self._judged_until_s
        yield
        if not is_serving:
            self.wait_for("received")
        time.sleep(AFTERMATH_S)
        self._judged_until_s = end_s = time.monotonic()

        def stalled() -> list[str]:
            return ledger.stalled_lanes(self.events(), end_s, "received")

        def count() -> ledger.Tally:
            return ledger.count(self.events(), start_s, end_s)

        # If the time runs out, the row tells what is missing.
        with contextlib.suppress(AssertionError):
            poll("all messages have come", lambda: not stalled() and not count().lost, ARRIVAL_S_MAX)
        tally = count()
        if not is_serving:
            tally.pauses_s.clear()
        self.rows.append(Row(self._site.name, name, end_s - start_s, tally))
        assert not stalled(), f"{', '.join(stalled())} stand still"
        reading = self.command(self._site.host, "read_backlog")
        for found in json.loads(self._site.clients.kubectl("exec", "send", "--", *reading)):
            tally.add_backlog(found)
        print(self.rows[-1])

    def _start_pod(self, name: str, command: list[str]) -> None:
        # The image is empty: Python and its libraries come from the host.
        site = self._site
        shared = {ROOT, site.folder, *map(Path, ["/lib", "/lib64", site.plan.source, site.plan.clients])}
        # A virtual environment only links to its interpreter.
        shared.add(Path(site.plan.clients, "bin/python").resolve().parents[1])
        paths = {f"host-{number}": path for number, path in enumerate(shared) if path.exists()}
        container: Resource = {
            "name": "client",
            "image": PAUSE_IMAGE,
            "command": ["/pause", "--", *command],
            "env": [{"name": key, "value": value} for key, value in self.variables().items()],
            "resources": {"requests": {"cpu": "100m"}},
            "volumeMounts": [
                {"name": volume, "mountPath": str(path), "readOnly": path != site.folder}
                for volume, path in paths.items()
            ],
        }
        spec = {
            "containers": [container],
            "volumes": [{"name": volume, "hostPath": {"path": str(path)}} for volume, path in paths.items()],
            "restartPolicy": "Never",
        }
        pods = f"namespaces/{site.clients.name}/pods"
        metadata = {"name": name, "labels": {"phalanx-client": "true"}}
        site.api.call("POST", pods, {"metadata": metadata, "spec": spec})
        poll(f"{name} starts", lambda: site.api.call("GET", f"{pods}/{name}")["status"]["phase"] != "Pending")
