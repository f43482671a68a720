"""`.ci/run` on small tables, each in a repository of its own."""

import os
import re
import shutil
import signal
import subprocess
import time
from pathlib import Path

import pytest
from phalanx_harness import ROOT, TIMEOUT_S, wait_until

#: A row that never ends, and has a child whose process id it writes down.
ENDLESS = "sleep 1000 & echo $! >target/child.new; mv target/child.new target/child; wait"


class Checkout:
    def __init__(self, folder):
        self.folder = folder
        (folder / ".ci").mkdir(parents=True)
        shutil.copy(ROOT / ".ci/run", folder / ".ci")
        shutil.copytree(ROOT / ".ci/runner", folder / ".ci/runner")
        self.write(".gitignore", "/target\n")
        self.write(".ci/suites.toml", '[machine]\nshell = "true"\nquantum-computer = "false"\n')
        self.git("init", "--quiet")
        self.cache = folder.with_name("cache") / "phalanx"
        self.environment = os.environ | {"XDG_CACHE_HOME": str(self.cache.parent)}
        for name in ("CI", "CARGO_TARGET_DIR", "RELEASE_BINARY"):
            self.environment.pop(name, None)

    def write(self, name, text):
        (self.folder / name).parent.mkdir(exist_ok=True)
        (self.folder / name).write_text(text)

    def row(self, name, level, command="true", minutes=0, more=""):
        with open(self.folder / ".ci/suites.toml", "a") as table:
            table.write(f"[{name}]\nlevel = '{level}'\nminutes = {minutes}\ncommand = '{command}'\n{more}\n")

    def git(self, *words):
        identity = ["-c", "user.name=test", "-c", "user.email=test@example.org"]
        return subprocess.check_output(["git", *identity, *words], cwd=self.folder, text=True).strip()

    def commit(self):
        self.git("add", "--all")
        self.git("commit", "--quiet", "--allow-empty", "--message=change")
        return self.git("rev-parse", "HEAD")

    def start(self, *words):
        command = ["bash", self.folder / ".ci/run", *words]
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        return subprocess.Popen(command, env=self.environment, text=True, **pipes)

    def finish(self, process):
        """Returns the exit status, and the result of each row in the final table."""
        self.output = process.communicate(timeout=TIMEOUT_S)[0]
        results = re.findall(r"^(\S+) +(?:gate|suite|night|release) [ \d.]+(\S.*)$", self.output, re.M)
        return process.returncode, dict(results)

    def run(self, *words):
        return self.finish(self.start(*words))

    def order(self):
        return re.findall(r"^=== (\S+) begins", self.output, re.M)

    def passed(self):
        record = self.cache / "passed.tsv"
        return dict(map(str.split, record.read_text().splitlines())) if record.exists() else {}

    def measure(self, name, *minutes, age_days=0):
        self.cache.mkdir(parents=True, exist_ok=True)
        with open(self.cache / "minutes.tsv", "a") as record:
            record.writelines(f"{name}\t{one}\t{time.time() - age_days * 86400}\n" for one in minutes)

    def child_has_ended(self):
        status = Path("/proc", (self.folder / "target/child").read_text().strip(), "stat")
        return not status.exists() or ") Z " in status.read_text()


@pytest.fixture
def checkout(tmp_path):
    return Checkout(tmp_path / "checkout")


@pytest.fixture
def levels(checkout):
    for name, level in {"lint": "gate", "kafka": "suite", "search": "night", "packages": "release"}.items():
        checkout.row(name, level)
    return checkout


@pytest.fixture
def ci(checkout):
    checkout.environment["CI"] = "true"
    for name in ("Cargo.lock", "Cargo.toml", "rust-toolchain.toml", ".cargo/config.toml"):
        checkout.write(name, "")
    return checkout


