"""One node of `phalanx dev` with all gateways, on free ports of loopback."""

from __future__ import annotations

import contextlib
import json
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from phalanx_harness import TIMEOUT_S
from phalanx_harness.cluster import clean_environment


class CommandFailed(Exception):
    """A command of `phalanx` has failed. The text is what it has printed."""


@dataclass(frozen=True, eq=False)
class Node:
    binary: Path
    #: The address of the native API.
    server: str
    #: `HOST:PORT` of each listener, by the name that `phalanx dev` gives it.
    listeners: dict[str, str]

    def run(self, *words: str, stdin: str = "") -> str:
        """Runs a command of `phalanx` against this node, and returns its output."""
        command = [str(self.binary), "--servers", self.server, "--timeout", f"{TIMEOUT_S}s", *words]
        ran = subprocess.run(command, env=clean_environment(), input=stdin, capture_output=True, text=True)
        if ran.returncode != 0:
            raise CommandFailed(ran.stdout + ran.stderr)
        return ran.stdout + ran.stderr


@contextlib.contextmanager
def started(binary: Path) -> Iterator[Node]:
    """The node ends with its standard input, so it does not outlive a judge that is killed."""
    command = [str(binary), "dev", "--nodes", "1", "--port", "0", "--output", "json", "--until-stdin-closes"]
    pipe = subprocess.PIPE
    with subprocess.Popen(command, env=clean_environment(), stdin=pipe, stdout=pipe, stderr=subprocess.DEVNULL) as dev:
        assert dev.stdout is not None
        line = dev.stdout.readline()
        assert line, f"the node did not start; to see why, run: {' '.join(command)}"
        announced = json.loads(line)
        yield Node(binary, announced["servers"][0], announced["gateways"])
