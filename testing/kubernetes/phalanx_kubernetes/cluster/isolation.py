"""Keeps the cluster from changing its host, and shows that it did not."""

from __future__ import annotations

import contextlib
import os
import socket
import subprocess
from pathlib import Path

from phalanx_harness import wait_until

from .layout import CannotRun, run

SYSCTLS = Path("/proc/sys")
CGROUPS = Path("/sys/fs/cgroup")
#: A kubelet writes these, and no namespace confines them: the host would reboot at a kernel oops.
KUBELET_SYSCTLS = (
    "vm/overcommit_memory",
    "vm/panic_on_oom",
    "kernel/panic",
    "kernel/panic_on_oops",
    "kernel/keys/root_maxkeys",
    "kernel/keys/root_maxbytes",
)
#: The kernel changes these by itself, or acts when they are read.
VOLATILE_SYSCTLS = {"ns_last_pid", "perf_event_max_sample_rate", "tcp_fastopen_key", "stat_refresh"}
#: Where containerd, the kubelet and the network plugins write, whatever they are told.
PRIVATE_FOLDERS = ("/run", "/var/lib", "/var/log", "/opt")


def hierarchies(pid: str = "self") -> dict[str, str]:
    """The cgroup of a process, by the controllers of each hierarchy of version 1."""
    rows = [line.split(":", 2) for line in Path("/proc", pid, "cgroup").read_text().splitlines()]
    return {controllers: path.lstrip("/") for _, controllers, path in rows if controllers}


def _mount_point(controllers: str) -> Path:
    return CGROUPS / controllers.removeprefix("name=")


def cgroups_of(pid: str) -> list[Path]:
    return [_mount_point(controllers) / path for controllers, path in hierarchies(pid).items()]


def joining(cgroups: list[Path]) -> list[str]:
    """The words that, put before a command, run it in these cgroups."""
    script = 'while [ "$1" != -- ]; do echo 0 >"$1/cgroup.procs"; shift; done; shift; exec "$@"'
    return ["sh", "-ec", script, "sh", *map(str, cgroups), "--"]


class ChildCgroup:
    """A cgroup below that of this process in each hierarchy, so that the caller's limits still hold."""

    def __init__(self, name: str) -> None:
        self._folders = [parent / name for parent in cgroups_of("self")]

    def create(self, cpu_shares: int) -> None:
        for folder in self._folders:
            folder.mkdir()
            # A new cpuset is empty, and takes no process.
            for file in filter(Path.exists, [folder / "cpuset.cpus", folder / "cpuset.mems"]):
                file.write_text((folder.parent / file.name).read_text())
            if (folder / "cpu.shares").exists():
                (folder / "cpu.shares").write_text(str(cpu_shares))

    def joining(self) -> list[str]:
        return joining(self._folders)

    def remove(self) -> None:
        def is_removed() -> bool:
            for folder in self._folders:
                for child, _, _ in os.walk(folder, topdown=False):
                    # Busy until its last process has ended.
                    with contextlib.suppress(OSError):
                        os.rmdir(child)
            return not any(map(Path.exists, self._folders))

        wait_until("the cluster's cgroups are empty", is_removed)


def unshared(*kinds: str) -> list[str]:
    """The words that run a command in new namespaces. When it ends, the kernel ends all that it started."""
    namespaces = [f"--{kind}" for kind in ("mount", "pid", "cgroup", "uts", "ipc", *kinds)]
    options = ["--propagation=private", "--mount-proc", "--kill-child"]
    return ["setpriv", "--pdeathsig=KILL", "unshare", *namespaces, *options, "catatonit", "--"]


def confine(folder: Path) -> None:
    """Hides or write-protects what the new namespaces still share. The private files go to `folder`."""
    if os.getpid() != 2 or any(hierarchies().values()):
        raise CannotRun("this is not the first program of new namespaces")
    run("mount", "--bind", SYSCTLS, SYSCTLS)
    run("mount", "--bind", SYSCTLS / "net", SYSCTLS / "net")
    run("mount", "-o", "remount,bind,ro", SYSCTLS)
    files = {SYSCTLS / name: (SYSCTLS / name).read_text() for name in KUBELET_SYSCTLS}
    # Nothing listens there: outside of pods no name resolves, as for a client outside of a cluster.
    files[Path("/etc/resolv.conf")] = "nameserver 127.0.0.1\n"
    folder.mkdir(parents=True)
    for path, text in files.items():
        (folder / path.name).write_text(text)
        run("mount", "--bind", folder / path.name, path)
    for path in map(Path, PRIVATE_FOLDERS):
        (folder / path.name).mkdir()
        run("mount", "--bind", folder / path.name, path)

    # Mounted again, they show only the devices and the cgroups of the new namespaces.
    run("umount", "--lazy", "/sys")
    run("mount", "-t", "sysfs", "sysfs", "/sys")
    run("mount", "-o", "remount,bind,ro", "/sys")
    run("mount", "-t", "tmpfs", "tmpfs", CGROUPS)
    for controllers in hierarchies():
        options = f"none,{controllers}" if controllers.startswith("name=") else controllers
        _mount_point(controllers).mkdir()
        run("mount", "-t", "cgroup", "-o", options, "cgroup", _mount_point(controllers))
    run("mount", "--make-rshared", "/")


def breaches(folder: Path) -> list[str]:
    """The ways in which a kubelet that starts now could reach the host. It looks, and writes nothing."""
    found = []
    for path in [*(SYSCTLS / name for name in KUBELET_SYSCTLS), *map(Path, PRIVATE_FOLDERS)]:
        if not ((folder / path.name).exists() and path.samefile(folder / path.name)):
            found.append(f"{path} is the host's")
    for path in [Path("/sys"), *SYSCTLS.iterdir()]:
        if path.name != "net" and not os.statvfs(path).f_flag & os.ST_RDONLY:
            found.append(f"{path} can be written")
    for root in map(_mount_point, hierarchies()):
        # Only the true root of a hierarchy has this file.
        if (root / "release_agent").exists():
            found.append(f"{root} is the host's")
    for family in ("-4", "-6"):
        if subprocess.check_output(["ip", family, "route", "show", "default"]):
            found.append("there is a default route")
    return found


def host_facts() -> set[str]:
    """The sysctls, mounts, cgroups and network devices, one a line, for a comparison."""
    facts = {f"mount {line}" for line in Path("/proc/self/mounts").read_text().splitlines()}
    facts |= {f"device {name}" for _, name in socket.if_nameindex()}
    for parent in [*cgroups_of("self"), *map(_mount_point, hierarchies())]:
        facts |= {f"cgroup {child}" for child in parent.iterdir() if child.is_dir()}
    for path in SYSCTLS.rglob("*"):
        # Some have no value until they are set.
        with contextlib.suppress(OSError):
            is_setting = path.is_file() and path.stat().st_mode & 0o600 == 0o600
            if is_setting and path.name not in VOLATILE_SYSCTLS:
                facts.add(f"sysctl {path} = {path.read_text().strip()}")
    return facts
