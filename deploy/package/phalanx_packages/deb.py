"""The Debian package. Its control file and maintainer scripts are in ../debian."""

import email.utils
import gzip
import hashlib
import os
import shutil
from pathlib import Path

from .payload import Payload
from .tools import ROOT, copy, files_below, run, write
from .version import Version

NAME = "phalanx-server"
PROGRAMS = ("dpkg-architecture", "dpkg-deb", "dpkg-gencontrol", "dpkg-shlibdeps")
SOURCES = ROOT / "deploy/package/debian"


def build(payload: Payload, work: Path) -> Path:
    # dpkg's tools read debian/control and debian/changelog, and expect the files in debian/tmp.
    tree = work / "debian/tmp"
    maintainer = _maintainer()
    changelog = _changelog(payload.version, maintainer)
    write(work / "debian/control", (SOURCES / "control").read_text().replace("@MAINTAINER@", maintainer))
    write(work / "debian/changelog", changelog)
    _place_files(payload, tree)
    write(tree / f"usr/share/doc/{NAME}/changelog.Debian.gz", gzip.compress(changelog.encode(), mtime=0))

    for script in ["postinst", "prerm", "postrm"]:
        copy(SOURCES / script, tree / "DEBIAN" / script, 0o755)
    write(tree / "DEBIAN/conffiles", "/etc/phalanx/phalanx.toml\n")
    write(tree / "DEBIAN/md5sums", "".join(_md5_line(file, tree) for file in files_below(tree / "usr")))
    # Debian's libraries come first: a compiler of another origin brings a libgcc that belongs to no package.
    libraries = Path("/usr/lib", run("dpkg-architecture", "--query", "DEB_HOST_MULTIARCH"))
    run("dpkg-shlibdeps", f"-l{libraries}", tree / "usr/bin/phalanx", cwd=work)
    run("dpkg-gencontrol", cwd=work)

    package = work / f"{NAME}_{payload.version}-1_{run('dpkg', '--print-architecture')}.deb"
    run("dpkg-deb", "--root-owner-group", "-Zgzip", f"-z{payload.gzip_level}", "--build", tree, package)
    return package


def _place_files(payload: Payload, tree: Path) -> None:
    shutil.copytree(payload.prefix, tree / "usr")
    (tree / "usr/share/zsh/site-functions").rename(tree / "usr/share/zsh/vendor-completions")
    unit = (ROOT / "deploy/systemd/phalanx.service").read_text()
    write(tree / "usr/lib/systemd/system/phalanx.service", unit.replace("/usr/local/bin/", "/usr/bin/"))
    copy(ROOT / "deploy/systemd/phalanx.toml", tree / "etc/phalanx/phalanx.toml")
    docs = (tree / "usr/share/doc/phalanx").rename(tree / "usr/share/doc" / NAME)
    copy(SOURCES / "copyright", docs / "copyright")
    write(docs / "changelog.gz", gzip.compress((ROOT / "CHANGELOG.md").read_bytes(), mtime=0))


def _maintainer() -> str:
    """From Debian's usual variables, or else the author of the commit."""
    name, address = email.utils.parseaddr(os.environ.get("DEBEMAIL", ""))
    name = os.environ.get("DEBFULLNAME") or name or run("git", "log", "-1", "--format=%an")
    return f"{name} <{address or run('git', 'log', '-1', '--format=%ae')}>"


def _changelog(version: Version, maintainer: str) -> str:
    return (
        f"{NAME} ({version.for_debian()}-1) unstable; urgency=medium\n\n"
        "  * The changes are listed in changelog.gz.\n\n"
        f" -- {maintainer}  {email.utils.formatdate(version.time_s)}\n"
    )


def _md5_line(file: Path, tree: Path) -> str:
    digest = hashlib.md5(file.read_bytes(), usedforsecurity=False).hexdigest()
    return f"{digest}  {file.relative_to(tree)}\n"
