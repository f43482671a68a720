"""The clients that requirements.txt cannot have. Each is installed when a test first asks for it."""

import shutil
import sys

import pytest
from phalanx_harness import ROOT, install


@pytest.fixture(params=["json", "query"])
def protocol(request):
    """The wire protocols of SQS."""
    return request.param


@pytest.fixture
def boto3_python(protocol):
    """A Python whose boto3 speaks that protocol. One of 2023 speaks Query."""
    if protocol == "json":
        return sys.executable
    return install.pip("boto3==1.28.60", "botocore==1.31.60") / "bin/python"


@pytest.fixture
def javascript_example(tmp_path):
    """A copy of examples/sqs/orders.mjs, because a module finds its packages only beside itself."""
    packages = install.npm(str(ROOT / "examples/sqs/package.json"))
    (tmp_path / "node_modules").symlink_to(packages / "node_modules")
    return shutil.copy(ROOT / "examples/sqs/orders.mjs", tmp_path)


@pytest.fixture
def opentofu():
    """An environment with OpenTofu and the provider for AWS."""
    return install.conda("opentofu=1.11.5", "terraform-provider-aws=6.46.0")
