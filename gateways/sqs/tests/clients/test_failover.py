"""Runs unmodified clients against three nodes, loses some of their answers, and kills the leader midway."""

import contextlib
import json
import os
import signal
import subprocess
import sys
import threading
from pathlib import Path

import pytest
from balancer import Balancer
from phalanx_harness import NODES, OLD_LEVEL, ROOT, Cluster, Program, wait_until
from sdk import connect, endpoint_of, queue_arn

HERE = Path(__file__).resolve().parent
EXAMPLE = ROOT / "examples/sqs/orders.py"
#: Time after which a program or a task counts as stuck, seconds.
STUCK_S = 180
#: A visibility timeout that no run reaches: a message that a lost answer hides would be missing.
NEVER_S = 3600
#: An endless program processes so many orders before and after each kill.
STAGE_ORDERS = 10


@pytest.fixture(scope="module")
def nodes(phalanx):
    with Cluster(phalanx, gateway="sqs") as cluster:
        yield cluster


@pytest.fixture(scope="module")
def balancer(nodes):
    return Balancer(nodes.gateway_ports.values())


@pytest.fixture
def sqs(balancer):
    return connect(balancer.endpoint)


@contextlib.contextmanager
def running(command, endpoint):
    """A program, which is killed with its children in the end, or when it is stuck."""
    variables = os.environ | {"AWS_ENDPOINT_URL": endpoint}
    program = subprocess.Popen(command, env=variables, stdout=subprocess.PIPE, text=True, start_new_session=True)

    def kill():
        if program.returncode is None:
            os.killpg(program.pid, signal.SIGKILL)

    watchdog = threading.Timer(STUCK_S, kill)
    watchdog.start()
    try:
        yield program
    finally:
        watchdog.cancel()
        kill()
        program.wait()


def read_orders(program, orders, count):
    """Reads what a program has processed, until `orders` has so many different ones."""
    while len(set(orders)) < count:
        line = program.stdout.readline()
        assert line, f"{program.args} ended with status {program.wait()} after {len(orders)} orders"
        if line.startswith("processed "):
            _, customer, number = line.split()
            orders.append((customer, int(number)))


def create_queue(balancer, queue, visibility_s=NEVER_S):
    fifo = {"FifoQueue": "true"} if queue.endswith(".fifo") else {}
    connect(balancer.endpoint).create_queue(QueueName=queue, Attributes={"VisibilityTimeout": str(visibility_s)} | fifo)


def check_processed_once(nodes, queue, orders, count):
    assert len(orders) == nodes.ask("queue", "info", queue)["acked_total"] == count, orders


def check_stored_once_and_in_order(nodes, queue, orders, count):
    assert sorted({number for _, number in orders}) == list(range(count)), orders
    assert nodes.ask("queue", "info", queue)["sent_total"] == count, "a send was stored twice"
    assert not queue.endswith(".fifo") or sorted(orders, key=lambda order: order[0]) == sorted(orders), orders


