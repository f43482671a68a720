"""Runs programs on one disturbed cluster after the other, because a cluster's feature level rises only once."""

from __future__ import annotations

import itertools
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass, replace

from ..cluster import NODES, Cluster
from .disturbances import COHORT_SEEDS, FIRST_LEVELS, Interrupt, Level, draw, insert, kind_of, opening_of
from .disturber import Disturber, Exposure
from .judge import Judge, Seeded, Verdict
from .operations import Operations
from .run import Run
from .steps import Step
from .tally import Tally

#: It has no replica until it takes over those of another node.
SPARE_NODE = 4
#: With three, an object can also move between two shards that a related object is not on.
SHARDS = 3
#: Otherwise the cluster would undo a replica move or a transfer at a time that no seed has drawn.
CLUSTER_CONFIG = "auto_balance = false"

Labelled = tuple[str, list[Step]]


@dataclass(frozen=True)
class Disturbed:
    """What a protocol supplies to be judged on a disturbed cluster."""

    generate: Callable[[Seeded], Iterable[Step]]
    #: Makes a cluster with the gateway. It gets the other options of `Cluster`.
    cluster: Callable[..., Cluster]
    #: The judge for one cluster, which has started.
    judge: Callable[[Cluster], AbstractContextManager[Judge]]
    #: It may leave out only what docs/operating/upgrading.md names. A step waits for the level that it needs.
    level: Level = lambda _: min(FIRST_LEVELS)
    interrupt: Interrupt = insert
    #: Clients connect to no other nodes. A crash kills the first.
    client_nodes: Sequence[int] = (1,)
    kills: bool = False

    def program(self, seed: int) -> list[Step]:
        return draw(seed, list(self.generate(Seeded(seed))), self.level, self.interrupt, self.kills)


@dataclass(frozen=True)
class Round:
    """One cluster. Its cohort is in flight at its rise or crash, and all other programs begin afterwards."""

    judge: Judge
    disturber: Disturber
    level: Level

    def verdict(self, program: list[Step], run: Run) -> Verdict:
        exposure = Exposure(self.disturber, program, run.name, self.level)
        try:
            verdict = self.judge.verdict(exposure.steps, replace(run, surroundings=exposure))
            return replace(verdict, findings=[exposure.explain(finding) for finding in verdict.findings])
        finally:
            exposure.close()

    def admit(self, programs: Iterable[Labelled]) -> Iterator[Labelled]:
        for label, program in programs:
            if self.disturber.opening and not opening_of(program):
                self.disturber.opening.has_ended.wait()
            yield label, program


@contextmanager
def start_round(disturbed: Disturbed, tally: Tally, opening: Step | None, cohort_count: int) -> Iterator[Round]:
    first_level = opening.arguments[1] if opening and kind_of(opening) == "rise" else None
    layout = {"nodes": (*NODES, SPARE_NODE), "founders": NODES, "shards": SHARDS, "cluster_config": CLUSTER_CONFIG}
    with disturbed.cluster(first_level=first_level, **layout) as cluster:
        cluster.restart(SPARE_NODE)
        failure_count = len(tally.failures)
        disturber = Disturber(Operations(cluster, disturbed.client_nodes), tally, opening, cohort_count)
        with disturbed.judge(cluster) as judge:
            try:
                yield Round(judge, disturber, disturbed.level)
            finally:
                disturber.close()
        tally.failures += [f"node {node} has ended" for node in cluster.nodes if not cluster.is_running(node)]
        if len(tally.failures) > failure_count:
            cluster.show_logs()


def split(programs: Iterable[Labelled]) -> Iterator[tuple[Step | None, int, Iterator[Labelled]]]:
    """Yields each round's opening, the size of its cohort, and its programs, which must be taken in turn."""
    programs = iter(programs)
    following = next(programs, None)

    def others() -> Iterator[Labelled]:
        nonlocal following
        while following and not opening_of(following[1]):
            yield following
            following = next(programs, None)

    while following:
        opening = opening_of(following[1])
        cohort: list[Labelled] = []
        while following and opening and opening_of(following[1]) == opening and len(cohort) < COHORT_SEEDS:
            cohort.append(following)
            following = next(programs, None)
        yield opening, len(cohort), itertools.chain(cohort, others())
