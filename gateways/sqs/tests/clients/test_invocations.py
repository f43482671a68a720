"""Calls that share an invocation id are different calls, unless an SDK retries one of them."""

import json
import uuid
from unittest import mock

import pytest
from phalanx_harness import Cluster, wait_until
from sdk import connect, endpoint_of, queue_arn

#: The level of version 0.3.
OLDER_LEVEL = 10


@pytest.fixture(scope="module", params=[None, OLDER_LEVEL], ids=["newest-level", "older-level"])
def nodes(phalanx, request):
    with Cluster(phalanx, shards=1, gateway="sqs", first_level=request.param) as cluster:
        yield cluster


@pytest.fixture
def sqs(nodes):
    # botocore takes the invocation id from there, and applications' tests fix it to get stable ids.
    with mock.patch("uuid.uuid4", return_value=uuid.UUID(int=7)):
        yield connect(endpoint_of(nodes, 1))


def bodies_in(sqs, url):
    return [message["Body"] for message in sqs.receive_message(QueueUrl=url, MaxNumberOfMessages=10)["Messages"]]


def retrying(nodes):
    """A client of another node, whose every request says that it is a second attempt."""

    def renumber(request, **_):
        request.headers["amz-sdk-request"] = "attempt=2; max=10"

    client = connect(endpoint_of(nodes, 2))
    client.meta.events.register("before-send", renumber)
    return client


def test_every_send_is_stored(sqs):
    url = sqs.create_queue(QueueName="sends")["QueueUrl"]
    ids = {sqs.send_message(QueueUrl=url, MessageBody=body)["MessageId"] for body in "abaa"}
    for batch in ["cd", "cd", "e"]:
        sqs.send_message_batch(QueueUrl=url, Entries=[{"Id": body, "MessageBody": body} for body in batch])
    assert (len(ids), bodies_in(sqs, url)) == (4, list("abaacdcde"))


def test_a_fifo_queue_drops_only_what_has_a_used_deduplication_id(sqs):
    url = sqs.create_queue(QueueName="sends.fifo", Attributes={"FifoQueue": "true"})["QueueUrl"]
    for body in "aba":
        sqs.send_message(QueueUrl=url, MessageBody=body, MessageGroupId=body, MessageDeduplicationId=body)
    assert [sqs.receive_message(QueueUrl=url)["Messages"][0]["Body"] for _ in range(2)] == ["a", "b"]
    assert "Messages" not in sqs.receive_message(QueueUrl=url)


def test_every_publish_is_delivered_under_an_id_of_its_own(nodes, sqs):
    sns = connect(endpoint_of(nodes, 1), "sns")
    url = sqs.create_queue(QueueName="publishes")["QueueUrl"]
    topic = sns.create_topic(Name="news")["TopicArn"]
    sns.subscribe(TopicArn=topic, Protocol="sqs", Endpoint=queue_arn("publishes"))
    published = [(sns.publish(TopicArn=topic, Message=text)["MessageId"], text) for text in "abaa"]
    assert len(dict(published)) == 4
    wait_until("all have arrived", lambda: nodes.ask("queue", "info", "publishes")["ready"] == 4)
    assert [(one["MessageId"], one["Message"]) for one in map(json.loads, bodies_in(sqs, url))] == published


def test_a_retry_is_stored_once_unless_its_content_differs(nodes, sqs):
    url = sqs.create_queue(QueueName="retries")["QueueUrl"]
    retry = retrying(nodes)
    first = sqs.send_message(QueueUrl=url, MessageBody="a")["MessageId"]
    assert retry.send_message(QueueUrl=url, MessageBody="a")["MessageId"] == first
    for _ in range(2):
        retry.send_message(QueueUrl=url, MessageBody="b")
    assert bodies_in(sqs, url) == ["a", "b"]
    assert bodies_in(retry, url) == ["a", "b"]


def test_a_retry_is_told_from_another_call_after_the_message_was_consumed(nodes, sqs):
    url = sqs.create_queue(QueueName="consumed")["QueueUrl"]
    retry = retrying(nodes)
    first = sqs.send_message(QueueUrl=url, MessageBody="a")["MessageId"]
    (message,) = sqs.receive_message(QueueUrl=url)["Messages"]
    sqs.delete_message(QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])
    assert retry.send_message(QueueUrl=url, MessageBody="a")["MessageId"] == first
    retry.send_message(QueueUrl=url, MessageBody="b")
    assert bodies_in(sqs, url) == ["b"]


def test_every_move_task_is_started(nodes, sqs):
    dead = sqs.create_queue(QueueName="dead")["QueueUrl"]
    policy = json.dumps({"deadLetterTargetArn": queue_arn("dead"), "maxReceiveCount": 1})
    sqs.create_queue(QueueName="alive", Attributes={"RedrivePolicy": policy})
    source = queue_arn("dead")
    for count in [1, 2]:
        sqs.send_message(QueueUrl=dead, MessageBody=str(count))
        sqs.start_message_move_task(SourceArn=source, DestinationArn=queue_arn("alive"))
        wait_until(
            "the task has ended",
            lambda: sqs.list_message_move_tasks(SourceArn=source)["Results"][0]["Status"] == "COMPLETED",
        )
        assert nodes.ask("queue", "info", "alive")["ready"] == count
