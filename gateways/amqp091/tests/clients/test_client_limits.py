"""Limits of virtual hosts and users hold in the whole cluster, with RabbitMQ's answers."""

from contextlib import ExitStack
from dataclasses import replace

import pytest
from phalanx_harness import ADMINISTRATOR, SecuredCluster, wait_until
from pika.exceptions import AMQPConnectionError, ChannelClosedByBroker, ConnectionClosedByBroker
from proton import ConnectionException
from proton_client import Client
from rabbitmq_server import Broker, rabbitmq

ANN = ("ann", "a long password")
EVERYTHING = {"configure": ".*", "write": ".*", "read": ".*"}


@pytest.fixture
def ours(phalanx):
    config = "management_listen = '127.0.0.1:{second_port}'\n[gateway.amqp10]\nlisten = '{address}'"
    with SecuredCluster(phalanx, gateway="amqp", gateway_config=config) as cluster:
        yield [
            Broker(cluster.gateway_ports[node], port, port, ADMINISTRATOR)
            for node, port in cluster.second_ports.items()
        ]


def refusal(broker):
    # RabbitMQ counts a connection a moment after it has opened it.
    wait_until("the limit holds", lambda: not broker.accepts())
    with pytest.raises(AMQPConnectionError) as refused:
        broker.connect()
    return str(refused.value).partition("NOT_ALLOWED - ")[2].partition('"')[0]


def check_amqp10_is_refused(broker):
    """RabbitMQ drops such a connection without a reason."""
    with (
        pytest.raises(ConnectionException, match="connection aborted|resource-limit-exceeded"),
        Client(broker) as client,
    ):
        client.receiver("/queues/one")


def use_limits(nodes):
    """What an operator and a client see. Each step goes to another node, if there are several."""
    first, second, third = (nodes * 3)[:3]
    ann = [replace(node, login=ANN, vhost="shop") for node in (first, second, third)]
    first.api("PUT", "vhosts/shop")
    first.api("PUT", "users/ann", {"password": ANN[1], "tags": ""})
    first.api("PUT", "permissions/shop/ann", EVERYTHING)
    wait_until("she can log in", lambda: all(node.accepts() for node in ann))
    seen = {}

    def change(method, path, value=None):
        seen[method, path, value] = first.api(method, path, None if value is None else {"value": value})[0]

    def read(label):
        definitions = second.api("GET", "definitions")[1]
        paths = ["vhost-limits", "vhost-limits/shop", "user-limits", "user-limits/ann", "parameters/vhost-limits/shop"]
        lists = {path: second.api("GET", path)[1] for path in paths} | {"exported": definitions["parameters"]}
        for path, items in lists.items():
            # RabbitMQ goes on listing a virtual host whose last limit was deleted.
            seen[label, path] = [item for item in items if item["value"]]
        seen[label, "user"] = third.api("GET", "users/ann")[1]["limits"]
        return definitions

    with ExitStack() as stack:
        connections = [stack.enter_context(node.connect()) for node in ann[:2]]
        change("PUT", "vhost-limits/shop/max-connections", 2)
        seen["host"] = refusal(ann[2])
        check_amqp10_is_refused(ann[2])
        change("PUT", "vhost-limits/shop/max-connections", 9)
        change("PUT", "user-limits/ann/max-connections", 2)
        seen["user"] = refusal(ann[2])
        check_amqp10_is_refused(ann[2])
        change("PUT", "user-limits/ann/max-connections", 3)
        change("PUT", "user-limits/ann/max-channels", 2)
        change("PUT", "vhost-limits/shop/max-queues", 1)
        change("PUT", "vhost-limits/shop/max-exchanges", 1)
        change("PUT", "user-limits/ann/max-channels", "many")
        last = ann[2].connect()
        channels = [connection.channel() for connection in connections]
        with pytest.raises(ConnectionClosedByBroker) as closed:
            last.channel()
        # RabbitMQ 4.2.5 names its node in place of the user.
        seen["channels"] = closed.value.reply_code, closed.value.reply_text.rpartition("'")[2]
        channels[0].queue_declare("one", durable=True)
        channels[1].queue_declare("one", durable=True)
        with pytest.raises(ChannelClosedByBroker) as closed:
            channels[1].queue_declare("two", durable=True)
        seen["queues"] = closed.value.reply_code
    definitions = read("set")
    for path in ["vhost-limits/shop/max-queues", "vhost-limits/shop/max-connections", "user-limits/ann/max-channels"]:
        change("DELETE", path)
    read("deleted")
    first.api("DELETE", "users/ann")
    users = [{"name": "ann", "password": ANN[1], "tags": [], "limits": seen["set", "user"]}]
    first.api("POST", "definitions", {"users": users, "parameters": definitions["parameters"]})
    read("imported")
    # It is the quota of the namespace, which outlasts the virtual host.
    change("DELETE", "vhost-limits/shop/max-queues")
    first.api("DELETE", "vhosts/shop")
    first.api("DELETE", "users/ann")
    first.api("PUT", "vhosts/shop")
    first.api("PUT", "users/ann", {"password": ANN[1], "tags": ""})
    read("made anew")
    return seen


def test_limits_have_the_effects_that_they_have_in_rabbitmq(ours):
    with rabbitmq() as original:
        expected = use_limits([original])
    assert "connection limit (2) is reached" in expected["host"]
    actual = use_limits(ours)
    assert {step: (expected[step], seen) for step, seen in actual.items() if seen != expected[step]} == {}
