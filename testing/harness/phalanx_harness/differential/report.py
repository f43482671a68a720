"""Counts verdicts, and keeps the shortest program of each signature."""

import re
import textwrap
import zlib
from collections import Counter
from dataclasses import dataclass, field
from pathlib import Path

from .judge import Finding, Verdict
from .steps import format_program
from .tally import Tally

SHOWN_LABELS_MAX = 8
FILE_STEM_CHARACTERS_MAX = 60


@dataclass
class Group:
    """The programs with one signature. A label is a seed or the name of a file."""

    shortest: Finding
    shortest_label: str
    labels: list[str] = field(default_factory=list)

    def __str__(self) -> str:
        """Returns a form that can be replayed."""
        head = f"{self.shortest.signature}\n{_listed(self.labels)}; this one is from {self.shortest_label}"
        return _comment(head) + format_program(self.shortest.program) + _comment(self.shortest.details)


@dataclass
class Report:
    inconclusive_percent_max: float
    #: Labels by the case in the manual.
    known: dict[str, list[str]] = field(default_factory=dict)
    #: Labels by reason.
    inconclusive: dict[str, list[str]] = field(default_factory=dict)
    findings: dict[str, Group] = field(default_factory=dict)
    #: Each program counts once: as failed, inconclusive, known or equal.
    counts: Counter[str] = field(default_factory=Counter)
    ended_by_known_count: int = 0
    disturbances: Tally = field(default_factory=Tally)

    def add(self, label: str, verdict: Verdict) -> None:
        for case in verdict.known:
            self.known[case].append(label)
        for finding in verdict.findings:
            group = self.findings.setdefault(finding.signature, Group(finding, label))
            group.labels.append(label)
            if len(finding.program) < len(group.shortest.program):
                group.shortest = finding
                group.shortest_label = label
        if verdict.findings:
            self.counts["failed"] += 1
        elif verdict.inconclusive is not None:
            self.counts["inconclusive"] += 1
            self.inconclusive.setdefault(verdict.inconclusive, []).append(label)
        else:
            self.counts["known" if verdict.known else "equal"] += 1
            self.ended_by_known_count += verdict.is_ended_by_known

    def check(self) -> None:
        """Fails the test after a finding, a disturbance without effect, or too many inconclusive programs."""
        if problems := [*self.findings, *self.disturbances.problems()]:
            raise AssertionError("\n".join([self.summary(), *problems]))
        if 100 * self.counts["inconclusive"] > self.inconclusive_percent_max * self.counts.total():
            raise AssertionError(f"over {self.inconclusive_percent_max}% are inconclusive. {self.summary()}")

    def groups(self) -> list[Group]:
        return sorted(self.findings.values(), key=lambda group: -len(group.labels))

    def save(self, folder: Path) -> list[Path]:
        """Writes the shortest program of each signature, and returns the files."""
        files = []
        for signature, group in self.findings.items():
            stem = "-".join(re.findall("[a-z0-9]+", signature.lower()))[:FILE_STEM_CHARACTERS_MAX]
            # The steps are part of the name, or a later finding would replace the test of an earlier one.
            checksum = zlib.crc32((signature + format_program(group.shortest.program)).encode())
            file = folder / f"{stem}-{checksum:08x}.txt"
            folder.mkdir(parents=True, exist_ok=True)
            file.write_text(str(group))
            files.append(file)
        return files

    def summary(self) -> str:
        return (
            f"{self.counts.total()} programs: {self.counts['equal']} equal, "
            f"{self.counts['known']} with known differences ({self.ended_by_known_count} ended there), "
            f"{self.counts['inconclusive']} inconclusive, {self.counts['failed']} failed"
        )

    def __str__(self) -> str:
        lines = [str(group) for group in self.groups()]
        lines += [f"known: {case}: {_listed(labels)}" for case, labels in self.known.items()]
        lines += [f"inconclusive: {why}: {_listed(labels)}" for why, labels in self.inconclusive.items()]
        if self.disturbances.asked:
            lines += [*self.disturbances.problems(), str(self.disturbances)]
        return "\n".join([*lines, self.summary()])


def _comment(text: str) -> str:
    return textwrap.indent(text.rstrip(), "# ") + "\n"


def _listed(labels: list[str]) -> str:
    more = ", ..." if len(labels) > SHOWN_LABELS_MAX else ""
    return f"{len(labels)} ({', '.join(labels[:SHOWN_LABELS_MAX])}{more})" if labels else "0"
