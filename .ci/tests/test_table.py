"""The repository's own table leaves nothing out."""

import fcntl
import os
import re
import subprocess
import tomllib

import pytest
from phalanx_harness import ROOT, TIMEOUT_S

ROWS = tomllib.loads((ROOT / ".ci/suites.toml").read_text())
del ROWS["machine"]
#: A gateway's main row runs its folder of clients, apart from the tests with marks.
MAIN_COMMAND = r"gateways/\w+/tests/clients -m 'not "
NIGHT_MINUTES_MAX = 150


def tracked(*pathspecs):
    return subprocess.check_output(["git", "ls-files", "--", *pathspecs], cwd=ROOT, text=True).splitlines()


def test_each_path_of_a_row_matches_a_file():
    paths = {path for row in ROWS.values() for path in row.get("paths", []) if not path.startswith(":!")}
    assert [path for path in paths if not tracked(path)] == []


@pytest.mark.parametrize(
    "path", ["crates/state-machine/src/queue", "crates/client/src", "crates/levels", "gateways/kit"]
)
def test_a_change_of_what_the_gateways_share_selects_the_suites_that_judge_it(path):
    comparisons = [name for name in ROWS if name.endswith("-differential")]
    main_rows = [name for name, row in ROWS.items() if re.search(MAIN_COMMAND, row["command"])]
    assert len(comparisons) >= 6
    assert len(main_rows) == len(tracked("gateways/*/test_smoke.py"))
    assert [name for name in comparisons + main_rows if path not in ROWS[name]["paths"]] == []


def planned_minutes(*words):
    printed = subprocess.check_output([ROOT / ".ci/run", "--plan", *words], text=True)
    return int(re.search(r"(\d+) minutes by the table", printed)[1])


def test_a_night_fits_into_its_minutes():
    assert planned_minutes("night") <= NIGHT_MINUTES_MAX


def test_a_night_checks_against_the_newest_release_and_runs_each_long_comparison():
    searches = [f"{name}-long" for name in ROWS if name.endswith("-differential")]
    for name in ["proto-api", "rust-api", "newest-upgrade", *searches]:
        assert ROWS[name]["level"] != "release", name


def test_only_the_long_comparisons_draw_fresh_seeds_and_they_save_what_differs():
    for name, row in ROWS.items():
        is_long = name.endswith("-differential-long")
        assert bool(re.search("DIFFERENTIAL_SECONDS=|-Dseconds=", row["command"])) == is_long, name
        assert ("$TARGET/ci/differences/" in row["command"]) == is_long, name


def test_a_built_release_is_found_while_others_are_being_built(tmp_path):
    def released(*words):
        environment = os.environ | {"XDG_CACHE_HOME": str(tmp_path)}
        command = [ROOT / ".ci/released", *words]
        return subprocess.run(command, env=environment, capture_output=True, text=True, timeout=TIMEOUT_S)

    commits = released("commits").stdout.split()
    binaries = [tmp_path / "phalanx/released" / commit / "phalanx" for commit in commits]
    for binary in binaries:
        binary.parent.mkdir(parents=True)
        binary.touch(0o755)
    with open(tmp_path / "phalanx/released/lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        assert released("binaries", commits[-1]).stdout == f"{binaries[-1]}\n"
        assert released("binaries").stdout.split() == list(map(str, binaries))
        assert released("binaries", "unreleased").returncode == 2


def test_each_suite_has_paths():
    assert [name for name, row in ROWS.items() if row["level"] == "suite" and not row.get("paths")] == []


@pytest.mark.parametrize("manifest", ["requirements.txt", "pom.xml", "go.mod"])
def test_each_folder_of_real_clients_has_a_row(manifest):
    folders = [file.removesuffix(f"/{manifest}") for file in tracked(f":(glob)gateways/*/tests/*/{manifest}")]
    commands = "\n".join(row["command"] for row in ROWS.values())
    assert folders
    assert [folder for folder in folders if folder not in commands] == []


def test_each_gateway_has_a_client_in_the_gate():
    manifests = tracked(":(glob)gateways/*/tests/clients/requirements.txt")
    folders = {file.rpartition("/")[0] for file in manifests}
    assert folders == {file.rpartition("/")[0] for file in tracked("gateways/*/test_smoke.py")}
