"""Tries every action with every kind of caller, through the gateway and through gRPC: access.py PHALANX

Both must allow the same. The list of actions is that of boto3, so none can be left out. Prints the matrix.
"""

import json
import sys
import time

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


def check_user(nodes, sqs, user, calls):
    """Returns the actions that the user may take."""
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
    return [action for action, (_, command) in calls.items() if by_grpc[command] == "OK"]


def check_worker(owner, topics, worker):
    """`receive` alone is enough to get raw messages of a topic, and to delete them after their timeout."""
    url = owner.create_queue(QueueName="receive-slow", Attributes={"VisibilityTimeout": "0"})["QueueUrl"]
    topic, raw = topics.create_topic(Name="news")["TopicArn"], {"RawMessageDelivery": "true"}
    topics.subscribe(TopicArn=topic, Protocol="sqs", Endpoint=queue_arn("receive-slow"), Attributes=raw)
    topics.publish(TopicArn=topic, Message="raw")
    (message,) = worker.receive_message(QueueUrl=url, WaitTimeSeconds=20)["Messages"]
    assert message["Body"] == "raw", message
    time.sleep(0.1)
    worker.delete_message(QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])
    assert "Messages" not in worker.receive_message(QueueUrl=url)


def check_move_task(owner, no_send):
    """A task moves in the name of its caller, who must be allowed to send to the destination."""
    source = {"SourceArn": queue_arn("no-send-idle")}

    def ended_task():
        (task,) = owner.list_message_move_tasks(**source)["Results"]
        return task["Status"] != "RUNNING" and task

    wait_until("the first task has ended", ended_task)
    owner.send_message(QueueUrl="no-send-idle", MessageBody="stays")
    no_send.start_message_move_task(**source, DestinationArn=queue_arn("no-send-to-idle"))
    assert wait_until("the task has ended", ended_task)["FailureReason"] == "AccessDenied"
    assert owner.receive_message(QueueUrl="no-send-idle")["Messages"][0]["Body"] == "stays"


def check(nodes):
    # One node serves all, so that each caller finds the caches as the owner has filled them.
    endpoint = endpoint_of(nodes, 1)
    unlimited = {user: [("allow", EVERYTHING, "*")] for user in ["owner", "revoked"]}
    keys = {user: create_user(nodes, user, rules) for user, rules in (USERS | unlimited).items()}
    nodes.ask("access", "revoke-keys", "user:revoked")
    keys["forged"] = (keys["owner"][0], "wrong")
    clients = {user: connect(endpoint, key=key) for user, key in keys.items()}
    clients["unsigned"] = connect(endpoint, signature_version=UNSIGNED)
    allowed = {user: check_user(nodes, clients[user], user, prepare(clients["owner"], user)) for user in USERS}
    calls = prepare(clients["owner"], "stranger")
    assert (allowed["everything"], allowed["elsewhere"]) == (list(calls), ["ListQueues"]), allowed
    for action, (parameters, _) in calls.items():
        assert {user: outcome(clients[user], action, parameters) for user in STRANGERS} == STRANGERS, action
        print(f"{action:30}", *(user if action in allowed[user] else "-".ljust(len(user)) for user in USERS))
    check_worker(clients["owner"], connect(endpoint, "sns", keys["owner"]), clients["receive"])
    check_move_task(clients["owner"], clients["no-send"])
    print(f"access: {len(calls)} actions of {len(USERS)} users as through gRPC, none of {len(STRANGERS)} strangers")


with SecuredCluster(sys.argv[1], gateway="sqs") as cluster:
    check(cluster)
