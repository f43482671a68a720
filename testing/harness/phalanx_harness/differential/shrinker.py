"""Removes steps and options for as long as a finding with the same signature remains."""

import time
from collections.abc import Callable, Iterable

from .judge import Finding, Verdict
from .options import Options
from .run import Run
from .steps import Step, format_program


class Shrinker:
    def __init__(
        self,
        verdict: Callable[[list[Step], Run], Verdict],
        simpler: Callable[[Step], Iterable[Step]],
        finding: Finding,
        options: Options,
    ) -> None:
        self._verdict = verdict
        self._simpler = simpler
        self._smallest = finding
        self._run_count_max = options.shrink_runs
        self._deadline_s = time.monotonic() + options.shrink_s
        self._tried: set[str] = set()

    def shrink(self) -> Finding:
        before = None
        while before is not self._smallest:
            before = self._smallest
            count = len(before.program)
            while count := count // 2:
                self._remove_steps(count)
            self._simplify_steps()
        return self._smallest

    def _remove_steps(self, count: int) -> None:
        """Goes backwards, so that the uses of an object are gone when its creation has its turn."""
        end = len(self._smallest.program) - 1
        while end > 0:
            start = max(0, end - count)
            self._replace(start, end, [])
            end = min(start, len(self._smallest.program) - 1)

    def _simplify_steps(self) -> None:
        index = 0
        while index < len(self._smallest.program):
            simpler = self._simpler(self._smallest.program[index])
            if not any(self._replace(index, index + 1, [step]) for step in simpler):
                index += 1

    def _replace(self, start: int, end: int, steps: list[Step]) -> bool:
        if len(self._tried) >= self._run_count_max or time.monotonic() >= self._deadline_s:
            return False
        program = self._smallest.program[:start] + steps + self._smallest.program[end:]
        if (text := format_program(program)) in self._tried:
            return False
        self._tried.add(text)
        for finding in self._verdict(program, Run(is_shrinking=True)).findings:
            if finding.signature == self._smallest.signature:
                self._smallest = finding
                return True
        return False
