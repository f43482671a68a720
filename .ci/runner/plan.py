"""Works out how long a run would take, by the rules of the schedule and without running anything."""

from __future__ import annotations

from .schedule import in_order, next_to_start
from .table import Row, Table


def planned_minutes(table: Table, rows: list[Row], minutes: dict[str, float]) -> float:
    """The length of a run without a deadline, in which each of these rows passes after its `minutes`."""
    gate = [row for row in rows if row.level == "gate"]
    rest = [row for row in in_order(table, rows) if row.level != "gate"]
    return _length(gate, minutes) + _length(rest, minutes)


def _length(rows: list[Row], minutes: dict[str, float]) -> float:
    now = 0.0
    waiting = list(rows)
    running: list[Row] = []
    ends: dict[str, float] = {}
    while waiting or running:
        while row := next_to_start(waiting, running):
            waiting.remove(row)
            running.append(row)
            ends[row.name] = now + minutes[row.name]
        now = min(ends[one.name] for one in running)
        running = [one for one in running if ends[one.name] > now]
    return now
