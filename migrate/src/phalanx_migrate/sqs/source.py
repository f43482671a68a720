"""Receives, deletes and releases the messages of an SQS queue."""

from __future__ import annotations

import time
from collections.abc import Sequence
from typing import Any

from ..queues.source import SAMPLE_BYTES, Backlog, Delivery
from .message import to_delivery

#: The most messages that SQS handles in one request.
CALL_MESSAGES_MAX = 10
#: Receiving may take this fraction of the visibility timeout. Sending and deleting need the rest.
RECEIVE_SHARE = 0.1
RECEIVE_S_MAX = 2
#: A rehearsal reads for at most this fraction of the visibility timeout, so that no message comes twice.
SAMPLE_SHARE = 0.5
#: Up to this visibility timeout, the rest of it is too short for a long poll of one second.
SHORT_VISIBILITY_S = 3
COUNTS = [f"ApproximateNumberOfMessages{state}" for state in ("", "NotVisible", "Delayed")]


class SqsQueue:
    def __init__(self, sqs: Any, url: str, visibility_s: int) -> None:
        self._sqs = sqs
        self._url = url
        self._visibility_s = visibility_s
        self.patience_s = visibility_s + 2.0
        self.removal_count_min = 1

    def backlog(self) -> Backlog:
        attributes = self._sqs.get_queue_attributes(QueueUrl=self._url, AttributeNames=["All"])["Attributes"]
        ready, in_flight, delayed = (int(attributes[name]) for name in COUNTS)
        return Backlog(ready, in_flight + delayed)

    def take(self, count_max: int, backlog: Backlog) -> list[Delivery]:
        deliveries: list[Delivery] = []
        deadline_s = time.monotonic() + min(self._visibility_s * RECEIVE_SHARE, RECEIVE_S_MAX)
        while len(deliveries) < count_max:
            # Only a long poll queries all servers of SQS.
            received = self._receive(count_max - len(deliveries), wait_s=0 if deliveries else 1)
            deliveries += received
            if not received or time.monotonic() > deadline_s:
                break
        return deliveries

    def sample(self, count_max: int) -> list[Delivery]:
        # By message id, because a standard queue may deliver a message twice.
        deliveries: dict[bytes, Delivery] = {}
        size = 0
        deadline_s = time.monotonic() + self._visibility_s * SAMPLE_SHARE
        while len(deliveries) < count_max and size < SAMPLE_BYTES and time.monotonic() < deadline_s:
            # A poll must end before the first messages reappear, or it would receive them a second time.
            wait_s = 1 if not deliveries or self._visibility_s > SHORT_VISIBILITY_S else 0
            received = self._receive(count_max - len(deliveries), wait_s)
            if not received:
                break
            deliveries.update((one.fingerprint, one) for one in received)
            size += sum(len(one.message.body) for one in received)
        receipts = [one.receipt for one in deliveries.values()]
        # A message that SQS fails to release reappears when its visibility timeout expires.
        for batch in _batches(receipts, VisibilityTimeout=0):
            self._sqs.change_message_visibility_batch(QueueUrl=self._url, Entries=batch)
        return list(deliveries.values())

    def remove(self, receipts: Sequence[str]) -> None:
        for batch in _batches(receipts):
            if failed := self._sqs.delete_message_batch(QueueUrl=self._url, Entries=batch).get("Failed"):
                raise OSError(
                    f"SQS did not delete a message: {failed[0].get('Message') or failed[0]['Code']}"
                )

    def release(self) -> None:
        """Does nothing: the messages reappear when their visibility timeout expires."""

    def _receive(self, count_max: int, wait_s: int) -> list[Delivery]:
        response = self._sqs.receive_message(
            QueueUrl=self._url,
            MaxNumberOfMessages=min(count_max, CALL_MESSAGES_MAX),
            VisibilityTimeout=self._visibility_s,
            WaitTimeSeconds=wait_s,
            MessageAttributeNames=["All"],
            AttributeNames=["All"],
        )
        return [to_delivery(message, self._url.endswith(".fifo")) for message in response.get("Messages", [])]


def _batches(receipts: Sequence[str], **fields: int) -> list[list[dict[str, object]]]:
    """The entries of batch requests for these receipt handles."""
    entries: list[dict[str, object]] = [
        {"Id": str(index), "ReceiptHandle": receipt, **fields} for index, receipt in enumerate(receipts)
    ]
    return [entries[start : start + CALL_MESSAGES_MAX] for start in range(0, len(entries), CALL_MESSAGES_MAX)]
