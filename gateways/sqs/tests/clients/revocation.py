"""Long polls of boto3 last no longer than their keys and rights: `revocation.py BINARY`."""

from __future__ import annotations

import sys
import time
from concurrent.futures import ThreadPoolExecutor

from botocore.exceptions import ClientError
from phalanx_harness import Login, SecuredCluster, wait_until
from sdk import connect, endpoint_of


def poll(nodes: SecuredCluster, node: int, key: Login, queue: str) -> str:
    """The body that one long poll gets, or the code of its error."""
    sqs = connect(endpoint_of(nodes, node), key=key, retries={"total_max_attempts": 1})
    try:
        return sqs.receive_message(QueueUrl=queue, WaitTimeSeconds=20).get("Messages", [{"Body": ""}])[0]["Body"]
    except ClientError as error:
        return error.response["Error"]["Code"]


def check_changes(nodes: SecuredCluster) -> None:
    cases = [
        ("ann", ["revoke-keys", "user:ann"], {"InvalidClientTokenId"}),
        ("bob", ["deny", "user:bob", "receive", "*"], {"AccessDenied"}),
        # The queue's leader may learn of the deletion before the gateway does.
        ("eve", ["delete", "user:eve"], {"InvalidClientTokenId", "AccessDenied"}),
        ("joe", ["password", "user:joe"], {"late"}),
    ]
    for user, change, expected in cases:
        key = nodes.create_user(user)
        connect(endpoint_of(nodes, 1), key=key).create_queue(QueueName=user)
        with ThreadPoolExecutor() as threads:
            polls = [threads.submit(poll, nodes, node, key, user) for node in nodes.gateway_ports]
            wait_until("all polls wait", lambda: nodes.metric_sum("phalanx_sqs_long_polls") == len(polls))
            began = time.monotonic()
            nodes.ask("access", *change, stdin="another password")
            nodes.ask("send", user, "--lines", stdin="late\n" * len(polls))
            outcomes = {one.result() for one in polls}
        assert outcomes <= expected, (change, outcomes)
        print(f"ok: after `access {change[0]}`, polls at all nodes got {outcomes} in {time.monotonic() - began:.1f} s")


def check_audit(nodes: SecuredCluster) -> None:
    forged, unknown = Login(nodes.create_user("kim").name, "guess"), Login("unknown", "guess")
    for key, code in [(forged, "SignatureDoesNotMatch"), (unknown, "InvalidClientTokenId")]:
        assert poll(nodes, 1, key, "ann") == code
        assert nodes.has_failed_login(f"key:{key.name}"), key.name
    print("ok: a wrong signature and an unknown key are in the audit log, with their addresses")


if __name__ == "__main__":
    with SecuredCluster(sys.argv[1], shards=1, gateway="sqs", audit_file=True) as running:
        check_changes(running)
        check_audit(running)
