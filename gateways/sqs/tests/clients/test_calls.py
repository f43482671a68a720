"""The calls of SQS and SNS with boto3, over both wire protocols. with_boto3.py has the assertions."""

import json
import subprocess
from contextlib import closing
from pathlib import Path

import pytest
from phalanx_harness import TIMEOUT_S, Cluster, wait_until
from plain import PlainClient
from sdk import connect, endpoint_of, queue_arn


@pytest.fixture(scope="module")
def nodes(phalanx):
    with Cluster(phalanx, gateway="sqs") as cluster:
        yield cluster


@pytest.fixture
def check(nodes, boto3_python, protocol):
    """Runs one part of with_boto3.py. Each protocol uses another node."""
    endpoint = endpoint_of(nodes, {"json": 1, "query": 2}[protocol])
    command = [boto3_python, Path(__file__).with_name("with_boto3.py"), endpoint]
    return lambda part: subprocess.run([*command, part], check=True, timeout=TIMEOUT_S)


def test_attributes_batch_results_and_errors_reach_the_client(check):
    check("messages")


def test_a_fifo_queue_keeps_the_order_and_drops_duplicates(check):
    check("fifo")


def test_a_topic_delivers_to_a_queue_and_its_settings_read_back(check):
    check("topic")


def test_a_request_that_is_not_read_gets_no_text_that_sdks_cannot_parse(nodes):
    with closing(PlainClient(nodes.gateway_ports[1])) as client:
        assert client.send("SendMessage", b"", length=2**40).read() == (413, b"")


def test_dead_letters_reach_a_queue_that_was_made_anew(nodes):
    sqs = connect(endpoint_of(nodes, 1))
    dead = sqs.create_queue(QueueName="anew-dead")["QueueUrl"]
    policy = json.dumps({"deadLetterTargetArn": queue_arn("anew-dead"), "maxReceiveCount": 1})
    attributes = {"VisibilityTimeout": "1", "RedrivePolicy": policy}
    source = sqs.create_queue(QueueName="anew", Attributes=attributes)["QueueUrl"]
    sqs.delete_queue(QueueUrl=dead)
    sqs.create_queue(QueueName="anew-dead")
    sqs.send_message(QueueUrl=source, MessageBody="m")

    def has_arrived():
        sqs.receive_message(QueueUrl=source)
        return [message["Body"] for message in sqs.receive_message(QueueUrl=dead).get("Messages", [])] == ["m"]

    wait_until("the dead letter has arrived", has_arrived)
