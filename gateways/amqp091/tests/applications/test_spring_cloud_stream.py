"""Spring Cloud Stream runs unmodified, with both kinds of dead letters, while each node is killed."""

from pathlib import Path

import pytest
from phalanx_harness import NODES, Program, install, wait_until

pytestmark = pytest.mark.slow

SOURCES = Path(__file__).resolve().with_name("spring")
JAVA = "java -Xmx512m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC --enable-native-access=ALL-UNNAMED".split()
GROUPS = ["billing", "shipping"]
#: The orders that must be confirmed, and handled by each group, between two steps.
PROGRESS = 60


@pytest.fixture(scope="session")
def shop():
    """The command that runs the application."""
    pom, source = SOURCES / "pom.xml", SOURCES / "Shop.java"

    def download(installation):
        # `install.maven` knows no parent, without which the binder gets an SLF4J that Spring Boot rejects.
        installation.run("cp", pom, ".")
        goal = f"{install.MAVEN_DEPENDENCY_PLUGIN}:copy-dependencies"
        installation.run("mvn", "--batch-mode", "--quiet", "-DoutputDirectory=.", goal)

    jars = f"{install.kept('maven', pom.read_text(), download)}/*"
    javac = ["javac", "-proc:none", "-Xlint:all,-path,-classfile", "-Werror", "-cp", jars, "-d", ".", source]
    classes = install.kept("classes", [jars, source.read_text()], lambda it: it.run(*javac))
    return [*JAVA, "-cp", f"{classes}:{SOURCES}:{jars}", "shop.Shop"]


def test_each_confirmed_order_is_handled_or_becomes_a_dead_letter(shop, cluster, ours, tmp_path):
    settings = {
        "addresses": ",".join(f"127.0.0.1:{node.port}" for node in ours),
        "username": ours[0].login.name,
        "password": ours[0].login.secret,
    }
    command = [*shop, *(f"--spring.rabbitmq.{name}={value}" for name, value in settings.items())]
    with Program("the shop", command, tmp_path) as program:

        def wait_for_progress():
            goals = {kind: len(program.events(kind)) + PROGRESS for kind in ["confirmed", *GROUPS]}
            for kind, goal in goals.items():
                program.wait_for(kind, goal)

        for node in NODES:
            wait_for_progress()
            with cluster.killed(node):
                wait_for_progress()
        (tmp_path / "stop").touch()
        program.wait_for("stopped", 1)
        confirmed = set(program.numbers("confirmed"))
        invalid = {order for order in confirmed if order % 10 == 0}
        valid = confirmed - invalid
        wait_until("both groups are done", lambda: all(valid <= set(program.numbers(one)) for one in GROUPS))
        with ours[0].connect() as connection:
            republished, rejected = (dead_letters(connection.channel(), group, invalid) for group in GROUPS)
        print(f"{len(confirmed)} orders were confirmed, and {len(program.events('unconfirmed'))} were not.")

    assert invalid and all(order % 10 == 0 for order in [*republished, *rejected])
    for order, headers in republished.items():
        assert f"order {order} is invalid" in headers["x-exception-stacktrace"]
        assert headers["x-original-exchange"] == "orders"
    for headers in rejected.values():
        (death,) = headers["x-death"]
        assert (death["queue"], death["reason"], death["count"]) == ("orders.shipping", "rejected", 1)


def dead_letters(channel, group, expected):
    """Waits for these orders in a group's dead-letter queue. Returns the headers of all that it has."""
    found = {}

    def has_all():
        while (message := channel.basic_get(f"orders.{group}.dlq", auto_ack=True))[0]:
            _, properties, body = message
            found[int(body)] = properties.headers
        return expected <= found.keys()

    wait_until(f"each invalid order of {group} is a dead letter", has_all)
    return found
