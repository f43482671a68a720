"""Measured values, and the Markdown tables of their medians and ranges."""

import statistics
from collections.abc import Iterable, Sequence
from typing import NamedTuple

#: The end of the name of a row that measures the binary of `--baseline`.
BASELINE = ", baseline"


class Sample(NamedTuple):
    """One measurement of one cell."""

    table: str
    row: str
    column: str
    value: float


def tables(samples: Iterable[Sample]) -> str:
    """Tables, rows and columns stand in the order of their first samples."""
    values: dict[str, dict[str, dict[str, list[float]]]] = {}
    for table, row, column, value in samples:
        values.setdefault(table, {}).setdefault(row, {}).setdefault(column, []).append(value)
    lines = []
    for table, rows in values.items():
        columns = list(dict.fromkeys(column for cells in rows.values() for column in cells))
        lines += ["", _line(table, *columns), "|---" * (1 + len(columns)) + "|"]
        for row, cells in rows.items():
            lines.append(_line(row, *(_cell(cells.get(column, [])) for column in columns)))
    return "\n".join(lines) + "\n"


def _line(*cells: str) -> str:
    return f"| {' | '.join(cells)} |"


def _cell(values: Sequence[float]) -> str:
    if not values:
        return "-"
    median = _number(statistics.median(values))
    lowest = _number(min(values))
    highest = _number(max(values))
    return median if lowest == highest else f"{median} ({lowest}–{highest})"


def _number(value: float) -> str:
    """Three significant digits, but no decimals from 10 on, and two digits below 1."""
    if value < 1:
        return f"{value:.2g}"
    return f"{float(f'{value:.3g}'):,.0f}" if value >= 10 else f"{value:.3g}"
