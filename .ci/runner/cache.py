"""What outlasts a checkout: the records of earlier runs, and in CI cargo's target folder."""

from __future__ import annotations

import fcntl
import hashlib
import os
import re
import shutil
import sys
from pathlib import Path

#: The errors of rustc for a compiled dependency that it cannot load.
DAMAGED = re.compile(r"^error\[E(046[0-4]|0786)\]", re.M)


def folder() -> Path:
    return Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache").resolve() / "phalanx"


def read_record(name: str) -> list[list[str]]:
    """The fields of each line, oldest first. A record only guides the runner, so it may be missing."""
    try:
        lines = (folder() / name).read_text(errors="replace").splitlines()
    except OSError:
        return []
    return [line.split() for line in lines if line.strip() and not line.startswith("#")]


def add_to_record(name: str, fields: list[str], lines_per_row_max: int) -> None:
    """Appends a line whose first field names a row, and drops that row's oldest lines."""
    path = folder() / name
    try:
        folder().mkdir(parents=True, exist_ok=True)
        # All checkouts of the machine share the file, and read it without the lock.
        with path.with_suffix(".lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            lines = [line for line in read_record(name) if line != fields] + [fields]
            others = [line for line in lines if line[0] != fields[0]]
            own = [line for line in lines if line[0] == fields[0]][-lines_per_row_max:]
            draft = path.with_suffix(".new")
            draft.write_text("".join("\t".join(line) + "\n" for line in others + own))
            draft.replace(path)
    except OSError as error:
        print(f"cannot write {path}: {error}", file=sys.stderr)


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
