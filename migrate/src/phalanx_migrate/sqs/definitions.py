"""Reads, compares and applies the attributes and tags of SQS queues."""

from __future__ import annotations

import json
from dataclasses import dataclass
from typing import Any

#: These attributes refer to other queues, so they are set after all queues exist.
REDRIVE = ("RedrivePolicy", "RedriveAllowPolicy")
SETTABLE = (
    *"VisibilityTimeout DelaySeconds MessageRetentionPeriod MaximumMessageSize Policy".split(),
    *"ReceiveMessageWaitTimeSeconds KmsMasterKeyId KmsDataKeyReusePeriodSeconds SqsManagedSseEnabled".split(),
    *"FifoQueue ContentBasedDeduplication DeduplicationScope FifoThroughputLimit".split(),
    *REDRIVE,
)
LIST_COUNT_MAX = 1000


@dataclass(frozen=True)
class Definition:
    url: str
    arn: str
    attributes: dict[str, str]
    tags: dict[str, str]

    @property
    def redrive(self) -> dict[str, Any]:
        return dict(json.loads(self.attributes.get("RedrivePolicy", "{}")))

    def attributes_at(self, arn: str) -> dict[str, str]:
        """The attributes, with the region and account of `arn` wherever redrive names a queue."""
        old, new = (text.rpartition(":")[0] + ":" for text in (self.arn, arn))
        return {
            key: text.replace(old, new) if key in REDRIVE else text for key, text in self.attributes.items()
        }

    def differences(self, copy: Definition) -> list[str]:
        wanted = self.attributes_at(copy.arn)
        names = [
            key for key, text in wanted.items() if _meaning(text) != _meaning(copy.attributes.get(key, ""))
        ]
        return names + [f"tag {key}" for key, text in self.tags.items() if copy.tags.get(key) != text]


def list_urls(sqs: Any) -> dict[str, str]:
    pages = sqs.get_paginator("list_queues").paginate(PaginationConfig={"PageSize": LIST_COUNT_MAX})
    return {url.rpartition("/")[2]: url for page in pages for url in page.get("QueueUrls", [])}


def read(sqs: Any, url: str) -> Definition:
    found = sqs.get_queue_attributes(QueueUrl=url, AttributeNames=["All"])["Attributes"]
    attributes = {key: found[key] for key in SETTABLE if found.get(key)}
    return Definition(url, found["QueueArn"], attributes, sqs.list_queue_tags(QueueUrl=url).get("Tags", {}))


def create(sqs: Any, name: str, original: Definition) -> str:
    attributes = {key: text for key, text in original.attributes.items() if key not in REDRIVE}
    return str(sqs.create_queue(QueueName=name, Attributes=attributes)["QueueUrl"])


def update(sqs: Any, url: str, original: Definition) -> None:
    copy = read(sqs, url)
    different = original.differences(copy)
    if original.tags:
        sqs.tag_queue(QueueUrl=url, Tags=original.tags)
    if changes := {key: text for key, text in original.attributes_at(copy.arn).items() if key in different}:
        sqs.set_queue_attributes(QueueUrl=url, Attributes=changes)


def _meaning(text: str) -> object:
    """Policies differ in spacing and order, and have numbers with or without quotes."""
    return json.loads(text, parse_int=str) if text.startswith("{") else text
