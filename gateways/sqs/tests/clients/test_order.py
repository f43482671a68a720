"""A standard topic keeps its order while the cluster moves it, or the subscribed queue."""

import time

import pytest
from phalanx_harness import Cluster, wait_until
from sdk import connect, endpoint_of, queue_arn


@pytest.fixture(scope="module")
def nodes(phalanx):
    with Cluster(phalanx, shards=2, gateway="sqs") as cluster:
        yield cluster


@pytest.mark.parametrize("moved", ["queue", "topic"])
def test_a_message_does_not_overtake_one_that_was_on_its_way_before_a_move(nodes, moved):
    sqs, sns = (connect(endpoint_of(nodes, 1), service) for service in ["sqs", "sns"])
    url = sqs.create_queue(QueueName=moved)["QueueUrl"]
    # It has room for one large message and a small one, so the second large one stays on its way.
    nodes.ask("queue", "update", moved, "--bytes-max", "30000", "--body-bytes-max", "20000")
    topic = sns.create_topic(Name=moved)["TopicArn"]
    sns.subscribe(TopicArn=topic, Protocol="sqs", Endpoint=queue_arn(moved), Attributes={"RawMessageDelivery": "true"})
    nodes.ask("cluster", "move-queue", moved, "1")
    nodes.ask("cluster", "move-queue", f"{moved}.topic", "2")
    large = [{"Id": digit, "Message": digit * 20_000} for digit in "12"]
    sns.publish_batch(TopicArn=topic, PublishBatchRequestEntries=large)

    def is_second_waiting():
        info = nodes.run("queue", "info", "~outbox.2")
        return info.returncode == 0 and nodes.ask("queue", "info", "~outbox.2")["leaving"] == 1

    wait_until("the second one is in the outbox", is_second_waiting)
    nodes.ask("cluster", "move-queue", *([moved, "2"] if moved == "queue" else [f"{moved}.topic", "1"]))
    sns.publish(TopicArn=topic, Message="3")
    # This only gives it the chance to overtake.
    time.sleep(3)
    digits = ""
    while len(digits) < 3:
        message = wait_until("the next one has come", lambda: sqs.receive_message(QueueUrl=url).get("Messages"))[0]
        digits += message["Body"][0]
        sqs.delete_message(QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])
    assert digits == "123"
