"""Converts an SQS message to the form that the gateway stores (gateways/sqs/src/message).

Sent through the gateway, a message for a standard queue could not be retried safely, and one for a FIFO queue
would wait for the queue's delay again.
"""

from __future__ import annotations

import json
from typing import Any

import phalanx

from ..queues.source import Delivery, Identity
from ..queues.target import stored_name


def to_delivery(received: dict[str, Any], is_fifo: bool) -> Delivery:
    headers = {}
    types = {}
    for name, attribute in received.get("MessageAttributes", {}).items():
        headers[stored_name(name)] = attribute.get("BinaryValue") or attribute["StringValue"].encode()
        if attribute["DataType"] != "String":
            types[name] = attribute["DataType"]
    system = received.get("Attributes", {})
    group = system.get("MessageGroupId", "")
    private = {
        "sqs-types": json.dumps(types, separators=(",", ":")) if types else "",
        "sqs-trace": system.get("AWSTraceHeader"),
        "sqs-tenant": "" if is_fifo else group,
        # Not used to deduplicate: messages sent hours apart may share the id, and arrive here together.
        "sqs-deduplication-id": system.get("MessageDeduplicationId"),
    }
    headers.update({name: value.encode() for name, value in private.items() if value})
    message = phalanx.Message(received["Body"].encode(), headers, group=group if is_fifo else "", delay=0)
    # Without the queue: a message that a kill has sent to the dead-letter queue is recognised there.
    fingerprint = received["MessageId"].encode()
    return Delivery(received["ReceiptHandle"], message, fingerprint, Identity.UNIQUE, is_redelivered=True)
