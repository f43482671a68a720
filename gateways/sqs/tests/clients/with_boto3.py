"""Uses one part of the API with boto3, for test_calls.py: with_boto3.py ENDPOINT messages|fifo|topic

It is a program, so that it also runs with an old boto3 in another environment.
"""

import json
import sys

from sdk import connect


def check_messages(sqs):
    """Attributes, batches and errors."""
    url = sqs.create_queue(QueueName="smoke", Attributes={"VisibilityTimeout": "60"})["QueueUrl"]
    attributes = {
        "number": {"DataType": "Number", "StringValue": "7"},
        "bytes": {"DataType": "Binary", "BinaryValue": b"\x00\xff"},
    }
    sent = sqs.send_message(QueueUrl=url, MessageBody="a\r\n<b>&ü", MessageAttributes=attributes)
    (message,) = sqs.receive_message(QueueUrl=url, MessageAttributeNames=["All"], AttributeNames=["All"])["Messages"]
    assert message["Body"] == "a\r\n<b>&ü" and message["MessageAttributes"] == attributes, message
    assert message["MessageId"] == sent["MessageId"] and message["Attributes"]["ApproximateReceiveCount"] == "1"
    sqs.delete_message(QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])
    entries = [{"Id": "good", "MessageBody": "1"}, {"Id": "bad", "MessageBody": "1", "DelaySeconds": 901}]
    batch = sqs.send_message_batch(QueueUrl=url, Entries=entries)
    assert [one["Id"] for one in batch["Successful"]] == ["good"] and batch["Failed"][0]["Id"] == "bad", batch
    assert sqs.get_queue_attributes(QueueUrl=url, AttributeNames=["All"])["Attributes"]["VisibilityTimeout"] == "60"
    sqs.delete_queue(QueueUrl=url)
    try:
        sqs.get_queue_url(QueueName="smoke")
        raise AssertionError("the queue is still there")
    except sqs.exceptions.QueueDoesNotExist as error:
        assert error.response["Error"]["Code"] == "AWS.SimpleQueueService.NonExistentQueue", error.response


def check_fifo(sqs):
    attributes = {"FifoQueue": "true", "ContentBasedDeduplication": "true"}
    url = sqs.create_queue(QueueName="smoke.fifo", Attributes=attributes)["QueueUrl"]
    for body in ["1", "2", "2", "3"]:
        sqs.send_message(QueueUrl=url, MessageBody=body, MessageGroupId="one")
    messages = sqs.receive_message(QueueUrl=url, MaxNumberOfMessages=10)["Messages"]
    assert [message["Body"] for message in messages] == ["1", "2", "3"], messages
    assert "Messages" not in sqs.receive_message(QueueUrl=url)
    sqs.delete_queue(QueueUrl=url)


def check_topic(sqs):
    sns = connect(sqs.meta.endpoint_url, "sns")
    url = sqs.create_queue(QueueName="smoke-news")["QueueUrl"]
    queue = sqs.get_queue_attributes(QueueUrl=url, AttributeNames=["QueueArn"])["Attributes"]["QueueArn"]
    topic = sns.create_topic(Name="smoke-news")["TopicArn"]
    sns.subscribe(TopicArn=topic, Protocol="sqs", Endpoint=queue)
    sns.publish(TopicArn=topic, Message="hello", Subject="greeting")
    (message,) = sqs.receive_message(QueueUrl=url, WaitTimeSeconds=10)["Messages"]
    news = json.loads(message["Body"])
    assert (news["Message"], news["Subject"], news["TopicArn"]) == ("hello", "greeting", topic), news
    check_topic_attributes(sns, topic)
    check_subscription(sqs, sns, topic, url)
    sns.delete_topic(TopicArn=topic)
    sqs.delete_queue(QueueUrl=url)


def check_topic_attributes(sns, topic):
    assert {"TopicArn": topic} in sns.list_topics()["Topics"]
    sns.set_topic_attributes(TopicArn=topic, AttributeName="DisplayName", AttributeValue="News")
    assert sns.get_topic_attributes(TopicArn=topic)["Attributes"]["DisplayName"] == "News"
    tags = [{"Key": "a", "Value": "1"}, {"Key": "b", "Value": "2"}]
    sns.tag_resource(ResourceArn=topic, Tags=tags)
    for left, key in [(tags[1:], "a"), ([], "b")]:
        sns.untag_resource(ResourceArn=topic, TagKeys=[key])
        assert sns.list_tags_for_resource(ResourceArn=topic)["Tags"] == left


def check_subscription(sqs, sns, topic, url):
    (listed,) = sns.list_subscriptions_by_topic(TopicArn=topic)["Subscriptions"]
    subscription = {"SubscriptionArn": listed["SubscriptionArn"]}
    sns.set_subscription_attributes(**subscription, AttributeName="RawMessageDelivery", AttributeValue="true")
    assert sns.get_subscription_attributes(**subscription)["Attributes"]["RawMessageDelivery"] == "true"
    batch = sns.publish_batch(TopicArn=topic, PublishBatchRequestEntries=[{"Id": "a", "Message": "raw"}])
    assert len(batch["Successful"]) == 1 and batch["Failed"] == [], batch
    assert sqs.receive_message(QueueUrl=url, WaitTimeSeconds=10)["Messages"][0]["Body"] == "raw"
    sns.unsubscribe(**subscription)
    assert sns.list_subscriptions()["Subscriptions"] == []


CHECKS = {"messages": check_messages, "fifo": check_fifo, "topic": check_topic}
CHECKS[sys.argv[2]](connect(sys.argv[1]))
