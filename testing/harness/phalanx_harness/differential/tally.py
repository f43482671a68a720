"""Counts the disturbances of a run, and fails a run that they have not disturbed."""

from collections import Counter, defaultdict
from dataclasses import dataclass, field

from .disturbances import KINDS

#: Moves that find nothing to move are no fault, as long as they are few.
MISSED_PERCENT_MAX = 50


@dataclass
class Tally:
    """By kind. A disturbance is met if it has begun between the first and the last step of a program."""

    asked: set[str] = field(default_factory=set)
    met: Counter[str] = field(default_factory=Counter)
    #: The names of the runs that have met one.
    runs: defaultdict[str, set[str]] = field(default_factory=lambda: defaultdict(set))
    missed_count: int = 0
    failures: list[str] = field(default_factory=list)

    def problems(self) -> list[str]:
        problems = [f"a disturbance has failed: {failure}" for failure in self.failures]
        problems += [f"no program has met any {KINDS[kind]}" for kind in sorted(self.asked) if not self.met[kind]]
        if 100 * self.missed_count > MISSED_PERCENT_MAX * (self.missed_count + self.met["move"]):
            problems.append(f"over {MISSED_PERCENT_MAX}% of the moves have found nothing to move")
        return problems

    def __str__(self) -> str:
        kinds = [kind for kind in KINDS if kind in self.asked]
        counts = [f"{self.met[kind]} {KINDS[kind]} in {len(self.runs[kind])} programs" for kind in kinds]
        return f"met: {', '.join(counts)}; {self.missed_count} moves found nothing to move"
