"""The wheels `phalanx-client` and `phalanx-migrate`, by the build backend that each pyproject.toml names."""

import shutil
import sys
from pathlib import Path

from .payload import Payload
from .tools import ROOT, run, write

CLIENT = "clients/python"


def build(payload: Payload, work: Path, folder: str = CLIENT) -> Path:
    # The wheel of `migrate` bundles the client, which it finds by a relative path.
    for name in {folder, CLIENT}:
        shutil.copytree(ROOT / name, work / name, ignore=shutil.ignore_patterns(".*", "__pycache__"))
    source = work / folder
    # With the release's number, pip would never replace this build by a later one.
    project = (source / "pyproject.toml").read_text()
    versioned = project.replace(f'\nversion = "{payload.version.number}"', f'\nversion = "{payload.version}"')
    write(source / "pyproject.toml", versioned)
    run(sys.executable, "-m", "pip", "wheel", "--quiet", "--no-deps", f"--wheel-dir={work}", source)
    return next(work.glob("*.whl"))