@pytest.mark.parametrize(
    "words, expected",
    [
        (["gate"], ["lint"]),
        (["kafka"], ["kafka"]),
        (["night"], ["lint", "kafka", "search"]),
        (["night", "packages"], ["lint", "kafka", "search", "packages"]),
        (["release"], ["lint", "kafka", "search", "packages"]),
        (["all"], ["lint", "kafka", "search", "packages"]),
    ],
)
def test_each_level_runs_its_rows(levels, words, expected):
    assert levels.run(*words) == (0, dict.fromkeys(expected, "ok"))


def test_without_arguments_the_higher_levels_are_listed_as_not_run(levels):
    by_name = dict.fromkeys(["search", "packages"], "NOT RUN: only by name")
    assert levels.run() == (0, {"lint": "ok", "kafka": "ok"} | by_name)


def test_a_row_cannot_have_the_name_of_a_level(checkout):
    checkout.row("night", "suite")
    assert checkout.run() == (2, {})
    assert "stands for a level" in checkout.output


def test_a_night_cannot_need_a_row_of_a_release(levels):
    levels.row("upgrade", "night", more="needs = ['packages']")
    assert levels.run("night") == (2, {})
    assert "has a higher level" in levels.output


@pytest.mark.parametrize(
    "rows, minutes",
    [
        # The fourth row takes the first lane that is free.
        ([("suite", 5, ""), ("suite", 3, ""), ("suite", 4, ""), ("suite", 4, "")], 7),
        ([("suite", 5, ""), ("suite", 3, "needs = ['r0', 'shell']"), ("suite", 7, "")], 8),
        ([("suite", 2, "alone = true"), ("suite", 3, ""), ("night", 4, ""), ("suite", 1, "alone = true")], 7),
        # Nothing else begins before the gate has ended.
        ([("suite", 3, ""), ("gate", 5, ""), ("gate", 1, "")], 8),
        # The plan is for a machine that lacks nothing.
        ([("night", 5, "needs = ['quantum-computer']"), ("suite", 0, "")], 5),
    ],
)
def test_a_plan_follows_the_rules_of_the_schedule_and_runs_nothing(checkout, rows, minutes):
    for number, (level, row_minutes, more) in enumerate(rows):
        checkout.row(f"r{number}", level, minutes=row_minutes, more=more)
    assert checkout.run("--plan", "night") == (0, {})
    assert f"night: {len(rows)} rows, {minutes} minutes by the table\n" in checkout.output
    assert not (checkout.folder / "target").exists()


def test_the_plans_of_a_night_and_a_release_also_use_measured_times(checkout):
    checkout.row("kafka", "suite", minutes=5)
    checkout.row("packages", "release", minutes=20, more="needs = ['kafka']")
    checkout.measure("packages", 10)
    checkout.run("--plan")
    assert checkout.output.splitlines()[1:] == [
        "night: 1 rows, 5 minutes by the table",
        "release: 2 rows, 25 minutes by the table, 15 with the measured times of 1",
    ]


@pytest.mark.parametrize("command", ["exit 2", "exit 3", "false; true", "false | true", "echo $UNSET"])
def test_a_failed_suite_fails_the_run_and_the_others_go_on(checkout, command):
    checkout.row("broken", "suite", command)
    checkout.row("other", "suite")
    status, results = checkout.run()
    assert (status, results["other"]) == (1, "ok")
    assert results["broken"].startswith("FAILED")


def test_a_row_does_not_run_after_the_row_that_it_needs_has_failed(checkout):
    checkout.row("build", "gate", "false")
    checkout.row("kafka", "suite", more="needs = ['build']")
    assert checkout.run("kafka") == (1, {"build": "FAILED: exit status 1", "kafka": "NOT RUN: needs build"})


def test_no_row_of_a_chain_runs_after_its_first_has_failed(checkout):
    checkout.row("build", "night", "false")
    checkout.row("pack", "night", more="needs = ['build']\nalone = true")
    checkout.row("install", "release", more="needs = ['pack']")
    status, results = checkout.run("all")
    assert (status, results["pack"], results["install"]) == (1, "NOT RUN: needs build", "NOT RUN: needs pack")


