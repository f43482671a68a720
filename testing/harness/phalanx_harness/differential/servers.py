"""Compares Phalanx with a server that runs."""

import time
from collections.abc import Callable, Generator
from copy import deepcopy
from dataclasses import dataclass
from typing import Any

from .run import Difference, Inconclusive, Run, Side
from .steps import Step

PAUSE_S_MIN = 0.01


@dataclass(frozen=True)
class Eventually:
    """An outcome with no reply to wait for, such as the deliveries so far. It is polled until both agree."""

    look: Callable[[], Any]


@dataclass(frozen=True)
class AgainstServer:
    original: Side
    phalanx: Side
    #: Whether both take each step, Phalanx first, before either takes the next. Otherwise the original runs
    #: the whole program first, so that one side's waits do not use up the other's leases.
    lockstep: bool = False
    #: How long a difference in an `Eventually` must last.
    agree_s: float = 30
    shrinking_agree_s: float = 2

    def __call__(self, program: list[Step], run: Run) -> Generator[Difference]:
        if self.lockstep:
            with self.original(run) as original:
                yield from self._compare(program, run, original)
            return
        recorded = []
        inconclusive = None
        with self.original(run) as original:
            try:
                for step in program:
                    recorded.append(_now(original(deepcopy(step))))
            except Inconclusive as error:
                inconclusive = error
        outcomes = iter(recorded)
        yield from self._compare(program[: len(recorded)], run, lambda _: next(outcomes))
        if inconclusive:
            raise inconclusive

    def _compare(self, program: list[Step], run: Run, original: Callable[[Step], Any]) -> Generator[Difference]:
        timeout_s = self.shrinking_agree_s if run.is_shrinking else self.agree_s
        with self.phalanx(run) as phalanx:
            for count, step in enumerate(program, 1):
                # Some clients change the dictionaries that they are given.
                with run.surroundings.step(count - 1):
                    observed = phalanx(deepcopy(step))
                    expected, observed = _settle(original(deepcopy(step)), observed, timeout_s)
                if expected != observed:
                    yield Difference(program[:count], expected, observed)


def _settle(expected: Any, observed: Any, timeout_s: float) -> tuple[Any, Any]:
    can_change = isinstance(expected, Eventually) or isinstance(observed, Eventually)
    began_s = time.monotonic()
    while True:
        waited_s = time.monotonic() - began_s
        pair = _now(expected), _now(observed)
        if pair[0] == pair[1] or not can_change or waited_s >= timeout_s:
            return pair
        time.sleep(max(PAUSE_S_MIN, waited_s / 4))


def _now(outcome: Any) -> Any:
    """Returns a copy, because a session may return a list to which it adds later."""
    return deepcopy(outcome.look() if isinstance(outcome, Eventually) else outcome)
