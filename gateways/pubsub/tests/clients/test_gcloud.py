"""Uses topics, subscriptions and snapshots with Google's command line."""

import json
import os
import shlex
import subprocess

import pytest
from phalanx_harness import TIMEOUT_S, Cluster
from sdk import isolate, subscription_path

pytestmark = pytest.mark.slow


@pytest.fixture
def nodes(phalanx):
    with Cluster(phalanx, nodes=(1,), gateway="pubsub") as cluster:
        yield cluster


@pytest.fixture
def gcloud(cloud_sdk, nodes, tmp_path):
    """Runs `gcloud pubsub` with these words, and returns its result."""
    isolate()
    gateway = nodes.gateway_addresses[1]
    variables = os.environ | {
        "CLOUDSDK_PYTHON": str(cloud_sdk / "bin/python"),
        "CLOUDSDK_CONFIG": str(tmp_path),
        "CLOUDSDK_API_ENDPOINT_OVERRIDES_PUBSUB": f"http://{gateway}/",
        "CLOUDSDK_AUTH_ACCESS_TOKEN": "any",
        "CLOUDSDK_CORE_PROJECT": "default",
        "CLOUDSDK_CORE_CHECK_GCE_METADATA": "false",
        # gcloud looks for a metadata server in spite of that. These keep it on this machine.
        "GCE_METADATA_ROOT": gateway,
        "GCE_METADATA_HOST": gateway,
        "GCE_METADATA_IP": gateway,
        "CLOUDSDK_CORE_DISABLE_USAGE_REPORTING": "true",
        "CLOUDSDK_COMPONENT_MANAGER_DISABLE_UPDATE_CHECK": "true",
    }

    def run(words):
        command = [cloud_sdk / "bin/gcloud", "pubsub", *shlex.split(words), "--format=json", "--quiet"]
        return json.loads(subprocess.check_output(command, env=variables, timeout=TIMEOUT_S))

    return run


def test_gcloud_manages_and_uses_topics_subscriptions_and_snapshots(gcloud, nodes):
    def pulled():
        received = gcloud("subscriptions pull billing --auto-ack --limit=10")
        return [each["message"]["messageId"] for each in received]

    gcloud("topics create orders failed --labels=team=a")
    gcloud("topics update orders --update-labels=team=b --message-retention-duration=1h")
    assert [topic["labels"]["team"] for topic in gcloud("topics list --page-size=1")] == ["a", "b"]
    policy = gcloud("topics add-iam-policy-binding orders --member=allUsers --role=roles/pubsub.publisher")
    assert policy["bindings"][0]["members"] == ["allUsers"]

    gcloud("subscriptions create billing --topic=orders --dead-letter-topic=failed --min-retry-delay=1s")
    gcloud("subscriptions update billing --clear-dead-letter-policy --expiration-period=never")
    billing = gcloud("subscriptions describe billing")
    assert "deadLetterPolicy" not in billing
    assert billing["expirationPolicy"] == {}
    assert gcloud("topics list-subscriptions orders") == [subscription_path("billing")]

    gcloud("snapshots create before --subscription=billing")
    ids = gcloud("topics publish orders --message=anvils --attribute=region=eu")["messageIds"]
    assert pulled() == ids
    for target in ["--snapshot=before", "--time=2020-01-01T00:00:00Z"]:
        gcloud(f"subscriptions seek billing {target}")
        assert pulled() == ids

    gcloud("topics detach-subscription billing")
    gcloud("snapshots delete before")
    gcloud("subscriptions delete billing")
    gcloud("topics delete orders failed")
    assert nodes.ask("topic", "list") == []
