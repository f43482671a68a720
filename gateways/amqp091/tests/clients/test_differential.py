"""A real RabbitMQ judges Phalanx: by its metrics, its users, AMQP 1.0, and seeded random programs.

RabbitMQ is slow to start, so all tests share both brokers. Each passes alone, but their order matters: the
metrics count all traffic since the start, and permissions are compared before other tests change them.
"""

import json
from dataclasses import replace
from functools import partial
from pathlib import Path

import program_disturbances
import pytest
from phalanx_harness import ADMINISTRATOR, NODES, PASSWORD, Cluster, Login, SecuredCluster, wait_until
from phalanx_harness.differential import Disturbed, Options, replay, search
from pika.exceptions import ChannelClosedByBroker
from proton import LinkException
from proton_client import Client, attempt
from rabbitmq_server import Broker, rabbitmq
from same_metrics import compare_metrics
from same_over_amqp10 import SCENARIOS, compare_scenario
from same_programs import rabbitmq_judge
from same_users import ACTIONS, SECRET, USERS, export, has_ended, rights

UNAUTHORIZED = "amqp:unauthorized-access"
GATEWAY = "management_listen = '127.0.0.1:{second_port}'\n[gateway.amqp10]\nlisten = '{address}'"
PROGRAMS = Path(__file__).with_name("programs")
DISTURBED = Options(programs=128, jobs=8, starts_per_s=10, shrink=2)


@pytest.fixture(scope="module")
def original():
    with rabbitmq() as broker:
        yield broker


@pytest.fixture(scope="module")
def nodes(phalanx, pytestconfig, original):
    """Starts after RabbitMQ listens, or both could pick the same ports."""
    # The small write-ahead log of other tests would not take the largest body.
    layout = {"nodes": NODES[:1] if pytestconfig.option.one_node else NODES, "shards": 2, "wal": ""}
    with SecuredCluster(phalanx, gateway="amqp", gateway_config=GATEWAY, audit_file=True, **layout) as nodes:
        yield nodes


@pytest.fixture(scope="module")
def ours(nodes):
    """A `Broker` for each node."""
    ports = nodes.second_ports.items()
    return [Broker(nodes.gateway_ports[node], port, port, ADMINISTRATOR) for node, port in ports]


@pytest.fixture(scope="module")
def exported(original, nodes):
    """The definitions of RabbitMQ, which Phalanx has imported."""
    definitions = export(original)
    nodes.ask("import", "rabbitmq", stdin=json.dumps(definitions))
    return definitions


@pytest.fixture
def node(ours, exported):
    """A node with the imported users."""
    return ours[-1]


@pytest.fixture
def ann(exported):
    return next(user for user in exported["users"] if user["name"] == "ann")


@pytest.fixture(scope="module")
def mixed(original, ours):
    """RabbitMQ and then our nodes, in a virtual host for clients of both protocols."""
    for broker in original, ours[0]:
        broker.api("PUT", "vhosts/mixed")
    return [replace(broker, vhost="mixed") for broker in [original, *ours]]


@pytest.fixture
def disturbed(phalanx, original):
    def judge(nodes):
        return rabbitmq_judge(original, Broker(nodes.gateway_ports[1], nodes.second_ports[1], nodes.second_ports[1]))

    cluster = partial(Cluster, phalanx, gateway="amqp", gateway_config=GATEWAY, wal="")
    return Disturbed(
        program_disturbances.generate, cluster, judge, program_disturbances.level, program_disturbances.interrupt
    )


def logged_in(broker, user, password=SECRET):
    return replace(broker, login=(user, password))


def test_metrics_have_the_names_and_values_of_rabbitmq(original, ours):
    compare_metrics(original, ours)


@pytest.mark.usefixtures("exported")
@pytest.mark.parametrize("user", USERS)
def test_an_imported_user_has_its_password_tags_and_permissions(original, ours, user):
    node = ours[list(USERS).index(user) % len(ours)]
    assert rights(logged_in(original, user)) == rights(logged_in(node, user))
    for path in [f"permissions/%2F/{user}?columns=configure,write,read", f"users/{user}?columns=name,tags"]:
        assert original.api("GET", path) == node.api("GET", path), path


@pytest.mark.usefixtures("exported")
@pytest.mark.parametrize(("queue", "status"), [("shop-orders", 0), ("my-shop", 1)])
def test_access_check_counts_an_imported_permission(nodes, queue, status):
    ran = nodes.run("access", "check", "--as", "user:bob", "receive", queue)
    assert ran.stdout and ran.returncode == status, ran.stderr


@pytest.mark.usefixtures("exported")
def test_access_check_notes_that_a_permission_to_read_allows_a_purge(nodes):
    ran = nodes.run("access", "check", "--as", "user:bob", "manage", "a.c")
    assert ran.returncode == 1 and "for a purge" in ran.stdout + ran.stderr


