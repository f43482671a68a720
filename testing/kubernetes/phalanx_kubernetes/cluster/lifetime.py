"""The cluster as its host sees it: start it, run a command in it, stop it."""

from __future__ import annotations

import contextlib
import os
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

from phalanx_harness import wait_until

from . import isolation
from .layout import CannotRun, State, module

START_S_MAX = 600
#: Against 1024 for any other process, so that a compiler beside the cluster does not show as a pause.
CPU_SHARES = 16 * 1024


@contextlib.contextmanager
def running(state: State, machine_count: int, lifetime_s: int) -> Iterator[subprocess.Popen[bytes]]:
    """Runs a cluster in a new folder. It also ends after `lifetime_s`, and if this process is killed."""
    if os.geteuid() != 0 or "memory" not in isolation.hierarchies():
        raise CannotRun("the cluster needs root and cgroup v1")
    if state.folder.exists():
        raise CannotRun(f"{state.folder} exists already")
    with contextlib.ExitStack() as cleanup:
        state.folder.mkdir(mode=0o700, parents=True)
        cleanup.callback(shutil.rmtree, state.folder)
        state.logs.mkdir()
        state.install_programs()

        cleanup.callback(_compare_host, isolation.host_facts())
        cgroup = isolation.ChildCgroup(f"phalanx-kubernetes-{os.getpid()}")
        cleanup.callback(cgroup.remove)
        try:
            cgroup.create(CPU_SHARES)
        except OSError as error:
            raise CannotRun(f"cannot create a cgroup: {error}") from error
        command = module("cluster.control_plane", state.folder, str(machine_count), str(lifetime_s))
        process = subprocess.Popen(
            [*cgroup.joining(), *isolation.unshared("net"), *command],
            env=state.variables(),
            stdin=subprocess.DEVNULL,
        )
        cleanup.callback(process.wait)
        cleanup.callback(process.kill)
        state.write("pid", str(process.pid))
        wait_until("Kubernetes runs", lambda: state.ready.exists() or process.poll(), START_S_MAX)
        if not state.ready.exists():
            raise CannotRun("Kubernetes did not start")
        yield process


def _compare_host(before: set[str]) -> None:
    after = isolation.host_facts()
    changes = [f"{'now' if fact in after else 'was'}: {fact}" for fact in sorted(before ^ after)]
    assert not changes, "\n".join(["the host has changed:", *changes])
    print(f"the host is unchanged: compared {len(before)} sysctls, mounts, cgroups and network devices")


def run_inside(state: State, *command: str | Path) -> int:
    """Runs a command in the cluster's namespaces, and returns its exit status. It ends with the cluster."""
    try:
        process = Path("/proc", (state.folder / "pid").read_text())
        # The number may be another process's by now.
        is_running = bytes(state.folder) in (process / "cmdline").read_bytes().split(b"\0")
    except FileNotFoundError:
        is_running = False
    if not is_running:
        raise CannotRun(f"no cluster runs in {state.folder}")
    files = {"net": "net", "mount": "mnt", "pid": "pid_for_children"}
    namespaces = [f"--{kind}={process}/ns/{file}" for kind, file in files.items()]
    # For the cluster's share of the processor.
    joining = isolation.joining(isolation.cgroups_of(process.name))
    entering = [*joining, "nsenter", *namespaces, "env", f"--chdir={Path.cwd()}"]
    return subprocess.run([*entering, *command], env=state.variables()).returncode
