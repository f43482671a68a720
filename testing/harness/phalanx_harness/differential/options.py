"""The size and the bounds of a search."""

import os
from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Self

#: The options that `DIFFERENTIAL_` and their name in capitals sets, with their parsers.
VARIABLES: dict[str, Callable[[str], Any]] = {
    "programs": int,
    "seconds": float,
    "seed": int,
    "jobs": int,
    "starts_per_s": float,
    "shrink": int,
    "shrink_runs": int,
    "shrink_s": float,
    "save": Path,
    "replay": Path,
}


@dataclass(frozen=True)
class Options:
    programs: int = 100
    #: In place of a number of programs: for so long, new ones begin.
    seconds: float | None = None
    #: The first seed. By default it is 1 for a number of programs, and a fresh one for a time.
    seed: int | None = None
    #: Programs at a time, each on a thread.
    jobs: int = 32
    #: Without a limit, all jobs would create their objects at once, and disturb each other's timing.
    starts_per_s: float = 100
    #: How many signatures are shrunk, beginning with the most frequent.
    shrink: int = 8
    #: The most runs for shrinking one program, and the time after which none begins.
    shrink_runs: int = 100
    shrink_s: float = 60
    #: A folder that gets the shortest program of each signature.
    save: Path | None = None
    #: A file or folder to replay in place of the judge's own.
    replay: Path | None = None
    #: The share of random programs that may be inconclusive. The environment cannot raise it.
    inconclusive_percent_max: float = 5

    def __post_init__(self) -> None:
        for name in "programs", "seconds", "jobs", "starts_per_s":
            if (value := getattr(self, name)) is not None and not value > 0:
                raise ValueError(f"the option {name} must be positive")

    def with_environment(self) -> Self:
        values = {name: os.environ.get(f"DIFFERENTIAL_{name.upper()}") for name in VARIABLES}
        return replace(self, **{name: VARIABLES[name](value) for name, value in values.items() if value})
