"""From a real RabbitMQ. Each test has a virtual host of its own."""

import argparse
import contextlib
import functools
import json
import os
import secrets
import struct
import subprocess
import urllib.request

import pika
import pytest
from phalanx_harness import TlsCluster, free_ports, install, rabbitmq, wait_until
from support import BINARY, ENVIRONMENT, IN_JOURNAL, REMOVED, STORED, TAKEN, Migration, total

from phalanx_migrate.queues.source import Backlog
from phalanx_migrate.rabbitmq.broker import Broker
from phalanx_migrate.rabbitmq.message import QueueTraits
from phalanx_migrate.rabbitmq.source import RabbitQueue

SHORT_MESSAGE_COUNT = 1200
QUORUM = {"x-queue-type": "quorum"}


class WireProperties(pika.BasicProperties):
    def decode(self, encoded):
        self.wire = encoded
        return super().decode(encoded)


class TypedProperties(pika.BasicProperties):
    """With headers of types that pika cannot write."""

    def encode(self):
        numbers = zip("bBsuIilfd", "bBhHiIqfd", [-1, 200, -3, 60000, -5, 2**32 - 1, -7, 0.1, 1e100])
        table = b"".join(b"\1" + 2 * kind.encode() + struct.pack(f">{form}", n) for kind, form, n in numbers)
        return [struct.pack(">HI", self.FLAG_HEADERS, len(table)), table]


class VirtualHost:
    def __init__(self, ports, target, folder, name=None):
        self.name = name or f"shop-{secrets.token_hex(4)}"
        self.api = f"http://127.0.0.1:{ports[1]}"
        wait_until("RabbitMQ is ready", self._create)
        self.url = f"amqp://guest:guest@127.0.0.1:{ports[0]}/{self.name}"
        self.target_url = target["AMQP_URL"].replace("%2F", self.name)
        self.words = ["rabbitmq", "--from", self.url, "--management", self.api]
        self.migration = Migration(target, folder, *self.words)

    def put(self, path, document):
        headers = {"Authorization": "Basic Z3Vlc3Q6Z3Vlc3Q=", "Content-Type": "application/json"}
        body = json.dumps(document).encode()
        urllib.request.urlopen(urllib.request.Request(f"{self.api}/api/{path}", body, headers, method="PUT"))

    def send(self, queue, bodies, message_id=str, **declaration):
        with channel_to(self.url) as channel:
            channel.queue_declare(queue, durable=True, **declaration)
            channel.tx_select()
            for index, body in enumerate(bodies):
                properties = pika.BasicProperties(message_id=message_id(body), delivery_mode=2)
                channel.basic_publish("", queue, str(body), properties)
                if index % 200 == 199:
                    channel.tx_commit()
            channel.tx_commit()

    def arrived(self, queue):
        return [int(body) for *_, body in drain(self.target_url, queue)]

    def _create(self):
        with contextlib.suppress(OSError):
            self.put(f"vhosts/{self.name}", {})
            return True


@contextlib.contextmanager
def channel_to(url):
    with pika.BlockingConnection(pika.URLParameters(f"{url}?heartbeat=0")) as connection:
        yield connection.channel()


def drain(url, queue):
    pika.spec.props[pika.BasicProperties.INDEX] = WireProperties
    with channel_to(url) as channel:
        count = channel.queue_declare(queue, passive=True).method.message_count
        deliveries = zip(range(count), channel.consume(queue, auto_ack=True, inactivity_timeout=120))
        return [(one.exchange, one.routing_key, raw.wire, body) for _, (one, raw, body) in deliveries]


def make_certificate(folder):
    """A self-signed certificate for 127.0.0.1."""
    key = "-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -keyout key.pem"
    command = f"openssl req -x509 {key} -subj /CN=rabbit -addext subjectAltName=IP:127.0.0.1 -out ca.pem"
    subprocess.run(command.split(), cwd=folder, check=True, capture_output=True)
    return folder / "ca.pem"


@pytest.fixture(scope="module")
def certificate(tmp_path_factory):
    return make_certificate(tmp_path_factory.mktemp("tls"))


@pytest.fixture(scope="module")
def home(tmp_path_factory):
    return tmp_path_factory.mktemp("rabbitmq")