def test_a_row_begins_after_the_row_that_it_needs_has_ended(checkout):
    checkout.row("build", "release", "sleep 0.5; touch target/built")
    checkout.row("packages", "release", "test -e target/built", more="needs = ['build', 'shell']")
    assert checkout.run("packages") == (0, {"build": "ok", "packages": "ok"})


@pytest.mark.parametrize(
    "level, words, status",
    [
        ("suite", [], 0),
        ("suite", ["odd"], 3),
        ("night", ["night"], 3),
        ("release", ["all"], 3),
        ("gate", [], 3),
    ],
)
def test_what_the_machine_cannot_run_is_never_a_pass(checkout, level, words, status):
    checkout.row("odd", level, more="needs = ['quantum-computer']")
    checkout.commit()
    assert checkout.run(*words) == (status, {"odd": "NOT RUN: this machine lacks quantum-computer"})
    assert checkout.passed() == {}


def test_a_suite_that_cannot_end_before_the_deadline_does_not_begin(checkout):
    checkout.row("long", "suite", minutes=71)
    checkout.row("short", "suite")
    assert checkout.run() == (0, {"long": "NOT RUN: no time before the deadline", "short": "ok"})


def test_the_deadline_is_earlier_when_the_dependencies_are_built(checkout):
    checkout.row("medium", "suite", minutes=45)
    assert checkout.run()[1] == {"medium": "ok"}
    shutil.rmtree(checkout.cache)
    checkout.write("target/debug/phalanx", "")
    assert checkout.run()[1] == {"medium": "NOT RUN: no time before the deadline"}


def test_the_median_of_recent_measurements_decides_what_fits_before_the_deadline(checkout):
    checkout.row("faster", "suite", minutes=71)
    checkout.measure("faster", 1, 2, 500)
    checkout.row("slower", "suite")
    checkout.measure("slower", 71, 72, 1)
    checkout.row("once-slower", "suite")
    checkout.measure("once-slower", 71, age_days=15)
    late = "NOT RUN: no time before the deadline"
    assert checkout.run() == (0, {"faster": "ok", "slower": late, "once-slower": "ok"})


def test_only_passes_are_measured_and_only_the_latest_are_kept(checkout):
    checkout.row("kafka", "suite", "sleep 0.2", minutes=71)
    checkout.row("broken", "suite", "false")
    checkout.measure("kafka", 1, 2, 3, 4, 5)
    checkout.run("kafka", "broken")
    lines = [line.split() for line in (checkout.cache / "minutes.tsv").read_text().splitlines()]
    assert [line[:2] for line in lines[:-1]] == [["kafka", minutes] for minutes in "2345"]
    assert lines[-1][0] == "kafka" and float(lines[-1][1]) > 0


def test_a_row_fails_at_its_limit_whatever_was_measured(checkout):
    checkout.row("endless", "suite", "sleep 1000", more="limit = 0.01")
    checkout.measure("endless", 30)
    assert checkout.run() == (1, {"endless": "FAILED: still running after 0.01 minutes"})


def test_the_list_has_the_measured_minutes_and_the_default_limit(checkout):
    checkout.row("short", "suite", minutes=1)
    checkout.row("long", "suite", minutes=10)
    checkout.measure("long", 2)
    checkout.run("--list")
    rows = [line.split() for line in checkout.output.splitlines()[1:]]
    assert rows == [["short", "suite", "1", "15"], ["long", "suite", "10", "2.0", "60"]]


def test_the_deadline_ends_a_suite_with_its_children(checkout):
    checkout.row("endless", "suite", ENDLESS)
    assert checkout.run("--deadline", "0.1") == (0, {"endless": "NOT RUN: stopped at the deadline"})
    assert checkout.child_has_ended()