def test_a_permission_covers_dead_letters_and_a_denial_overrides_it(nodes, node):
    with logged_in(node, "eve").connect() as connection, node.connect() as other:
        administrator = other.channel()
        administrator.queue_purge("hidden")
        node.api("PUT", "permissions/%2F/eve", dict.fromkeys(["configure", "write", "read"], "shop"))
        channel = connection.channel()
        channel.confirm_delivery()
        arguments = {"x-message-ttl": 1, "x-dead-letter-exchange": "my-shop"}
        channel.queue_declare("shop-brief", arguments=arguments)
        administrator.basic_publish("", "shop-brief", "dead")
        wait_until("the dead letter has arrived", lambda: administrator.basic_get("hidden", auto_ack=True)[0])
        nodes.ask("access", "deny", "user:eve", "send", "hidden")
        with pytest.raises(ChannelClosedByBroker) as closed:
            ACTIONS["publish"](channel, "my-shop")
        assert closed.value.reply_code == 403


def test_a_narrowed_permission_ends_a_consumer(node):
    connection = logged_in(node, "eve").connect()
    connection.channel().basic_consume("shop.", lambda *_: None)
    node.api("PUT", "permissions/%2F/eve", {"read": "other"})
    wait_until("the consumer has ended", lambda: has_ended(connection))


def test_a_deleted_permission_ends_a_connection(node):
    joe = replace(logged_in(node, "joe"), vhost="joes")
    joe.api("PUT", "vhosts/joes")
    connection = joe.connect()
    node.api("DELETE", "permissions/joes/joe")
    wait_until("the connection has ended", lambda: has_ended(connection))


def test_a_permission_covers_a_transaction_of_amqp10(node):
    with node.connect() as connection, Client(logged_in(node, "ann")) as client:
        connection.channel().queue_purge("hidden")
        # No access rule allows this.
        client.commit("/exchanges/my-shop")
        assert connection.channel().queue_purge("hidden").method.message_count == 1


def test_an_imported_password_opens_only_addresses_of_rabbitmq_within_its_permission(node):
    bob = logged_in(node, "bob")
    # A bare name is one of them if RabbitMQ has declared its queue.
    assert attempt(bob, Client.send, "a.c") == attempt(bob, Client.send, "/queues/a.c") == "ACCEPTED"
    assert attempt(bob, Client.receiver, "a.c") == "attached"
    assert attempt(bob, Client.receiver, "hidden") == UNAUTHORIZED
    assert attempt(bob, Client.send, "missing") == attempt(bob, Client.receiver, "missing") == UNAUTHORIZED
    assert attempt(bob, Client.create_receiver, None, dynamic=True) == UNAUTHORIZED
    with Client(bob) as client:
        assert client.send(None, address="missing") == "REJECTED"
        assert client.manage("PUT", "/queues/other", {})[0] == 403


def test_a_narrowed_permission_ends_a_link_of_amqp10(node):
    with Client(logged_in(node, "bob")) as client:
        client.receiver("/queues/a.c")
        node.api("PUT", "permissions/%2F/bob", {"read": "other"})
        with pytest.raises(LinkException) as ended:
            client.wait(lambda: False)
        assert ended.value.condition == UNAUTHORIZED


def test_a_wrong_password_or_its_hash_is_refused_and_audited(nodes, node, ann):
    for wrong in ["", "wrong", ann["password_hash"]]:
        assert not logged_in(node, "ann", wrong).accepts()
    assert nodes.has_failed_login("user:ann")


def test_the_guest_of_rabbitmq_cannot_log_in(node):
    assert not logged_in(node, "guest", "guest").accepts()


@pytest.mark.usefixtures("exported")
def test_the_native_api_refuses_an_imported_password(nodes):
    assert nodes.run("queue", "list", login=Login("ann", SECRET)).returncode != 0


def test_a_new_password_ends_the_imported_one_and_only_a_put_brings_that_back(nodes, ours, node, ann):
    imported, new = logged_in(node, "ann"), logged_in(node, "ann", PASSWORD)
    connection = imported.connect()
    nodes.set_password("ann", PASSWORD)
    wait_until("the connection has ended", lambda: has_ended(connection))
    nodes.ask("import", "rabbitmq", stdin=json.dumps({"users": [ann]}))
    assert new.accepts() and not imported.accepts()
    assert ours[0].api("PUT", "users/ann", ann)[0] == 204
    assert imported.accepts() and not new.accepts()


@pytest.mark.parametrize("scenario", SCENARIOS)
def test_clients_of_both_protocols_see_the_same_as_with_rabbitmq(mixed, scenario):
    differences = compare_scenario(scenario, *mixed)
    assert not differences, "\n".join(differences)


def test_saved_programs_have_the_same_outcomes(original, ours):
    with rabbitmq_judge(original, ours[0]) as judge:
        replay(judge, PROGRAMS, Options(jobs=4)).check()


def test_random_programs_have_the_same_outcomes(original, ours):
    with rabbitmq_judge(original, ours[0]) as judge:
        search(judge, Options(programs=60, jobs=4)).check()


def test_saved_disturbances_change_no_outcome(disturbed):
    replay(disturbed, PROGRAMS / "disturbed").check()


@pytest.mark.slow
def test_disturbed_programs_have_the_same_outcomes(disturbed):
    search(disturbed, DISTURBED).check()


@pytest.mark.slow
def test_programs_with_kills_have_the_same_outcomes(disturbed):
    search(replace(disturbed, kills=True), DISTURBED).check()