@pytest.fixture(scope="module")
def node_ports():
    """All ports of RabbitMQ. The last one is that of Erlang's port mapper."""
    return free_ports(6)


@pytest.fixture(scope="module")
def ports(home, node_ports, certificate):
    """Those of AMQP and of the management API, and then the same with TLS."""
    api_port, tls_port, tls_api_port, *ports = node_ports
    settings = ["management.tcp.ip = 127.0.0.1", f"management.tcp.port = {api_port}"]
    settings += ["management.ssl.ip = 127.0.0.1", f"management.ssl.port = {tls_api_port}"]
    settings += [f"listeners.ssl.default = 127.0.0.1:{tls_port}", "ssl_options.verify = verify_none"]
    for section in ["ssl_options", "management.ssl"]:
        settings += [
            f"{section}.certfile = {certificate}",
            f"{section}.keyfile = {certificate.parent}/key.pem",
        ]
    flags = "+S 1 +sbwt none +sbwtdcpu none +sbwtdio none -rabbit quorum_tick_interval 500"
    prefix = install.original("rabbitmq")
    with rabbitmq.rabbitmq_node(prefix, home, ports, ["rabbitmq_management"], settings, flags):

        def accepts():
            with contextlib.suppress(pika.exceptions.AMQPError), channel_to(f"amqp://127.0.0.1:{ports[0]}/"):
                return True

        wait_until("RabbitMQ accepts clients", accepts, timeout_s=600)
        yield ports[0], api_port, tls_port, tls_api_port


@pytest.fixture
def host(ports, target, tmp_path):
    return VirtualHost(ports, target, tmp_path)


@contextlib.contextmanager
def stalled_disk(home, mapper_port):
    """Suspends the process that writes the log of RabbitMQ's quorum queues."""
    prefix = install.original("rabbitmq")
    environment = {
        "PATH": f"{prefix}/bin:{os.environ['PATH']}",
        "HOME": home,
        "LANG": "C.UTF-8",
        "ERL_EPMD_PORT": str(mapper_port),
        "RABBITMQ_CTL_ERL_ARGS": rabbitmq.ERLANG_NETWORK,
        "RABBITMQ_CTL_DIST_PORT_MIN": str(free_ports(1)[0]),
    }
    evaluate = [prefix / rabbitmq.SCRIPTS / "rabbitmqctl", "--node=original@localhost", "eval"]
    subprocess.run([*evaluate, "sys:suspend(ra_log_wal, infinity)."], env=environment, check=True)
    try:
        yield
    finally:
        subprocess.run([*evaluate, "sys:resume(ra_log_wal, infinity)."], env=environment, check=True)


def test_two_kills_under_load_lose_nothing_and_keep_the_order(host, message_count):
    queues = {
        "classic": {},
        "quorum": {"arguments": QUORUM},
        "one-id": {"message_id": lambda _: "same"},
        "no-ids": {"message_id": lambda _: None},
    }

    def send(numbers):
        for index, (name, options) in enumerate(queues.items()):
            host.send(name, (number for number in numbers if number % 4 == index), **options)

    rows = host.migration.run_under_load(send, message_count, [STORED, TAKEN])["queues"]
    counted = {row["queue"].split()[0]: row["possible_duplicates"] for row in rows}
    for index, name in enumerate(queues):
        arrived = host.arrived(name)
        assert list(dict.fromkeys(arrived)) == list(range(index, message_count, 4))
        assert len(arrived) - len(set(arrived)) == counted[name]
        assert counted[name] == 0 or name == "no-ids"
    print(
        f"{message_count} messages; {total(rows, 'repeats_dropped')} repeats dropped; duplicates: {counted}"
    )


