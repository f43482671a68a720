"""Prints the output of rows, and the table of their results."""

from __future__ import annotations

from pathlib import Path

from .job import Result, Verdict
from .table import Row, Table

#: So many lines of a failed row's output are repeated at the end of the run.
SHOWN_LINES = 60
#: The last lines of the run name each failed row with this much of its output.
LAST_LINES = 4
LAST_CHARACTERS_MAX = 700


def output_of(name: str, logs: Path) -> list[str]:
    log = logs / f"{name}.log"
    return log.read_text(errors="replace").splitlines() if log.exists() else []


def last_words(name: str, logs: Path) -> str:
    """The end of a row's output on one line. It usually has the verdict, and the seed if there is one."""
    lines = [line.strip() for line in output_of(name, logs) if line.strip()]
    return " | ".join(lines[-LAST_LINES:])[-LAST_CHARACTERS_MAX:]


def print_result(row: Row, result: Result, logs: Path) -> None:
    """Prints a row's output in one piece, because rows run side by side."""
    if result.seconds:
        print(f"=== output of {row.name}", *output_of(row.name, logs), sep="\n")
    print(f"=== {row.name}: {result.verdict.value} {result.reason}".rstrip(), flush=True)


def print_summary(table: Table, results: dict[str, Result], logs: Path, minutes: float) -> None:
    failed = [name for name, result in results.items() if result.verdict == Verdict.FAILED]
    width = max(map(len, table.rows))
    print(f"\n{'row':{width}}  level    minutes    CPU  result")
    for name, row in table.rows.items():
        if result := results.get(name):
            times = f"{result.seconds / 60:7.1f} {result.cpu_seconds / 60:6.1f}" if result.seconds else ""
            reason = f": {result.reason}" if result.reason else ""
            print(f"{name:{width}}  {row.level:7}  {times:14}  {result.verdict.value}{reason}")
    # A viewer that shortens the output keeps its end, so the causes follow the long table.
    for name in failed:
        print(f"=== the end of {logs / name}.log", *output_of(name, logs)[-SHOWN_LINES:], sep="\n")
    passed = sum(result.verdict == Verdict.PASSED for result in results.values())
    print(f"\nrows: {passed} passed, {len(failed)} failed")
    for name in failed:
        print(f"failed: {name}: {last_words(name, logs)}")
    not_run = len(table.rows) - passed - len(failed)
    print(f"{not_run} of {len(table.rows)} rows NOT RUN, {minutes:.1f} minutes")


def print_rows(table: Table, measured: dict[str, float], passes: dict[str, list[str]]) -> None:
    width = max(map(len, table.rows))
    print(f"{'row':{width}}  level    minutes  measured  limit  passed at  needs")
    for name, row in table.rows.items():
        took = f"{measured[name]:.1f}" if name in measured else ""
        times = f"{row.minutes:7g}  {took:>8}  {row.hung_minutes():5g}"
        commit = passes.get(name, [""])[-1][:8]
        print(f"{name:{width}}  {row.level:7}  {times}  {commit:9}  {' '.join(row.needs)}".rstrip())
