"""The tables of pairs, and their comparison with those in the manual."""

from __future__ import annotations

import difflib
from collections.abc import Sequence

from adapter import Adapter
from phalanx_harness import ROOT
from rules import Cell

PAGE = "docs/protocols/between-protocols.md"
OPERATIONS = ("declare", "redeclare", "change", "send", "receive", "delete")

#: A cell, and whether its operation worked. `None` stands for a fault.
Outcome = tuple[Cell, bool | None]


def report(adapters: Sequence[type[Adapter]], outcomes: Sequence[Outcome]) -> bool:
    """Prints a table for each kind of object, and returns whether the manual has the same ones."""
    page = (ROOT / PAGE).read_text().split("\n\n")
    is_documented = True
    for kind in ("queue", "topic"):
        lines = _table([adapter for adapter in adapters if adapter.kind == kind], outcomes)
        print("", *lines, "", sep="\n")
        corner = lines[0].split("|")[1]
        written = next((block.splitlines() for block in page if block.startswith(f"|{corner}|")), [])
        if written != lines:
            is_documented = False
            print(*difflib.unified_diff(written, lines, PAGE, "the result", n=0, lineterm=""), sep="\n")
    return is_documented


def _table(adapters: Sequence[type[Adapter]], outcomes: Sequence[Outcome]) -> list[str]:
    adapters = sorted(adapters, key=lambda adapter: (adapter.protocol != "native", adapter.protocol.lower()))
    rows = [[f"{adapters[0].kind.capitalize()} created through", *(adapter.protocol for adapter in adapters)]]
    for owner in adapters:
        own = [(cell, outcome) for cell, outcome in outcomes if cell.owner is owner]
        entries = [
            "" if other is owner else _entry([one for one in own if one[0].other is other]) for other in adapters
        ]
        rows.append([owner.protocol, *entries])
    lines = ["|" + "|".join(f" {entry} " if entry else " " for entry in row) + "|" for row in rows]
    return [lines[0], "|---" * len(rows[0]) + "|", *lines[1:]]


def _entry(outcomes: Sequence[Outcome]) -> str:
    """The operations that work. If that depends on the setting, those that work are named."""
    words = []
    for operation in OPERATIONS:
        found = {cell.rule: outcome for cell, outcome in outcomes if cell.rule.split()[0] == operation}
        working = [rule.split()[-1].replace("_", " ") for rule, outcome in found.items() if outcome]
        if None in found.values():
            words.append(f"**{operation}: FAULT**")
        elif working:
            words.append(operation if len(working) == len(found) else f"{operation} ({', '.join(working)})")
    is_reachable = any(cell.rule in OPERATIONS for cell, _ in outcomes)
    return ", ".join(words) or ("nothing" if is_reachable else "separate")
