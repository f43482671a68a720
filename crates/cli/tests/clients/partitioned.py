"""Each protocol's own client uses a partitioned queue by its one name, and so do the commands and the console.

Usage: .ci/with-clients crates/cli/tests/clients/partitioned.py PHALANX
"""

import json
import os
import tempfile
from concurrent.futures import ThreadPoolExecutor
from unittest import TestCase

import boto3
import pika
import proton
from azure.servicebus import ServiceBusClient, ServiceBusMessage
from botocore.exceptions import ClientError
from dead_letters import ask, dev_cluster, find, page, run
from phalanx_harness import TIMEOUT_S, wait_until
from proton.utils import BlockingConnection

PARTS = 4
COUNT = 100
GROUPS = 20
refused = TestCase().assertRaisesRegex


def expect_all_parts_emptied(queue):
    wait_until(f"{queue} is acknowledged", lambda: ask("queue", "info", queue)["acked_total"] >= COUNT)
    parts = ask("queue", "info", queue)["parts"]
    assert [part["sent_total"] > 0 == part["ready"] for part in parts] == [True] * PARTS, parts


def expect_groups_in_order(numbers):
    for group in range(GROUPS):
        assert [n for n in numbers if n % GROUPS == group] == list(range(group, COUNT, GROUPS)), numbers


def rabbitmq():
    channel = pika.BlockingConnection(pika.URLParameters(os.environ["AMQP_URL"])).channel()
    channel.confirm_delivery()
    arguments = {"x-phalanx-parts": PARTS, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "failed"}
    channel.queue_declare("failed", durable=True, arguments={"x-phalanx-parts": 2})
    channel.queue_declare("work", durable=True, arguments=arguments)
    channel.queue_bind("work", "amq.fanout")
    for n in range(COUNT + 1):
        channel.basic_publish("amq.fanout", "", str(n), mandatory=True)
    method, _, body = channel.basic_get("work")
    assert method.message_count == COUNT
    channel.basic_reject(method.delivery_tag, requeue=False)
    numbers = [int(body)]
    channel.basic_qos(prefetch_count=1)
    for _, (method, _, body) in zip(range(COUNT), channel.consume("work", inactivity_timeout=TIMEOUT_S)):
        numbers.append(int(body))
        channel.basic_ack(method.delivery_tag)
    channel.cancel()
    assert sorted(numbers) == list(range(COUNT + 1)), numbers
    expect_all_parts_emptied("work")
    _, letter, _ = next(channel.consume("failed", inactivity_timeout=TIMEOUT_S))
    assert letter.headers["x-death"][0]["queue"] == "work"
    with refused(pika.exceptions.ChannelClosedByBroker, "not for a partitioned queue"):
        channel.basic_consume("work", print, exclusive=True)


def receive_all(sqs, url):
    messages = []
    while len(messages) < COUNT:
        more = sqs.receive_message(QueueUrl=url, MaxNumberOfMessages=10, WaitTimeSeconds=20)["Messages"]
        entries = [{"Id": one["Body"], "ReceiptHandle": one["ReceiptHandle"]} for one in more]
        assert len(sqs.delete_message_batch(QueueUrl=url, Entries=entries)["Successful"]) == len(more)
        messages += more
    return messages