def test_a_suite_that_has_hung_for_long_fails_at_the_deadline(checkout):
    schedule = checkout.folder / ".ci/runner/schedule.py"
    schedule.write_text(schedule.read_text().replace("AT_DEADLINE = 0.5", "AT_DEADLINE = 0"))
    checkout.row("endless", "suite", ENDLESS)
    status, results = checkout.run("--deadline", "0.1")
    assert status == 1 and results["endless"].startswith("FAILED: still running")


def test_a_suite_leaves_no_temporary_files(checkout):
    checkout.row("untidy", "suite", "mktemp >target/name")
    assert checkout.run()[0] == 0
    assert not Path((checkout.folder / "target/name").read_text().strip()).exists()


def test_a_row_that_is_left_out_of_all_is_listed(checkout):
    checkout.row("kubernetes", "release", "false")
    assert checkout.run("all", "--without", "kubernetes") == (0, {"kubernetes": "NOT RUN: left out"})


@pytest.mark.parametrize(
    "words, message",
    [
        (["--without", "packages"], "works only with one of them"),
        (["gate", "--without", "packages"], "works only with one of them"),
        (["night", "--without", "packages"], "packages is no row of `night`"),
        (["all", "--without", "pakages"], "there is no row pakages"),
        (["all", "--without", "build"], "another row needs build"),
    ],
)
def test_leaving_out_a_row_is_refused_where_it_would_have_no_effect(checkout, words, message):
    checkout.row("build", "release")
    checkout.row("packages", "release", more="needs = ['build']")
    assert checkout.run(*words) == (2, {})
    assert message in checkout.output


def test_a_second_signal_leaves_no_row_running(checkout):
    # It outlasts the first SIGTERM until the test has sent the second.
    cleanup = "touch target/stopping; until [ -e target/signalled ]; do sleep 0.1; done"
    checkout.row("slow-to-stop", "suite", f'trap "{cleanup}" TERM; touch target/trapped; sleep 1000 & wait')
    checkout.row("endless", "suite", ENDLESS)
    process = checkout.start()
    for stage in [["trapped", "child"], ["stopping"]]:
        for name in stage:
            wait_until(f"{name} exists", (checkout.folder / "target" / name).exists)
        process.send_signal(signal.SIGTERM)
    checkout.write("target/signalled", "")
    assert checkout.finish(process)[0] == 3
    assert checkout.child_has_ended()


def test_the_gate_runs_after_the_deadline_of_the_suites(checkout):
    checkout.row("lint", "gate", "sleep 0.2", minutes=10)
    assert checkout.run("--deadline", "0") == (0, {"lint": "ok"})


def test_a_signal_ends_all_rows_and_is_no_pass(checkout):
    checkout.row("endless", "suite", ENDLESS)
    process = checkout.start()
    wait_until("the row runs", (checkout.folder / "target/child").exists)
    process.send_signal(signal.SIGTERM)
    assert checkout.finish(process) == (3, {"endless": "NOT RUN: interrupted"})
    assert checkout.child_has_ended()


def test_rows_side_by_side_have_different_ports(checkout):
    meet = "mkdir target/at-$FREE_PORT_RANGE; until [ $(ls -d target/at-* | wc -l) = 3 ]; do sleep 0.1; done"
    for name in "abc":
        checkout.row(name, "suite", meet)
    assert checkout.run()[0] == 0


def test_nothing_runs_beside_a_row_that_runs_alone(checkout):
    exclusive = "mkdir target/busy; sleep 0.3; rmdir target/busy"
    checkout.row("timed", "suite", exclusive, more="alone = true")
    checkout.row("other", "suite", exclusive)
    checkout.row("also-timed", "suite", exclusive, more="alone = true")
    assert checkout.run()[0] == 0


def test_a_pass_is_recorded_only_for_files_that_are_committed(checkout):
    checkout.row("kafka", "suite")
    checkout.row("broken", "suite", "false")
    commit = checkout.commit()
    checkout.run()
    assert checkout.passed() == {"kafka": commit}
    checkout.commit()
    checkout.write("uncommitted", "")
    checkout.run()
    assert checkout.passed() == {"kafka": commit}


