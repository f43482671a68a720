"""Compiles a release's tests of the command line, so that they start another binary.

The package loses its program and the dependencies that only the program needs, so no server is compiled
unless the tests name it. The tests keep the release's Rust client.
"""

from __future__ import annotations

import fcntl
import json
import os
import re
import shlex
import shutil
import subprocess
import tomllib
from pathlib import Path

from phalanx_harness import ROOT
from tables import Correction, Part, extracted

PACKAGE = "crates/cli"
#: Cargo would compile these paths into the tests. They read them at run time instead. A part of a constant
#: stays, and points into the release's files in the cache.
COMPILED_PATH = re.compile(r'(?<!concat!\()env!\(("CARGO_BIN_EXE_phalanx"|"CARGO_MANIFEST_DIR")\)')
#: The tests take this for the version of the binary that they start, so it becomes today's.
COMPILED_VERSION = 'env!("CARGO_PKG_VERSION")'
#: This constant is all that the tests take from the gateways, which have many dependencies.
GATEWAY_IMPORT = "use phalanx_gateway::http::HEAD_BYTES_MAX;"
#: The tests read this file at run time too, so that an exception can change it.
SCENARIOS = '&std::fs::read_to_string("../../clients/conformance/scenarios.toml").unwrap()'
# With PHALANX_GOLDEN=add, a field of the JSON output that is gone fails the test, and a new one does not.
COMMAND = """
cd crates/cli
export CARGO_BIN_EXE_phalanx=$PHALANX_BINARY CARGO_MANIFEST_DIR=$PWD PHALANX_GOLDEN=add
"$TESTS" --exact "$1" --nocapture
"""


def part(release: str, corrections: list[Correction]) -> Part:
    return Part(
        name="cli",
        releases=[release],
        setup=f'TESTS=$WORK/tests; cp {shlex.quote(_build(release, corrections))} "$TESTS"',
        # These two measure a node's memory and search the binary, and stand for no user's program.
        cases="\"$TESTS\" --list --skip s12_floods --skip canaries:: | sed -n 's/: test$//p'",
        command=COMMAND,
    )


def _build(release: str, corrections: list[Correction]) -> str:
    folder = extracted(release, "build")
    command = ["cargo", "test", "--no-run", "--test=it", "--message-format=json-render-diagnostics"]
    variables = os.environ | {
        "CARGO_TARGET_DIR": str(folder / "target"),
        "CARGO_INCREMENTAL": "0",
        "CARGO_PROFILE_DEV_DEBUG": "false",
        "RUSTFLAGS": "--cfg=tokio_unstable",
    }
    with open(folder / "lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        shutil.rmtree(folder / PACKAGE / "src", ignore_errors=True)
        (folder / PACKAGE / "build.rs").unlink(missing_ok=True)
        for name, text in _changed_files(extracted(release), corrections).items():
            # Cargo goes by the time of a file.
            if (folder / name).read_text() != text:
                (folder / name).write_text(text)
        # The lock file loses entries, so `--locked` would fail. The versions stay.
        output = subprocess.check_output(command, cwd=folder / PACKAGE, env=variables, text=True)
    return next(str(path) for line in output.splitlines() if (path := json.loads(line).get("executable")))


def _changed_files(source: Path, corrections: list[Correction]) -> dict[str, str]:
    paths = list((source / PACKAGE / "tests/it").rglob("*.rs"))
    paths += [source / each.file for each in corrections if each.file.endswith(".rs")]
    files = {str(path.relative_to(source)): path.read_text() for path in paths}
    for correction in (each for each in corrections if each.file in files):
        # Both forms are compiled, so that one build can also show that each exception is still needed.
        is_off = f'std::env::var("WITHOUT_EXCEPTION").unwrap() == "{correction.name}"'
        both = f"if {is_off} {{ {correction.old} }} else {{ {correction.new} }}"
        files[correction.file] = correction.apply(files[correction.file], both)
    version = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
    for name, text in files.items():
        files[name] = COMPILED_PATH.sub(r"&*std::env::var(\1).unwrap().leak()", text)
        files[name] = files[name].replace(COMPILED_VERSION, f'"{version}"')
        files[name] = files[name].replace("parse(SCENARIOS)", f"parse({SCENARIOS})")
        if GATEWAY_IMPORT in text:
            module = (source / "gateways/kit/src/http/mod.rs").read_text()
            files[name] = files[name].replace(GATEWAY_IMPORT, re.findall("const HEAD_BYTES_MAX.*", module)[0])
    main = f"{PACKAGE}/tests/it/main.rs"
    files[main] = "#![allow(unused)] " + files[main]
    code = "\n".join([*files.values(), *_borrowed_modules(source, files)])
    used = {name.replace("_", "-") for name in re.findall(r"(?<![:\w])(\w+)::", code)}
    head, _, rest = (source / PACKAGE / "Cargo.toml").read_text().partition("[lints]")
    needed = {line for line in rest.splitlines() if re.split("[. ]", line)[0].replace("_", "-") in used}
    files[f"{PACKAGE}/Cargo.toml"] = "\n".join([head, "[dev-dependencies]", *sorted(needed)])
    files["Cargo.toml"] = (source / "Cargo.toml").read_text().partition("\n[profile")[0]
    return files


def _borrowed_modules(source: Path, files: dict[str, str]) -> list[str]:
    """The modules that the tests include from other packages, whose dependencies they need too."""
    return [
        ((source / name).parent / path).read_text()
        for name, text in files.items()
        for path in re.findall(r'#\[path = "(.+)"\]', text)
    ]