def sqs_and_sns():
    sqs, sns = (boto3.client(name, endpoint_url=os.environ["AWS_ENDPOINT_URL"]) for name in ("sqs", "sns"))
    attributes = {"PhalanxParts": str(PARTS), "FifoQueue": "true", "ContentBasedDeduplication": "true"}
    url = sqs.create_queue(QueueName="bills.fifo", Attributes=attributes)["QueueUrl"]
    entries = [{"Id": str(n), "MessageBody": str(n), "MessageGroupId": str(n % GROUPS)} for n in range(COUNT)]
    ids = set()
    for first in [*range(0, COUNT, 10), 0]:
        sent = sqs.send_message_batch(QueueUrl=url, Entries=entries[first : first + 10])["Successful"]
        ids |= {(one["Id"], one["MessageId"]) for one in sent}
    messages = receive_all(sqs, url)
    assert {(one["Body"], one["MessageId"]) for one in messages} == ids
    expect_groups_in_order([int(one["Body"]) for one in messages])
    expect_all_parts_emptied("bills.fifo")
    for wrong, why in [({"DeduplicationScope": "queue"}, "each message group"), ({"PhalanxParts": "2"}, "fixed")]:
        with refused(ClientError, why):
            sqs.set_queue_attributes(QueueUrl=url, Attributes=wrong)

    url = sqs.create_queue(QueueName="mail", Attributes={"PhalanxParts": str(PARTS)})["QueueUrl"]
    sqs.set_queue_attributes(QueueUrl=url, Attributes={"VisibilityTimeout": "60"})
    arn = sqs.get_queue_attributes(QueueUrl=url, AttributeNames=["All"])["Attributes"]["QueueArn"]
    topic = sns.create_topic(Name="news")["TopicArn"]
    sns.subscribe(TopicArn=topic, Protocol="sqs", Endpoint=arn, Attributes={"RawMessageDelivery": "true"})
    for n in range(COUNT):
        sns.publish(TopicArn=topic, Message=str(n))
    assert sorted(int(one["Body"]) for one in receive_all(sqs, url)) == list(range(COUNT))
    expect_all_parts_emptied("mail")


def amqp10():
    run("queue", "create", "PAY", "--parts", str(PARTS))
    connection = BlockingConnection(os.environ["AMQP10_URL"], timeout=TIMEOUT_S)
    sender = connection.create_sender("PAY")
    sent = [sender.link.send(proton.Message(str(n), group_id=str(n % GROUPS))) for n in range(COUNT)]
    connection.wait(lambda: all(one.remote_state for one in sent))
    assert all(one.remote_state == proton.Delivery.ACCEPTED for one in sent)
    receiver = connection.create_receiver("PAY", credit=5)
    numbers = []
    for _ in range(COUNT):
        numbers.append(int(receiver.receive().body))
        receiver.accept()
    connection.close()
    expect_groups_in_order(numbers)
    expect_all_parts_emptied("PAY")


def service_bus():
    run("queue", "create", "tasks", "--parts", str(PARTS))
    client = ServiceBusClient.from_connection_string(os.environ["SERVICEBUS_CONNECTION_STRING"])
    with client, client.get_queue_sender("tasks") as sender, client.get_queue_receiver("tasks") as receiver:
        for n in range(COUNT):
            sender.send_messages(ServiceBusMessage(str(n)))
        for _ in range(COUNT):
            receiver.complete_message(receiver.receive_messages(max_wait_time=TIMEOUT_S)[0])
    expect_all_parts_emptied("tasks")


def commands_and_console():
    run("queue", "create", "jobs", "--parts", str(PARTS))
    lines = [json.dumps({"body": str(n), "group": str(n % GROUPS)}) for n in range(COUNT)]
    run("send", "jobs", "--json", stdin="\n".join(lines))
    assert len(find("jobs")) == COUNT
    (row,) = ask("queue", "stats", "jobs")["queues"]
    assert (row["name"], row["waiting"]) == ("jobs", COUNT)
    assert "jobs~4of4" in page("queue?name=jobs")
    assert "~4of4" not in page("queues")
    assert ask("queue", "move", "jobs", "--to", "tasks")["moved"] == COUNT
    with tempfile.NamedTemporaryFile("w", suffix=".toml") as file:
        print(run("export"), file=file, flush=True)
        for queue in ["jobs", "work", "bills.fifo"]:
            run("queue", "delete", queue, "--yes")
        run("apply", "--file", file.name)
    for queue in ["jobs", "work", "bills.fifo"]:
        assert len(ask("queue", "info", queue)["parts"]) == PARTS


if __name__ == "__main__":
    with dev_cluster(), ThreadPoolExecutor() as pool:
        for check, outcome in [(check, pool.submit(check)) for check in [rabbitmq, sqs_and_sns, amqp10, service_bus]]:
            outcome.result()
            print("ok", check.__name__)
        commands_and_console()
        print("ok commands_and_console")
