"""Where the repository and the binary under test are."""

import os
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]


def target() -> Path:
    """The folder for all that is built."""
    return ROOT / os.environ.get("CARGO_TARGET_DIR", "target")


def binary() -> Path:
    """The `phalanx` that `PHALANX_BINARY` names, or else the one that `cargo test --workspace` has built."""
    path = Path(os.environ.get("PHALANX_BINARY") or target() / "debug/phalanx").resolve()
    if not path.is_file():
        raise FileNotFoundError(f"there is no {path}: run `.ci/run test-build`, or set PHALANX_BINARY")
    return path