def check_program(nodes, balancer, command, queue, count, visibility_s=NEVER_S):
    """No order is lost or stored twice. Without timeouts, none is processed twice or out of its FIFO order."""
    create_queue(balancer, queue, visibility_s)
    balancer.lost.clear()
    orders = []
    with running([*command, queue, str(count)], balancer.endpoint) as program:
        read_orders(program, orders, max(count // 8, 1))
        before = nodes.ask("queue", "info", queue)
        with nodes.killed(before["leader_node"]):
            read_orders(program, orders, count)
            if visibility_s == NEVER_S:
                assert program.wait() == 0
                check_processed_once(nodes, queue, orders, count)
    check_stored_once_and_in_order(nodes, queue, orders, count)
    assert b"SendMessage" in balancer.lost


@pytest.mark.parametrize("suffix", ["", ".fifo"], ids=["standard", "fifo"])
def test_boto3_processes_each_order_once(nodes, balancer, boto3_python, protocol, suffix):
    check_program(nodes, balancer, [boto3_python, EXAMPLE], f"boto3-{protocol}{suffix}", 40)


@pytest.mark.parametrize("suffix", ["", ".fifo"], ids=["standard", "fifo"])
def test_the_javascript_sdk_processes_each_order_once(nodes, balancer, javascript_example, suffix):
    check_program(nodes, balancer, ["node", javascript_example], f"javascript{suffix}", 40)


def test_the_aws_cli_processes_each_order_once(nodes, balancer):
    check_program(nodes, balancer, ["bash", HERE / "orders.sh"], "cli.fifo", 7)


def test_celery_runs_each_task_at_least_once(nodes, balancer):
    # Celery does not repeat a receive, so the messages of a lost answer come after their timeout.
    check_program(nodes, balancer, [sys.executable, HERE / "celery_orders.py"], "celery", 40, visibility_s=3)


def test_boto3_processes_each_order_once_from_an_old_level(phalanx):
    """The example could end before the level rises, so these programs go on until they are told to stop."""
    queues = ["orders", "orders.fifo"]

    def wait_for_progress():
        for program, count in [(program, len(program.events("processed"))) for program in programs]:
            program.wait_for("processed", count + STAGE_ORDERS)

    # With one shard, both queues have one leader.
    nodes = Cluster(phalanx, shards=1, gateway="sqs", first_level=OLD_LEVEL)
    with nodes, contextlib.ExitStack() as stack:
        balancer = Balancer(nodes.gateway_ports.values())
        programs = []
        for queue in queues:
            create_queue(balancer, queue)
            command = [sys.executable, "-u", HERE / "endless_orders.py", balancer.endpoint, queue]
            programs.append(stack.enter_context(Program(queue, command, nodes.directory)))
        for _ in nodes.each_level():
            balancer.lost.clear()
            wait_for_progress()
            nodes.kill(nodes.leader(queues[0]))
            wait_for_progress()
            assert b"SendMessage" in balancer.lost
        (nodes.directory / "stop").touch()
        for queue, program in zip(queues, programs):
            program.wait_for_success()
            orders, (count,) = program.events("processed"), program.numbers("sent")
            check_processed_once(nodes, queue, orders, count)
            check_stored_once_and_in_order(nodes, queue, orders, count)


def test_attributes_read_back_as_set_while_each_node_is_killed(nodes, sqs):
    """Terraform's rule: what was set reads back equal, at once, six times in a row, whichever node answers."""
    sqs.create_queue(QueueName="failed.fifo", Attributes={"FifoQueue": "true"})
    attributes = {
        "FifoQueue": "true",
        "ContentBasedDeduplication": "true",
        "DeduplicationScope": "messageGroup",
        "FifoThroughputLimit": "perMessageGroupId",
        "VisibilityTimeout": "0",
        "DelaySeconds": "900",
        "MaximumMessageSize": "2048",
        "MessageRetentionPeriod": "60",
        "ReceiveMessageWaitTimeSeconds": "20",
        "KmsDataKeyReusePeriodSeconds": "600",
        "Policy": '{ "Version": "2012-10-17", "Statement": [] }',
        "RedriveAllowPolicy": '{"redrivePermission":"denyAll"}',
        "RedrivePolicy": json.dumps({"deadLetterTargetArn": queue_arn("failed.fifo"), "maxReceiveCount": 4}),
    }
    url = sqs.create_queue(QueueName="declared.fifo", Attributes=attributes)["QueueUrl"]

    def read_back():
        for _ in range(6):
            read = sqs.get_queue_attributes(QueueUrl=url, AttributeNames=["All"])["Attributes"]
            assert {name: read.get(name, "") for name in attributes} == attributes, read

    read_back()
    changes = [{"KmsMasterKeyId": "alias/a"}, {"RedrivePolicy": "", "Policy": ""}, {"VisibilityTimeout": "43200"}]
    for node, change in zip(NODES, changes):
        with nodes.killed(node):
            sqs.set_queue_attributes(QueueUrl=url, Attributes=change)
            attributes.update(change)
            read_back()


def test_a_move_task_outlasts_its_node_and_moves_each_message_once(nodes, sqs):
    count = 100
    dead = sqs.create_queue(QueueName="dead")["QueueUrl"]
    policy = json.dumps({"deadLetterTargetArn": queue_arn("dead"), "maxReceiveCount": 1})
    sqs.create_queue(QueueName="alive", Attributes={"RedrivePolicy": policy})
    for _ in range(count // 10):
        sqs.send_message_batch(QueueUrl=dead, Entries=[{"Id": str(n), "MessageBody": "m"} for n in range(10)])
    node = nodes.leader("dead")
    connect(endpoint_of(nodes, node)).start_message_move_task(
        SourceArn=queue_arn("dead"), DestinationArn=queue_arn("alive"), MaxNumberOfMessagesPerSecond=25
    )
    assert nodes.metric(node, 'phalanx_sqs_calls_total{action="StartMessageMoveTask",code="OK"}') == 1

    def ended_task():
        (task,) = sqs.list_message_move_tasks(SourceArn=queue_arn("dead"))["Results"]
        return task["Status"] != "RUNNING" and nodes.ask("queue", "info", "dead")["leaving"] == 0 and task

    with nodes.killed(node):
        task = wait_until("the task has ended", ended_task, STUCK_S)
    assert task["Status"] == "COMPLETED", task
    assert [nodes.ask("queue", "info", queue)["ready"] for queue in ["dead", "alive"]] == [0, count]
