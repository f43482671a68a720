"""The core of the differential tests, on queues in memory with planted faults."""

import itertools
import re
import threading
from contextlib import contextmanager
from dataclasses import replace
from types import SimpleNamespace

import pytest
from phalanx_harness.differential import (
    AgainstModel,
    AgainstServer,
    Difference,
    Eventually,
    Guided,
    Inconclusive,
    Judge,
    Known,
    Options,
    PossibleStates,
    Run,
    Step,
    Violation,
    format_program,
    parse_program,
    replay,
    search,
    survey,
)
from phalanx_harness.differential.options import VARIABLES

OPTIONS = Options(programs=20, jobs=4, starts_per_s=1e6)


class Queue:
    def __init__(self):
        self.bodies = []

    def send(self, body, urgent=False, durable=False):
        self.bodies.append(body)

    def peek(self):
        return self.bodies

    def late(self):
        raise Inconclusive("too late")


class LosesUrgent(Queue):
    def send(self, body, urgent=False, durable=False):
        if not urgent:
            super().send(body)


def side(kind, ended=None):
    @contextmanager
    def session(run):
        queue = kind()
        try:
            yield lambda step: step.call(queue)
        finally:
            if ended is not None:
                ended.append(run)

    return session


def generate(random):
    for number in range(random.randint(10, 30)):
        yield Step("send", number, urgent=random.random() < 0.2, durable=True)
    yield Step("peek")


def judge(kind, ended=None, **comparison):
    return Judge(generate, AgainstServer(side(Queue), side(kind, ended), **comparison), "unused.md")


def verdict(judge, text):
    return judge.verdict(parse_program(text), Run())


@pytest.fixture(autouse=True)
def clean_environment(monkeypatch):
    for name in VARIABLES:
        monkeypatch.delenv(f"DIFFERENTIAL_{name.upper()}", raising=False)


def test_a_program_is_read_as_it_was_written():
    program = [Step("send", "a\n#", -1.5, b"\0", verb={"x-y": [None, (1,)]}), Step("peek")]
    assert parse_program(format_program(program)) == program


@pytest.mark.parametrize("text", ["peek", "send(peek())", "a.b()", "send(**{})"])
def test_only_calls_with_literals_are_steps(text):
    with pytest.raises(ValueError):
        parse_program(text)


def test_programs_run_at_once_and_under_fresh_names():
    barrier = threading.Barrier(OPTIONS.jobs, timeout=60)

    def meet():
        barrier.wait()
        return Queue()

    runs = []
    report = search(judge(meet, runs), OPTIONS)
    report.check()
    assert report.counts == {"equal": 20}
    assert len({run.name for run in runs}) == len(runs) == 20


@pytest.mark.parametrize("lockstep", [False, True])
def test_a_fault_is_grouped_shrunk_saved_and_replayed(tmp_path, lockstep):
    report = search(judge(LosesUrgent, lockstep=lockstep), replace(OPTIONS, save=tmp_path))
    [group] = report.groups()
    assert len(group.labels) > 1
    assert [step.options for step in group.shortest.program] == [{"urgent": True}, {}]
    with pytest.raises(AssertionError, match="peek: fewer items"):
        replay(judge(LosesUrgent), tmp_path).check()
    assert replay(judge(Queue), tmp_path).counts == {"equal": 1}


@pytest.mark.parametrize(("bound", "count"), [({"shrink_runs": 3}, 3), ({"shrink_s": 0}, 0), ({"shrink": 0}, 0)])
def test_shrinking_is_bounded(bound, count):
    runs = []
    search(judge(LosesUrgent, runs), replace(OPTIONS, **bound))
    assert [run.is_shrinking for run in runs] == [False] * 20 + [True] * count


def test_shrinking_keeps_the_signature():
    by_length = replace(judge(LosesUrgent), signature=lambda found: str(len(found.program) >= 5))
    assert len(search(by_length, OPTIONS).findings["True"].shortest.program) == 5


def test_inconclusive_programs_are_capped_and_never_retried():
    runs = []
    verbs = iter(["late"] * 2 + ["peek"] * 18)
    report = search(replace(judge(Queue, runs), generate=lambda _: [Step(next(verbs))]), OPTIONS)
    assert len(runs) == 20
    assert "inconclusive: too late: 2" in str(report)
    replace(report, inconclusive_percent_max=10).check()
    with pytest.raises(AssertionError, match="over 5%"):
        report.check()


def test_a_disturbance_hides_no_earlier_difference():
    assert verdict(judge(LosesUrgent), "send(1, urgent=True); peek(); late()").findings


def test_an_exception_on_both_sides_is_a_finding():
    assert verdict(judge(Queue), "unknown()").findings[0].signature == "AttributeError in call"


def test_a_recorded_outcome_does_not_change_with_later_steps():
    assert not verdict(judge(Queue), "peek(); send(1); peek()").findings


def test_a_known_difference_needs_its_row_and_excuses_no_other(tmp_path):
    page = tmp_path / "page.md"
    page.write_text("## What differs\n|Case|X|Phalanx|Class|Test|\n|-|-|-|-|-|\n|first|a|b|harmless|t|\n")

    def knowing(case, **options):
        known = Known(case, lambda found: found.expected == [1], **options)
        return replace(judge(LosesUrgent), page=page, known=[known])

    text = "send(1, urgent=True); peek(); send(2); peek()"
    ended = verdict(knowing("first"), text)
    assert ended.known == {"first"} and ended.is_ended_by_known and not ended.findings
    assert len(verdict(knowing("first", continues=True), text).findings[0].program) == 4
    with pytest.raises(ValueError, match="no row"):
        knowing("second")


