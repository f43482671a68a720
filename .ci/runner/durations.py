"""How long the rows have taken on this machine."""

from __future__ import annotations

import contextlib
import math
import statistics
import time

from . import cache
from .table import Table

RECORD = "minutes.tsv"
#: The median of so many passes counts, because single ones install packages or meet a busy machine.
PASSES_PER_ROW_MAX = 5
#: A suite that seems too long for the deadline is not measured again, so its measurements must expire.
AGE_S_MAX = 14 * 24 * 3600


def record(name: str, seconds: float) -> None:
    cache.add_to_record(RECORD, [name, f"{seconds / 60:.3f}", f"{time.time():.0f}"], PASSES_PER_ROW_MAX)


def measured() -> dict[str, float]:
    """The minutes of each row that has passed lately."""
    samples: dict[str, list[float]] = {}
    for line in cache.read_record(RECORD):
        with contextlib.suppress(ValueError):
            name, minutes, ended_s = line
            if 0 <= float(minutes) < math.inf and time.time() - float(ended_s) < AGE_S_MAX:
                samples.setdefault(name, []).append(float(minutes))
    return {name: statistics.median(minutes) for name, minutes in samples.items()}


def stated(table: Table) -> dict[str, float]:
    return {name: row.minutes for name, row in table.rows.items()}


def expected(table: Table) -> dict[str, float]:
    """The minutes of each row: as measured, or else as the table states them."""
    return stated(table) | measured()
