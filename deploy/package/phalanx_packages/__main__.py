"""Builds the packages of Phalanx for Linux on this machine's architecture, and prints their paths."""

import argparse
import functools
import hashlib
import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

from . import archive, deb, image, payload, python_client, version, wheel
from .tools import ROOT, PackageError, copy, require, run, write

#: Makes a package in an empty folder, and returns its path.
Builder = Callable[[payload.Payload, Path], Path]
KINDS = ("archive", "deb", "wheel", "python-client", "migrate", "image")
CHECKSUMS = "SHA256SUMS"
GZIP_LEVEL = 6
FAST_GZIP_LEVEL = 1

#: The exit status of `deploy/pgo/build` on a machine that is not set up for it.
PGO_UNAVAILABLE_STATUS = 2


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="deploy/package/build", description=__doc__)
    parser.add_argument("kinds", nargs="*", metavar="PACKAGE", help=f"{', '.join(KINDS)}; default: all")
    parser.add_argument("--binary", type=Path, metavar="FILE", help="default: compile with deploy/pgo/build")
    parser.add_argument("--no-pgo", action="store_true", help="compile a plain release build, in half the time")
    parser.add_argument(
        "--output",
        type=Path,
        metavar="FOLDER",
        default=ROOT / "target/packages",
        help="must be new or empty; default: target/packages",
    )
    parser.add_argument("--release", metavar="TAG", help="build the release of this tag, such as v1.2.3")
    parser.add_argument("--base-image", metavar="IMAGE", help="default: that of deploy/docker/Dockerfile")
    parser.add_argument("--fast", action="store_true", help="compress less")
    arguments = parser.parse_intermixed_args()
    arguments.kinds = arguments.kinds or KINDS
    if unknown := [kind for kind in arguments.kinds if kind not in KINDS]:
        parser.error(f"there is no package {unknown[0]}, only: {', '.join(KINDS)}")
    if arguments.binary and not arguments.binary.is_file():
        parser.error(f"--binary: {arguments.binary} is not a file")
    if arguments.binary and arguments.no_pgo:
        parser.error("--no-pgo has no effect with --binary")
    if arguments.base_image and "image" not in arguments.kinds:
        parser.error("--base-image needs the package `image`")
    return arguments


def choose_builders(arguments: argparse.Namespace) -> dict[str, Builder]:
    """Reports missing tools now, and not after a long compilation."""
    if sys.platform != "linux":
        raise PackageError("packages are built on Linux only")
    require("cargo", "git", "gzip", "readelf", "strip", "tar")
    builders: dict[str, Builder] = {
        "archive": archive.build,
        "deb": deb.build,
        "wheel": wheel.build,
        "python-client": python_client.build,
        "migrate": functools.partial(python_client.build, folder="migrate"),
    }
    if "deb" in arguments.kinds:
        require(*deb.PROGRAMS)
    if "image" in arguments.kinds:
        engine = image.find_engine()
        builders["image"] = functools.partial(image.build, engine=engine, base_image=arguments.base_image)
    return {kind: builders[kind] for kind in arguments.kinds}


def compile_binary(has_profile: bool) -> Path:
    if has_profile:
        # Standard output has only the paths of the packages.
        built = subprocess.run([ROOT / "deploy/pgo/build"], stdout=sys.stderr, check=False)
        if built.returncode != PGO_UNAVAILABLE_STATUS:
            built.check_returncode()
            return ROOT / os.environ.get("CARGO_TARGET_DIR", "target") / "pgo/phalanx"
        print("compiling a plain release build instead", file=sys.stderr)
    options = ["--locked", "--release", "--message-format=json-render-diagnostics"]
    messages = map(json.loads, run("cargo", "build", "--package=phalanx-cli", *options).splitlines())
    return next(Path(message["executable"]) for message in messages if message.get("executable"))


def deliver(packages: list[Path], output: Path) -> None:
    checksums = ""
    for package in packages:
        copy(package, output / package.name)
        checksums += f"{hashlib.sha256(package.read_bytes()).hexdigest()}  {package.name}\n"
        print(output / package.name)
    write(output / CHECKSUMS, checksums)
    print(output / CHECKSUMS)


def main() -> None:
    arguments = parse_arguments()
    builders = choose_builders(arguments)
    # Packages of two builds must not end up in one release.
    if arguments.output.exists() and any(arguments.output.iterdir()):
        raise PackageError(f"{arguments.output} is not empty: remove it, or choose another --output")
    package_version = version.of_checkout(arguments.release)
    binary = arguments.binary.resolve() if arguments.binary else compile_binary(has_profile=not arguments.no_pgo)
    version.check_binary(binary, package_version)
    # dpkg-deb and the Python client's build backend read it.
    os.environ["SOURCE_DATE_EPOCH"] = str(package_version.time_s)
    # Every user must be able to read what is installed.
    os.umask(0o022)
    gzip_level = FAST_GZIP_LEVEL if arguments.fast else GZIP_LEVEL
    with tempfile.TemporaryDirectory(prefix="phalanx-packages-") as work:
        shared = payload.collect(binary, package_version, Path(work, "payload"), gzip_level)
        packages = []
        for kind, build in builders.items():
            Path(work, kind).mkdir()
            packages.append(build(shared, Path(work, kind)))
        deliver(packages, arguments.output)


if __name__ == "__main__":
    try:
        main()
    except subprocess.CalledProcessError as failure:
        sys.exit(f"error: {failure.cmd[0]} failed with status {failure.returncode}")
    except (PackageError, OSError) as error:
        sys.exit(f"error: {error}")