def test_only_a_lasting_difference_of_a_polled_outcome_counts():
    class Slow(Queue):
        def peek(self):
            looks = itertools.count()
            return Eventually(lambda: self.bodies[: next(looks)])

    assert not verdict(judge(Slow), "send(1); send(2); peek()").findings
    assert verdict(judge(Slow, agree_s=0), "send(1); peek()").findings


def test_a_model_allows_several_outcomes_and_rejects_the_others():
    def may_lose_odd(bodies, event):
        if event.step.verb == "peek":
            yield list(bodies), bodies
            return
        yield None, bodies + event.step.arguments
        if event.step.arguments[0] % 2:
            yield None, bodies

    model = Judge(generate, AgainstModel(lambda: PossibleStates((), may_lose_odd), side(LosesUrgent)), "unused.md")
    assert not verdict(model, "send(1); send(3, urgent=True); peek()").findings
    [finding] = verdict(model, "send(1); peek(); send(2, urgent=True); peek()").findings
    assert finding.details == "expected: [[1, 2]]\nPhalanx:  [1]"
    assert verdict(model, "; ".join(f"send({odd})" for odd in range(1, 31, 2))).inconclusive


def test_the_environment_selects_seeds_and_a_seed_gives_one_program(monkeypatch):
    monkeypatch.setenv("DIFFERENTIAL_SEED", "7")
    monkeypatch.setenv("DIFFERENTIAL_PROGRAMS", "1")
    first, second = (search(judge(LosesUrgent), replace(OPTIONS, shrink=0)) for _ in range(2))
    assert first == second
    assert first.groups()[0].labels == ["seed 7"]


def test_a_number_of_programs_begins_at_the_same_seed_each_time(capsys):
    search(judge(Queue), OPTIONS)
    assert capsys.readouterr().out.startswith("Seeds 1 to 20.")


def test_a_search_for_a_time_begins_programs_until_it_is_over(monkeypatch):
    drawn = []

    def one_a_second(random):
        drawn.append(random)
        return generate(random)

    monkeypatch.setattr(survey, "time", SimpleNamespace(monotonic=lambda: len(drawn), sleep=lambda _: None))
    monkeypatch.setenv("DIFFERENTIAL_SECONDS", "30")
    assert search(replace(judge(Queue), generate=one_a_second), OPTIONS).counts == {"equal": 30}


def test_a_search_for_a_time_prints_a_fresh_seed_that_repeats_it(capsys):
    def first_number(**options):
        """Returns the printed seed, and what the first program drew."""
        numbers = []

        def draw(random):
            numbers.append(random.random())
            return [Step("peek")]

        search(replace(judge(Queue), generate=draw), replace(OPTIONS, **options)).check()
        return int(re.match(r"Seeds (?:from )?(\d+)", capsys.readouterr().out)[1]), numbers[0]

    seed, number = first_number(seconds=1e-9)
    assert first_number(seconds=1e-9)[0] != seed
    assert first_number(seed=seed, programs=1) == first_number(seed=seed, seconds=1e-9) == (seed, number)


def test_a_saved_program_replaces_no_other_of_its_signature(tmp_path, capsys):
    for body in 1, 2, 2:
        program = [Step("send", body, urgent=True), Step("peek")]
        faulty = replace(judge(LosesUrgent), generate=lambda _, program=program: program)
        search(faulty, replace(OPTIONS, seconds=1e-9, save=tmp_path))
    printed = capsys.readouterr().out
    assert all(f"Saved {file}." in printed for file in tmp_path.iterdir())
    assert replay(judge(LosesUrgent), tmp_path).counts == {"failed": 2}


def test_a_run_that_would_test_nothing_is_rejected(tmp_path):
    with pytest.raises(ValueError, match="positive"):
        Options(programs=0)
    with pytest.raises(ValueError, match="positive"):
        Options(seconds=0)
    with pytest.raises(ValueError, match="no programs"):
        replay(judge(Queue), tmp_path)
    (tmp_path / "empty.txt").write_text("# Nothing.\n")
    with pytest.raises(ValueError, match="no steps"):
        replay(judge(Queue), tmp_path)


@pytest.mark.parametrize(
    ("expected", "observed", "symptom"),
    [
        ([1, 2], [2, 1], "another order"),
        ([1], [1, 1], "more items"),
        ([{"body": "m1"}], [{"body": "m2"}], "body: another value"),
        (None, "NOT_FOUND", "'NOT_FOUND' instead of None"),
    ],
)
def test_a_signature_names_the_symptom(expected, observed, symptom):
    assert Difference([Step("get")], expected, observed).signature() == f"get: {symptom}"


def test_a_guided_session_reports_its_violation_with_the_steps_so_far():
    def perform(step):
        if step.verb == "peek":
            raise Violation("nothing is lost", [1], [])

    @contextmanager
    def session(_):
        yield perform

    program = [Step("send", 1), Step("peek"), Step("send", 2)]
    assert list(Guided(session)(program, Run())) == [Difference(program[:2], [1], [], "nothing is lost")]


def test_long_outcomes_are_printed_where_they_differ():
    program = "".join(f"send({number}, urgent={number == 900})\n" for number in range(2000)) + "peek()"
    [finding] = verdict(judge(LosesUrgent), program).findings
    assert "899, 900, 901" in finding.details and "899, 901" in finding.details
    assert "1999" not in finding.details
