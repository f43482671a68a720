import pytest
from support import dev_node


def pytest_addoption(parser):
    parser.addoption("--messages", type=int, help="for each source; also runs the slower cases")


def pytest_configure(config):
    config.addinivalue_line("markers", "slow: runs only with --messages")
    config.addinivalue_line("filterwarnings", "ignore:BlockingConnection is deprecated")


def pytest_collection_modifyitems(config, items):
    if not config.getoption("messages"):
        items[:] = [item for item in items if not item.get_closest_marker("slow")]


@pytest.fixture
def message_count(request):
    return request.config.getoption("messages") or request.module.SHORT_MESSAGE_COUNT


@pytest.fixture(scope="module")
def target():
    with dev_node() as environment:
        yield environment
