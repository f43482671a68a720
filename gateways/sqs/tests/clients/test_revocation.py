"""Long polls of boto3 last no longer than their keys and rights."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor

import pytest
from botocore.exceptions import ClientError
from phalanx_harness import Login, SecuredCluster, wait_until
from sdk import connect, endpoint_of


@pytest.fixture(scope="module")
def nodes(phalanx):
    with SecuredCluster(phalanx, shards=1, gateway="sqs", audit_file=True) as cluster:
        yield cluster


def poll(nodes: SecuredCluster, node: int, key: Login, queue: str) -> str:
    """The body that one long poll gets, or the code of its error."""
    sqs = connect(endpoint_of(nodes, node), key=key, retries={"total_max_attempts": 1})
    try:
        return sqs.receive_message(QueueUrl=queue, WaitTimeSeconds=20).get("Messages", [{"Body": ""}])[0]["Body"]
    except ClientError as error:
        return error.response["Error"]["Code"]


def outcomes_after(nodes: SecuredCluster, user: str, *change: str) -> set[str]:
    """What a new user's polls at all nodes get, if `phalanx access` changes it before messages come."""
    key = nodes.create_user(user)
    connect(endpoint_of(nodes, 1), key=key).create_queue(QueueName=user)
    with ThreadPoolExecutor() as threads:
        polls = [threads.submit(poll, nodes, node, key, user) for node in nodes.gateway_ports]
        wait_until("all polls wait", lambda: nodes.metric_sum("phalanx_sqs_long_polls") == len(polls))
        nodes.ask("access", *change, stdin="another password")
        nodes.ask("send", user, "--lines", stdin="late\n" * len(polls))
        return {one.result() for one in polls}


def test_a_long_poll_ends_with_its_key(nodes):
    assert outcomes_after(nodes, "ann", "revoke-keys", "user:ann") == {"InvalidClientTokenId"}


def test_a_long_poll_ends_with_the_right_to_receive(nodes):
    assert outcomes_after(nodes, "bob", "deny", "user:bob", "receive", "*") == {"AccessDenied"}


def test_a_long_poll_ends_with_its_user(nodes):
    # The queue's leader may learn of the deletion before the gateway does.
    assert outcomes_after(nodes, "eve", "delete", "user:eve") <= {"InvalidClientTokenId", "AccessDenied"}


def test_a_long_poll_outlasts_a_new_password(nodes):
    assert outcomes_after(nodes, "joe", "password", "user:joe") == {"late"}


def test_a_wrong_signature_is_audited_with_its_address(nodes):
    forged = Login(nodes.create_user("kim").name, "guess")
    assert poll(nodes, 1, forged, "ann") == "SignatureDoesNotMatch"
    assert nodes.has_failed_login(f"key:{forged.name}")


def test_an_unknown_key_is_audited_with_its_address(nodes):
    assert poll(nodes, 1, Login("unknown", "guess"), "ann") == "InvalidClientTokenId"
    assert nodes.has_failed_login("key:unknown")
