"""The commit at which each row last passed, and how near each row is to what has changed since."""

from __future__ import annotations

import math
import subprocess
from pathlib import Path

from .table import Row

RECORD = Path(".ci/passed.tsv")
HEADER = "# The commit at which each row of suites.toml last passed. `.ci/run` writes this file.\n"


def git(*arguments: str) -> list[str]:
    """The lines that git prints. Outside a checkout there are none, so every row counts as never passed."""
    return subprocess.run(["git", *arguments], capture_output=True, text=True).stdout.splitlines()


def clean_commit() -> str | None:
    """The commit that is checked out, unless the files differ from it."""
    if git("status", "--porcelain", "--", ".", f":!{RECORD}"):
        return None
    return next(iter(git("rev-parse", "--verify", "--quiet", "HEAD")), None)


def read(path: Path) -> dict[str, str]:
    lines = path.read_text().splitlines() if path.exists() else []
    pairs = (line.split() for line in lines if not line.startswith("#"))
    return {pair[0]: pair[1] for pair in pairs if len(pair) == 2}


def record(path: Path, name: str, commit: str) -> None:
    passed = read(path) | {name: commit}
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(HEADER + "".join(f"{name}\t{commit}\n" for name, commit in sorted(passed.items())))


def nearest_first(rows: list[Row], records: list[Path]) -> list[Row]:
    """Sorts rows by their distance from the change.

    First come the rows whose own paths have changed since they last passed, the latest change first. Nearly
    every change touches the engine, so the others follow, beginning with the one that passed longest ago.
    """
    ages = {commit: age for age, commit in enumerate(git("rev-list", "HEAD"))}
    passes = [read(path) for path in records]

    def key(row: Row) -> tuple[float, float]:
        # A commit that is no ancestor says nothing about this checkout.
        passed_age = min(ages.get(passed.get(row.name, ""), math.inf) for passed in passes)
        changed_age = math.inf
        if row.paths and git("status", "--porcelain", "--", *row.paths):
            changed_age = -1
        elif row.paths and (commits := git("rev-list", "--max-count=1", "HEAD", "--", *row.paths)):
            changed_age = ages[commits[0]]
        return (changed_age if changed_age < passed_age else math.inf, -passed_age)

    return sorted(rows, key=key)
