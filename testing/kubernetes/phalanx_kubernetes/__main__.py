"""Tests the chart and the manifests on a real Kubernetes. Exits 2 when it cannot run."""

from __future__ import annotations

import argparse
import contextlib
import dataclasses
import json
import os
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

from phalanx_harness import ROOT, install

from .cluster.layout import MACHINE_COUNT_MAX, CannotRun, State, module
from .cluster.lifetime import run_inside, running
from .plan import Plan
from .scenarios import FORMS, SCENARIOS

#: The pods get conda's Python, because all its files are in one folder that they can mount.
CLIENT_PYTHON = "python=3.14"
CLIENT_PACKAGES = (
    "grpcio==1.86.1",
    "protobuf==7.37.1",
    "pika==1.5.2",
    "confluent-kafka==2.16.2",
    "moto[s3]==5.2.7",
    "flask",
    "flask-cors",
)


def positive(text: str) -> int:
    if int(text) < 1:
        raise ValueError(text)
    return int(text)


def existing(text: str) -> Path:
    if not Path(text).exists():
        raise argparse.ArgumentTypeError(f"there is no {text}")
    return Path(text).resolve()


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(".ci/kubernetes", description=__doc__)
    commands = parser.add_subparsers(dest="command", required=True)

    run = commands.add_parser("run", help="start a cluster, run scenarios, and stop it")
    run.add_argument("binary", type=existing)
    run.add_argument("scenarios", nargs="+", choices=[*FORMS, *SCENARIOS])
    run.add_argument("--judge-pauses", action="store_true", help="fail for a pause of more than 2 s")
    run.add_argument("--rate", type=positive, default=4, help="messages a second on each queue")
    run.add_argument("--jobs", type=positive, default=2, help="scenarios at the same time")
    run.add_argument("--source", type=existing, default=ROOT, help="take deploy/ and clients/ from there")
    run.add_argument("--in", dest="folder", type=existing, help="use the cluster that `up` runs there")
    run.add_argument("--logs", type=Path, help="keep the pods' logs and the clients' events there")

    up = commands.add_parser("up", help="run a cluster in a new folder, until Ctrl-C or --minutes")
    execute = commands.add_parser("exec", help="run kubectl, helm or any command beside that cluster")
    load = commands.add_parser("load", help="give that cluster a binary as an image")
    for command in (up, execute, load):
        command.add_argument("folder", type=Path)
    for command in (run, up):
        command.add_argument("--minutes", type=positive, default=60, help="then the cluster stops by itself")
    up.add_argument("--machines", type=int, choices=range(1, MACHINE_COUNT_MAX + 1), default=3)
    execute.add_argument("words", nargs=argparse.REMAINDER)
    load.add_argument("binary", type=existing)
    load.add_argument("image", help="such as phalanx:local")
    return parser.parse_args()


def install_clients() -> Path:
    python = install.conda(CLIENT_PYTHON) / "bin/python"

    def fill(installation: install.Installation) -> None:
        installation.run(python, "-m", "venv", ".")
        installation.run("bin/python", *install.PIP, "install", *CLIENT_PACKAGES)

    return install.kept("pod-clients", [str(python), CLIENT_PACKAGES], fill)


def prepare(arguments: argparse.Namespace, work: Path) -> Plan:
    """Gets all that the scenarios need, because inside there is no network."""
    names = list(dict.fromkeys(name for word in arguments.scenarios for name in FORMS.get(word, [word])))
    released_binary = ""
    try:
        clients = install_clients()
        if "upgrade" in names:
            released = ROOT / ".ci/released"
            released_binary = subprocess.check_output([released, "binaries"], text=True).splitlines()[-1]
            subprocess.run([released, "source", work / "released"], check=True)
    except (OSError, subprocess.CalledProcessError) as error:
        raise CannotRun(error) from error
    return Plan(
        scenarios=names,
        binary=str(arguments.binary),
        source=str(arguments.source),
        released_binary=released_binary,
        released_source=str(work / "released"),
        clients=str(clients),
        work=str((arguments.logs or work).resolve()),
        tag=f"run-{os.getpid()}",
        rate=arguments.rate,
        jobs=arguments.jobs,
        judges_pauses=arguments.judge_pauses,
    )


def run_scenarios(arguments: argparse.Namespace) -> int:
    with contextlib.ExitStack() as cleanup:
        work = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="phalanx-kubernetes-")))
        plan = prepare(arguments, work)
        state = State(arguments.folder or work / "cluster")
        if not arguments.folder:
            cleanup.enter_context(running(state, 3, 60 * arguments.minutes))
        status = run_inside(state, *module("runner", state.folder, json.dumps(dataclasses.asdict(plan))))
    return 1 if status else 0


def main(arguments: argparse.Namespace) -> int:
    if arguments.command == "run":
        return run_scenarios(arguments)
    state = State(arguments.folder)
    if arguments.command == "exec":
        return run_inside(state, *arguments.words)
    if arguments.command == "load":
        return run_inside(state, *module("cluster.images", state.folder, arguments.binary, arguments.image))
    with running(state, arguments.machines, 60 * arguments.minutes) as cluster:
        print(f"Kubernetes runs. Try: .ci/kubernetes exec {arguments.folder} kubectl get nodes")
        return 0 if cluster.wait() == 128 + signal.SIGALRM else 1


if __name__ == "__main__":
    # An exit cleans up on its way.
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda received, _: sys.exit(128 + received))
    try:
        sys.exit(main(parse()))
    except CannotRun as error:
        print(f"cannot run: {error}", file=sys.stderr)
        sys.exit(2)
