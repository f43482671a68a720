"""What a standby region behind 80 ms of delay costs the first region, as `jepsen standby` measures it."""

import tempfile
from collections.abc import Iterator

from programs import Setup, output
from samples import Sample

LOAD_S = 5


def measure(setup: Setup) -> Iterator[Sample]:
    with tempfile.TemporaryDirectory() as folder:
        options = ["--binary", setup.phalanx, "--out", folder, "--time", setup.scaled(LOAD_S)]
        for line in output(setup.jepsen, "standby", "speed", *options).splitlines():
            name, value = line.split(": ")
            row, column = name.split("; ")
            yield Sample("Sends in the first region", row, column, float(value))
