"""Reads parts.toml and exceptions.toml, and the files of a release."""

from __future__ import annotations

import subprocess
import tomllib
from dataclasses import dataclass
from pathlib import Path

from phalanx_harness import ROOT, install

HERE = Path(__file__).resolve().parent


@dataclass(frozen=True)
class Part:
    """An entry of parts.toml, which explains the fields."""

    name: str
    releases: list[str]
    cases: str
    command: str
    setup: str = ""


@dataclass(frozen=True)
class Correction:
    """An entry of exceptions.toml, which explains the fields."""

    name: str
    releases: list[str]
    cases: list[str]
    file: str
    old: str
    new: str
    fails_with: str
    proof: str

    def cases_of(self, part: str) -> set[str]:
        return {case for name, case in map(str.split, self.cases) if name == part}

    def apply(self, text: str, replacement: str) -> str:
        if (count := text.count(self.old)) != 1:
            raise ValueError(f"the exception {self.name} matches {count} places of {self.file}")
        return text.replace(self.old, replacement)


def releases() -> list[str]:
    return subprocess.check_output([ROOT / ".ci/released", "commits"], text=True).split()


def parts(release: str) -> dict[str, Part]:
    entries = tomllib.loads((HERE / "parts.toml").read_text())["part"]
    return {entry["name"]: Part(**entry) for entry in entries if release in entry["releases"]}


def corrections(release: str) -> list[Correction]:
    entries = tomllib.loads((HERE / "exceptions.toml").read_text())
    return [Correction(name, **entry) for name, entry in entries.items() if release in entry["releases"]]


def extracted(release: str, purpose: str = "source") -> Path:
    """A folder of the cache with the files of a release. Each purpose has its own."""

    def fill(installation: install.Installation) -> None:
        installation.run(ROOT / ".ci/released", "source", installation.folder, release)

    # The folder gets today's toolchain file, so it is extracted again when that changes.
    return install.kept(f"release-{purpose}", [release, (ROOT / "rust-toolchain.toml").read_text()], fill)
