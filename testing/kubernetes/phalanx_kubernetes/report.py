"""The table of steps."""

from __future__ import annotations

from dataclasses import dataclass

from .ledger import LANES, Tally

PAUSE_S_MAX = 2.0
LINE = "{:<11}{:<42}{:>5}{:>10}{:>7}{:>5}{:>8}{:>12}{:>13}{:>6}{:>6}  {}"
COUNTS = ("confirmed", "failed", "lost", "doubled", "redelivered")
HEADING = LINE.format("scenario", "step", "s", *COUNTS, "pause: gRPC", "AMQP", "Kafka", "")


@dataclass
class Row:
    scenario: str
    step: str
    duration_s: float = 0
    #: `None` if nothing was counted.
    tally: Tally | None = None
    problem: str = ""

    def is_broken(self) -> bool:
        return bool(self.problem or not self.tally or self.tally.lost or self.tally.doubled)

    def is_slow(self) -> bool:
        return bool(self.tally and max(self.tally.pauses_s.values(), default=0) > PAUSE_S_MAX)

    def _pause(self, lanes: list[str]) -> str:
        pauses_s = [pause_s for lane, pause_s in (self.tally or Tally()).pauses_s.items() if lane in lanes]
        return f"{max(pauses_s):.1f}" if pauses_s else "-"

    def __str__(self) -> str:
        counts = [getattr(self.tally, name, "-") for name in COUNTS]
        pauses = map(self._pause, LANES.values())
        verdict = f"FAILED {self.problem}" if self.is_broken() else "slow" if self.is_slow() else ""
        return LINE.format(
            self.scenario, self.step, round(self.duration_s), *counts, *pauses, verdict
        ).rstrip()
