"""RabbitMQ's own federation and shovels work with Phalanx at their other end."""

import pytest
from phalanx_harness import Cluster, wait_until
from rabbitmq_server import Broker, rabbitmq

COUNT = 300
BODIES = [str(number).encode() for number in range(COUNT)]


@pytest.fixture(scope="module")
def original():
    with rabbitmq(plugins=["rabbitmq_federation", "rabbitmq_shovel"]) as broker:
        yield broker


@pytest.fixture(scope="module")
def ours(phalanx, original):
    """Starts after RabbitMQ listens, or both could pick the same ports."""
    with Cluster(phalanx, gateway="amqp", gateway_config="management_listen = '127.0.0.1:{second_port}'") as nodes:
        yield Broker(nodes.gateway_ports[1], nodes.second_ports[1], nodes.second_ports[1])


def uri(broker):
    return f"amqp://guest:guest@127.0.0.1:{broker.port}"


def put(broker, path, body):
    status, response = broker.api("PUT", path, body)
    assert status in (201, 204), response


def federate(downstream, upstream, name, kind):
    put(downstream, f"parameters/federation-upstream/%2F/{name}", {"value": {"uri": uri(upstream)}})
    policy = {"pattern": f"^{name}$", "apply-to": kind, "definition": {"federation-upstream": name}}
    put(downstream, f"policies/%2F/{name}", policy)


def publish(broker, exchange, key):
    with broker.connect() as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        for body in BODIES:
            channel.basic_publish(exchange, key, body, mandatory=True)


def receive(broker, queue):
    bodies = []
    with broker.connect() as connection:
        connection.channel().basic_consume(queue, lambda *delivery: bodies.append(delivery[-1]), auto_ack=True)
        wait_until("all has arrived", lambda: connection.process_data_events(0.01) or len(bodies) >= COUNT)
    return bodies


def test_a_federated_exchange_gets_what_its_bindings_match(original, ours):
    put(original, "exchanges/%2F/events", {"type": "topic", "durable": True})
    put(original, "queues/%2F/shipping", {"durable": True})
    original.api("POST", "bindings/%2F/e/events/q/shipping", {"routing_key": "order.*"})
    federate(original, ours, "events", "exchanges")
    wait_until("the link has bound", lambda: any(one["source"] == "events" for one in ours.api("GET", "bindings")[1]))
    publish(ours, "events", "order.new")
    assert receive(original, "shipping") == BODIES
    assert ours.api("POST", "exchanges/%2F/events/publish", {"routing_key": "other", "payload": ""})[1] == {
        "routed": False
    }


def test_a_federated_queue_gets_the_backlog_of_its_upstream(original, ours):
    for broker in original, ours:
        put(broker, "queues/%2F/jobs", {"durable": True})
    publish(ours, "", "jobs")
    federate(original, ours, "jobs", "queues")
    assert receive(original, "jobs") == BODIES


@pytest.mark.parametrize("name", ["inwards", "outwards"])
def test_a_shovel_moves_a_queue(original, ours, name):
    source, target = (original, ours) if name == "inwards" else (ours, original)
    for broker in source, target:
        put(broker, f"queues/%2F/{name}", {"durable": True})
    publish(source, "", name)
    shovel = {"src-uri": uri(source), "src-queue": name, "dest-uri": uri(target), "dest-queue": name}
    put(original, f"parameters/shovel/%2F/{name}", {"value": shovel})
    assert receive(target, name) == BODIES
