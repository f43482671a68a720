"""One short use of boto3, for the gate."""

import pytest
from phalanx_harness import Cluster
from sdk import connect, endpoint_of


@pytest.fixture
def nodes(phalanx):
    with Cluster(phalanx, shards=1, gateway="sqs") as cluster:
        yield cluster


def test_a_message_sent_at_one_node_is_received_and_deleted_at_another(nodes):
    producer = connect(endpoint_of(nodes, 1))
    consumer = connect(endpoint_of(nodes, 2))
    url = producer.create_queue(QueueName="orders")["QueueUrl"]
    sent = producer.send_message(QueueUrl=url, MessageBody="anvils")

    (message,) = consumer.receive_message(QueueUrl=url, WaitTimeSeconds=20)["Messages"]
    assert (message["MessageId"], message["Body"]) == (sent["MessageId"], "anvils")
    consumer.delete_message(QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])
    assert nodes.ask("queue", "info", "orders")["acked_total"] == 1
