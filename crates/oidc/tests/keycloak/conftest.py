import pytest
from nodes import SingleSignOnCluster
from provider import Keycloak


@pytest.fixture(scope="session")
def keycloak(tmp_path_factory):
    with Keycloak(tmp_path_factory.mktemp("keycloak")) as provider:
        yield provider


@pytest.fixture(scope="session")
def nodes(phalanx, keycloak):
    with SingleSignOnCluster(phalanx, keycloak) as cluster:
        yield cluster
