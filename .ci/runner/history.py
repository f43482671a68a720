"""The commit at which each row last passed, and how near each row is to what has changed since."""

from __future__ import annotations

import math
import subprocess

from . import cache
from .table import Row

RECORD = "passed.tsv"
#: Branches share the record, and a pass on one of them must not erase the pass on another.
PASSES_PER_ROW_MAX = 20


def git(*arguments: str) -> list[str]:
    """The lines that git prints. Outside a checkout there are none, so every row counts as never passed."""
    return subprocess.run(["git", *arguments], capture_output=True, text=True).stdout.splitlines()


def clean_commit() -> str | None:
    """The commit that is checked out, unless the files differ from it."""
    if git("status", "--porcelain"):
        return None
    return next(iter(git("rev-parse", "--verify", "--quiet", "HEAD")), None)


def passes() -> dict[str, list[str]]:
    """The commits at which each row has passed on this machine, in the order of the runs."""
    commits: dict[str, list[str]] = {}
    for line in cache.read_record(RECORD):
        if len(line) == 2:
            commits.setdefault(line[0], []).append(line[1])
    return commits


def record(name: str, commit: str) -> None:
    cache.add_to_record(RECORD, [name, commit], PASSES_PER_ROW_MAX)


def nearest_first(rows: list[Row]) -> list[Row]:
    """Sorts rows by their distance from the change.

    First come the rows whose own paths have changed since they last passed, the latest change first. Nearly
    every change touches the engine, so the others follow, beginning with the one that passed longest ago.
    A row without a known pass counts as changed, so without a cache the latest changes still decide.
    """
    ages = {commit: age for age, commit in enumerate(git("rev-list", "HEAD"))}
    passed = passes()

    def key(row: Row) -> tuple[float, float]:
        # A commit that is no ancestor says nothing about this checkout.
        passed_age = min((ages.get(one, math.inf) for one in passed.get(row.name, [])), default=math.inf)
        changed_age = math.inf
        if row.paths and git("status", "--porcelain", "--", *row.paths):
            changed_age = -1
        elif row.paths and (commits := git("rev-list", "--max-count=1", "HEAD", "--", *row.paths)):
            changed_age = ages[commits[0]]
        return (changed_age if changed_age < passed_age else math.inf, -passed_age)

    return sorted(rows, key=key)
