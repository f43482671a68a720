"""The repository's own table leaves nothing out."""

import re
import subprocess
import tomllib

import pytest
from phalanx_harness import ROOT

ROWS = tomllib.loads((ROOT / ".ci/suites.toml").read_text())
del ROWS["machine"]
#: A gateway's main row runs its folder of clients, apart from the tests with marks.
MAIN_COMMAND = r"gateways/\w+/tests/clients -m 'not "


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
