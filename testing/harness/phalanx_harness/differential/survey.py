"""Runs many programs at once, each of them exactly once, and then shrinks what they found."""

import itertools
import secrets
import time
from collections.abc import Iterable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path
from queue import SimpleQueue
from random import Random

from .judge import Judge, Verdict
from .options import Options
from .report import Group, Report
from .run import Run
from .shrinker import Shrinker
from .steps import Step, format_program, parse_program

#: Programs between two lines of progress.
PROGRESS_PROGRAMS = 500
#: Fresh first seeds lie below this, so that two searches hardly ever share a program.
FRESH_SEED_END = 10**12

LabelledPrograms = Iterable[tuple[str, list[Step]]]


def search(judge: Judge, defaults: Options = Options()) -> Report:
    """Runs random programs, and prints the report. A test must call its `check`."""
    options = defaults.with_environment()
    # A program runs as it is read from its text, so whatever is printed can be replayed.
    texts = ((seed, format_program(list(judge.generate(Random(seed))))) for seed in _seeds(options))
    return _survey(judge, ((f"seed {seed}", parse_program(text)) for seed, text in texts), options)


def replay(judge: Judge, path: Path, defaults: Options = Options()) -> Report:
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
    first = secrets.randbelow(FRESH_SEED_END) if options.seed is None else options.seed
    print(f"Seeds from {first}, for {options.seconds:g} s. {again}", flush=True)
    end_s = time.monotonic() + options.seconds
    for seed in itertools.count(first):
        yield seed
        if time.monotonic() >= end_s:
            return


def _survey(judge: Judge, programs: LabelledPrograms, options: Options) -> Report:
    report = Report(options.inconclusive_percent_max, known={known.case: [] for known in judge.known})
    began_s = time.monotonic()

    def shrink(group: Group) -> None:
        group.shortest = Shrinker(judge, group.shortest, options).shrink()

    with ThreadPoolExecutor(options.jobs) as pool:
        try:
            for label, verdict in _verdicts(pool, judge, programs, options):
                report.add(label, verdict)
                if report.counts.total() % PROGRESS_PROGRAMS == 0:
                    print(f"after {time.monotonic() - began_s:.0f} s, {report.summary()}")
            # Removing a step easily causes the same exception for another reason.
            groups = [group for group in report.groups() if not group.shortest.is_exception]
            list(pool.map(shrink, groups[: options.shrink]))
        finally:
            # A long search that is interrupted still shows what it has found.
            print(f"{report}, in {time.monotonic() - began_s:.0f} s")
            if options.save:
                for file in report.save(options.save):
                    print(f"Saved {file}. To keep it as a test, commit it in the judge's folder `programs`.")
    return report


def _verdicts(
    pool: ThreadPoolExecutor, judge: Judge, programs: LabelledPrograms, options: Options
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
        future = pool.submit(judge.verdict, program, Run())
        running[future] = label
        future.add_done_callback(finished.put)
    while running:
        yield next_finished()
