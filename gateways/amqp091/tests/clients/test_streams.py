"""Streams behave as RabbitMQ's, also through moves and the loss of a node."""

from pathlib import Path

import pika
import pytest
from phalanx_harness import PASSWORD, Cluster, Login, SecuredCluster, wait_until
from phalanx_harness.differential import Options, replay, search
from program_generator import STREAM_SEEDS
from rabbitmq_server import Broker, rabbitmq
from same_programs import rabbitmq_judge
from same_users import has_ended

GATEWAY = "management_listen = '127.0.0.1:{second_port}'\n[gateway.amqp10]\nlisten = '{address}'"
PROGRAMS = Path(__file__).with_name("programs") / "streams"
STREAM = {"x-queue-type": "stream"}


def brokers_of(cluster):
    return [Broker(cluster.gateway_ports[node], port, port) for node, port in cluster.second_ports.items()]


def consume(channel, name, prefetch):
    """The list that gets the deliveries."""
    deliveries = []
    channel.basic_qos(prefetch_count=prefetch)
    channel.basic_consume(name, lambda _, *delivery: deliveries.append(delivery))
    return deliveries


@pytest.fixture(scope="class")
def judge(phalanx):
    # The small write-ahead log of other tests would not take the largest body.
    with (
        rabbitmq() as original,
        Cluster(phalanx, gateway="amqp", gateway_config=GATEWAY, shards=2, wal="") as cluster,
        rabbitmq_judge(original, brokers_of(cluster)[0]) as judge,
    ):
        yield judge


class TestAgainstRabbitMQ:
    def test_saved_programs_have_the_same_outcomes(self, judge):
        replay(judge, PROGRAMS, Options(jobs=4)).check()

    def test_random_programs_have_the_same_outcomes(self, judge):
        search(judge, Options(seed=STREAM_SEEDS.start, programs=24, jobs=4)).check()


def test_a_consumer_gets_each_offset_once_through_moves_and_kills(phalanx):
    with Cluster(phalanx, shards=2, gateway="amqp", gateway_config=GATEWAY) as cluster:
        node = brokers_of(cluster)[0]
        with node.connect() as connection:
            channel = connection.channel()
            channel.queue_declare("s", durable=True, arguments=STREAM)
            deliveries = consume(connection.channel(), "s", 1_000)
            channel.confirm_delivery()
            numbers = iter(range(1_000))

            def publish():
                for _ in range(20):
                    channel.basic_publish("", "s", str(next(numbers)))

            for shard, leader in [(1, 2), (2, 3)]:
                publish()
                cluster.ask("cluster", "move-queue", "s", str(shard))
                cluster.make_leader("s", leader)
                publish()
                with cluster.killed(leader):
                    publish()
            count = next(numbers)
            wait_until("all has arrived", lambda: connection.process_data_events(0.01) or len(deliveries) >= count)
    seen = [(properties.headers["x-stream-offset"], int(body)) for _, properties, body in deliveries]
    assert seen == [(number, number) for number in range(count)]


def test_reading_needs_the_right_to_receive_and_ends_with_it(phalanx):
    with SecuredCluster(phalanx, shards=1, gateway="amqp") as cluster:
        cluster.create_user("ann")
        node = Broker(cluster.gateway_ports[1], 0, 0, Login("ann", PASSWORD))
        connection = node.connect()
        channel = connection.channel()
        channel.queue_declare("s", durable=True, arguments=STREAM)
        consume(channel, "s", 1)
        cluster.ask("access", "deny", "user:ann", "receive", "s")
        wait_until("the consumer has ended", lambda: has_ended(connection))
        with node.connect() as connection, pytest.raises(pika.exceptions.ChannelClosedByBroker, match="403"):
            consume(connection.channel(), "s", 1)
