"""Tries every action with every kind of caller, through the gateway and through gRPC.

Both must allow the same. The list of actions is that of boto3, so none can be left out.
"""

import json
import time

import pytest
from botocore import UNSIGNED, xform_name
from botocore.exceptions import ClientError
from phalanx_harness import PASSWORD, Login, SecuredCluster, wait_until
from sdk import connect, endpoint_of, queue_arn

EVERYTHING = "send,receive,browse,manage"
#: Rules of each user. `{}` stands for the names of the queues that it tries.
USERS = {
    **{right: [("allow", right, "{}")] for right in ["observe", "browse", "send", "receive", "manage"]},
    "everything": [("allow", EVERYTHING, "{}")],
    "no-send": [("allow", EVERYTHING, "{}"), ("deny", "send", "{}")],
    "elsewhere": [("allow", EVERYTHING, "other")],
}
#: Callers who do not prove who they are, and the error that they get.
STRANGERS = {
    "unsigned": "MissingAuthenticationToken",
    "forged": "SignatureDoesNotMatch",
    "revoked": "InvalidClientTokenId",
}


@pytest.fixture(scope="module")
def nodes(phalanx):
    with SecuredCluster(phalanx, gateway="sqs") as cluster:
        yield cluster


@pytest.fixture(scope="module")
def endpoint(nodes):
    """One node serves all, so that each caller finds the caches as the owner has filled them."""
    return endpoint_of(nodes, 1)


@pytest.fixture(scope="module")
def owner_key(nodes):
    return nodes.create_user("owner")


@pytest.fixture(scope="module")
def owner(endpoint, owner_key):
    return connect(endpoint, key=owner_key)


def create_user(nodes, user, rules):
    """Returns its access key."""
    return nodes.create_user(user, [(verb, actions, names.format(f"{user}-*")) for verb, actions, names in rules])


def prepare(sqs, user):
    """Creates what a user tries. Returns the parameters of each action, and the command that does the same."""
    for name in ["queue", "grpc", "idle", "busy"]:
        sqs.create_queue(QueueName=f"{user}-{name}")
    for name in ["idle", "busy"]:
        policy = json.dumps({"deadLetterTargetArn": queue_arn(f"{user}-{name}"), "maxReceiveCount": 1})
        sqs.create_queue(QueueName=f"{user}-to-{name}", Attributes={"RedrivePolicy": policy})
    queue, grpc, new = {"QueueUrl": f"{user}-queue"}, f"{user}-grpc", f"{user}-new"
    batch = [{"Id": str(number), "MessageBody": "m"} for number in range(10)]
    for url in [queue["QueueUrl"]] + [f"{user}-busy"] * 10:
        sqs.send_message_batch(QueueUrl=url, Entries=batch)
    move = {"DestinationArn": queue_arn(f"{user}-to-busy"), "MaxNumberOfMessagesPerSecond": 1}
    task = sqs.start_message_move_task(SourceArn=queue_arn(f"{user}-busy"), **move)["TaskHandle"]
    handle = {"ReceiptHandle": sqs.receive_message(**queue)["Messages"][0]["ReceiptHandle"]}
    hide, idle = handle | {"VisibilityTimeout": 600}, {"SourceArn": queue_arn(f"{user}-idle")}
    sqs.add_permission(**queue, Label="old", AWSAccountIds=["000000000000"], Actions=["*"])
    info, update = f"queue info {grpc}", f"queue update {grpc} --lease 9s"
    send, receive = f"send {grpc} m", f"receive {grpc} --wait 0"
    return {
        "CancelMessageMoveTask": ({"TaskHandle": task}, update),
        "StartMessageMoveTask": (idle | move, f"queue move {grpc} --to {user}-to-idle"),
        "ListMessageMoveTasks": (idle, info),
        "ListQueues": ({}, "queue list"),
        "GetQueueUrl": ({"QueueName": queue["QueueUrl"]}, info),
        "GetQueueAttributes": (queue, info),
        "ListQueueTags": (queue, info),
        "ListDeadLetterSourceQueues": (queue, info),
        "SendMessage": (queue | {"MessageBody": "m"}, send),
        "SendMessageBatch": (queue | {"Entries": batch}, send),
        "ReceiveMessage": (queue, receive),
        "ChangeMessageVisibility": (queue | hide, receive),
        "ChangeMessageVisibilityBatch": (queue | {"Entries": [hide | {"Id": "a"}]}, receive),
        "DeleteMessage": (queue | handle, receive),
        "DeleteMessageBatch": (queue | {"Entries": [handle | {"Id": "a"}]}, receive),
        "SetQueueAttributes": (queue | {"Attributes": {"DelaySeconds": "1"}}, update),
        "TagQueue": (queue | {"Tags": {"a": "b"}}, update),
        "UntagQueue": (queue | {"TagKeys": ["a"]}, update),
        "AddPermission": (queue | {"Label": "new", "AWSAccountIds": ["000000000000"], "Actions": ["*"]}, update),
        "RemovePermission": (queue | {"Label": "old"}, update),
        "CreateQueue": ({"QueueName": new}, f"queue create {new}-grpc"),
        "PurgeQueue": (queue, f"queue purge {grpc} --yes"),
        "DeleteQueue": (queue, f"queue delete {grpc} --yes"),
    }


