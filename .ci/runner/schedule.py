"""Runs rows side by side, each after the rows that it needs, and within a deadline."""

from __future__ import annotations

import functools
import math
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

from .job import POLL_S, Job, Result, Verdict
from .table import Row, Table

#: Rows that run at the same time. Most of them wait for timeouts and disks, so this suits two cores.
LANES = 3
#: Each lane has a range of ports, because the port of a node that a test has killed looks free. The ranges
#: lie above the ports of `phalanx dev`, and below those of outgoing connections.
LANE_PORT_FIRST = 16000
LANE_PORTS = 5000
#: At the deadline, this share of a row's limit is enough. Otherwise a hung suite would always be NOT RUN.
HUNG_SHARE_AT_DEADLINE = 0.5


@functools.cache
def succeeds(command: str) -> bool:
    probe = subprocess.run(["bash", "-c", command], stdin=subprocess.DEVNULL, capture_output=True)
    return probe.returncode == 0


def in_order(table: Table, rows: list[Row]) -> list[Row]:
    """The lanes must be empty for a row that runs alone, which costs least at the end."""
    return table.select(row.name for row in sorted(rows, key=lambda row: row.alone))


def next_to_start(waiting: list[Row], running: list[Row]) -> Row | None:
    """The first row whose needs have ended, if there is room for it."""
    unfinished = {row.name for row in [*waiting, *running]}
    row = next((row for row in waiting if unfinished.isdisjoint(row.needs)), None)
    if row is None:
        return None
    lanes = 1 if any(one.alone for one in [row, *running]) else LANES
    # Later rows must not take the lanes that this one waits for.
    return row if len(running) < lanes else None


class Schedule:
    def __init__(
        self, table: Table, minutes: dict[str, float], logs: Path, on_result: Callable[[Row, Result], None]
    ) -> None:
        self.results: dict[str, Result] = {}
        self._table = table
        self._minutes = minutes
        self._logs = logs
        self._on_result = on_result
        self._began = time.monotonic()
        self._lanes: dict[int, Job] = {}

    def minute(self) -> float:
        return (time.monotonic() - self._began) / 60

    def run(self, rows: list[Row], deadline: float = math.inf) -> None:
        """Runs those of the rows that have no result yet, in this order as far as their needs allow.

        `deadline` is the minute at which the rest is given up, counted from the creation of the schedule.
        """
        waiting = [row for row in rows if row.name not in self.results]
        try:
            while waiting or self._lanes:
                self._collect(deadline)
                self._start(waiting, deadline)
                time.sleep(POLL_S)
        finally:
            # Only an interruption leaves any. All are ended before anything is printed, which may fail.
            ended = [(job.row, job.end(Verdict.NOT_RUN, "interrupted")) for job in self._lanes.values()]
            self._lanes.clear()
            for row, result in ended:
                self._finish(row, result)

    def _collect(self, deadline: float) -> None:
        for lane, job in list(self._lanes.items()):
            hung_minutes = job.row.hung_minutes()
            is_late = self.minute() > deadline
            if is_late:
                hung_minutes *= HUNG_SHARE_AT_DEADLINE
            status = job.status()
            if status == 0:
                result = job.end(Verdict.PASSED)
            elif status is not None:
                result = job.end(Verdict.FAILED, f"exit status {status}")
            elif job.seconds() > 60 * hung_minutes:
                result = job.end(Verdict.FAILED, f"still running after {hung_minutes:g} minutes")
            elif is_late:
                result = job.end(Verdict.NOT_RUN, "stopped at the deadline")
            else:
                continue
            del self._lanes[lane]
            self._finish(job.row, result)

    def _start(self, waiting: list[Row], deadline: float) -> None:
        # A row waits behind those that it needs, so one pass also removes all that depend on a removed one.
        for row in list(waiting):
            if reason := self._obstacle(row, deadline):
                waiting.remove(row)
                self._finish(row, Result(Verdict.NOT_RUN, reason))
        while ready := next_to_start(waiting, [job.row for job in self._lanes.values()]):
            waiting.remove(ready)
            lane = min(set(range(LANES)) - set(self._lanes))
            first_port = LANE_PORT_FIRST + lane * LANE_PORTS
            variables = {"FREE_PORT_RANGE": f"{first_port}-{first_port + LANE_PORTS - 1}"}
            print(f"=== {ready.name} begins at minute {self.minute():.1f}", flush=True)
            self._lanes[lane] = Job(ready, self._logs / f"{ready.name}.log", variables)

    def _obstacle(self, row: Row, deadline: float) -> str | None:
        """The reason why a row will not run, if there is one."""
        for need in row.needs:
            if need in self._table.probes and not succeeds(self._table.probes[need]):
                return f"this machine lacks {need}"
            if need in self.results and self.results[need].verdict != Verdict.PASSED:
                return f"needs {need}"
        # The gate is mandatory, so it is tried even if it is not expected to fit.
        expected_minutes = 0 if row.level == "gate" else self._minutes[row.name]
        if self.minute() + expected_minutes > deadline:
            return "no time before the deadline"
        return None

    def _finish(self, row: Row, result: Result) -> None:
        self.results[row.name] = result
        self._on_result(row, result)
