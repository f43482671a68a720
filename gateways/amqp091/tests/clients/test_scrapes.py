"""The port on which Prometheus reads RabbitMQ's metrics without a login."""

import pytest
from phalanx_harness import ADMINISTRATOR, SecuredCluster, wait_until
from rabbitmq_server import Broker


@pytest.fixture
def cluster(phalanx):
    with SecuredCluster(
        phalanx, gateway="amqp", gateway_config="prometheus_listen = '127.0.0.1:{second_port}'"
    ) as nodes:
        yield nodes


def test_a_scrape_needs_no_login_and_gets_nothing_but_the_metrics(cluster):
    nodes = [
        Broker(cluster.gateway_ports[node], port, port, ADMINISTRATOR) for node, port in cluster.second_ports.items()
    ]
    with nodes[0].connect() as connection:
        channel = connection.channel()
        channel.queue_declare("mail", durable=True, arguments={"x-queue-type": "stream"})
        channel.basic_publish("", "mail", b"m")
    stranger = Broker(0, 0, 0, ("", ""))

    def scraped():
        return "".join(stranger.request(node.metrics_port, "GET", "/metrics/per-object")[1] for node in nodes)

    wait_until("its leader reports the queue", lambda: 'rabbitmq_queue_messages{vhost="/",queue="mail"} 1' in scraped())
    for method, path in [("GET", "/api/queues"), ("DELETE", "/api/queues/%2F/mail"), ("GET", "/metrics/../api/users")]:
        assert stranger.request(nodes[0].metrics_port, method, path)[0] == 404
