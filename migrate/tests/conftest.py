import pytest
from support import dev_node


def pytest_addoption(parser):
    parser.addoption("--messages", type=int, help="for each source; also runs the slower cases")
    parser.addoption("--to-kafka", action="store_true", help="copy to a second Apache Kafka, as a control")


def pytest_configure(config):
    config.addinivalue_line("markers", "slow: runs only with --messages")
    config.addinivalue_line("filterwarnings", "ignore:BlockingConnection is deprecated")


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config, items):
    for item in items:
        # The files `test_SOURCE*.py` share one worker, and so their servers.
        item.add_marker(pytest.mark.xdist_group(item.path.stem.split("_")[1]))
    if not config.getoption("messages"):
        items[:] = [item for item in items if not item.get_closest_marker("slow")]


@pytest.fixture
def message_count(request):
    return request.config.getoption("messages") or request.module.SHORT_MESSAGE_COUNT


@pytest.fixture(scope="module")
def target():
    with dev_node() as environment:
        yield environment
