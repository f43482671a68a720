"""Carries out the disturbances that the programs on one cluster ask for, and notes which programs meet them."""

from __future__ import annotations

import re
import threading
import time
from collections import defaultdict
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace

from .disturbances import OPENING_KINDS, VERB, Level, kind_of
from .judge import Finding
from .operations import Missed, Operations, Request
from .run import RUN_NAME, Surroundings
from .steps import Step
from .tally import Tally

KEEP_ALIVE_S = 5


@dataclass(eq=False)
class Disturbance:
    step: Step
    #: The program that has asked for it, if it is a move.
    mover: Exposure | None = None
    asked_s: float = field(default_factory=time.monotonic)
    description: str = ""
    #: The name of the queue or topic that it moves.
    moving: str | None = None
    #: The programs that were in flight when it began.
    witnesses: list[Exposure] = field(default_factory=list)
    has_begun: threading.Event = field(default_factory=threading.Event)
    has_ended: threading.Event = field(default_factory=threading.Event)

    @property
    def kind(self) -> str:
        return str(self.step.arguments[0])

    def concerns(self, exposure: Exposure) -> bool:
        if self.mover is None or self.moving is None or self.mover is exposure:
            return True
        return self.mover.namespace == exposure.namespace and not re.search(RUN_NAME, self.moving)


class Disturber:
    """Moves take turns, as they do in a cluster. So do all other kinds, of which one can run beside a move."""

    def __init__(self, operations: Operations, tally: Tally, opening: Step | None, cohort_count: int) -> None:
        """`opening` happens once `cohort_count` programs have reached it or ended."""
        self.opening = opening and Disturbance(opening)
        self._operations = operations
        self._tally = tally
        self._absent_count = cohort_count
        self._lock = threading.Lock()
        self._moves = ThreadPoolExecutor(1)
        self._others = ThreadPoolExecutor(1)
        self._in_flight: set[Exposure] = set()
        self._running: list[Disturbance] = []
        #: By kind. Programs that ask for the same kind share one, so the line is never longer than the kinds.
        self._waiting: dict[str, Disturbance] = {}

    def close(self) -> None:
        self._moves.shutdown()
        self._others.shutdown()

    def release(self) -> None:
        """After an interruption, the programs that have begun must not wait for the rest of their cohort."""
        if self.opening:
            self.opening.has_begun.set()
            self.opening.has_ended.set()

    def ask(self, step: Step, exposure: Exposure) -> Disturbance:
        disturbance = Disturbance(step)
        with self._lock:
            self._tally.asked.add(disturbance.kind)
            if disturbance.kind == "move":
                disturbance.mover = exposure
                self._moves.submit(self._carry_out, disturbance)
            elif self._waiting.setdefault(disturbance.kind, disturbance) is disturbance:
                self._others.submit(self._carry_out, disturbance)
            return self._waiting.get(disturbance.kind, disturbance)

    def arrive(self) -> None:
        """Each program of the cohort calls it once."""
        with self._lock:
            self._absent_count -= 1
            if self.opening and self._absent_count == 0:
                self._tally.asked.add(self.opening.kind)
                self._others.submit(self._carry_out, self.opening)

    def enter(self, exposure: Exposure) -> None:
        with self._lock:
            self._in_flight.add(exposure)
            exposure.met = [(0, one) for one in self._running if one.concerns(exposure)]

    def leave(self, exposure: Exposure) -> None:
        with self._lock:
            self._in_flight.discard(exposure)

    def _carry_out(self, disturbance: Disturbance) -> None:
        def begin(description: str, moving: str | None = None) -> None:
            disturbance.description = description
            disturbance.moving = moving
            with self._lock:
                self._stop_sharing(disturbance)
                self._running.append(disturbance)
                disturbance.witnesses = list(filter(disturbance.concerns, self._in_flight))
                for exposure in disturbance.witnesses:
                    exposure.met.append((exposure.position, disturbance))
            disturbance.has_begun.set()

        kind, *arguments = disturbance.step.arguments
        options = {name: value for name, value in disturbance.step.options.items() if name != "during"}
        if mover := disturbance.mover:
            arguments = [Request(mover.namespace, mover.run_name, disturbance.asked_s)]
        try:
            getattr(self._operations, kind)(begin, *arguments, **options)
            self._end(disturbance, None)
        except Exception as error:
            self._end(disturbance, error)

    def _end(self, disturbance: Disturbance, error: Exception | None) -> None:
        with self._lock:
            self._stop_sharing(disturbance)
            self._running = [one for one in self._running if one is not disturbance]
            if isinstance(error, Missed):
                self._tally.missed_count += 1
                disturbance.description += ", but the move is cancelled"
            elif error:
                self._tally.failures.append(f"{disturbance.description or disturbance.step}: {error!r}")
            elif disturbance.witnesses:
                self._tally.met[disturbance.kind] += 1
                self._tally.runs[disturbance.kind].update(one.run_name for one in disturbance.witnesses)
        disturbance.has_begun.set()
        disturbance.has_ended.set()

    def _stop_sharing(self, disturbance: Disturbance) -> None:
        if self._waiting.get(disturbance.kind) is disturbance:
            del self._waiting[disturbance.kind]


