"""Keeps cargo's target folder between runs of CI, each of which has a new clone."""

from __future__ import annotations

import hashlib
import os
import re
import shutil
from pathlib import Path

#: The errors of rustc for a compiled dependency that it cannot load.
DAMAGED = re.compile(r"^error\[E(046[0-4]|0786)\]", re.M)


def folder() -> Path:
    return Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache").resolve() / "phalanx"


def link_target(target: Path) -> None:
    """Makes `target` a link into the cache.

    The files of a new clone are newer than any earlier build, so cargo compiles all of our crates again and
    reuses only those of other projects. A folder that was built from other dependencies or profiles is
    removed, because cargo never deletes what is outdated.
    """
    checksums = re.findall(r"^checksum = .*", Path("Cargo.lock").read_text(), re.M)
    profiles = Path("Cargo.toml").read_text().partition("\n[profile.")[2]
    settings = [Path(name).read_text() for name in ("rust-toolchain.toml", ".cargo/config.toml")]
    key = hashlib.sha256(repr([checksums, profiles, settings]).encode()).hexdigest()[:16]
    kept = folder() / f"target-{key}"
    for other in folder().glob("target*"):
        if other != kept or _is_damaged(other):
            shutil.rmtree(other, ignore_errors=True)
    kept.mkdir(parents=True, exist_ok=True)
    target.unlink(missing_ok=True)
    target.symlink_to(kept)


def _is_damaged(target: Path) -> bool:
    """Cargo reuses a dependency without reading it, so a damaged one would fail every later run."""
    return any(DAMAGED.search(log.read_text(errors="replace")) for log in target.glob("ci/logs/*.log"))
