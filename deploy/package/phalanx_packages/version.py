"""The version of the packages, as each package manager spells it."""

import os
import re
import sys
import time
import tomllib
from dataclasses import dataclass
from pathlib import Path

from .tools import ROOT, PackageError, run


@dataclass(frozen=True)
class Version:
    """A build that is no release sorts before its release, and after builds of earlier commits."""

    #: MAJOR.MINOR.PATCH
    number: str
    is_release: bool
    #: The time of the commit, in seconds since 1970. All files get it, so that packages are reproducible.
    time_s: int

    def __str__(self) -> str:
        """For Python, file names and the image's tag."""
        return self._spelled(".")

    def for_debian(self) -> str:
        return self._spelled("~")

    def _spelled(self, separator: str) -> str:
        stamp = time.strftime("%Y%m%d%H%M%S", time.gmtime(self.time_s))
        return self.number if self.is_release else f"{self.number}{separator}dev{stamp}"


def of_checkout(release_tag: str | None) -> Version:
    number = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
    if not re.fullmatch(r"\d+\.\d+\.\d+", number):
        raise PackageError(f"the version {number} in Cargo.toml is not MAJOR.MINOR.PATCH")
    if release_tag is not None:
        _check_release(release_tag, number)
    time_s = os.environ.get("SOURCE_DATE_EPOCH") or run("git", "log", "-1", "--format=%ct")
    if not time_s.isdecimal():
        raise PackageError(f"SOURCE_DATE_EPOCH must be seconds since 1970, not {time_s!r}")
    return Version(number, is_release=release_tag is not None, time_s=int(time_s))


def check_binary(binary: Path, version: Version) -> None:
    """The notices, the unit and the version come from the checkout, so the binary must match it."""
    reported = run(binary, "--version").partition("\n")[0]
    expected = f"phalanx {version.number}+{run('git', 'rev-parse', '--short=8', 'HEAD')}"
    if reported == expected:
        return
    difference = f"the binary is {reported!r}, but the checkout is {expected!r}"
    if version.is_release or reported.partition("+")[0] != f"phalanx {version.number}":
        raise PackageError(difference)
    print(f"warning: {difference}", file=sys.stderr)


def _check_release(tag: str, number: str) -> None:
    if tag != f"v{number}":
        raise PackageError(f"the tag of version {number} is v{number}, not {tag!r}")
    for project in ["clients/python/pyproject.toml", "migrate/pyproject.toml"]:
        found = tomllib.loads((ROOT / project).read_text())["project"]["version"]
        if found != number:
            raise PackageError(f"{project} has version {found}, not {number}")
    if tag not in run("git", "tag", "--points-at", "HEAD").split():
        raise PackageError(f"the checkout is not at the tag {tag}")
    if run("git", "status", "--porcelain", "--untracked-files=no"):
        raise PackageError("the checkout has changes that are not committed")