class Exposure(Surroundings):
    """One program on a disturbed cluster. A position is the index of one of the protocol's steps."""

    def __init__(self, disturber: Disturber, program: list[Step], run_name: str, level: Level) -> None:
        super().__init__()
        self.run_name = run_name
        self.steps: list[Step] = []
        self.position = 0
        #: What it has met, each with the position before or during which that began.
        self.met: list[tuple[int, Disturbance]] = []
        self._disturber = disturber
        self._level = level
        self._plan: defaultdict[int, list[Step]] = defaultdict(list)
        #: How it has asked for each disturbance.
        self._asked: dict[Disturbance, Step] = {}
        self._is_awaited = any(kind_of(step) in OPENING_KINDS for step in program)
        for step in program:
            (self._plan[len(self.steps)] if step.verb == VERB else self.steps).append(step)

    @contextmanager
    def step(self, position: int) -> Iterator[None]:
        self.position = position
        if position == 0:
            # A judge may start a program anew.
            self._disturber.leave(self)
        for step in self._plan[position]:
            self._disturb(step)
        self._await_level()
        if position == 0:
            self._disturber.enter(self)
        yield
        if position == len(self.steps) - 1:
            for step in self._plan[len(self.steps)]:
                self._disturb(step)
            self._disturber.leave(self)
            # The clean-up would cancel a move.
            self._await_moves()

    def is_disturbed(self) -> bool:
        return not all(disturbance.has_ended.is_set() for disturbance in self._asked)

    def close(self) -> None:
        self._disturber.leave(self)
        self._arrive()

    def explain(self, finding: Finding) -> Finding:
        """Puts all that the program has met among its steps, whoever has asked for it."""
        met = [(position, one) for position, one in self.met if position < len(finding.program)]
        program = []
        for position, step in enumerate(finding.program):
            program += [self._as_step(one) for at, one in met if at == position]
            program.append(step)
        opening = self._disturber.opening
        if opening and opening.kind == "rise" and not opening.has_begun.is_set():
            # Without it, a replay would have the newest level.
            program.append(opening.step)
        lines = [f"met at {finding.program[at].verb}, step {at + 1}: {one.description}" for at, one in met]
        details = "\n".join([finding.details.rstrip(), *(lines or ["met no disturbance"])])
        return replace(finding, program=program, details=details.replace(self.run_name, "RUN"))

    def _as_step(self, disturbance: Disturbance) -> Step:
        if disturbance in self._asked:
            return self._asked[disturbance]
        options = {"shared": True} if disturbance.mover else {}
        return Step(VERB, *disturbance.step.arguments, **disturbance.step.options | options | {"during": True})

    def _disturb(self, step: Step) -> None:
        opening = self._disturber.opening
        if opening and kind_of(step) in OPENING_KINDS:
            disturbance = opening
            if opening.kind == "crash":
                self._await_moves()
            self._arrive()
        else:
            disturbance = self._disturber.ask(step, self)
        self._asked[disturbance] = step
        self._wait(disturbance.has_begun if step.options.get("during") else disturbance.has_ended)

    def _await_level(self) -> None:
        """Whatever shrinking has removed, no step runs at a level that gives it another meaning."""
        opening = self._disturber.opening
        is_old = opening and opening.kind == "rise" and not opening.has_ended.is_set()
        if opening and is_old and self._level(self.steps[: self.position + 1]) > opening.step.arguments[1]:
            self._arrive()
            self._wait(opening.has_ended)

    def _await_moves(self) -> None:
        for disturbance in self._asked:
            if disturbance.mover:
                self._wait(disturbance.has_ended)

    def _wait(self, event: threading.Event) -> None:
        while not event.wait(KEEP_ALIVE_S):
            # After a crash there is no connection to keep. Any other loss shows at the next step.
            with suppress(ConnectionError):
                self.keep_alive()

    def _arrive(self) -> None:
        if self._is_awaited:
            self._is_awaited = False
            self._disturber.arrive()
