"""Dead letters of each protocol's own client are found by their properties, and go back to it exactly once.
Operators also edit them, end leases, and send test messages.

Usage: .ci/with-clients crates/cli/tests/clients/dead_letters.py PHALANX
"""

import csv
import gzip
import html
import io
import json
import os
import re
import subprocess
import sys
import urllib.parse
import urllib.request
import zlib
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import boto3
import confluent_kafka
import pika
import proton
from azure.servicebus import ServiceBusClient, ServiceBusMessage, ServiceBusSubQueue
from confluent_kafka.admin import AdminClient, NewTopic
from google.cloud import pubsub_v1
from phalanx_harness import TIMEOUT_S, wait_until
from phalanx_harness.cluster import clean_environment
from proton.utils import BlockingConnection

#: What `phalanx dev` has printed.
dev = {}


@contextmanager
def dev_cluster():
    command = [sys.argv[1], "dev", "--nodes", "1", "--port", "0", "--output", "json"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, env=clean_environment()) as process:
        try:
            dev.update(json.loads(process.stdout.readline()))
            os.environ.update(dev["environment"])
            yield
        finally:
            process.terminate()


def run(*words, status=0, stdin=None):
    command = [sys.argv[1], "--servers", dev["servers"][0], *words]
    done = subprocess.run(command, input=stdin, capture_output=True, text=True, env=clean_environment())
    assert done.returncode == status, done
    return done.stdout


def ask(*words, status=0):
    return json.loads(run(*words, "-o", "json", status=status))


def find(queue, condition=""):
    return [json.loads(line) for line in run("queue", "export", queue, "--filter", condition).splitlines()]


def places(text):
    return {hit["name"] for hit in ask("find", "--message", text, "--time-max", "5m")["messages"]}


def page(address):
    return urllib.request.urlopen(dev["console"] + address).read().decode()


def submit(address, **typed):
    """Sends a form of the console with what it offers, but for what is typed."""
    form = page(address).split('id="change"')[-1]
    offered = {name: html.unescape(value) for name, value in re.findall(r'name="([^"]+)" value="([^"]*)"', form)}
    # A browser sends only the button that was pressed.
    offered.pop("preview", None)
    body = urllib.parse.urlencode(offered | typed).encode()
    headers = {"Origin": dev["console"].rstrip("/"), "Sec-Fetch-Site": "same-origin"}
    return urllib.request.urlopen(urllib.request.Request(dev["console"] + address, body, headers)).read().decode()


def only_sequence(queue):
    wait_until(f"{queue} has one message", lambda: len(find(queue)) == 1)
    return str(find(queue)[0]["sequence"])


def edit(queue, body, *options):
    run("queue", "replace", queue, only_sequence(queue), body, *options)


def send_test(kind, name, status=0, **inputs):
    run("object", "run", kind, name, "send", *(f"{key}={text}" for key, text in inputs.items()), "--yes", status=status)


def expect_reasons(queue, expected):
    def reasons():
        return {group["reason"]: group["messages"] for group in ask("queue", "dead-letters", queue)["groups"]}

    wait_until(f"{queue} has {expected}", lambda: reasons() == expected)


def send_back(queue, reason, count):
    move = ["queue", "move", queue, "--back", "--reason", reason]
    assert ask(*move, "--dry-run")["expected"] == count
    assert ask(*move)["moved"] == count
    wait_until("they have arrived", lambda: ask("queue", "info", queue)["leaving"] == 0)


