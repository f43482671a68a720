"""The access rule for each operation, client ids over three nodes, and the shared port."""

from contextlib import closing

import pytest
from azure.servicebus import ServiceBusClient, ServiceBusMessage
from phalanx_harness import TIMEOUT_S, Login, SecuredCluster
from proton import Delivery, Message, ProtonException
from proton.reactor import Container, Copy, DurableSubscription
from proton.utils import BlockingConnection
from with_proton import Topic, Transactions

#: Each is also a user who may do only that.
ACTIONS = ["send", "receive", "browse", "manage"]
UNAUTHORIZED = "amqp:unauthorized-access"


class SharedPortCluster(SecuredCluster):
    def _config(self, node):
        listen = f"listen = '{self.gateway_addresses[node]}'\n"
        return f"{super()._config(node)}[gateway.amqp]\n{listen}[gateway.servicebus]\n{listen}"

    def connect(self, key, node=1, client_id=None, **options):
        container = Container()
        container.container_id = client_id or container.container_id
        if key:
            options |= {"user": key.name, "password": key.secret, "allowed_mechs": "PLAIN"}
        return BlockingConnection(self.gateway_addresses[node], TIMEOUT_S, container, **options)


def error_of(operation):
    try:
        operation()
    except ProtonException as error:
        return str(error) or repr(error)
    return ""


def reason_for_end(connection):
    return error_of(lambda: connection.wait(lambda: False))


def relay(connection, address):
    sender = connection.create_sender(None, name=f"relay to {address}")
    delivery = sender.send(Message("relayed", address=address), error_states=[])
    if delivery.remote_state != Delivery.ACCEPTED:
        raise ProtonException(delivery.remote.condition)


def commit_send(connection):
    sender = connection.create_sender("jobs", name="in a transaction")
    transactions = Transactions(connection)
    transaction = transactions.declare()
    delivery = transaction.send(sender.link, Message("committed"))
    connection.wait(lambda: delivery.remote_state)
    transaction.commit()
    transactions.wait_for_success()


@pytest.fixture(scope="module")
def cluster(phalanx):
    options = {"gateway": "amqp10", "gateway_config": "takeover = true", "shards": 1, "audit_file": True}
    with SharedPortCluster(phalanx, **options) as cluster:
        for queue in ["jobs", "foreign"]:
            cluster.ask("queue", "create", queue)
        yield cluster


@pytest.fixture(scope="module")
def ann(cluster):
    return cluster.create_user("ann")


@pytest.fixture(scope="module")
def bob(cluster):
    return cluster.create_user("bob")


@pytest.mark.parametrize("user", ACTIONS)
def test_each_operation_needs_its_permission(cluster, user):
    # For the users who may receive or browse, and cannot send.
    cluster.ask("send", "jobs", "waiting")
    rules = [("allow", user, names) for names in ["jobs", "topic:news/*", "amqp.temp"]]
    key = cluster.create_user(user, rules)
    with closing(cluster.connect(key)) as connection:
        sender, receiver = connection.create_sender, connection.create_receiver
        for allowed, operation in [
            ("send", lambda: sender("jobs", name="sender").send(Message("sent"))),
            ("send", lambda: relay(connection, "jobs")),
            ("send", lambda: commit_send(connection)),
            ("send", lambda: sender("news/a", options=Topic()).send(Message("published"))),
            ("receive", lambda: receiver("jobs").receive()),
            ("receive", lambda: receiver("news/#", options=Topic()).close()),
            ("receive", lambda: receiver("news/b", options=[Topic(), DurableSubscription()]).close()),
            ("receive", lambda: receiver(None, dynamic=True).close()),
            ("browse", lambda: receiver("jobs", name="browser", options=Copy()).receive()),
            (None, lambda: relay(connection, "foreign")),
            (None, lambda: receiver("foreign")),
            (None, lambda: sender("missing")),
            (None, lambda: sender("sports", options=Topic())),
            (None, lambda: receiver("#", options=Topic())),
        ]:
            error = error_of(operation)
            assert not error if user == allowed else UNAUTHORIZED in error, (user, operation.__code__, error)


def test_a_client_id_is_taken_over_only_by_its_user_and_keeps_its_subscription(cluster, ann, bob):
    subscription = {"address": "orders", "name": "kept", "options": [Topic(), DurableSubscription()]}
    first = cluster.connect(ann, 1, "billing")
    subscriber = first.create_receiver(**subscription)
    with closing(cluster.connect(bob, 2, "billing")) as other:
        other.create_sender("orders", options=Topic()).send(Message("unsettled"))
    assert subscriber.receive().body == "unsettled"

    sole = {"desired_capabilities": ["sole-connection-for-container"]}
    assert "amqp:invalid-field" in error_of(lambda: cluster.connect(ann, 2, "billing", **sole).wait(lambda: False))
    with closing(cluster.connect(ann, 3, "billing")) as second:
        assert second.create_receiver(**subscription).receive().body == "unsettled"
    assert "amqp:link:stolen" in reason_for_end(first)


def test_proton_and_service_bus_are_told_apart_on_a_shared_port(cluster, ann):
    endpoint = f"Endpoint=sb://{cluster.gateway_addresses[1]};UseDevelopmentEmulator=true"
    text = f"{endpoint};SharedAccessKeyName={ann.name};SharedAccessKey={ann.secret}"
    with closing(cluster.connect(ann)) as proton, ServiceBusClient.from_connection_string(text) as bus:
        bus.get_queue_sender("foreign").send_messages(ServiceBusMessage("", subject="by bus"))
        assert proton.create_receiver("foreign").receive().subject == "by bus"
    assert cluster.metric(1, "phalanx_servicebus_sent_total") == 1
    assert cluster.metric(1, "phalanx_servicebus_delivered_total") == 0


def test_an_anonymous_client_reaches_only_the_token_service(cluster):
    with closing(cluster.connect(None)) as anonymous:
        anonymous.create_sender("$cbs")
    assert UNAUTHORIZED in error_of(lambda: cluster.connect(None).create_sender("jobs"))


@pytest.mark.usefixtures("ann")
def test_a_wrong_password_is_refused_and_audited(cluster):
    assert UNAUTHORIZED in error_of(lambda: cluster.connect(Login("ann", "guess")))
    assert cluster.has_failed_login("user:ann")


def test_a_foreign_virtual_host_is_refused(cluster, bob):
    error = error_of(lambda: cluster.connect(bob, virtual_host="vhost:other").wait(lambda: False))
    assert UNAUTHORIZED in error


def test_a_revoked_key_ends_its_connection(cluster):
    connection = cluster.connect(cluster.create_user("eve"), 2)
    cluster.ask("access", "revoke-keys", "user:eve")
    assert UNAUTHORIZED in reason_for_end(connection)
