"""What installing the program asks of a package index. deploy/package/try-migrate installs it."""

import tomllib

from phalanx_harness import ROOT


def dependencies(folder):
    return tomllib.loads((ROOT / folder / "pyproject.toml").read_text())["project"]["dependencies"]


def test_no_package_of_this_project_is_requested_from_an_index():
    assert [line for line in dependencies("migrate") if "phalanx" in line.lower()] == []


def test_the_program_requires_what_its_bundled_client_requires():
    assert set(dependencies("clients/python")) <= set(dependencies("migrate"))