def rabbitmq():
    channel = pika.BlockingConnection(pika.URLParameters(os.environ["AMQP_URL"])).channel()
    channel.confirm_delivery()
    to_dead = {"x-dead-letter-exchange": "amq.direct", "x-dead-letter-routing-key": "dead"}
    channel.queue_declare("shipping", durable=True, arguments=to_dead)
    channel.queue_declare("shipping.dead", durable=True)
    channel.queue_bind("shipping", "amq.topic", "parcel.*")
    channel.queue_bind("shipping.dead", "amq.direct", "dead")
    for number in range(4):
        properties = pika.BasicProperties(message_id=f"m-{number}", type="parcel", content_encoding="gzip")
        channel.basic_publish("amq.topic", "parcel.eu", gzip.compress(b"=anvil %d" % number), properties)
        channel.basic_reject(channel.basic_get("shipping")[0].delivery_tag, requeue=False)
    channel.basic_publish("", "shipping", b"late", pika.BasicProperties(expiration="1"))
    expect_reasons("shipping.dead", {"rejected": 4, "expired": 1})
    assert "shipping.dead" in places("m-3") & places("anvil 3")
    (found,) = find("shipping.dead", "message_id = 'm-3' and type = 'parcel' and x-death.count = 1")
    assert found["body_text"] == "=anvil 3"
    sheet = csv.DictReader(io.StringIO(run("queue", "export", "shipping.dead", "1", "--format", "csv")))
    assert [(row["message_id"], row["body"]) for row in sheet] == [("m-0", "'=anvil 0")]
    wait_until("the console lists them", lambda: "=anvil 3" in page("dead-letters"))
    assert "~gateway" not in page("dead-letters")
    assert "4 messages will go to" in page("start-job?name=shipping.dead&do=back&filter=type='parcel'")

    send_back("shipping.dead", "rejected", 4)
    for number in range(4):
        method, properties, _ = channel.basic_get("shipping")
        assert (method.exchange, method.routing_key) == ("amq.topic", "parcel.eu")
        assert properties.message_id == f"m-{number}"
        assert all(name.startswith("x-") for name in properties.headers)
        channel.basic_reject(method.delivery_tag, requeue=False)
    expect_reasons("shipping.dead", {"rejected": 4, "expired": 1})
    assert len(find("shipping.dead", "x-death.count = 2")) == 4

    assert channel.queue_delete("shipping").method.message_count == 0
    for options in (["--dry-run"], []):
        assert ask("queue", "move", "shipping.dead", "--back", *options, status=1)["homeless"] == 5
    run("queue", "create", "copies")
    run("send", "copies", "--json", stdin=run("queue", "export", "shipping.dead"))
    assert len(find("copies", "type = 'parcel'")) == 4


