"""From moto's SQS."""

import contextlib
import json
import os
import socket
import subprocess
import sys
from pathlib import Path

import boto3
import phalanx
import pytest
from phalanx_harness import free_ports, wait_until
from support import IN_JOURNAL, STORED, TAKEN, Migration, dev_node, total

from phalanx_migrate.journal import Journal
from phalanx_migrate.model import Report
from phalanx_migrate.queues import outbox, rehearsal

SHORT_MESSAGE_COUNT = 300
#: moto reads a whole queue for each receive.
QUEUE_MESSAGES = 500
ALL = {"AttributeNames": ["All"], "MessageAttributeNames": ["All"], "MaxNumberOfMessages": 10}
#: SQS allows this attribute name, which is one byte longer than a header name may be in Phalanx.
REJECTED = {"MessageAttributes": {"x" * 256: {"DataType": "String", "StringValue": "1"}}}


def client(url):
    return boto3.client(
        "sqs", "us-east-1", endpoint_url=url, aws_access_key_id="a", aws_secret_access_key="b"
    )


@pytest.fixture(scope="module")
def source():
    [port] = free_ports(1)

    def listens():
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port)):
            return True

    command = [
        sys.executable,
        Path(__file__).with_name("moto_server.py"),
        "--host=127.0.0.1",
        f"--port={port}",
    ]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as server:
        try:
            wait_until("moto listens", listens)
            yield client(f"http://127.0.0.1:{port}")
        finally:
            server.kill()


@pytest.fixture
def gateway(target):
    return client(target["AWS_ENDPOINT_URL"])


@pytest.fixture
def migration(source, target, tmp_path):
    def of(pattern, visibility_s=4):
        words = ["sqs", "--from", source.meta.endpoint_url, "--to", target["AWS_ENDPOINT_URL"]]
        return Migration(target, tmp_path, *words, "--only", pattern, f"--visibility-timeout={visibility_s}")

    return of


def stored(native, queue):
    sequence = 0
    while sequence is not None:
        page = native.admin.peek(queue, from_sequence=sequence, max_messages=1000)
        yield from (int(one.message.body) for one in page.messages)
        sequence = page.next_sequence