def outcome(sqs, action, parameters):
    try:
        assert not getattr(sqs, xform_name(action))(**parameters).get("Failed")
        return "OK"
    except ClientError as error:
        return error.response["Error"]["Code"]


@pytest.mark.parametrize("user", USERS)
def test_a_user_may_do_the_same_as_through_grpc(nodes, endpoint, owner, user):
    sqs = connect(endpoint, key=create_user(nodes, user, USERS[user]))
    calls = prepare(owner, user)
    assert set(calls) == set(sqs.meta.service_model.operation_names)
    by_grpc = {}
    for action, (parameters, command) in calls.items():
        if command not in by_grpc:
            ran = nodes.run(*command.split(), login=Login(user, PASSWORD))
            assert ran.returncode == 0 or "may not" in ran.stderr, f"{command}: {ran.stderr}"
            by_grpc[command] = "OK" if ran.returncode == 0 else "AccessDenied"
        got = outcome(sqs, action, parameters)
        assert got == by_grpc[command], f"{user}: {action}: {got}, but `{command}`: {by_grpc[command]}"
    listed = [url.rsplit("/", 1)[1] for url in sqs.list_queues().get("QueueUrls", [])]
    assert listed == [queue["name"] for queue in nodes.ask("queue", "list", login=Login(user, PASSWORD))], listed
    # Both ways could also be wrong alike.
    allowed = [action for action, (_, command) in calls.items() if by_grpc[command] == "OK"]
    if user == "everything":
        assert allowed == list(calls)
    if user == "elsewhere":
        assert allowed == ["ListQueues"]


def test_a_missing_wrong_or_revoked_key_allows_nothing(nodes, endpoint, owner, owner_key):
    revoked = nodes.create_user("revoked")
    nodes.ask("access", "revoke-keys", "user:revoked")
    clients = {
        "unsigned": connect(endpoint, signature_version=UNSIGNED),
        "forged": connect(endpoint, key=(owner_key.name, "wrong")),
        "revoked": connect(endpoint, key=revoked),
    }
    for action, (parameters, _) in prepare(owner, "stranger").items():
        errors = {stranger: outcome(sqs, action, parameters) for stranger, sqs in clients.items()}
        assert errors == STRANGERS, action


