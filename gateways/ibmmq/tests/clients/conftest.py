"""The client that is not in requirements.txt."""

import shutil

import pytest
from phalanx_harness import install


@pytest.fixture(scope="session")
def curl():
    if not shutil.which("curl"):
        install.debian("curl")
    return "curl"
