"""What the packages share: the binary, `phalanx migrate`, completions, manual pages and licences."""

import gzip
from dataclasses import dataclass
from pathlib import Path

from . import migrate
from .tools import ROOT, copy, files_below, run, write
from .version import Version

#: Where each shell looks below /usr/local.
COMPLETIONS = {
    "bash": "share/bash-completion/completions/phalanx",
    "fish": "share/fish/vendor_completions.d/phalanx.fish",
    "zsh": "share/zsh/site-functions/_phalanx",
}


@dataclass(frozen=True)
class Payload:
    version: Version
    #: A folder with the layout of /usr/local.
    prefix: Path
    gzip_level: int

    @property
    def binary(self) -> Path:
        return self.prefix / "bin/phalanx"

    @property
    def licences(self) -> Path:
        return self.prefix / "share/doc/phalanx"


def collect(binary: Path, version: Version, prefix: Path, gzip_level: int) -> Payload:
    payload = Payload(version, prefix, gzip_level)
    copy(binary, payload.binary, 0o755)
    run("strip", "--remove-section=.comment", payload.binary)
    for shell, path in COMPLETIONS.items():
        write(prefix / path, run(payload.binary, "completions", shell) + "\n")
    run(payload.binary, "man", prefix / "share/man/man1")
    for page in files_below(prefix / "share/man"):
        write(page.with_name(f"{page.name}.gz"), gzip.compress(page.read_bytes(), mtime=0))
        page.unlink()
    migrate.place(prefix)
    run(ROOT / "deploy/package/notices", payload.licences)
    return payload
