"""Runs many programs at once, each of them exactly once, and then shrinks what they found."""

import itertools
import secrets
import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import replace
from functools import partial
from pathlib import Path
from queue import SimpleQueue

from .disturbances import ROUND_SEEDS, opening_of
from .judge import Judge, Verdict
from .options import Options
from .report import Group, Report
from .rounds import Disturbed, split, start_round
from .run import Run
from .shrinker import Shrinker
from .steps import Step, format_program, parse_program
from .tally import Tally

#: Programs between two lines of progress.
PROGRESS_PROGRAMS = 500
#: Fresh first seeds lie below this, so that two searches hardly ever share a program.
FRESH_SEED_END = 10**12

LabelledPrograms = Iterable[tuple[str, list[Step]]]
Judging = Callable[[list[Step], Run], Verdict]


def search(judge: Judge | Disturbed, defaults: Options = Options()) -> Report:
    """Runs random programs, and prints the report. A test must call its `check`."""
    options = defaults.with_environment()
    # A program runs as it is read from its text, so whatever is printed can be replayed.
    texts = ((seed, format_program(judge.program(seed))) for seed in _seeds(options))
    return _survey(judge, ((f"seed {seed}", parse_program(text)) for seed, text in texts), options)


def replay(judge: Judge | Disturbed, path: Path, defaults: Options = Options()) -> Report:
    """Runs a file, or each `*.txt` of a folder. Each is a regression test, so none may be inconclusive."""
    options = replace(defaults, shrink=0, inconclusive_percent_max=0).with_environment()
    path = options.replay or path
    files = sorted(path.glob("*.txt")) if path.is_dir() else [path]
    if not files:
        raise ValueError(f"{path} has no programs")
    return _survey(judge, [(file.name, parse_program(file.read_text())) for file in files], options)


def _seeds(options: Options) -> Iterator[int]:
    """Prints the first seed before its program runs, so that even a search that is killed can be repeated."""
    again = "To run one again: DIFFERENTIAL_SEED=N DIFFERENTIAL_PROGRAMS=1"
    if options.seconds is None:
        first = 1 if options.seed is None else options.seed
        print(f"Seeds {first} to {first + options.programs - 1}. {again}")
        yield from range(first, first + options.programs)
        return
    fresh = secrets.randbelow(FRESH_SEED_END)
    # A disturbed search then begins with a whole cohort.
    first = fresh - fresh % ROUND_SEEDS if options.seed is None else options.seed
    print(f"Seeds from {first}, for {options.seconds:g} s. {again}", flush=True)
    end_s = time.monotonic() + options.seconds
    for seed in itertools.count(first):
        yield seed
        if time.monotonic() >= end_s:
            return


def _survey(judge: Judge | Disturbed, programs: LabelledPrograms, options: Options) -> Report:
    report = Report(options.inconclusive_percent_max)
    began_s = time.monotonic()
    try:
        if isinstance(judge, Judge):
            report.known = {known.case: [] for known in judge.known}
            with ThreadPoolExecutor(options.jobs) as pool:
                _add_all(report, _verdicts(pool, judge.verdict, programs, options), began_s)
                list(pool.map(partial(_shrink, judge.verdict, judge.simpler, options), _shrinkable(report, options)))
        else:
            _judge_rounds(judge, programs, options, report, began_s)
            for group in _shrinkable(report, options):
                _shrink_disturbed(judge, options, group)
    finally:
        # A long search that is interrupted still shows what it has found.
        print(f"{report}, in {time.monotonic() - began_s:.0f} s")
        if options.save:
            for file in report.save(options.save):
                print(f"Saved {file}. To keep it as a test, commit it in the judge's folder `{_folder(judge)}`.")
    return report


def _folder(judge: Judge | Disturbed) -> str:
    return "programs" if isinstance(judge, Judge) else "programs/disturbed"


def _judge_rounds(
    disturbed: Disturbed, programs: LabelledPrograms, options: Options, report: Report, began_s: float
) -> None:
    for opening, cohort_count, members in split(programs):
        # The programs of a cohort wait for each other.
        jobs = max(options.jobs, cohort_count)
        with (
            start_round(disturbed, report.disturbances, opening, cohort_count) as round,
            ThreadPoolExecutor(jobs) as pool,
        ):
            report.known = {known.case: [] for known in round.judge.known} | report.known
            try:
                _add_all(
                    report, _verdicts(pool, round.verdict, round.admit(members), replace(options, jobs=jobs)), began_s
                )
            finally:
                round.disturber.release()


def _add_all(report: Report, verdicts: Iterable[tuple[str, Verdict]], began_s: float) -> None:
    for label, verdict in verdicts:
        report.add(label, verdict)
        if report.counts.total() % PROGRESS_PROGRAMS == 0:
            print(f"after {time.monotonic() - began_s:.0f} s, {report.summary()}")


def _shrinkable(report: Report, options: Options) -> list[Group]:
    """Removing a step easily causes the same exception for another reason."""
    return [group for group in report.groups() if not group.shortest.is_exception][: options.shrink]


def _shrink(verdict: Judging, simpler: Callable[[Step], Iterable[Step]], options: Options, group: Group) -> None:
    group.shortest = Shrinker(verdict, simpler, group.shortest, options).shrink()


def _shrink_disturbed(disturbed: Disturbed, options: Options, group: Group) -> None:
    """One program runs at a time, so that it meets no disturbances but its own."""
    with start_round(disturbed, Tally(), None, 0) as shared:

        def verdict(program: list[Step], run: Run) -> Verdict:
            if not (opening := opening_of(program)):
                return shared.verdict(program, run)
            with start_round(disturbed, Tally(), opening, 1) as own:
                return own.verdict(program, run)

        _shrink(verdict, shared.judge.simpler, options, group)


def _verdicts(
    pool: ThreadPoolExecutor, verdict: Judging, programs: LabelledPrograms, options: Options
) -> Iterator[tuple[str, Verdict]]:
    running: dict[Future[Verdict], str] = {}
    finished: SimpleQueue[Future[Verdict]] = SimpleQueue()

    def next_finished() -> tuple[str, Verdict]:
        future = finished.get()
        return running.pop(future), future.result()

    next_start_s = time.monotonic()
    for label, program in programs:
        if not program:
            raise ValueError(f"{label} has no steps")
        while len(running) == options.jobs or not finished.empty():
            yield next_finished()
        time.sleep(max(0, next_start_s - time.monotonic()))
        next_start_s = time.monotonic() + 1 / options.starts_per_s
        future = pool.submit(verdict, program, Run())
        running[future] = label
        future.add_done_callback(finished.put)
    while running:
        yield next_finished()
