"""One run of a program: what the sides are given, and what a comparison finds."""

import secrets
from collections.abc import Callable, Generator
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, field
from typing import Any

from .steps import Step

#: Matches the name of any run.
RUN_NAME = "p[0-9a-f]{12}"


class Inconclusive(Exception):
    """This step cannot be judged, as when it ran too late. Programs are counted by the message."""


class InvalidProgram(Exception):
    """The program has no defined outcome, as when shrinking has removed the creation of a consumer."""


class Surroundings:
    """What happens to Phalanx around a program's steps. Here it is nothing."""

    def __init__(self) -> None:
        #: Where the program has its objects. A comparison that uses another namespace sets it.
        self.namespace = "default"
        #: Is called every few seconds while the program waits between two steps. A session may set it.
        self.keep_alive: Callable[[], object] = lambda: None

    def step(self, position: int) -> AbstractContextManager[None]:
        """Phalanx takes the step with this index inside the block."""
        return nullcontext()

    def is_disturbed(self) -> bool:
        """Whether a disturbance that the program has asked for is still going on."""
        return False


@dataclass(frozen=True)
class Run:
    #: A fresh prefix for the names of objects, the same on both sides: lower-case letters and digits.
    name: str = field(default_factory=lambda: f"p{secrets.token_hex(6)}")
    #: Shrinking decides nothing, so its runs may use shorter timeouts.
    is_shrinking: bool = False
    surroundings: Surroundings = field(default_factory=Surroundings)


@dataclass(frozen=True)
class Difference:
    #: The steps up to and including the one whose outcomes differ.
    program: list[Step]
    expected: Any
    observed: Any
    #: The violated rule, if a model is the judge.
    rule: str = ""

    @property
    def step(self) -> Step:
        return self.program[-1]

    def signature(self) -> str:
        """Differences with one signature probably have one cause."""
        return f"{self.step.verb}: {self.rule or _symptom(self.expected, self.observed)}"


#: Opens a session for one run, and cleans up after it. The session takes a step and returns its outcome.
Side = Callable[[Run], AbstractContextManager[Callable[[Step], Any]]]
#: Runs a program, and is closed at the first difference after which the sides' states may differ.
Comparison = Callable[[list[Step], Run], Generator[Difference]]


def _symptom(expected: Any, observed: Any) -> str:
    if isinstance(expected, dict) and isinstance(observed, dict):
        if expected.keys() != observed.keys():
            return "other keys"
        for key in expected:
            if expected[key] != observed[key]:
                return f"{key}: {_symptom(expected[key], observed[key])}"
    if isinstance(expected, list) and isinstance(observed, list):
        if len(expected) != len(observed):
            return "fewer items" if len(observed) < len(expected) else "more items"
        if all(expected.count(item) == observed.count(item) for item in expected):
            return "another order"
        return next(_symptom(*pair) for pair in zip(expected, observed) if pair[0] != pair[1])
    kinds = _kind(observed), _kind(expected)
    return "another value" if kinds[0] == kinds[1] else " instead of ".join(kinds)


def _kind(outcome: Any) -> str:
    """The name of an error tells causes apart. A count or a numbered name would split one cause."""
    is_word = isinstance(outcome, str) and not any(map(str.isdigit, outcome))
    return repr(outcome) if is_word or outcome is None or isinstance(outcome, bool) else type(outcome).__name__
