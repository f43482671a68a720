"""Runs a release's own tests and examples against $PHALANX_BINARY, by default the debug build.

`.ci/released test` starts it, and docs/internals/released-tests.md describes it.
"""

from __future__ import annotations

import argparse
import os
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor, wait
from dataclasses import dataclass
from pathlib import Path

import rust_tests
import tables
from phalanx_harness import ROOT, install
from tables import HERE, Correction, Part

#: Time after which a case counts as hung, seconds.
CASE_S_MAX = 900
#: How the names of cases begin that have time limits under load, so that no other case runs beside them.
ALONE = ("kill::kill_9_of_the_leader_under_load", "membership::cluster_grows", "failover-")
LIMITED = ["timeout", "--foreground", "--verbose", "--signal=KILL", str(CASE_S_MAX)]
BASH = ["bash", "-euo", "pipefail", "-c"]
#: The guides use fixed ports. In namespaces, cases run side by side, reach no host and leave no process.
ISOLATED = ["unshare", "--net", "--pid", "--mount-proc", "--kill-child"]


@dataclass(frozen=True)
class Outcome:
    passed: bool
    output: str


class PreparedPart:
    """A part of one release, with its packages installed."""

    def __init__(self, release: str, name: str, work: Path) -> None:
        self._title = f"{release} {name}"
        self._source = tables.extracted(release)
        self._corrections = [each for each in tables.corrections(release) if each.cases_of(name)]
        if name == "cli":
            self._part = rust_tests.part(release, self._corrections)
        else:
            self._part = tables.parts(release)[name]
        self._variables, self.cases = set_up(self._part, self._source, work)
        if unknown := [each.name for each in self._corrections if each.cases_of(name).isdisjoint(self.cases)]:
            raise ValueError(f"{self._title} lacks the cases of the exceptions {unknown}")

    def check(self, case: str) -> str | None:
        """Prints the result of a case, and returns its title if it has failed."""
        title = f"{self._title} {case}"
        begin = time.monotonic()
        corrections = [each for each in self._corrections if case in each.cases_of(self._part.name)]
        fault = judge(lambda without: self._run(case, without), corrections)
        notes = "".join(f", exception {each.name}" for each in corrections)
        line = f"{'FAILED' if fault else 'ok'} {title} ({time.monotonic() - begin:.0f} s{notes})"
        print("\n    ".join([line, *fault.splitlines()]) + "\n", end="")
        return title if fault else None

    def _run(self, case: str, without: str) -> Outcome:
        with tempfile.TemporaryDirectory() as folder:
            tree = Path(folder) / "release"
            subprocess.run(["cp", "--archive", self._source, tree], check=True)
            for correction in self._corrections:
                if correction.name != without:
                    file = tree / correction.file
                    file.write_text(correction.apply(file.read_text(), correction.new))
            (tree / "target/release").mkdir(parents=True)
            (tree / "target/release/phalanx").symlink_to(self._variables["PHALANX_BINARY"])
            variables = self._variables | {
                "PATH": f"{HERE / 'bin'}:{self._variables['PATH']}",
                "PYTHONPATH": str(tree / "testing/harness"),
                "TMPDIR": folder,
                "WITHOUT_EXCEPTION": without,
            }
            # With `exit` last, bash stays the first process of the namespace and reaps orphans.
            script = f"ip link set lo up\n{self._part.command}\nexit"
            ran = subprocess.run(
                [*LIMITED, *ISOLATED, *BASH, script, "case", case],
                cwd=tree,
                env=variables,
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
            )
        return Outcome(ran.returncode == 0, ran.stdout.decode(errors="replace"))


def judge(run: Callable[[str], Outcome], corrections: list[Correction]) -> str:
    """Says what is wrong with a case, or nothing. `run` takes the name of an exception to leave out."""
    outcome = run("")
    if not outcome.passed:
        return f"{outcome.output}\nThe case fails."
    for correction in (each for each in corrections if each.fails_with):
        outcome = run(correction.name)
        if outcome.passed:
            return f"The case passes without the exception {correction.name}. Remove it from exceptions.toml."
        if correction.fails_with not in outcome.output:
            return f"{outcome.output}\nWithout the exception {correction.name}, it fails for another reason."
    return ""


def set_up(part: Part, source: Path, work: Path) -> tuple[dict[str, str], list[str]]:
    """Installs what a part needs, and returns its variables and its cases."""
    target = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target"))
    binary = Path(os.environ.get("PHALANX_BINARY", target / "debug/phalanx")).resolve(strict=True)
    variables = {key: value for key, value in os.environ.items() if not key.startswith(("PHALANX_", "AWS_"))}
    variables |= {
        "PHALANX_BINARY": str(binary),
        "INSTALL": str(ROOT / "testing/harness/install"),
        "WORK": tempfile.mkdtemp(dir=work),
        "RUST_BACKTRACE": "0",
        "GRPC_VERBOSITY": "ERROR",
        # No SDK may look for a cloud's metadata service.
        "AWS_EC2_METADATA_DISABLED": "true",
        "METADATA_SERVER_DETECTION": "none",
        "NO_GCE_CHECK": "true",
    }
    script = f'source "$0"\nset -a\n{{ :\n{part.setup}\n}} >&2\nenv --null\n{part.cases}'
    output = subprocess.check_output([*BASH, script, HERE / "setup.sh"], cwd=source, env=variables, text=True)
    *assignments, cases = output.split("\0")
    if not cases.strip():
        raise ValueError(f"the part {part.name} has no cases")
    return dict(assignment.split("=", 1) for assignment in assignments), cases.split()


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("release", choices=tables.releases())
    parser.add_argument("parts", nargs="*", help="`cli`, or names of parts.toml; by default all")
    parser.add_argument("--cases", default="", metavar="REGEX", help="run only the cases that match")
    parser.add_argument("--jobs", type=int, default=2, help="cases that run at a time")
    options = parser.parse_args()
    known = [*tables.parts(options.release), "cli"]
    if not set(options.parts) <= set(known):
        parser.error(f"the parts of {options.release} are {', '.join(known)}")
    install.debian("iproute2")
    results: list[Future[str | None]] = []
    with tempfile.TemporaryDirectory() as work, ThreadPoolExecutor(options.jobs) as pool:
        for name in options.parts or known:
            part = PreparedPart(options.release, name, Path(work))
            for case in filter(re.compile(options.cases).search, part.cases):
                is_alone = case.startswith(ALONE)
                if is_alone:
                    wait(results)
                results.append(pool.submit(part.check, case))
                if is_alone:
                    wait(results)
    failed = [title for result in results if (title := result.result())]
    print(f"{len(results)} cases, {len(failed)} failed", *failed, sep="\n  ")
    return 1 if failed or not results else 0


if __name__ == "__main__":
    sys.exit(main())