def test_consumers_get_the_same_bytes_and_what_is_left_out_fails_the_run(host):
    headers = {
        "CC": ["b"],
        "table": {"list": [1, None, True]},
        "bytes": b"\xff",
        "sqs-sender": "x",
        "on": True,
    }
    full = pika.BasicProperties(
        "a/b", "gzip", headers, 2, 9, "c", "r", "9000000", "id", 7, "t", "guest", "app"
    )
    with channel_to(host.url) as channel:
        channel.exchange_declare("events", "fanout")
        channel.queue_declare("stream", durable=True, arguments={"x-queue-type": "stream"})
        for name in ["moved", "witness"]:
            channel.queue_declare(name, durable=True, auto_delete=True, arguments={"x-max-priority": 3})
            channel.queue_bind(name, "events")
        channel.confirm_delivery()
        for key, properties in [("", None), (b"a.\xff", TypedProperties()), ("a", full)] * 10:
            channel.basic_publish("events", key, b"\0\xff", properties)
    host.send("fragile", [1], arguments=QUORUM)
    host.put(f"policies/{host.name}/low", {"pattern": "^fragile", "definition": {"delivery-limit": 1}})

    fragile, stream = sorted(host.migration.run("--yes", "--except=witness", status=1)["problems"])
    assert "offsets would change" in stream and "delivery limit of 1" in fragile
    assert drain(host.target_url, "moved") == drain(host.url, "witness")
    assert len(drain(host.url, "fragile")) == 1


@pytest.mark.slow
@pytest.mark.parametrize("bodies", [list(range(5000)), [7] * 5000], ids=["distinct", "twins"])
def test_a_quorum_queue_survives_a_kill_at_each_step(host, bodies):
    host.send("orders", bodies, arguments=QUORUM)
    for place in [TAKEN, IN_JOURNAL, STORED, REMOVED]:
        host.migration.kill(place)
    host.migration.run("--yes")
    assert host.arrived("orders") == bodies


@pytest.mark.slow
@pytest.mark.parametrize("limit", [{"x-max-length": 30}, {"x-max-length-bytes": 60}])
def test_a_full_queue_drops_nothing(host, limit):
    host.send("short", range(10, 35), arguments=limit)
    host.migration.run("--yes")
    host.send("short", range(35, 60), arguments=limit)
    assert "is full" in host.migration.run("--yes", status=1)["problems"][0]
    assert host.arrived("short") == list(range(10, 40))
    host.migration.run("--yes")
    assert host.arrived("short") == list(range(40, 60))


@pytest.mark.slow
def test_messages_that_others_hold_and_a_purge_fail_the_comparison(host):
    for name in ["consumed", "held", "purged"]:
        host.send(name, range(3))
    with channel_to(host.url) as channel:
        channel.basic_qos(prefetch_count=1)
        channel.basic_consume("consumed", lambda *_: None)
        channel.basic_get("held")
        rows = host.migration.run("--yes", status=1)["queues"]
    assert [(row["left_at_source"], row["moved"]) for row in rows] == [(3, 0), (1, 2), (0, 3)]
    with channel_to(host.target_url) as channel:
        channel.queue_purge("purged")
        channel.basic_reject(channel.basic_get("held")[0].delivery_tag, requeue=False)
    [problem] = host.migration.run("--yes", status=1)["problems"]
    assert "3 messages were purged" in problem


@pytest.mark.slow
def test_a_followed_migration_outlasts_a_leader_of_a_secured_cluster(host, tmp_path):
    host.send("orders", range(1000))
    with TlsCluster(BINARY) as cluster:
        migration = Migration(cluster.environment(), tmp_path, *host.words)
        with migration.started("--yes", "--follow") as process:
            migration.wait_until_following(process)
            cluster.kill(cluster.ask("queue", "info", "orders", "-N", host.name)["leader_node"])
            host.send("orders", range(1000, 2000))
            host.send("late", range(5))
            process.terminate()
            rows = migration.ended(process, 0)["queues"]
    assert [row["in_phalanx"] for row in rows] == [2000, 5]


@pytest.mark.slow
def test_an_oversized_message_stays_and_holds_up_no_other(host):
    host.send("orders", range(5), arguments=QUORUM)
    with channel_to(host.url) as channel:
        channel.confirm_delivery()
        channel.basic_publish("", "orders", b"huge", pika.BasicProperties(headers={"a": "x" * 70_000}))
    host.send("orders", range(5, 100), arguments=QUORUM)
    assert "stays at the source" in host.migration.run("--yes", status=1)["problems"][0]
    assert host.arrived("orders") == list(range(100))
    assert [body for *_, body in drain(host.url, "orders")] == [b"huge"]


