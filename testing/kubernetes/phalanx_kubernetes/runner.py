"""Runs the scenarios inside the cluster's namespaces, and prints their table: runner STATE PLAN."""

from __future__ import annotations

import json
import sys
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from .cluster import images
from .cluster.layout import State
from .installation import Installation
from .plan import RELEASED_TAG, Plan
from .report import HEADING, Row
from .scenarios import SCENARIOS, WAVES
from .traffic import Traffic


def run_scenario(state: State, plan: Plan, name: str) -> list[Row]:
    with Installation(state, plan, name) as site:
        traffic = Traffic(site)
        try:
            SCENARIOS[name](site, traffic)
        except Exception as error:
            print(f"{name} failed:\n{traceback.format_exc()}\n{site.describe()}")
            return [*traffic.rows, Row(name, "did not finish", problem=str(error).partition("\n")[0])]
        return traffic.rows


def main(state: State, plan: Plan) -> int:
    started_s = time.monotonic()
    images.load_phalanx(state, Path(plan.binary), f"phalanx:{plan.tag}")
    if plan.released_binary:
        images.load_phalanx(state, Path(plan.released_binary), f"phalanx:{RELEASED_TAG}")
    rows: list[Row] = []
    with ThreadPoolExecutor(plan.jobs) as pool:
        for wave in WAVES:
            names = [name for name in wave if name in plan.scenarios]
            for some in pool.map(lambda name: run_scenario(state, plan, name), names):
                rows += some

    print("", HEADING, *rows, sep="\n")
    broken = sum(row.is_broken() for row in rows)
    slow = sum(row.is_slow() for row in rows)
    took_s = time.monotonic() - started_s
    print(f"\n{len(rows)} steps in {took_s:.0f} s: {broken} failed, {slow} paused for too long")
    return 1 if broken or (slow and plan.judges_pauses) else 0


if __name__ == "__main__":
    sys.exit(main(State(Path(sys.argv[1])), Plan(**json.loads(sys.argv[2]))))
