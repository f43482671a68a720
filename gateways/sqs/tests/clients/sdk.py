"""Clients of AWS that know no other address than the one they are given, and no real credentials."""

import os

import boto3
from botocore.config import Config


def isolate():
    """Keeps this process and its children away from the developer's own account."""
    for inherited in [name for name in os.environ if name.startswith("AWS_")]:
        del os.environ[inherited]
    os.environ.update(
        AWS_EC2_METADATA_DISABLED="true",
        AWS_CONFIG_FILE=os.devnull,
        AWS_SHARED_CREDENTIALS_FILE=os.devnull,
        AWS_ACCESS_KEY_ID="test",
        AWS_SECRET_ACCESS_KEY="test",
        AWS_REGION="us-east-1",
        AWS_DEFAULT_REGION="us-east-1",
        AWS_MAX_ATTEMPTS="10",
    )


def connect(endpoint, service="sqs", key=("test", "test"), **config):
    """A client of boto3."""
    return boto3.client(
        service, endpoint_url=endpoint, aws_access_key_id=key[0], aws_secret_access_key=key[1], config=Config(**config)
    )


def queue_arn(name):
    return f"arn:aws:sqs:us-east-1:000000000000:{name}"


def endpoint_of(nodes, node):
    return f"http://{nodes.gateway_addresses[node]}"


# At import, so that no script can forget it.
isolate()
