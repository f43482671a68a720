"""The workload `sqs`: a FIFO queue with boto3. Each call goes to any node, as behind a load balancer."""

from __future__ import annotations

import base64
import struct
from random import Random
from typing import Any

import boto3
from botocore.config import Config
from botocore.exceptions import ClientError, ConnectionError, HTTPClientError, IncompleteReadError
from driver import Driver
from recording import Operation, body_of, value_in

ERRORS = (ClientError, ConnectionError, HTTPClientError, IncompleteReadError)
QUEUE = "sqs.fifo"
GROUPS = 8
BATCH_MESSAGES_MAX = 4
VISIBILITY_S = 4
#: For so long after a receive began its messages are certainly hidden, though the cluster's time may run fast.
HELD_NS = 3_500_000_000
#: Shorter than the longest faults, so that some calls are given up and arrive later, seconds.
TIMEOUT_S = 2
SEND_ATTEMPTS_MAX = 3
#: Shares of confirmed sends that are repeated, and of deliveries that are given back or left to time out.
REPEATS, RETURNS, DROPS = 0.1, 0.05, 0.01


def token_in(handle: str) -> int:
    """The fencing token, by which the checkers of leases and groups order deliveries."""
    version, token = struct.unpack(">B24xQ12x", base64.urlsafe_b64decode(handle))
    if version != 1:
        raise ValueError(f"receipt handles have a new form: {handle}")
    return int(token)


class Workload:
    def __init__(self, driver: Driver) -> None:
        self.driver = driver
        session = boto3.Session(aws_access_key_id="test", aws_secret_access_key="test", region_name="us-east-1")
        config = Config(
            connect_timeout=TIMEOUT_S,
            read_timeout=TIMEOUT_S,
            retries={"mode": "standard", "total_max_attempts": 2},
            defaults_mode="standard",
            proxies={},
        )
        self.nodes = [session.client("sqs", endpoint_url=f"http://{node}", config=config) for node in driver.addresses]
        attributes = {"FifoQueue": "true", "VisibilityTimeout": str(VISIBILITY_S)}
        self.url = driver.insist(lambda: self.nodes[0].create_queue(QueueName=QUEUE, Attributes=attributes))["QueueUrl"]
        self.seen: set[int] = set()
        driver.declare(QUEUE, "groups")

    def send(self, dice: Random) -> None:
        groups = {self.driver.number(): dice.randrange(GROUPS) for _ in range(dice.randint(1, BATCH_MESSAGES_MAX))}
        for _ in range(SEND_ATTEMPTS_MAX):
            if self.send_batch(dice.choice(self.nodes), groups) and dice.random() > REPEATS:
                break
        self.driver.rest(len(groups))
        self.driver.wait_for_room(QUEUE)

    def send_batch(self, node: Any, groups: dict[int, int]) -> bool:
        """Takes the group of each message. Returns whether all are confirmed."""
        sends, entries = {}, []
        for value, group in groups.items():
            name, body = str(value), body_of(value).decode()
            sends[name] = Operation("enqueue", queue=QUEUE, value=value, group=group, request=value)
            entries.append(dict(Id=name, MessageBody=body, MessageGroupId=str(group), MessageDeduplicationId=name))
        try:
            answer = node.send_message_batch(QueueUrl=self.url, Entries=entries)
            for entry in answer.get("Successful", []):
                sends.pop(entry["Id"]).end("ok", sequence=int(entry["SequenceNumber"]))
            why = repr(answer.get("Failed"))
        except ERRORS as error:
            why = repr(error)
        for send in sends.values():
            send.end("info", error=why)
        return not sends

    def consume(self, dice: Random) -> None:
        asked_ns = self.driver.now_ns()
        given_up = set()
        for message in self.receive(dice, asked_ns):
            group, chance = message["Attributes"]["MessageGroupId"], dice.random()
            # A worker that cares for order does not go on in a group past a message that it has not deleted.
            if group in given_up or (chance < DROPS and self.driver.is_producing):
                given_up.add(group)
            elif chance < DROPS + RETURNS:
                given_up.add(group)
                self.give_back(dice.choice(self.nodes), message, asked_ns)
            else:
                self.delete(dice.choice(self.nodes), message, asked_ns)

    def is_held(self, asked_ns: int) -> bool:
        return self.driver.now_ns() < asked_ns + HELD_NS

    def receive(self, dice: Random, asked_ns: int) -> list[Any]:
        batch, most = self.driver.number(), dice.randint(1, BATCH_MESSAGES_MAX)
        receives = [
            Operation("dequeue", queue=QUEUE, holder=batch, batch=batch, asked_ns=asked_ns) for _ in range(most)
        ]
        try:
            answer = dice.choice(self.nodes).receive_message(
                QueueUrl=self.url, MaxNumberOfMessages=most, WaitTimeSeconds=1, MessageSystemAttributeNames=["All"]
            )
        except ERRORS as error:
            for receive in receives:
                receive.end("info", error=repr(error))
            raise
        messages: list[Any] = answer.get("Messages", [])
        for message in messages:
            value, attributes = value_in(message["Body"].encode()), message["Attributes"]
            # The count does not rise for a message that returned with its group. And after a late answer,
            # others may have recorded later deliveries.
            again = value in self.seen
            self.seen.add(value)
            receives.pop(0).end(
                "ok",
                value=value,
                sequence=int(attributes["SequenceNumber"]),
                group=int(attributes["MessageGroupId"]),
                attempt=int(attributes["ApproximateReceiveCount"]),
                token=token_in(message["ReceiptHandle"]),
                left_ms=VISIBILITY_S * 1000,
                redelivered=again or not self.is_held(asked_ns),
            )
        for receive in receives:
            receive.end("ok")
        return messages

    def delete(self, node: Any, message: Any, asked_ns: int) -> None:
        handle = message["ReceiptHandle"]
        ack = Operation("ack", queue=QUEUE, value=value_in(message["Body"].encode()))
        try:
            node.delete_message(QueueUrl=self.url, ReceiptHandle=handle)
        except ERRORS as error:
            ack.end("info", error=repr(error))
            raise
        # Deleting twice succeeds. So a late success says that the message is gone, but not under which token.
        ack.end("ok", token=token_in(handle) if self.is_held(asked_ns) else None)

    def give_back(self, node: Any, message: Any, asked_ns: int) -> None:
        handle = message["ReceiptHandle"]
        nack = Operation("nack", queue=QUEUE, value=value_in(message["Body"].encode()), token=token_in(handle))
        node.change_message_visibility(QueueUrl=self.url, ReceiptHandle=handle, VisibilityTimeout=0)
        # It also succeeds if the message has returned by itself.
        nack.end("ok" if self.is_held(asked_ns) else "info")


def main() -> None:
    driver = Driver(ERRORS)
    workload = Workload(driver)
    driver.work([workload.send] * 3, [workload.consume] * 5)
    driver.drain()


if __name__ == "__main__":
    main()
