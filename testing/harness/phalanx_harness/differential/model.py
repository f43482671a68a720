"""Checks what Phalanx did against a model, which may allow several outcomes of a step."""

import time
from collections.abc import Callable, Generator, Hashable, Iterable
from copy import deepcopy
from dataclasses import dataclass
from typing import Any, Generic, TypeVar

from .run import Difference, Inconclusive, Run, Side
from .steps import Step

STATE_COUNT_MAX = 10_000

State = TypeVar("State", bound=Hashable)


@dataclass(frozen=True)
class Event:
    """A step that took effect at some instant between two readings of `time.monotonic`."""

    step: Step
    outcome: Any
    began_s: float
    ended_s: float


class Violation(Exception):
    """The model does not allow an outcome. `rule` is part of the signature, so details go into `allowed`."""

    def __init__(self, rule: str, allowed: Any = None, observed: Any = None) -> None:
        super().__init__(rule)
        self.rule = rule
        self.allowed = allowed
        #: For `Guided`, whose steps return no outcome.
        self.observed = observed


@dataclass(frozen=True)
class AgainstModel:
    #: Makes a fresh model, which is called with each event in turn, and may raise `Violation`.
    model: Callable[[], Callable[[Event], None]]
    phalanx: Side

    def __call__(self, program: list[Step], run: Run) -> Generator[Difference]:
        check = self.model()
        with self.phalanx(run) as phalanx:
            for count, step in enumerate(program, 1):
                with run.surroundings.step(count - 1):
                    began_s = time.monotonic()
                    outcome = phalanx(deepcopy(step))
                    ended_s = time.monotonic()
                try:
                    check(Event(deepcopy(step), deepcopy(outcome), began_s, ended_s))
                except Violation as violation:
                    allowed = deepcopy(violation.allowed)
                    yield Difference(program[:count], allowed, deepcopy(outcome), violation.rule)


@dataclass(frozen=True)
class Guided:
    """For a session that consults its own model, to wait for what is due. Its steps raise `Violation`."""

    phalanx: Side

    def __call__(self, program: list[Step], run: Run) -> Generator[Difference]:
        with self.phalanx(run) as phalanx:
            for count, step in enumerate(program, 1):
                try:
                    with run.surroundings.step(count - 1):
                        phalanx(deepcopy(step))
                except Violation as violation:
                    yield Difference(program[:count], violation.allowed, violation.observed, violation.rule)


class PossibleStates(Generic[State]):
    """A model for choices that only later steps reveal. It keeps every state that explains the trace.

    `transitions` yields each outcome that a state allows for an event's step, with the state after it.
    """

    def __init__(self, initial: State, transitions: Callable[[State, Event], Iterable[tuple[Any, State]]]) -> None:
        self._states = {initial}
        self._transitions = transitions

    def __call__(self, event: Event) -> None:
        successors = set()
        allowed = {}
        for state in self._states:
            for outcome, successor in self._transitions(state, event):
                allowed[repr(outcome)] = outcome
                if outcome == event.outcome:
                    successors.add(successor)
                if max(len(successors), len(allowed)) > STATE_COUNT_MAX:
                    raise Inconclusive("the model has too many possibilities")
        if not successors:
            raise Violation("no state allows the outcome", [allowed[text] for text in sorted(allowed)])
        self._states = successors
