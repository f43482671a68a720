"""Reads the table of checks, and selects rows from it."""

from __future__ import annotations

import tomllib
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path

LEVELS = ("gate", "suite", "night", "release")
#: The words of the command line that stand for a level together with those below it.
GROUPS = {"gate": "gate", "night": "night", "release": "release", "all": LEVELS[-1]}
#: Unless it has a limit, a row counts as hung after so many times its minutes, but not before the minimum.
HUNG_FACTOR = 6
HUNG_MINUTES_MIN = 15


class TableError(Exception):
    """The table, or a name on the command line, is wrong."""


@dataclass(frozen=True)
class Row:
    """One check. The head of `suites.toml` describes the fields."""

    name: str
    level: str
    minutes: float
    command: str
    paths: list[str] = field(default_factory=list)
    needs: list[str] = field(default_factory=list)
    alone: bool = False
    limit: float | None = None

    def hung_minutes(self) -> float:
        """Measured times have no say here, so that a row fails at the same minute on every machine."""
        return max(HUNG_FACTOR * self.minutes, HUNG_MINUTES_MIN) if self.limit is None else self.limit


@dataclass(frozen=True)
class Table:
    rows: dict[str, Row]
    #: For each thing that a machine may lack, a command that succeeds if it is there.
    probes: dict[str, str]

    def select(self, names: Iterable[str]) -> list[Row]:
        """Returns these rows and all that they need. Each row comes after the rows that it needs."""
        selected: dict[str, Row] = {}
        for name in names:
            if name not in self.rows:
                raise TableError(f"there is no row {name}; `.ci/run --list` prints them")
            row = self.rows[name]
            needed = self.select(need for need in row.needs if need in self.rows)
            selected |= {one.name: one for one in [*needed, row]}
        return list(selected.values())

    def at_level(self, level: str) -> list[Row]:
        return [row for row in self.rows.values() if row.level == level]

    def group(self, word: str) -> list[Row]:
        levels = LEVELS[: LEVELS.index(GROUPS[word]) + 1]
        return [row for row in self.rows.values() if row.level in levels]


def load(path: Path) -> Table:
    rows: dict[str, Row] = {}
    try:
        sections = tomllib.loads(path.read_text())
    except tomllib.TOMLDecodeError as error:
        raise TableError(f"{path}: {error}") from error
    probes = sections.pop("machine", {})
    for name, fields in sections.items():
        try:
            row = Row(name, **fields)
        except TypeError as error:
            raise TableError(f"row {name}: {error}") from error
        if name in GROUPS:
            raise TableError(f"row {name}: on the command line, this name stands for a level")
        if row.level not in LEVELS:
            raise TableError(f"row {name}: the level must be one of {', '.join(LEVELS)}")
        if not all(isinstance(value, int | float) for value in (row.minutes, row.limit or 0)):
            raise TableError(f"row {name}: its minutes and its limit must be numbers")
        if row.hung_minutes() <= row.minutes:
            raise TableError(f"row {name}: its limit must be above its minutes")
        for need in row.needs:
            # Only earlier rows count, so there is no cycle.
            if need not in rows and need not in probes:
                raise TableError(f"row {name}: it needs {need}, which is no earlier row and not in [machine]")
            if need in rows and LEVELS.index(rows[need].level) > LEVELS.index(row.level):
                raise TableError(f"row {name}: it needs {need}, which has a higher level")
        rows[name] = row
    return Table(rows, probes)
