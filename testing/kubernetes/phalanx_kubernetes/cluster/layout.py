"""The cluster's programs, files and addresses. The addresses exist only in its network namespace."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

from phalanx_harness import install

BRIDGE = "pods"
NETWORK = "10.240.0.0/16"
#: Of the API server, DNS and the pods' gateway.
CONTROL_ADDRESS = "10.240.0.1"
API_URL = f"https://{CONTROL_ADDRESS}:6443"
SERVICE_NETWORK = "10.96.0.0/16"
API_SERVICE_ADDRESS = "10.96.0.1"
ZONES = ("zone-a", "zone-b", "zone-c")
ZONE_LABEL = "topology.kubernetes.io/zone"
MACHINE_LABEL = "kubernetes.io/hostname"
#: Each machine takes 4096 addresses of `NETWORK`.
MACHINE_COUNT_MAX = 15
PAUSE_IMAGE = "pause:local"

CONDA_PACKAGES = (
    "kubernetes-server=1.34.3",
    "kubernetes-client=1.34.3",
    "kubernetes-helm=4.2.0",
    "etcd",
    "coredns",
)
RUNTIME_PACKAGES = ("containerd", "runc", "containernetworking-plugins", "catatonit")
NFTABLES_PACKAGES = ("nftables", "libnftables1", "libnftnl11", "libjansson4", "libedit2")


class CannotRun(Exception):
    """This host cannot run the cluster. It says nothing about Phalanx."""


def machine_name(number: int) -> str:
    return f"machine-{number}"


def machine_address(number: int) -> str:
    return f"10.240.0.{10 + number}"


def run(*command: str | Path) -> None:
    subprocess.run(command, check=True)


def module(name: str, *arguments: str | Path) -> list[str | Path]:
    """The command that runs a module of this package."""
    return [sys.executable, "-B", "-m", f"phalanx_kubernetes.{name}", *arguments]


class State:
    """The folder that has all files of one cluster."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder.resolve()
        self.kubeconfig = self.folder / "kubeconfig"
        self.token = self.folder / "token"
        self.ca = self.folder / "ca.crt"
        self.conda = self.folder / "conda"
        self.debian = self.folder / "debian"
        self.logs = self.folder / "logs"
        self.volumes = self.folder / "volumes"
        #: Exists once pods can run.
        self.ready = self.folder / "ready"

    def install_programs(self) -> None:
        try:
            install.debian("iproute2", "openssl", "binutils")
            self.conda.symlink_to(install.conda(*CONDA_PACKAGES))
            self.debian.symlink_to(install.unpacked(*RUNTIME_PACKAGES, *NFTABLES_PACKAGES))
        except (OSError, subprocess.CalledProcessError) as error:
            raise CannotRun(f"cannot install Kubernetes: {error}") from error

    def variables(self) -> dict[str, str]:
        """All of the environment inside: the caller's proxies, credentials and clusters stay outside."""
        programs = [self.conda / "bin", self.debian / "usr/bin", self.debian / "usr/sbin"]
        return {
            "PATH": ":".join([*map(str, programs), os.environ["PATH"]]),
            "HOME": str(self.folder),
            "KUBECONFIG": str(self.kubeconfig),
            "PYTHONPATH": os.environ["PYTHONPATH"],
            "PYTHONUNBUFFERED": "1",
        }

    def runtime_sockets(self) -> list[Path]:
        return sorted(self.folder.glob("machine-*/containerd.sock"))

    def write(self, name: str, content: object) -> Path:
        """Writes a text as it is, and anything else as JSON, which is also YAML."""
        path = self.folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(content if isinstance(content, str) else json.dumps(content))
        return path


class Daemons:
    """Programs that must run for as long as the cluster does. They end with its PID namespace."""

    def __init__(self, state: State) -> None:
        self._logs = state.logs
        self._processes: dict[str, subprocess.Popen[bytes]] = {}

    def start(self, name: str, *command: str | Path) -> None:
        with open(self._logs / f"{name}.log", "wb") as log:
            self._processes[name] = subprocess.Popen(command, stdout=log, stderr=log)

    def check(self) -> bool:
        """Raises if one has ended. Returns true, for use in conditions."""
        for name, process in self._processes.items():
            if process.poll() is not None:
                tail = (self._logs / f"{name}.log").read_text(errors="replace").splitlines()[-25:]
                raise CannotRun("\n".join([f"{name} has ended:", *tail]))
        return True
