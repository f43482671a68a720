"""What the command line says of pika's objects is true, within the viewer's rights."""

import random

import pika
import pytest
from phalanx_harness import PASSWORD, Login, SecuredCluster, wait_until
from pika.exceptions import ChannelClosedByBroker, ConnectionClosedByBroker

VIEWER = Login("viewer", PASSWORD)
PROBES = 20
SEED = 1


def connect(nodes, node, login):
    parameters = pika.ConnectionParameters(
        "127.0.0.1",
        nodes.gateway_ports[node],
        credentials=pika.PlainCredentials(*login),
        client_properties={"connection_name": f"worker-{node}"},
    )
    return pika.BlockingConnection(parameters)


@pytest.fixture(scope="module")
def nodes(phalanx):
    with SecuredCluster(phalanx, shards=1, gateway="amqp") as nodes:
        nodes.create_user(VIEWER.name, [("allow", "observe", "open.*")])
        yield nodes


@pytest.fixture(scope="module")
def app(nodes):
    return nodes.create_user("app")


@pytest.fixture
def channel(nodes, app):
    with connect(nodes, 1, app) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        yield channel


@pytest.fixture
def open_and_secret(channel):
    """An exchange and a queue that the viewer may see, which lead to a pair that it may not."""
    for name in ["open.a", "secret.a"]:
        channel.exchange_declare(name, "fanout")
        channel.queue_declare(name, arguments={"x-dead-letter-exchange": "open.a"})
        channel.queue_bind(name, "open.a")
    channel.exchange_bind("secret.a", "open.a")


def test_a_route_names_the_queues_that_a_publish_reaches(nodes, channel):
    dice = random.Random(SEED)
    kinds = ["topic", "direct", "headers", "x-consistent-hash"]
    queues = [f"q{number}" for number in range(4)]

    def key(words):
        return ".".join(dice.choices(words, k=dice.randint(1, 2)))

    for kind in kinds:
        channel.exchange_declare(kind, kind, arguments={"alternate-exchange": dice.choice(kinds)})
    for queue in queues:
        channel.queue_declare(queue)
    for source in kinds * 3:
        target = dice.choice(queues * 2 + kinds)
        bind = channel.queue_bind if target in queues else channel.exchange_bind
        bind(target, source, "1" if "hash" in source else key("ab*#"), {"size": dice.choice([1, 2, "1"])})
    for _ in range(PROBES):
        exchange, routing_key, size = dice.choice(kinds), key("ab"), dice.randint(1, 3)
        route = nodes.ask("exchange", "route", exchange, routing_key, "--header", f"size={size}")
        rows = [row for table in route["tables"] for row in table["rows"]]
        channel.basic_publish(exchange, routing_key, b"", pika.BasicProperties(headers={"size": size}))
        reached = [queue for queue in queues if channel.basic_get(queue, auto_ack=True)[0]]
        assert reached == [row["queue"] for row in rows if "queue" in row], route
        assert all(row["matches"] != bool(row["why_not"]) for row in rows if "matches" in row), route


@pytest.mark.usefixtures("open_and_secret")
def test_a_viewer_sees_only_its_names(nodes):
    for words in ["find .a", "exchange info open.a", "exchange route open.a key"]:
        seen = str(nodes.ask(*words.split(), login=VIEWER))
        assert "open.a" in seen and "secret" not in seen, (words, seen)
    assert nodes.run("exchange", "info", "secret.a", login=VIEWER).returncode == 1


@pytest.mark.usefixtures("open_and_secret")
def test_a_viewer_changes_nothing(nodes):
    file = nodes.directory / "new.toml"
    file.write_text('[[amqp.exchange]]\nname = "open.b"\n')
    for words in [
        ["exchange", "delete", "open.a", "--yes"],
        ["object", "delete", "amqp.binding", "open.a -> open.a", "--dry-run"],
        ["apply", "-f", file],
    ]:
        assert nodes.run(*words, login=VIEWER).returncode == 1, words
    assert [one["name"] for one in nodes.ask("exchange", "list", "open")] == ["open.a"]


@pytest.mark.usefixtures("open_and_secret")
@pytest.mark.parametrize(
    ("node", "kind", "code", "text"),
    [(2, "channel", 406, "PRECONDITION_FAILED - stuck"), (3, "connection", 320, "CONNECTION_FORCED - stuck")],
    ids=["channel", "connection"],
)
def test_the_holder_of_a_message_is_found_and_closed(nodes, app, channel, node, kind, code, text):
    channel.basic_publish("", "open.a", b"held")
    connection = connect(nodes, node, app)
    stuck = connection.channel()
    stuck.basic_consume("open.a", lambda *_: None)

    def holders():
        return [one for one in nodes.ask(kind, "list", "--queue", "open.a") if one["fields"]["held"] == 1]

    [holder] = wait_until("the message is held", holders)
    [consumer] = [one for one in nodes.ask("queue", "consumers", "open.a")["consumers"] if one["attached"]]
    assert consumer["name"].startswith("ctag"), consumer
    assert consumer["address"] == holder["fields"]["address"], consumer
    assert nodes.run(kind, "close", holder["name"], "--yes", login=VIEWER).returncode == 1
    nodes.ask(kind, "close", holder["name"], "--reason", "stuck", "--yes")
    with pytest.raises((ChannelClosedByBroker, ConnectionClosedByBroker)) as closed:
        wait_until(f"the {kind} is closed", lambda: not stuck.queue_declare("open.a", passive=True))
    assert (closed.value.reply_code, closed.value.reply_text) == (code, text)
    assert connection.is_open == (kind == "channel")
    assert channel.basic_get("open.a", auto_ack=True)[0].redelivered
