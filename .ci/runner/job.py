"""The processes of one row, and its result."""

from __future__ import annotations

import contextlib
import enum
import os
import shutil
import signal
import subprocess
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path

from .table import Row

#: Time that a row's processes get to clean up before they are killed, seconds.
STOP_S = 20
#: Pause between two checks of the processes, seconds.
POLL_S = 0.05


class Verdict(enum.Enum):
    PASSED = "ok"
    FAILED = "FAILED"
    NOT_RUN = "NOT RUN"


@dataclass(frozen=True)
class Result:
    verdict: Verdict
    reason: str = ""
    seconds: float = 0
    cpu_seconds: float = 0


class Job:
    """Runs a row's command in a process group of its own, so that it can end all that the command starts."""

    def __init__(self, row: Row, log: Path, variables: dict[str, str]) -> None:
        self.row = row
        self.log = log
        self._began = time.monotonic()
        self._cpu_seconds = 0.0
        self._temporary = None
        if row.level == "suite":
            # The deadline often stops a suite, which would leave the data of its nodes behind.
            self._temporary = tempfile.mkdtemp(prefix="row-")
            # Some programs, such as apt, change to another user.
            os.chmod(self._temporary, 0o1777)
            variables = variables | {"TMPDIR": self._temporary}
        with log.open("w") as output:
            self._process = subprocess.Popen(
                ["bash", "-euo", "pipefail", "-c", row.command],
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                env=os.environ | variables,
                process_group=0,
            )

    def seconds(self) -> float:
        return time.monotonic() - self._began

    def status(self) -> int | None:
        """The command's exit status, or `None` while it runs."""
        if self._process.returncode is None:
            # Unlike `Popen.poll`, this also returns the processor time.
            pid, status, usage = os.wait4(self._process.pid, os.WNOHANG)
            if pid:
                self._process.returncode = os.waitstatus_to_exitcode(status)
                self._cpu_seconds = usage.ru_utime + usage.ru_stime
        return self._process.returncode

    def end(self, verdict: Verdict, reason: str = "") -> Result:
        """Ends the processes that are left, so that they hold no ports when the next row begins."""
        seconds = self.seconds()
        kill_at = time.monotonic() + STOP_S
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self._process.pid, signal.SIGTERM)
            while time.monotonic() < kill_at:
                self.status()
                os.killpg(self._process.pid, 0)
                time.sleep(POLL_S)
            os.killpg(self._process.pid, signal.SIGKILL)
        if self._temporary:
            shutil.rmtree(self._temporary, ignore_errors=True)
        return Result(verdict, reason, seconds, self._cpu_seconds)
