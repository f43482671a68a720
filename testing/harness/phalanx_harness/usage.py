"""What processes use, as Linux reports it."""

import os
from collections.abc import Iterable
from pathlib import Path


def cpu_seconds(pids: Iterable[int]) -> float:
    """User and system time of these processes together."""
    ticks = 0
    for pid in pids:
        # The name of the program stands in parentheses, and may contain spaces.
        fields = Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
        ticks += int(fields[11]) + int(fields[12])
    return ticks / os.sysconf("SC_CLK_TCK")


def memory_mib(pid: int) -> int:
    """Resident memory now."""
    return _status_mib(pid, "VmRSS")


def peak_memory_mib(pid: int) -> int:
    """The most resident memory so far."""
    return _status_mib(pid, "VmHWM")


def _status_mib(pid: int, field: str) -> int:
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    (kib,) = [line.split()[1] for line in lines if line.startswith(f"{field}:")]
    return int(kib) // 1024
