"""The disturbed mode of the differential tests, on a cluster in memory with planted faults."""

import json
from contextlib import contextmanager, nullcontext
from dataclasses import replace
from functools import partial
from types import SimpleNamespace

import pytest
from phalanx_harness import wait_until
from phalanx_harness.differential import (
    AgainstServer,
    Disturbed,
    Judge,
    Options,
    Step,
    kind_of,
    operations,
    replay,
    search,
)
from phalanx_harness.differential.disturbances import COHORT_SEEDS, ROUND_SEEDS
from phalanx_harness.differential.options import VARIABLES

OPTIONS = Options(programs=2 * ROUND_SEEDS, seed=0, jobs=4, starts_per_s=1e6)
NEWEST_LEVEL = 11
HIDDEN = "~gateway.hidden"


class Nodes:
    """Has the methods of `Cluster` that a disturbance uses. `history` gets what happens, in order."""

    def __init__(self, history, nodes, founders, shards, first_level, cluster_config):
        self.history = history
        self.nodes = nodes
        self.level = first_level or NEWEST_LEVEL
        self.placements = [{"group": group, "leader_node": 1, "nodes": list(founders)} for group in range(shards + 1)]
        self.shards = {HIDDEN: 1}
        self.bodies = {}
        self.busy = set()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        pass

    def ask(self, *words):
        match words:
            case ["cluster", "status", *_]:
                return {"placements": [dict(row) for row in self.placements]}
            case ["cluster", "transfer-leader", group, node]:
                self.placements[int(group)]["leader_node"] = int(node)
            case ["cluster", "drain", node, _]:
                for row in self.placements:
                    row["nodes"] = [other for other in self.nodes if other != int(node)]
            case [_, _, kind, "list", _]:
                rows = dict(self.shards).items() if kind == "queue" else []
                return [{"name": name, "uid": name, "shard": shard, "state": "live"} for name, shard in rows]

    def run(self, *words):
        if "move-queue" in words:
            self.move(words[-2], int(words[-1]))
        return SimpleNamespace(returncode=0, stdout=json.dumps({"shard": self.shards.get(words[-1])}))

    def move(self, name, shard):
        self.history.append(("move", name))
        self.shards[name] = shard

    def raise_level(self):
        self.history.append(("rise", self.level))
        self.level = NEWEST_LEVEL

    def stop(self, node):
        self.history.append(("stop", node))

    def kill(self, node):
        self.history.append(("kill", node, len(self.busy)))

    def restart(self, node):
        pass

    def is_running(self, node):
        return True

    def show_logs(self):
        pass


class LosesInMoves(Nodes):
    def move(self, name, shard):
        super().move(name, shard)
        self.bodies.get(name, []).clear()


class LosesInRises(Nodes):
    def raise_level(self):
        super().raise_level()
        for bodies in list(self.bodies.values()):
            bodies.clear()


class IgnoresTransfers(Nodes):
    def ask(self, *words):
        return None if "transfer-leader" in words else super().ask(*words)


class IgnoresDrains(Nodes):
    def ask(self, *words):
        return None if "drain" in words else super().ask(*words)


class RefusesMoves(Nodes):
    def run(self, *words):
        return SimpleNamespace(returncode=1, stderr="no room") if "move-queue" in words else super().run(*words)


class ListsNothing(Nodes):
    def ask(self, *words):
        return [] if "list" in words else super().ask(*words)


class LosesANode(Nodes):
    def is_running(self, node):
        return node != 2


@contextmanager
def side(nodes, run):
    bodies = []

    def take(step):
        if nodes:
            nodes.busy.add(run.name)
            nodes.shards.setdefault(run.name, 1)
            nodes.bodies[run.name] = bodies
            nodes.history.append((step.verb, nodes.level))
            nodes.busy.remove(run.name)
        assert step.verb in ("send", "send_new", "peek")
        return list(bodies) if step.verb == "peek" else bodies.append(*step.arguments)

    yield take


def generate(random):
    sends = [Step("send" if number < 3 else "send_new", number) for number in range(random.randint(4, 8))]
    return [*sends, Step("peek")]


def disturbed(kind, history=None):
    def judge(nodes):
        return nullcontext(Judge(generate, AgainstServer(partial(side, None), partial(side, nodes)), "unused.md"))

    cluster = partial(kind, [] if history is None else history)
    return Disturbed(generate, cluster, judge, level=lambda steps: 10 if steps[-1].verb == "send_new" else 9)