def test_suites_run_nearest_to_the_change_first_and_then_longest_ago_first(checkout):
    for name in ["recent", "stale", "earlier", "latest", "edited"]:
        checkout.row(name, "suite", more=f"paths = ['{name}']")
        checkout.write(name, "old")
    checkout.commit()
    checkout.run()
    for name in ["earlier", "latest"]:
        checkout.write(name, "new")
        checkout.commit()
    checkout.run("recent")
    checkout.write("edited", "new")
    checkout.run()
    assert checkout.order() == ["edited", "latest", "earlier", "stale", "recent"]


def test_without_a_cache_the_suites_near_the_latest_changes_go_first(checkout):
    for name in ["untouched", "earlier", "latest", "edited"]:
        checkout.row(name, "suite", more=f"paths = ['{name}']")
        checkout.write(name, "old")
    checkout.commit()
    for name in ["earlier", "latest", "of-no-row"]:
        checkout.write(name, "new")
        checkout.commit()
    checkout.write("edited", "new")
    assert not checkout.cache.exists()
    checkout.run()
    assert checkout.order() == ["edited", "latest", "earlier", "untouched"]


def test_a_pass_on_another_branch_neither_counts_nor_erases_one(checkout):
    for name in ["both", "elsewhere"]:
        checkout.row(name, "suite", more="paths = ['.ci']")
    first = checkout.commit()
    checkout.run("both")
    checkout.commit()
    checkout.run()
    checkout.git("checkout", "--quiet", first)
    checkout.run()
    assert checkout.order() == ["elsewhere", "both"]
    assert checkout.git("status", "--porcelain") == ""


@pytest.mark.parametrize("content", [b"\xff\0\nkafka\nkafka a b\nkafka 9e99 nan\n\n", None])
def test_a_damaged_or_unwritable_record_changes_no_result(checkout, content):
    checkout.row("kafka", "suite")
    checkout.commit()
    checkout.cache.mkdir(parents=True)
    for name in ["passed.tsv", "minutes.tsv"]:
        if content:
            (checkout.cache / name).write_bytes(content)
        else:
            (checkout.cache / name).mkdir()
    assert checkout.run() == (0, {"kafka": "ok"})
    assert checkout.run("--list")[0] == 0


def test_ci_remembers_its_passes_outside_the_clone(ci):
    ci.row("first", "suite")
    ci.row("second", "suite")
    ci.commit()
    ci.run("first")
    ci.run()
    assert ci.order() == ["second", "first"]
    assert ci.git("status", "--porcelain") == ""


@pytest.mark.parametrize(
    "build, lock, is_kept",
    [
        ("true", "", True),
        ('echo "error[E0308]: mismatched types"; false', "", True),
        ('echo "error[E0786]: found invalid metadata files"; false', "", False),
        ("true", 'checksum = "new"', False),
    ],
)
def test_ci_keeps_its_target_folder_unless_it_is_damaged_or_has_other_dependencies(ci, build, lock, is_kept):
    ci.row("test-build", "gate", f"touch target/artifact; {build}")
    ci.row("format", "gate")
    ci.run()
    (ci.folder / "target").unlink()
    ci.write("Cargo.lock", lock)
    ci.run("format")
    assert (ci.folder / "target/artifact").exists() == is_kept


@pytest.mark.parametrize(
    "more, word, message",
    [
        ("", "kafak", "there is no row kafak"),
        ("needs = ['jav']", "kafka", "it needs jav"),
        ("path = ['x']", "kafka", "'path'"),
        ("limit = 0", "kafka", "its limit must be above its minutes"),
        ("limit = '5'", "kafka", "must be numbers"),
    ],
)
def test_a_mistake_is_named_and_nothing_runs(checkout, more, word, message):
    checkout.row("kafka", "suite", more=more)
    assert checkout.run(word) == (2, {})
    assert message in checkout.output
