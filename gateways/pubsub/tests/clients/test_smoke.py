"""One short use of Google's batching publisher and streaming subscriber, for the gate."""

from queue import SimpleQueue

import pytest
from google.cloud import pubsub_v1
from phalanx_harness import TIMEOUT_S, Cluster, wait_until
from sdk import connect


@pytest.fixture
def nodes(phalanx):
    with Cluster(phalanx, shards=1, gateway="pubsub") as cluster:
        yield cluster


def test_a_message_published_at_one_node_is_received_and_acknowledged_at_another(nodes, monkeypatch):
    subscription = connect(nodes.gateway_addresses[1]).create("orders")
    monkeypatch.setenv("PUBSUB_EMULATOR_HOST", nodes.gateway_addresses[1])
    message_id = pubsub_v1.PublisherClient().publish(subscription.topic, b"anvils").result(TIMEOUT_S)

    monkeypatch.setenv("PUBSUB_EMULATOR_HOST", nodes.gateway_addresses[2])
    received = SimpleQueue()
    stream = pubsub_v1.SubscriberClient().subscribe(subscription.name, received.put)
    try:
        message = received.get(timeout=TIMEOUT_S)
        assert (message.message_id, message.data) == (message_id, b"anvils")
        message.ack()
        wait_until("the ack has come", lambda: nodes.ask("queue", "info", "/orders")["acked_total"] == 1)
    finally:
        stream.cancel()
    stream.result(TIMEOUT_S)
