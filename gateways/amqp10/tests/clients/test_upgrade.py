"""Addresses that a higher feature level reads differently, with links from before and after its rise."""

import json
from contextlib import ExitStack, closing

import pytest
from phalanx_harness import TIMEOUT_S, Cluster
from proton import Message
from proton.reactor import Container, DurableSubscription, LinkOption
from proton.utils import BlockingConnection

TOPICS = ["topic://apples?brokerVersion=1", "topic://native?brokerVersion=1", "topic://pears"]
QUEUES = ["queue:///APP.X?targetClient=1", "queue://QM1/APP.Y", "APP.Z@QM1", "APP.W?priority=4", "queue://QM2/FAR"]


class AsTopic(LinkOption):
    """Names a topic by its capability, and not by a scheme."""

    def apply(self, link):
        (link.target if link.is_sender else link.source).capabilities.put_symbol("topic")


@pytest.fixture
def nodes(phalanx):
    with Cluster(phalanx, nodes=(1,), shards=1, gateway="amqp10", first_level=9) as cluster:
        yield cluster


@pytest.fixture
def connect(nodes):
    with ExitStack() as stack:

        def connect(client_id):
            container = Container()
            container.container_id = client_id
            connection = BlockingConnection(nodes.gateway_addresses[1], timeout=TIMEOUT_S, container=container)
            return stack.enter_context(closing(connection))

        yield connect


def take(receiver, count):
    bodies = []
    for _ in range(count):
        bodies.append(receiver.receive().body)
        receiver.accept()
    return bodies


def durable(connection, address):
    return connection.create_receiver(address, name=address, options=DurableSubscription())


def test_publishers_and_subscribers_from_before_and_after_the_rise_meet(nodes, connect):
    nodes.ask("topic", "create", "native")
    old, away = connect("old"), connect("away")
    connected = {address: old.create_receiver(address) for address in TOPICS}
    for address in TOPICS:
        durable(away, address)
    away.close()
    old_senders = {address: old.create_sender(address, name=f"to {address}") for address in TOPICS}
    nodes.raise_level()
    new = connect("new")
    for address in TOPICS:
        later = new.create_receiver(address)
        new_sender = new.create_sender(address, name=f"to {address}")
        bodies = ["new 1", "old 2", "new 3", "old 4"]
        for body in bodies:
            (new_sender if body.startswith("new") else old_senders[address]).send(Message(body))
        assert take(connected[address], 4) == take(later, 4) == bodies, address
    back = connect("away")
    for address in TOPICS:
        receiver = durable(back, address)
        old_senders[address].send(Message("old 5"))
        assert take(receiver, 5) == [*bodies, "old 5"], address


def test_an_export_from_before_the_rise_makes_no_subscriber_deaf(nodes, connect):
    address = TOPICS[0]
    away = connect("away")
    durable(away, address)
    away.close()
    exported = nodes.ask("export")
    (subscription,) = exported["subscription"]
    # Earlier releases have stored only a pattern.
    del subscription["filter"]
    subscription["pattern"] = address.removeprefix("topic://")
    nodes.raise_level()
    sender = connect("new").create_sender(address)
    sender.send(Message("before"))
    (kept,) = nodes.ask("apply", "-f", "-", stdin=json.dumps(exported))["kept"]
    assert kept["settings"] == ["filter", "pattern"]
    sender.send(Message("after"))
    assert take(durable(connect("away"), address), 2) == ["before", "after"]


def test_an_address_without_its_scheme_still_meets_the_one_with_it(nodes, connect):
    nodes.raise_level()
    connection = connect("client")
    forms = [("topic://a?brokerVersion=1", None), ("a?brokerVersion=1", AsTopic())]
    receivers = [connection.create_receiver(address, options=options) for address, options in forms]
    for address, options in forms:
        connection.create_sender(address, name=f"to {address}", options=options).send(Message(address))
    for receiver in receivers:
        assert take(receiver, 2) == [address for address, _ in forms]


def test_senders_and_receivers_of_a_queue_meet_across_the_rise(nodes, connect):
    old = connect("old")
    senders = {address: old.create_sender(address, name=f"to {address}") for address in QUEUES}
    receivers = {address: old.create_receiver(address) for address in QUEUES}
    nodes.raise_level()
    new = connect("new")
    for address in QUEUES:
        new.create_sender(address, name=f"to {address}").send(Message("new"))
        assert take(receivers[address], 1) == ["new"], address
        receivers[address].close()
        senders[address].send(Message("old"))
        assert take(new.create_receiver(address), 1) == ["old"], address
