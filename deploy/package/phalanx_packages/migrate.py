"""`phalanx migrate` in the archive and the Debian package: its sources, and a launcher."""

import tomllib
from pathlib import Path

from .tools import ROOT, copy, files_below, write

#: Python runs this file when the launcher names the folder, and puts the folder on the module path.
ENTRY_POINT = "from phalanx_migrate.__main__ import main\n\nraise SystemExit(main())\n"


def place(prefix: Path) -> None:
    """Copies the same files as the wheel has. Third-party libraries are listed, not included."""
    project = tomllib.loads((ROOT / "migrate/pyproject.toml").read_text())
    bundled = project["tool"]["hatch"]["build"]["targets"]["wheel"]["force-include"]
    program = prefix / "share/phalanx/migrate"
    for source, target in {"src/phalanx_migrate": "phalanx_migrate", **bundled}.items():
        folder = ROOT / "migrate" / source
        for file in files_below(folder):
            if file.suffix == ".py":
                copy(file, program / target / file.relative_to(folder))
    write(program / "requirements.txt", "".join(f"{line}\n" for line in project["project"]["dependencies"]))
    write(program / "__main__.py", ENTRY_POINT)
    copy(ROOT / "deploy/package/phalanx-migrate", prefix / "bin/phalanx-migrate", 0o755)