def test_no_ack_is_lost_if_the_run_ends_while_it_holds_a_rejected_message(
    host, home, node_ports, monkeypatch
):
    # A `Broker` replaces this class for the whole process, and `monkeypatch` restores it.
    monkeypatch.setitem(pika.spec.props, pika.BasicProperties.INDEX, pika.BasicProperties)
    host.send("orders", range(500), arguments=QUORUM)
    url = f"{host.url}?heartbeat=0"
    broker = Broker(argparse.Namespace(source=url, management="", from_ca=None, from_certificate=None))
    traits = QueueTraits(host.name, "orders", is_quorum=True, is_auto_delete=False, priority_max=0)
    queue = RabbitQueue(broker, traits)
    _rejected, first, *others = queue.take(500, Backlog(500))
    # The first removal also cancels the consumer, which waits for the disk.
    queue.remove([first.receipt])
    with stalled_disk(home, node_ports[-1]):
        queue.remove([delivery.receipt for delivery in others])
        queue.release()
    assert wait_until("the rejected message is back", lambda: queue.backlog().ready) == 1
    broker.disconnect()


@pytest.mark.slow
def test_no_ack_is_lost_if_a_full_queue_takes_a_batch_in_many_parts(host, home, node_ports):
    # Earlier messages make the batches grow, so that one holds all that follow.
    host.send("orders", range(336), arguments=QUORUM)
    host.migration.run("--yes")
    assert len(host.arrived("orders")) == 336
    host.send("orders", range(1000, 1200), arguments=QUORUM)
    limit = {"max-length-bytes": 12, "overflow": "reject-publish"}
    host.put(f"policies/{host.name}/small", {"pattern": "^orders$", "definition": limit})
    with host.migration.started("--yes", "--follow") as process, channel_to(host.target_url) as channel:

        def receive(count):
            get = functools.partial(channel.basic_get, "orders", auto_ack=True)
            return [int(wait_until("a message arrives", lambda: get()[2])) for _ in range(count)]

        # By now some are removed at the source. That has cancelled the consumer, which waits for the disk.
        arrived = receive(40)
        with stalled_disk(home, node_ports[-1]):
            arrived += receive(160)
        process.terminate()
        [row] = host.migration.ended(process, 0)["queues"]
    assert arrived == list(range(1000, 1200))
    assert (row["moved"], row["possible_duplicates"]) == (536, 0)


def test_a_run_that_ends_at_a_full_queue_leaves_no_moved_message_at_the_source(host):
    host.send("orders", range(10, 20), arguments=QUORUM)
    limit = {"max-length-bytes": 12, "overflow": "reject-publish"}
    host.put(f"policies/{host.name}/small", {"pattern": "^orders$", "definition": limit})
    assert "is full" in host.migration.run("--yes", status=1)["problems"][0]
    assert host.arrived("orders") == list(range(10, 16))
    with channel_to(host.url) as channel:
        first_left = wait_until("the rest is back", lambda: channel.basic_get("orders")[2])
    assert first_left == b"16"


@pytest.mark.slow
def test_temporary_queues_are_left_out_and_a_deleted_binding_is_reported(host):
    host.send("orders", [1])
    host.send("replies", [], auto_delete=True)
    with channel_to(host.url) as channel:
        channel.basic_consume("replies", lambda *_: None)
        channel.queue_bind("orders", "amq.topic", "old.*")
        assert len(host.migration.run("--yes")["queues"]) == 1
        channel.queue_unbind("orders", "amq.topic", "old.*")
    [problem] = host.migration.run("--yes", status=1)["problems"]
    assert "old.*" in problem


