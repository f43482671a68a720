"""The management API tells what RabbitMQ's does, for the whole cluster, on whichever node it is asked."""

import os
import signal
from contextlib import ExitStack
from itertools import cycle

import pytest
from phalanx_harness import ADMINISTRATOR, SecuredCluster, wait_until
from rabbitmq_server import Broker, rabbitmq
from same_statistics import connect, differences, read_cluster, read_host, run_program
from same_users import has_ended

NODE_3 = {"node": "phalanx@node-3"}
FIRST_SEED = int(os.environ.get("DIFFERENTIAL_SEED", "0"))
SEEDS = range(FIRST_SEED, FIRST_SEED + int(os.environ.get("DIFFERENTIAL_PROGRAMS", "6")))


@pytest.fixture
def original():
    with rabbitmq(has_statistics=True) as broker:
        yield broker


@pytest.fixture
def cluster(phalanx):
    with SecuredCluster(
        phalanx, gateway="amqp", gateway_config="management_listen = '127.0.0.1:{second_port}'"
    ) as nodes:
        yield nodes


def brokers_of(cluster):
    return [
        Broker(cluster.gateway_ports[node], port, port, ADMINISTRATOR) for node, port in cluster.second_ports.items()
    ]


def wait_until_same(read, original, ours):
    """RabbitMQ's statistics are some seconds old. Each attempt asks another of our nodes."""
    found = {}
    nodes = cycle(ours)

    def is_same():
        found.clear()
        found.update(differences(read(original), read(next(nodes))))
        return not found

    try:
        wait_until("both APIs say the same", is_same)
    except AssertionError as error:
        lines = [f"{path}: {theirs!r} and {actual!r}" for path, (theirs, actual) in found.items()]
        raise AssertionError("\n".join([f"{len(lines)} fields differ, in RabbitMQ and here:", *lines])) from error


def test_every_field_has_the_value_of_rabbitmq(original, cluster):
    ours = brokers_of(cluster)
    with ExitStack() as stack:
        channels = [run_program(stack, nodes, seed)[0] for seed in SEEDS for nodes in ([original], ours)]
        for seed in SEEDS:
            wait_until_same(lambda node, seed=seed: read_host(node, f"s{seed}"), original, ours)
        wait_until_same(read_cluster, original, ours)
        # No counter goes back when its queues are gone.
        before = ours[0].api("GET", "overview")[1]["message_stats"]
        for channel in channels:
            channel.exchange_delete("all")
            channel.queue_delete("classic")
        after = ours[1].api("GET", "overview")[1]["message_stats"]
        assert all(after[name] == count for name, count in before.items() if not name.endswith("_details"))


def test_closing_the_connections_of_a_user_closes_those_on_every_node(cluster):
    nodes = brokers_of(cluster)
    connections = [connect(node, "client") for node in [*nodes, *nodes[1:]]]
    assert nodes[0].api("GET", "overview")[1]["object_totals"]["connections"] == 5
    assert nodes[0].api("DELETE", f"connections/username/{ADMINISTRATOR[0]}")[0] == 204
    for connection in connections:
        wait_until("the connection has ended", lambda connection=connection: has_ended(connection))


def test_a_request_that_a_frozen_node_leaves_incomplete_fails(cluster):
    first, _, third = brokers_of(cluster)
    with connect(third, "hidden"):
        os.kill(cluster.pid(3), signal.SIGSTOP)
        for method, path in [("GET", "connections"), ("DELETE", "connections/username/somebody")]:
            status, error = first.api(method, path)
            assert status == 503 and "node 3 does not answer" in error["reason"]
        wait_until("the overview is served without it", lambda: first.api("GET", "overview")[0] == 200)
        assert [node["running"] for node in first.api("GET", "nodes")[1]] == [True, True, False]
        os.kill(cluster.pid(3), signal.SIGCONT)
        wait_until("its client is listed", lambda: first.api("GET", "connections?columns=node")[1] == [NODE_3])


def test_counters_outlast_the_restart_of_each_node(cluster):
    nodes = brokers_of(cluster)

    def published(node):
        return node.api("GET", "vhosts/%2F")[1]["message_stats"]["publish"]

    for count, (number, node) in enumerate(zip(cluster.second_ports, nodes, strict=True), 1):
        other = nodes[count % len(nodes)]
        with connect(node, "publisher") as connection:
            connection.channel().basic_publish("amq.topic", "nowhere", b"m")
        assert published(node) == count
        with cluster.killed(number):
            assert published(other) == count
            assert other.api("GET", "connections") == (200, [])
        wait_until("the node has learned the count", lambda node=node, count=count: published(node) == count)