@pytest.fixture(autouse=True)
def clean_environment(monkeypatch):
    for name in VARIABLES:
        monkeypatch.delenv(f"DIFFERENTIAL_{name.upper()}", raising=False)


@pytest.mark.parametrize(("kills", "further"), [(False, {"rise"}), (True, {"kill", "crash"})])
def test_the_seeds_of_a_round_draw_every_kind_and_the_same_each_time(kills, further):
    judge = replace(disturbed(Nodes), kills=kills)
    programs = [judge.program(seed) for seed in range(ROUND_SEEDS)]
    assert programs == [judge.program(seed) for seed in range(ROUND_SEEDS)]
    kinds = {kind_of(step) for program in programs for step in program}
    assert kinds == {None, "move", "transfer", "drain", "restart", *further}


def test_each_round_rises_once_with_its_cohort_in_flight_and_no_step_runs_below_its_level():
    history = []
    report = search(disturbed(Nodes, history), OPTIONS)
    assert report.counts == {"equal": 2 * ROUND_SEEDS} and not report.disturbances.failures
    assert [event for event in history if event[0] == "rise"] == [("rise", 9), ("rise", 10)]
    assert {("send", 9), ("send_new", 10), ("move", HIDDEN)} <= set(history) and ("send_new", 9) not in history
    assert f"2 rises in {2 * COHORT_SEEDS} programs" in str(report)


def test_only_a_crash_ends_the_clients_node_and_no_step_is_open_then():
    history = []
    search(replace(disturbed(Nodes, history), kills=True), OPTIONS)
    assert [event for event in history if event[:2] in [("kill", 1), ("stop", 1)]] == [("kill", 1, 0)] * 2


@pytest.mark.parametrize(("kind", "needed"), [(LosesInMoves, "move"), (LosesInRises, "rise")])
def test_a_finding_is_printed_saved_and_replayed_with_what_it_has_met(tmp_path, kind, needed):
    opening = "disturb('rise', 10)" if needed == "rise" else "disturb('move')"
    file = tmp_path / "program.txt"
    file.write_text(f"send(1)\ndisturb('transfer')\nsend(2)\n{opening}\npeek()\n")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("DIFFERENTIAL_SHRINK", "1")
        [group] = replay(disturbed(kind), file, replace(OPTIONS, save=tmp_path / "found")).groups()
    assert [kind_of(step) for step in group.shortest.program] == [None, needed, None]
    assert "# met at peek, step 2: " in str(group)
    with pytest.raises(AssertionError, match="peek: fewer items"):
        replay(disturbed(kind), tmp_path / "found").check()
    replay(disturbed(Nodes), tmp_path / "found").check()


def test_a_finding_has_the_disturbances_that_other_programs_have_asked_for(tmp_path):
    (tmp_path / "a.txt").write_text("send(1)\ndisturb('rise', 9)\npeek()\n")
    # The first program cannot pass its rise before this one has had its restart.
    (tmp_path / "b.txt").write_text("peek()\ndisturb('restart')\ndisturb('rise', 9)\npeek()\n")

    class RestartsAfterTheSend(LosesInRises):
        def ask(self, *words):
            if self.bodies:
                wait_until("the first program has sent", lambda: any(list(self.bodies.values())))
            return super().ask(*words)

    [group] = replay(disturbed(RestartsAfterTheSend), tmp_path).groups()
    assert group.labels == ["a.txt"]
    assert Step("disturb", "restart", during=True) in group.shortest.program


@pytest.mark.parametrize(
    ("kind", "problem"),
    [
        (IgnoresTransfers, "does not lead group"),
        (IgnoresDrains, "has no replicas"),
        (RefusesMoves, "no room"),
        (ListsNothing, "no program has met any moves"),
        (LosesANode, "node 2 has ended"),
    ],
)
def test_a_disturbance_that_fails_or_never_hits_fails_the_run(monkeypatch, kind, problem):
    monkeypatch.setattr(operations, "DRAIN_S_MAX", 0)
    report = search(disturbed(kind), replace(OPTIONS, programs=ROUND_SEEDS))
    assert not report.findings
    with pytest.raises(AssertionError, match=problem):
        report.check()
