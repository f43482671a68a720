"""Builds images of one layer and gives them to the machines, without a registry: images STATE BINARY NAME."""

from __future__ import annotations

import hashlib
import json
import re
import subprocess
import sys
import tarfile
import tempfile
from pathlib import Path

from phalanx_harness import ROOT

from .layout import PAUSE_IMAGE, State, run


def load_pause(state: State, socket: Path) -> None:
    files = {"pause": state.debian / "usr/bin/catatonit"}
    _load(state, PAUSE_IMAGE, files, {"Entrypoint": ["/pause", "-P"]}, [socket])


def load_phalanx(state: State, binary: Path, name: str) -> None:
    """The binary and its libraries, started as the Dockerfile says. There is no shell."""
    dockerfile = (ROOT / "deploy/docker/Dockerfile").read_text()
    instructions = dict(re.findall(r"^([A-Z]+) (.*)", dockerfile, re.MULTILINE))
    libraries = re.findall(r"/(\S+) \(", subprocess.check_output(["ldd", binary], text=True))
    # The image has no ld.so.cache, and a compiler may keep its libgcc outside the loader's default folders.
    folders = sorted({str(Path("/", library).parent) for library in libraries})
    configuration = {
        "User": instructions["USER"],
        "Entrypoint": json.loads(instructions["ENTRYPOINT"]),
        "Cmd": json.loads(instructions["CMD"]),
        "Env": ["PATH=/usr/local/bin", f"LD_LIBRARY_PATH={':'.join(folders)}"],
    }
    files = {library: Path("/", library) for library in libraries}
    files["etc/phalanx/phalanx.toml"] = ROOT / "deploy/docker/phalanx.toml"
    # The S3 client needs some CA, also for plain HTTP. The real image has the public ones.
    files["etc/ssl/certs/ca.pem"] = state.ca
    with tempfile.TemporaryDirectory(dir=state.folder) as folder:
        # Each machine keeps two copies.
        files["usr/local/bin/phalanx"] = stripped = Path(folder, "phalanx")
        run("strip", "-o", stripped, binary)
        _load(state, name, files, configuration, state.runtime_sockets())


def _load(state: State, name: str, files: dict[str, Path], config: object, sockets: list[Path]) -> None:
    with tempfile.TemporaryDirectory(dir=state.folder) as temporary:
        folder = Path(temporary)
        with tarfile.open(folder / "layer.tar", "w", dereference=True) as layer:
            for path, source in files.items():
                layer.add(source, path, filter=_usable_by_all)
        with open(folder / "layer.tar", "rb") as file:
            digest = hashlib.file_digest(file, "sha256").hexdigest()
        image = {
            "architecture": subprocess.check_output(["dpkg", "--print-architecture"], text=True).strip(),
            "os": "linux",
            "config": config,
            "rootfs": {"type": "layers", "diff_ids": [f"sha256:{digest}"]},
        }
        manifest = [{"Config": "image.json", "RepoTags": [name], "Layers": ["layer.tar"]}]
        (folder / "image.json").write_text(json.dumps(image))
        (folder / "manifest.json").write_text(json.dumps(manifest))
        run("tar", "-cf", folder / "image.tar", "-C", folder, "manifest.json", "image.json", "layer.tar")
        for socket in sockets:
            command = ["ctr", f"--address={socket}", "--namespace=k8s.io", "images", "import", "image.tar"]
            subprocess.run(command, cwd=folder, check=True, stdout=subprocess.DEVNULL)


def _usable_by_all(member: tarfile.TarInfo) -> tarfile.TarInfo:
    member.mode = 0o755
    return member


if __name__ == "__main__":
    load_phalanx(State(Path(sys.argv[1])), Path(sys.argv[2]), sys.argv[3])