def test_two_kills_under_load_lose_and_repeat_nothing(source, target, migration, message_count):
    width = max(2, message_count // QUEUE_MESSAGES)
    names = [f"load-{index}{'.fifo' * (index % 10 == 1)}" for index in range(width)]
    fifo = {"FifoQueue": "true", "ContentBasedDeduplication": "true"}
    urls = [source.create_queue(QueueName=n, Attributes=fifo if "." in n else {})["QueueUrl"] for n in names]

    def send(numbers):
        for index, url in enumerate(urls):
            group = {"MessageGroupId": "all"} if url.endswith(".fifo") else {}
            own = numbers[(index - numbers.start) % width :: width]
            entries = [{"Id": str(number), "MessageBody": str(number), **group} for number in own]
            for start in range(0, len(entries), 10):
                assert not source.send_message_batch(QueueUrl=url, Entries=entries[start : start + 10]).get(
                    "Failed"
                )

    moving = migration("load-*", visibility_s=min(2 + width, 60))
    # After a timeout, moto delivers the last message of a FIFO batch first. Only a batch that is in the
    # journal keeps its order then, so no other worker may be receiving at the kill.
    rows = moving.run_under_load(send, message_count, [IN_JOURNAL, STORED], ["--workers=1"])["queues"]
    with phalanx.Client([target["PHALANX_SERVERS"]]) as native:
        for index, name in enumerate(names):
            arrived = list(stored(native, name))
            assert (arrived if name.endswith(".fifo") else sorted(arrived)) == list(
                range(index, message_count, width)
            )
    assert total(rows, "repeats_dropped") > 0 == total(rows, "possible_duplicates")
    print(f"{message_count} messages in {width} queues; {total(rows, 'repeats_dropped')} repeats dropped")


@pytest.mark.slow
def test_a_fifo_group_keeps_its_order_when_a_kill_comes_before_the_journal(target, tmp_path):
    with dev_node() as other:
        source = client(other["AWS_ENDPOINT_URL"])
        url = source.create_queue(QueueName="exact.fifo", Attributes={"FifoQueue": "true"})["QueueUrl"]
        for body in map(str, range(50)):
            source.send_message(
                QueueUrl=url, MessageBody=body, MessageGroupId="a", MessageDeduplicationId=body
            )
        words = ["--from", other["AWS_ENDPOINT_URL"], "--to", target["AWS_ENDPOINT_URL"]]
        migration = Migration(target, tmp_path, "sqs", *words, "--visibility-timeout=4")
        migration.kill(TAKEN)
        migration.run("--yes")
    with phalanx.Client([target["PHALANX_SERVERS"]]) as native:
        assert list(stored(native, "exact.fifo")) == list(range(50))


def test_attributes_tags_and_redrive_arrive(source, gateway, migration):
    source.create_queue(QueueName="shop-z.fifo", Attributes={"FifoQueue": "true"})
    redrive = {"deadLetterTargetArn": "arn:aws:sqs:us-east-1:123456789012:shop-z.fifo", "maxReceiveCount": 7}
    settings = {"FifoQueue": "true", "VisibilityTimeout": "77", "RedrivePolicy": json.dumps(redrive)}
    url = source.create_queue(QueueName="shop.fifo", Attributes=settings, tags={"team": "é"})["QueueUrl"]
    attributes = {
        "count": {"DataType": "Number.int", "StringValue": "3"},
        "raw": {"DataType": "Binary", "BinaryValue": b"text"},
        "sqs-types": {"DataType": "String", "StringValue": "mine"},
    }
    ids = {"MessageGroupId": "ann", "MessageDeduplicationId": "first"}
    source.send_message(QueueUrl=url, MessageBody="<é>", MessageAttributes=attributes, **ids)
    source.set_queue_attributes(QueueUrl=url, Attributes={"DelaySeconds": "900"})

    assert migration("shop*").run(status=1)["queues"][1]["messages"] == 1
    assert not gateway.list_queues(QueueNamePrefix="shop").get("QueueUrls"), "nothing happens without --yes"
    migration("shop*").run("--yes")

    url = gateway.get_queue_url(QueueName="shop.fifo")["QueueUrl"]
    found = gateway.get_queue_attributes(QueueUrl=url, AttributeNames=["All"])["Attributes"]
    assert (found["VisibilityTimeout"], found["DelaySeconds"]) == ("77", "900")
    assert "000000000000:shop-z.fifo" in found["RedrivePolicy"]
    assert gateway.list_queue_tags(QueueUrl=url)["Tags"] == {"team": "é"}
    [message] = gateway.receive_message(QueueUrl=url, **ALL)["Messages"]
    assert (message["Body"], message["MessageAttributes"]) == ("<é>", attributes)
    assert ids.items() <= message["Attributes"].items()


@pytest.mark.slow
def test_refused_and_delayed_messages_stay_at_the_source(source, migration):
    url = source.create_queue(QueueName="odd")["QueueUrl"]
    for options in [{}, REJECTED, {"DelaySeconds": 900}, {}]:
        source.send_message(QueueUrl=url, MessageBody="1", **options)
    report = migration("odd").run("--yes", status=1)
    assert "stays at the source" in report["problems"][0]
    copy = report["problems"][0].split("with a copy in ")[1].split(": ")[0]
    assert os.stat(copy).st_mode & 0o777 == 0o600
    assert [(row["left_at_source"], row["in_phalanx"]) for row in report["queues"]] == [(2, 2)]


@pytest.mark.slow
def test_a_cluster_is_not_moved_into_itself(gateway, migration):
    gateway.create_queue(QueueName="own")
    circle = migration("own")
    circle.run("--yes", "--from", gateway.meta.endpoint_url, status=1)
    assert "Phalanx itself" in circle.log


def test_a_numbered_batch_is_stored_once_whichever_client_repeats_it(target):
    producer_id = phalanx.random_id()
    for number in [1, 1, 2, 2]:
        with phalanx.Client([target["PHALANX_SERVERS"]]) as native:
            native.admin.create_queue("numbered")
            native.send_numbered("numbered", [str(number)], producer_id=producer_id, number=number)
            assert list(stored(native, "numbered")) == list(range(1, number + 1))


def test_a_rehearsal_copies_a_sample_and_releases_it_at_once(source, target, migration):
    url = source.create_queue(QueueName="trial")["QueueUrl"]
    for number in range(15):
        source.send_message(QueueUrl=url, MessageBody=str(number))
    rehearsing = migration("trial", visibility_s=600)
    [row] = rehearsing.run("--yes", "--rehearse", "--sample=12")["queues"]
    assert (row["copied"], row["in_phalanx"]) == (12, 12)
    received = [one for _ in range(2) for one in source.receive_message(QueueUrl=url, **ALL)["Messages"]]
    assert sorted(one["Attributes"]["ApproximateReceiveCount"] for one in received) == ["1"] * 3 + ["2"] * 12
    rehearsing.run("--yes", status=1)
    assert "would arrive twice" in rehearsing.log


def test_a_rehearsal_reads_a_queue_with_a_redrive_policy_only_on_request(source, migration):
    source.create_queue(QueueName="frail-dead")
    redrive = {"deadLetterTargetArn": "arn:aws:sqs:us-east-1:123456789012:frail-dead", "maxReceiveCount": 9}
    url = source.create_queue(QueueName="frail", Attributes={"RedrivePolicy": json.dumps(redrive)})[
        "QueueUrl"
    ]
    source.send_message(QueueUrl=url, MessageBody="1")
    [problem] = migration("frail*").run("--yes", "--rehearse", status=1)["problems"]
    assert "frail: not rehearsed" in problem
    assert total(migration("frail*").run("--yes", "--rehearse", "--risk-redelivery")["queues"], "copied") == 1
    [message] = source.receive_message(QueueUrl=url, **ALL)["Messages"]
    assert message["Attributes"]["ApproximateReceiveCount"] == "2"


def test_a_rehearsal_finds_the_message_of_a_batch_that_phalanx_rejects(source, migration):
    url = source.create_queue(QueueName="mixed")["QueueUrl"]
    for options in [{}, REJECTED, {}]:
        source.send_message(QueueUrl=url, MessageBody="1", **options)
    [row] = migration("mixed", visibility_s=60).run("--yes", "--rehearse", status=1)["queues"]
    assert (row["sampled"], row["copied"], row["rejected"]) == (3, 2, 1)


def test_a_rehearsal_never_uses_up_the_only_receive_of_a_message(source, migration):
    source.create_queue(QueueName="once-dead")
    redrive = {"deadLetterTargetArn": "arn:aws:sqs:us-east-1:123456789012:once-dead", "maxReceiveCount": 1}
    url = source.create_queue(QueueName="once", Attributes={"RedrivePolicy": json.dumps(redrive)})["QueueUrl"]
    source.send_message(QueueUrl=url, MessageBody="1")
    [problem] = migration("once*").run("--yes", "--rehearse", "--risk-redelivery", status=1)["problems"]
    assert "maxReceiveCount is 1" in problem
    assert len(source.receive_message(QueueUrl=url, **ALL)["Messages"]) == 1


@pytest.mark.parametrize(
    ("name", "limit", "copied_count", "reason"),
    [
        ("roomless", {"ready_max_zero": True}, 0, "not rehearsed: the queue in Phalanx has no room"),
        ("narrow", {"length_max": 2}, 2, "only 2 of 3 messages were sampled: the queue in Phalanx has no"),
    ],
)
def test_a_rehearsal_reports_a_lack_of_room(source, target, migration, name, limit, copied_count, reason):
    url = source.create_queue(QueueName=name)["QueueUrl"]
    for _ in range(3):
        source.send_message(QueueUrl=url, MessageBody="1")
    with phalanx.Client([target["PHALANX_SERVERS"]]) as native:
        native.admin.create_queue(name, phalanx.QueueSettings(**limit))
    rehearsing = migration(name, visibility_s=60)
    report = rehearsing.run("--yes", "--rehearse", status=1)
    [problem] = report["problems"]
    assert reason in problem and "NOT complete" in rehearsing.log
    assert total(report["queues"], "copied") == copied_count


def test_a_rehearsal_reports_messages_that_the_source_withholds(source, migration):
    url = source.create_queue(QueueName="held-delayed")["QueueUrl"]
    source.send_message(QueueUrl=url, MessageBody="1", DelaySeconds=900)
    fifo = {"FifoQueue": "true", "ContentBasedDeduplication": "true"}
    url = source.create_queue(QueueName="held-group.fifo", Attributes=fifo)["QueueUrl"]
    for number in range(12):
        source.send_message(QueueUrl=url, MessageBody=str(number), MessageGroupId="all")
    delayed, group = migration("held-*", visibility_s=60).run("--yes", "--rehearse", status=1)["problems"]
    assert "in flight or delayed" in delayed and "only 10 of 12" in group


def test_a_rehearsal_that_ends_before_the_turn_of_a_queue_reports_it(target, tmp_path):
    report = Report()
    with phalanx.Client([target["PHALANX_SERVERS"]]) as native:
        native.admin.create_queue("late")
        journal = Journal(tmp_path, ["test"], outbox.SCHEMA, False)
        rehearsal.QueueRehearsal("late", None, native, "late", journal, 10, "").describe(report)
    assert report.problems == ["late: not rehearsed: the rehearsal was interrupted"]
