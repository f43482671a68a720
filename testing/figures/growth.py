"""Three nodes grow to sixteen under load, and then lose a zone: see `growth_run.py`."""

import json
import os
from collections.abc import Iterator
from pathlib import Path

from phalanx_harness import ROOT
from programs import Setup, output
from samples import Sample

#: Sends a second to each of the 16, and later 32, queues.
RATE = 10


def measure(setup: Setup) -> Iterator[Sample]:
    script = Path(__file__).with_name("growth_run.py")
    python = [ROOT / "testing/harness/run", "--with", ROOT / "clients/python"]
    arguments = [setup.phalanx, setup.out / "growth", RATE * setup.scale]
    for line in output(*python, script, *arguments, env=os.environ).splitlines():
        step = json.loads(line)
        row = step.pop("step")
        yield from (Sample("From 3 to 16 nodes", row, column, value) for column, value in step.items())
