"""An exception hides one known failure and no other, and no part of a release is forgotten."""

import re
import tomllib

import pytest
import tables
from phalanx_harness import ROOT
from replay import Outcome, judge

PLURAL = tables.Correction("plural", [], ["cli case"], "a.rs", "1 topics", "1 topic", "got 1 topic", "proof")
PASSED = Outcome(True, "")
KNOWN = Outcome(False, "got 1 topic")
OTHER = Outcome(False, "timed out")


def verdict(corrected, original):
    return judge({"": corrected, "plural": original}.__getitem__, [PLURAL])


def test_a_case_that_needs_its_exception_passes():
    assert verdict(PASSED, KNOWN) == ""


def test_an_exception_that_is_not_needed_is_reported():
    assert "passes without the exception plural" in verdict(PASSED, PASSED)


def test_an_exception_hides_no_other_failure():
    assert "The case fails" in verdict(OTHER, KNOWN)
    assert "another reason" in verdict(PASSED, OTHER)


@pytest.mark.parametrize("text", ["", "1 topics, 1 topics"])
def test_an_exception_changes_exactly_one_place(text):
    with pytest.raises(ValueError, match="plural"):
        PLURAL.apply(text, PLURAL.new)


@pytest.mark.parametrize("release", tables.releases())
def test_each_part_has_a_row_and_each_exception_a_part_and_a_proof(release):
    rows = tomllib.loads((ROOT / ".ci/suites.toml").read_text()).values()
    commands = "\n".join(row.get("command", "") for row in rows)
    in_rows = set(" ".join(re.findall(f"released test {release} (.*)", commands)).split())
    assert in_rows == {*tables.parts(release), "cli", "guides", "python"}
    for correction in tables.corrections(release):
        assert {case.split()[0] for case in correction.cases} <= in_rows, correction.name
        assert correction.proof, correction.name