@pytest.mark.slow
def test_a_binding_without_a_value_matches_and_a_dead_letter_goes_back_with_its_route(host, target):
    signed = pika.BasicProperties(headers={"signed": "yes"})
    host.send("dead", [])
    host.send("orders", [], arguments={"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
    with channel_to(host.url) as channel:
        channel.confirm_delivery()
        channel.queue_bind("orders", "amq.headers", "", {"signed": None})
        channel.basic_publish("amq.headers", "old", b"", signed, mandatory=True)
        channel.basic_reject(channel.basic_get("orders")[0].delivery_tag, requeue=False)
        wait_until("it is dead", lambda: channel.queue_declare("dead", passive=True).method.message_count)
    host.migration.run("--yes")
    with channel_to(host.target_url) as channel:
        assert "phalanx" not in str(channel.basic_get("dead")[1].headers)
    command = [BINARY, "queue", "move", "dead", "--back", "-N", host.name]
    subprocess.run(command, env=ENVIRONMENT | target, check=True)
    with channel_to(host.target_url) as channel:
        back = wait_until("it is back", lambda: channel.basic_get("orders")[0])
        assert (back.exchange, back.routing_key) == ("amq.headers", "old")
        channel.confirm_delivery()
        channel.basic_publish("amq.headers", "new", b"", signed, mandatory=True)


def test_without_the_program_the_command_says_how_to_install_it(tmp_path):
    environment = ENVIRONMENT | {"PATH": str(tmp_path)}
    result = subprocess.run([BINARY, "migrate", "rabbitmq"], env=environment, capture_output=True, text=True)
    assert result.returncode == 1 and "pip install" in result.stderr


def test_a_high_priority_stays_ahead_of_a_later_lower_one(host):
    with channel_to(host.url) as channel:
        channel.confirm_delivery()
        channel.queue_declare("urgent", durable=True, arguments={"x-max-priority": 40})
        channel.basic_publish("", "urgent", b"moved", pika.BasicProperties(priority=40))
    host.migration.run("--yes")
    with channel_to(host.target_url) as channel:
        channel.basic_publish("", "urgent", b"later", pika.BasicProperties(priority=35))
        assert channel.basic_get("urgent", auto_ack=True)[2] == b"moved"


def test_a_rehearsal_copies_a_sample_and_leaves_all_messages_in_order(host):
    host.send("orders", range(50))
    host.send("fleeting", range(3), auto_delete=True)
    rows = host.migration.run("--yes", "--rehearse", "--sample=20")["queues"]
    assert [(row["sampled"], row["copied"], row["in_phalanx"]) for row in rows] == [(3, 3, 3), (20, 20, 20)]
    with channel_to(host.url) as channel:
        assert channel.queue_declare("fleeting", passive=True).method.message_count == 3
        flags = [channel.basic_get("orders")[0].redelivered for _ in range(21)]
    assert flags == [True] * 20 + [False]
    originals = drain(host.url, "orders")
    assert [int(body) for *_, body in originals] == list(range(50))
    assert drain(host.target_url, "orders") == originals[:20]


def test_a_migration_does_not_start_while_the_copies_of_a_rehearsal_remain(host):
    host.send("orders", range(5))
    host.migration.run("--yes", "--rehearse")
    host.migration.run("--yes", status=1)
    assert "would arrive twice" in host.migration.log
    with channel_to(host.target_url) as channel:
        channel.queue_purge("orders")
    host.migration.run("--yes")
    host.send("orders", [5])
    host.migration.run("--yes")
    assert host.arrived("orders") == list(range(6))


def test_a_rehearsal_adds_nothing_to_a_queue_that_is_in_use(host):
    host.send("started", [])
    host.migration.run("--yes")
    for name in ["filled", "started"]:
        host.send(name, [1])
    with channel_to(host.target_url) as channel:
        channel.confirm_delivery()
        channel.queue_declare("filled", durable=True)
        channel.basic_publish("", "filled", b"0")
    filled, started = host.migration.run("--yes", "--rehearse", status=1)["problems"]
    assert "is not empty" in filled and "already started" in started
    assert (host.arrived("filled"), host.arrived("started")) == ([0], [])


def test_a_rehearsal_reads_quorum_queues_and_consumed_queues_only_on_request(host):
    host.send("consumed", range(3))
    host.send("quorum", range(300), arguments=QUORUM)
    with channel_to(host.url) as channel:
        channel.basic_qos(prefetch_count=1)
        channel.basic_consume("consumed", lambda *_: None)
        for word in ["--dry-run", "--yes"]:
            consumed, quorum = host.migration.run(word, "--rehearse", status=1)["problems"]
            assert "out of order" in consumed and "delivery limit" in quorum
        rows = host.migration.run("--yes", "--rehearse", "--risk-redelivery", "--sample=200")["queues"]
    assert [row["copied"] for row in rows] == [2, 200]
    with channel_to(host.url) as channel:
        deliveries = [channel.basic_get("quorum", auto_ack=True) for _ in range(300)]
    counts = {int(body): (one.headers or {}).get("x-delivery-count", 0) for _, one, body in deliveries}
    assert list(counts.items()) == [(number, int(number < 200)) for number in range(300)]


def test_a_rehearsal_with_too_few_channels_delivers_nothing(host):
    host.send("quorum", range(100), arguments=QUORUM)
    host.send("short", range(3), arguments=QUORUM)
    words = ["--yes", "--rehearse", "--risk-redelivery", "--from", f"{host.url}?channel_max=3"]
    [problem] = host.migration.run(*words, status=1)["problems"]
    assert "only 2 of 4 channels" in problem and "smaller --sample" in problem
    assert host.arrived("short") == [0, 1, 2]
    assert host.migration.run(*words, "--sample=64")["queues"][0]["copied"] == 64
    with channel_to(host.url) as channel:
        assert channel.basic_get("quorum")[1].headers["x-delivery-count"] == 1


def test_a_rehearsal_names_a_message_that_cannot_be_migrated(host):
    host.send("orders", [1])
    with channel_to(host.url) as channel:
        channel.confirm_delivery()
        channel.basic_publish("", "orders", b"2", pika.BasicProperties(headers={"a": "x" * 70_000}))
    [problem] = host.migration.run("--yes", "--rehearse", status=1)["problems"]
    assert "63 KiB" in problem
    assert (host.arrived("orders"), len(drain(host.url, "orders"))) == ([1], 2)


def test_a_virtual_host_named_default_arrives_under_another_name(ports, target, tmp_path):
    host = VirtualHost(ports, target, tmp_path, "default")
    host.send("renamed", range(3))
    with channel_to(host.url) as channel:
        channel.queue_bind("renamed", "amq.topic", "new.*")
    for word in ["--dry-run", "--yes"]:
        assert "--rename-vhost default=NAME" in host.migration.run(word, status=1)["problems"][0]
    host.migration.run("--yes", "--rename-vhost", "default=legacy")
    host.target_url = target["AMQP_URL"].replace("%2F", "legacy")
    with channel_to(host.target_url) as channel:
        channel.confirm_delivery()
        channel.basic_publish("amq.topic", "new.order", b"3", mandatory=True)
    assert host.arrived("renamed") == list(range(4))


def test_a_virtual_host_keeps_its_name_once_its_messages_have_moved(host):
    host.send("orders", range(100))
    host.migration.kill(IN_JOURNAL)
    host.migration.run("--yes", f"--rename-vhost={host.name}=other", status=1)
    assert f"continue with --rename-vhost {host.name}={host.name}" in host.migration.log
    host.migration.run("--yes")
    assert host.arrived("orders") == list(range(100))


def test_a_renaming_may_neither_merge_virtual_hosts_nor_name_an_unknown_one(host):
    all_hosts = ["--dry-run", "--from", host.url.removesuffix(host.name)]
    host.send("orders", [])
    for renaming, text in [
        (f"{host.name}=/", "would merge"),
        ("misspelt=new", "not a migrated virtual host"),
    ]:
        host.migration.run(*all_hosts, "--rename-vhost", renaming, status=1)
        assert text in host.migration.log


def test_messages_move_over_tls_and_a_wrong_ca_names_its_option(host, ports, certificate, tmp_path):
    host.send("orders", range(3))
    amqps = ["--from", f"amqps://guest:guest@127.0.0.1:{ports[2]}/{host.name}"]
    https = ["--management", f"https://127.0.0.1:{ports[3]}"]
    wrong_ca = ["--from-ca", make_certificate(tmp_path)]
    for words in [[*amqps, *https], [*amqps, *https, *wrong_ca], [*amqps, *wrong_ca], [*https, *wrong_ca]]:
        host.migration.run("--dry-run", *words, status=1)
        assert "with --from-ca" in host.migration.log and "plugin" not in host.migration.log
    host.migration.run("--dry-run", *amqps, "--from-ca", tmp_path / "missing.pem", status=1)
    assert "missing.pem: cannot load" in host.migration.log
    host.migration.run("--yes", *amqps, *https, "--from-ca", certificate)
    assert host.arrived("orders") == list(range(3))
