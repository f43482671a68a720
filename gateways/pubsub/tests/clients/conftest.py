"""The clients that requirements.txt cannot have. Each is installed when a test first asks for it."""

import pytest
from phalanx_harness import install


@pytest.fixture(scope="session")
def node_packages():
    """Lets `node` find Google's client."""
    packages = install.npm("@google-cloud/pubsub@6.5.4")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("NODE_PATH", str(packages / "node_modules"))
        yield


@pytest.fixture(scope="session")
def opentofu():
    """An environment with OpenTofu and Google's provider."""
    return install.conda("opentofu=1.11.5", "terraform-provider-google=7.33.0")


@pytest.fixture(scope="session")
def cloud_sdk():
    """An environment with gcloud."""
    return install.conda("google-cloud-sdk=588.0.0")
