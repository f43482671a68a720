"""What a standby region behind 80 ms of delay costs the first region, as `jepsen standby` measures it."""

import tempfile
from collections.abc import Iterator

from programs import Setup, output
from samples import Sample

LOAD_S = 5
ROWS = {"speed-without": "without standbys", "speed-with": "with three standbys"}


def measure(setup: Setup) -> Iterator[Sample]:
    for part, row in ROWS.items():
        with tempfile.TemporaryDirectory() as folder:
            options = ["--binary", setup.phalanx, "--out", folder, "--time", setup.scaled(LOAD_S)]
            for line in output(setup.jepsen, "standby", part, *options).splitlines():
                column, value = line.split(": ")
                yield Sample("Sends in the first region", row, column, float(value))