def test_receive_alone_allows_raw_messages_and_a_late_delete(nodes, endpoint, owner, owner_key):
    worker = connect(endpoint, key=create_user(nodes, "worker", USERS["receive"]))
    topics = connect(endpoint, "sns", owner_key)
    url = owner.create_queue(QueueName="worker-slow", Attributes={"VisibilityTimeout": "0"})["QueueUrl"]
    topic, raw = topics.create_topic(Name="news")["TopicArn"], {"RawMessageDelivery": "true"}
    topics.subscribe(TopicArn=topic, Protocol="sqs", Endpoint=queue_arn("worker-slow"), Attributes=raw)
    topics.publish(TopicArn=topic, Message="raw")
    (message,) = worker.receive_message(QueueUrl=url, WaitTimeSeconds=20)["Messages"]
    assert message["Body"] == "raw", message
    time.sleep(0.1)
    worker.delete_message(QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])
    assert "Messages" not in worker.receive_message(QueueUrl=url)


def test_a_move_task_needs_its_callers_right_to_send(nodes, endpoint, owner):
    mover = connect(endpoint, key=create_user(nodes, "mover", USERS["no-send"]))
    source = {"SourceArn": queue_arn("mover-dead")}
    policy = json.dumps({"deadLetterTargetArn": source["SourceArn"], "maxReceiveCount": 1})
    owner.create_queue(QueueName="mover-dead")
    owner.create_queue(QueueName="mover-alive", Attributes={"RedrivePolicy": policy})

    def ended_task():
        (task,) = owner.list_message_move_tasks(**source)["Results"]
        return task["Status"] != "RUNNING" and task

    owner.send_message(QueueUrl="mover-dead", MessageBody="stays")
    mover.start_message_move_task(**source, DestinationArn=queue_arn("mover-alive"))
    assert wait_until("the task has ended", ended_task)["FailureReason"] == "AccessDenied"
    assert owner.receive_message(QueueUrl="mover-dead")["Messages"][0]["Body"] == "stays"


@pytest.mark.parametrize("user", ["named", "back"])
def test_a_move_task_outlasts_its_caller_and_follows_no_forged_origin(nodes, endpoint, owner, user):
    mover = connect(endpoint, key=create_user(nodes, user, [("allow", "send,manage", "{}")]))
    dead = f"{user}-dead"
    alive = f"{user}-alive"
    closed = f"closed-to-{user}"
    source = {"SourceArn": queue_arn(dead)}
    policy = json.dumps({"deadLetterTargetArn": source["SourceArn"], "maxReceiveCount": 1})
    owner.create_queue(QueueName=dead)
    for queue in [alive, closed]:
        owner.create_queue(QueueName=queue, Attributes={"RedrivePolicy": policy})
    for origin in [alive] * 8 + [closed]:
        nodes.ask("send", dead, "m", "--header", f"phalanx-dead-letter-queue={origin}")

    def ended_task():
        (task,) = owner.list_message_move_tasks(**source)["Results"]
        return task["Status"] != "RUNNING" and task

    target = {"DestinationArn": queue_arn(alive)} if user == "named" else {}
    mover.start_message_move_task(**source, **target, MaxNumberOfMessagesPerSecond=1)
    nodes.ask("access", "delete", f"user:{user}")
    task = wait_until("the task has ended", ended_task)
    expected = (9, None) if target else (8, "AccessDenied")
    assert (task["ApproximateNumberOfMessagesMoved"], task.get("FailureReason")) == expected
    assert "Messages" not in owner.receive_message(QueueUrl=closed)


def test_a_revocation_names_the_subscription_that_still_feeds_its_author(nodes, endpoint, owner, owner_key):
    topic = connect(endpoint, "sns", owner_key).create_topic(Name="payroll")["TopicArn"]
    owner.create_queue(QueueName="copies")
    reader = connect(endpoint, "sns", nodes.create_user("leaver"))
    reader.subscribe(TopicArn=topic, Protocol="sqs", Endpoint=queue_arn("copies"))
    warning = "payroll/copies in default goes on delivering, although user:leaver"
    assert warning not in nodes.run("access", "list").stderr
    assert warning in nodes.run("access", "deny", "user:leaver", "all", "payroll*").stderr
    assert warning not in nodes.run("access", "delete", "user:leaver").stderr
