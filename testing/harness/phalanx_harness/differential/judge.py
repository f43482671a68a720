"""What a protocol supplies, and the verdict on one program."""

import os
import traceback
from collections.abc import Callable, Iterable, Sequence
from contextlib import closing
from dataclasses import dataclass, field
from pathlib import Path
from random import Random

from ..differences import read_table
from ..repository import ROOT
from .run import Comparison, Difference, Inconclusive, Run
from .steps import Step

OUTCOME_CHARACTERS_MAX = 2000


class Seeded(Random):
    """It tells its seed, so that a generator can add a theme without changing the programs of fixed seeds."""

    def __init__(self, number: int) -> None:
        super().__init__(number)
        self.number = number


@dataclass(frozen=True)
class Known:
    """A difference that the manual states. It is counted, and fails no run."""

    #: The first cell of its row in the table of differences.
    case: str
    matches: Callable[[Difference], bool]
    #: Whether both sides are still in the same state, so that the later steps can be compared.
    continues: bool = False


@dataclass(frozen=True)
class Finding:
    """A difference that the manual does not state, or an exception that no session has handled."""

    signature: str
    program: list[Step]
    details: str
    is_exception: bool = False


@dataclass
class Verdict:
    findings: list[Finding] = field(default_factory=list)
    known: set[str] = field(default_factory=set)
    is_ended_by_known: bool = False
    #: Why the rest of the program could not be judged.
    inconclusive: str | None = None


@dataclass(frozen=True)
class Judge:
    generate: Callable[[Seeded], Iterable[Step]]
    compare: Comparison
    #: The page with the protocol's table of differences, from the root of the repository.
    page: str | Path
    known: Sequence[Known] = ()
    signature: Callable[[Difference], str] = Difference.signature
    simpler: Callable[[Step], Iterable[Step]] = Step.simpler

    def __post_init__(self) -> None:
        if self.known:
            cases = {row.case for row in read_table(ROOT / self.page)}
            if missing := [known.case for known in self.known if known.case not in cases]:
                raise ValueError(f"the table of differences in {self.page} has no row for {missing}")

    def program(self, seed: int) -> list[Step]:
        return list(self.generate(Seeded(seed)))

    def verdict(self, program: list[Step], run: Run) -> Verdict:
        verdict = Verdict()
        try:
            with closing(self.compare(program, run)) as differences:
                self._classify(differences, verdict)
        except Inconclusive as reason:
            verdict.inconclusive = str(reason)
        except Exception as error:
            # An exception is no outcome: a step that times out on both sides has tested nothing.
            function = traceback.extract_tb(error.__traceback__)[-1].name
            signature = f"{type(error).__name__} in {function}"
            verdict.findings.append(Finding(signature, program, traceback.format_exc(), is_exception=True))
        return verdict

    def _classify(self, differences: Iterable[Difference], verdict: Verdict) -> None:
        for difference in differences:
            known = next((known for known in self.known if known.matches(difference)), None)
            if known is None:
                details = "expected: {}\nPhalanx:  {}".format(*_brief(difference.expected, difference.observed))
                verdict.findings.append(Finding(self.signature(difference), difference.program, details))
                return
            verdict.known.add(known.case)
            if not known.continues:
                verdict.is_ended_by_known = True
                return


def _brief(*outcomes: object) -> list[str]:
    """Cuts long outcomes around the first place where they differ."""
    texts = list(map(repr, outcomes))
    start = max(0, len(os.path.commonprefix(texts)) - OUTCOME_CHARACTERS_MAX // 2)
    end = start + OUTCOME_CHARACTERS_MAX
    return ["..." * (start > 0) + text[start:end] + "..." * (len(text) > end) for text in texts]