def rabbitmq_at_night():
    channel = pika.BlockingConnection(pika.URLParameters(os.environ["AMQP_URL"])).channel()
    channel.queue_declare("work.dead")
    channel.queue_declare("work", arguments={"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "work.dead"})
    channel.queue_bind("work", "amq.topic", "order.*")
    deliveries = channel.consume("work", inactivity_timeout=TIMEOUT_S)

    def reject(expected):
        method, properties, body = next(deliveries)
        assert (method.exchange, method.routing_key, body) == ("amq.topic", "order.created", expected)
        assert properties.headers["pages"] == 3
        channel.basic_reject(method.delivery_tag, requeue=False)

    send_test("amqp.exchange", "amq.topic", status=1, routing_key="nowhere")
    send_test("amqp.exchange", "amq.topic", body="bad", routing_key="order.created", headers="pages=3")
    reject(b"bad")
    edit("work.dead", "better", "--to", "work")
    reject(b"better")
    submit(f"edit-message?name=work.dead&open={only_sequence('work.dead')}", body="good")
    reject(b"good")
    wait_until("it has kept its deaths", lambda: find("work.dead", "x-death.count = 3"))

    channel.basic_publish("amq.direct", "nowhere", b"lost")
    other_exchange = "object?kind=amqp.exchange&name=amq.topic"
    wait_until("it is counted for the namespace", lambda: "without a route" in page(other_exchange))
    assert "Where the messages went" not in page(other_exchange)
    assert ask("books", "(routing)")["discarded"] == 1


def sqs_and_sns():
    sqs, sns = (boto3.client(name, endpoint_url=os.environ["AWS_ENDPOINT_URL"]) for name in ("sqs", "sns"))

    def create(name, **attributes):
        url = sqs.create_queue(QueueName=name, Attributes=attributes)["QueueUrl"]
        found = sqs.get_queue_attributes(QueueUrl=url, AttributeNames=["QueueArn"])
        return url, found["Attributes"]["QueueArn"]

    def receive(url, **options):
        (message,) = sqs.receive_message(QueueUrl=url, WaitTimeSeconds=20, **options)["Messages"]
        return message

    policy = {"deadLetterTargetArn": create("jobs-dead")[1], "maxReceiveCount": 1}
    jobs, _ = create("jobs", RedrivePolicy=json.dumps(policy))
    sent_id = sqs.send_message(QueueUrl=jobs, MessageBody="resize")["MessageId"]
    receive(jobs, VisibilityTimeout=0)
    assert "Messages" not in sqs.receive_message(QueueUrl=jobs, WaitTimeSeconds=1)
    expect_reasons("jobs-dead", {"max-deliveries": 1})
    assert "jobs-dead" in places(sent_id)
    assert len(find("jobs-dead", f"MessageId = '{sent_id}'")) == 1
    send_back("jobs-dead", "max-deliveries", 1)
    assert receive(jobs)["MessageId"] == find("jobs")[0]["properties"]["MessageId"]

    topic = sns.create_topic(Name="sales.fifo", Attributes={"FifoTopic": "true"})["TopicArn"]
    policy = json.dumps({"deadLetterTargetArn": create("lost.fifo", FifoQueue="true")[1]})
    billing, billing_arn = create("billing.fifo", FifoQueue="true")
    for arn in (billing_arn, create("audit")[1]):
        sns.subscribe(TopicArn=topic, Protocol="sqs", Endpoint=arn, Attributes={"RedrivePolicy": policy})
    sqs.delete_queue(QueueUrl=billing)
    sent = sns.publish(TopicArn=topic, Message="sold", MessageGroupId="g", MessageDeduplicationId="d")
    expect_reasons("lost.fifo", {"queue-missing": 1})
    wait_until("the console lists it", lambda: "queue-missing" in page("dead-letters"))
    # It fails again while the dead-letter queue remembers its id.
    send_back("lost.fifo", "queue-missing", 1)
    expect_reasons("lost.fifo", {"queue-missing": 1})
    create("billing.fifo", FifoQueue="true")
    send_back("lost.fifo", "queue-missing", 1)
    assert json.loads(receive(billing)["Body"])["MessageId"] == sent["MessageId"]
    wait_until("the other subscriber has it once", lambda: len(find("audit")) == 1)

    sqs.delete_queue(QueueUrl=billing)
    send_test("sqs.topic", "sales.fifo", body="bad", key="g", headers="plan=free")
    only_sequence("lost.fifo")
    create("billing.fifo", FifoQueue="true")
    edit("lost.fifo", "good")
    notification = json.loads(receive(billing)["Body"])
    assert (notification["Message"], notification["MessageAttributes"]["plan"]["Value"]) == ("good", "free")
    wait_until("the other subscriber has no edit", lambda: [one["body"] for one in find("audit")] == ["sold", "bad"])
    sns.create_topic(Name="plain")
    assert ">plain.topic<" not in page("topics?q=plain")

    # The worker of a whole batch dies. With its second lease, the batch is out of attempts.
    policy = {"deadLetterTargetArn": create("stuck-dead.fifo", FifoQueue="true")[1], "maxReceiveCount": 2}
    stuck, _ = create("stuck.fifo", FifoQueue="true", RedrivePolicy=json.dumps(policy))
    for body in "ab":
        sqs.send_message(QueueUrl=stuck, MessageBody=body, MessageGroupId="g", MessageDeduplicationId=body)

    def hold():
        batch = sqs.receive_message(QueueUrl=stuck, MaxNumberOfMessages=10, VisibilityTimeout=36_000)["Messages"]
        assert [message["Body"] for message in batch] == ["a", "b"]
        return batch

    hold()
    run("queue", "end-lease", "stuck.fifo", status=2)
    assert ask("queue", "end-lease", "stuck.fifo", "--all", "--dry-run")["expected"] == 2
    assert ask("queue", "end-lease", "stuck.fifo", "1")["freed"] == 1
    sqs.delete_message(QueueUrl=stuck, ReceiptHandle=hold()[0]["ReceiptHandle"])
    assert "End its lease" in page("messages?name=stuck.fifo&open=2")
    submit("start-job?name=stuck.fifo&do=end-lease&seq=2")
    wait_until("the lease has ended", lambda: ask("queue", "info", "stuck.fifo")["leased"] == 0)
    assert "Messages" not in sqs.receive_message(QueueUrl=stuck, WaitTimeSeconds=1)
    edit("stuck-dead.fifo", "c")
    again = receive(stuck, AttributeNames=["All"])
    assert (again["Body"], again["Attributes"]["MessageDeduplicationId"]) == ("c", "b")
    wait_until("the list says whose it is", lambda: "Amazon SQS queue" in page("queues?q=stuck"))


def pubsub():
    publisher, subscriber = pubsub_v1.PublisherClient(), pubsub_v1.SubscriberClient()
    topic, subscription = "projects/default/topics/{}".format, "projects/default/subscriptions/{}".format
    for name in ("events", "failures"):
        publisher.create_topic(name=topic(name))
        subscriber.create_subscription(name=subscription(f"all-{name}"), topic=topic(name))
    mailer = subscription("mailer")
    policy = {"dead_letter_topic": topic("failures"), "max_delivery_attempts": 5}
    subscriber.create_subscription({"name": mailer, "topic": topic("events"), "dead_letter_policy": policy})
    sent_id = publisher.publish(topic("events"), b"signed up", plan="free").result()
    assert "/mailer" in places(sent_id)
    assert len(find("/mailer", f"messageId = '{sent_id}'")) == 1

    def pull():
        (received,) = subscriber.pull(subscription=mailer, max_messages=10).received_messages
        return received

    for _ in range(5):
        subscriber.modify_ack_deadline(subscription=mailer, ack_ids=[pull().ack_id], ack_deadline_seconds=0)
    expect_reasons("/all-failures", {"max-deliveries": 1})
    assert len(find("/all-failures", "CloudPubSubDeadLetterSourceSubscription = 'mailer'")) == 1
    send_back("/all-failures", "max-deliveries", 1)
    again = pull()
    assert (again.delivery_attempt, dict(again.message.attributes)) == (1, {"plan": "free"})
    assert (len(find("/all-events")), find("/all-failures")) == (1, [])

    subscriber.acknowledge(subscription=mailer, ack_ids=[again.ack_id])
    send_test("pubsub.topic", "events", body="bad", headers="plan=free")
    for _ in range(5):
        subscriber.modify_ack_deadline(subscription=mailer, ack_ids=[pull().ack_id], ack_deadline_seconds=0)
    edit("/all-failures", "good")
    again = pull()
    assert (again.delivery_attempt, again.message.data, dict(again.message.attributes)) == (
        1,
        b"good",
        {"plan": "free"},
    )
    assert (len(find("/all-events")), find("/all-failures")) == (2, [])


def service_bus():
    run("topic", "create", "orders")
    for name in ("stock", "mail"):
        run("subscription", "create", "orders", name)
    client = ServiceBusClient.from_connection_string(os.environ["SERVICEBUS_CONNECTION_STRING"])
    receiver = client.get_subscription_receiver("orders", "stock", max_wait_time=TIMEOUT_S)
    with client, receiver, client.get_topic_sender("orders") as sender:
        for reason in ("SoldOut", "BadAddress"):
            sender.send_messages(ServiceBusMessage("order", message_id=f"id-{reason}", subject="new"))
            receiver.dead_letter_message(next(receiver), reason=reason, error_description="no luck")
        dead = "orders/stock/$deadletterqueue"
        expect_reasons(dead, {"SoldOut": 1, "BadAddress": 1})
        assert dead in places("id-SoldOut")
        (found,) = find(dead, "MessageId = 'id-SoldOut' and Subject = 'new'")
        assert found["dead_letter"]["cause"] == "no luck"
        send_back(dead, "SoldOut", 1)
        again = next(receiver)
        assert (again.message_id, again.delivery_count, again.dead_letter_source) == ("id-SoldOut", 0, None)
        receiver.defer_message(again)
        assert ask("queue", "stats", "--only", "parked")["matching"] == 0
        for options in ([], ["--filter", "Subject = 'new'"]):
            assert ask("queue", "redrive", "orders/stock", *options)["redriven"] == 0
        assert ask("queue", "redrive", "orders/stock", "--include-deferred", "--dry-run")["expected"] == 1
        assert "without a redrive" not in page("queue?name=orders/stock")
        receiver.complete_message(*receiver.receive_deferred_messages(again.sequence_number))

        submit(f"edit-message?name={dead}&open={only_sequence(dead)}", body="good")
        again = next(receiver)
        assert (again.message_id, str(again), again.dead_letter_source) == ("id-BadAddress", "good", None)
        run("queue", "delete", dead, "--yes", "--force", status=1)
        receiver.dead_letter_message(again)
        only_sequence(dead)
        with client.get_subscription_receiver("orders", "stock", sub_queue=ServiceBusSubQueue.DEAD_LETTER) as letters:
            assert [str(letter) for letter in letters.peek_messages()] == ["good"]
        send_test("servicebus.topic", "orders", body="test", headers="plan=free")
        assert next(receiver).application_properties[b"plan"] == b"free"
    assert (len(find("orders/mail", "Subject = 'new'")), len(find(dead))) == (2, 1)


def ibm_mq_and_amqp10():
    script = Path(dev["data"]) / "queues.mqsc"
    queues = ["QLOCAL(BACKOUT)", "QLOCAL(PAY) BOTHRESH(1) BOQNAME(BACKOUT)", "QALIAS(PAYMENTS) TARGET(PAY)"]
    script.write_text("".join(f"DEFINE {queue}\n" for queue in queues))
    run("import", "ibm-mq", str(script))

    def rest(method, body=None):
        url = f"{os.environ['IBMMQ_REST_URL']}/messaging/qmgr/QM1/queue/PAY/message"
        headers = {"ibm-mq-rest-csrf-token": "x", "Content-Type": "text/plain"}
        request = urllib.request.Request(url, body, headers, method=method)
        return urllib.request.urlopen(request).headers["ibm-mq-md-messageId"]

    put_id = rest("POST", b"pay 5")
    connection = BlockingConnection(os.environ["AMQP10_URL"], timeout=TIMEOUT_S)
    connection.create_sender("PAY").send(proton.Message("pay 6", id="p-6", subject="rent", priority=0))
    receiver = connection.create_receiver("PAY")
    receiver.receive()
    receiver.fetcher.unsettled[0].local.failed = True
    receiver.release()
    receiver.receive()
    receiver.reject()
    receiver.close()
    expect_reasons("BACKOUT", {"max-deliveries": 1, "rejected": 1})
    assert "BACKOUT" in places(put_id) & places(put_id.removeprefix("ID:").upper()) & places("p-6")
    assert find("BACKOUT", f"messageId = '{put_id}'")[0]["body"] == "pay 5"
    assert find("BACKOUT", "message-id = 'p-6' and subject = 'rent'")[0]["body"] == "pay 6"
    send_back("BACKOUT", "max-deliveries", 1)
    assert rest("DELETE") == put_id
    send_back("BACKOUT", "rejected", 1)
    receiver = connection.create_receiver("PAY", name="again")
    again = receiver.receive()
    assert (again.id, again.delivery_count) == ("p-6", 0)
    receiver.reject()
    receiver.close()
    edit("BACKOUT", "pay 7")
    receiver = connection.create_receiver("PAY", name="edited")
    again = receiver.receive()
    assert (again.id, again.body, again.delivery_count) == ("p-6", "pay 7", 0)
    receiver.accept()
    send_test("ibmmq.alias", "PAYMENTS", body="pay 8")
    assert receiver.receive().body == "pay 8"
    connection.close()


def kafka():
    settings = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"], "compression.type": "lz4"}
    producer = confluent_kafka.Producer(settings)
    for n in range(300):
        value = zlib.compress(b"page %d" % n)
        producer.produce("clicks", value, f"user-{n}", 0, timestamp=1_000 + n, headers={"n": str(n)})
    assert producer.flush(TIMEOUT_S) == 0
    found = ask("topic", "search", "clicks", "--filter", "n = 217 and offset > 200")
    assert (found["offset"], found["enqueued_ms"], found["body_text"]) == (217, 1_217, "page 217")
    assert places("clicks-0@217") == places("page 217") == {"clicks~0"}
    assert ask("books", "clicks")["accepted"] == 300
    assert "<strong>300</strong> accepted" in page("object?kind=kafka.topic&name=clicks")
    assert "user-217" in page("records?name=clicks&body=page+217")
    assert "Offset 217" in page("topic?name=clicks~0&open=217")
    assert len(page("export-messages?name=clicks&kind=topic").splitlines()) == 300


def kafka_at_night():
    servers = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]}
    admin = AdminClient(servers)
    admin.create_topics([NewTopic("views", 7)])["views"].result()
    producer = confluent_kafka.Producer(servers | {"partitioner": "murmur2"})
    consumer = confluent_kafka.Consumer(servers | {"group.id": "night"})
    consumer.assign([confluent_kafka.TopicPartition("views", number, 0) for number in range(7)])

    def read():
        record = consumer.poll(TIMEOUT_S)
        return record.partition(), record.key(), record.value(), record.headers()

    for key in ("a", "anna", "customer-42"):
        producer.produce("views", "page", key, headers=[("z", "1"), ("a", "2")])
        assert producer.flush(TIMEOUT_S) == 0
        produced = read()
        send_test("kafka.topic", "views", body="page", key=key, headers="z=1,a=2")
        assert read() == produced
        if key == "a":
            run("topic", "resend", "views", "0", "--partition", str(produced[0]))
            submit(f"send-again?name=views~{produced[0]}&open=0")
            assert [read(), read()] == [produced, produced]
    submit("change-object?kind=kafka.topic&name=views&do=send", **{"input-body": "a\r\nb", "input-partition": "6"})
    assert read()[:3] == (6, None, b"a\nb")
    send_test("kafka.topic", "views", status=1, partition=7)
    run("topic", "create", "~gateway.journal")
    assert "Publish one" not in page("topic?name=~gateway.journal")
    consumer.close()


CHECKS = [rabbitmq, rabbitmq_at_night, sqs_and_sns, pubsub, service_bus, ibm_mq_and_amqp10, kafka, kafka_at_night]

if __name__ == "__main__":
    with dev_cluster(), ThreadPoolExecutor() as pool:
        for check, outcome in [(check, pool.submit(check)) for check in CHECKS]:
            outcome.result()
            print("ok", check.__name__)
