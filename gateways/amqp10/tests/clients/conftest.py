"""The clients that are not in requirements.txt, and the options of test_replies_in_backlog.py."""

import os
import subprocess
from pathlib import Path

import pytest
from phalanx_harness import install, repository


def pytest_addoption(parser):
    group = parser.getgroup("test_replies_in_backlog.py")
    group.addoption("--requests", type=int, default=10_000, help="requests in each of the two runs")
    group.addoption("--backlog", type=int, default=1_000_000, help="other replies in the queue")


@pytest.fixture(scope="session")
def nodejs():
    """The command that runs a program with rhea."""
    return ["env", f"NODE_PATH={install.npm('rhea@3.0.5') / 'node_modules'}", "node"]


@pytest.fixture(scope="session")
def fe2o3():
    """The program with fe2o3-amqp. It is outside the workspace, so its format and lints are checked here."""
    manifest = f"--manifest-path={Path(__file__).with_name('fe2o3') / 'Cargo.toml'}"
    target = repository.target() / "fe2o3"
    # rustup and Cargo find the toolchain and their settings by the working directory.
    subprocess.run(["cargo", "fmt", "--check", manifest], cwd=repository.ROOT, check=True)
    # This lints while it builds. `cargo clippy` would go through the dependencies a second time.
    linting = os.environ | {"RUSTC_WORKSPACE_WRAPPER": "clippy-driver"}
    build = ["cargo", "build", "--locked", "--quiet", manifest, "--target-dir", target]
    subprocess.run(build, cwd=repository.ROOT, env=linting, check=True)
    return target / "debug/with-fe2o3"
