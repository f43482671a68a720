"""SQS and SNS, through boto3."""

from __future__ import annotations

import json
import uuid
from typing import Any

import boto3
from adapter import CALL_S, POLL_S, Adapter, Fields, Queues, Received, Receiver, Settings, Topics, shared
from botocore.config import Config
from botocore.exceptions import ClientError
from node import Node

REGION = "us-east-1"
ACCOUNT = "000000000000"
ATTRIBUTES = {
    "size": "MaximumMessageSize",
    "ttl": "MessageRetentionPeriod",
    "delay": "DelaySeconds",
    "lease": "VisibilityTimeout",
}


@shared
def clients(node: Node) -> dict[str, Any]:
    session = boto3.Session(aws_access_key_id="test", aws_secret_access_key="test", region_name=REGION)
    # A retry could double a message, which the judge would blame on the node.
    config = Config(retries={"total_max_attempts": 1}, read_timeout=CALL_S, proxies={})
    # For the same reason no connection is reused: the node closes idle ones, perhaps just as a request goes out.
    session.events.register("before-send", lambda request, **_: request.headers.update(Connection="close"))
    endpoint = f"http://{node.listeners['sqs']}"
    return {service: session.client(service, endpoint_url=endpoint, config=config) for service in ("sqs", "sns")}


def arn(service: str, name: str) -> str:
    return f"arn:aws:{service}:{REGION}:{ACCOUNT}:{name}"


class Aws(Adapter):
    @property
    def sqs(self) -> Any:
        return clients(self.node)["sqs"]

    def reason(self, error: Exception) -> str | None:
        if isinstance(error, ClientError) and error.response["ResponseMetadata"]["HTTPStatusCode"] < 500:
            return "{Code}: {Message}".format(**error.response["Error"])
        return None

    def fields(self, body: str) -> Fields:
        return {
            "count": {"DataType": "Number", "StringValue": "5"},
            "seal": {"DataType": "Binary", "BinaryValue": b"\xff\x00"},
        }

    def _url(self, name: str) -> str:
        return f"http://{self.node.listeners['sqs']}/{ACCOUNT}/{name}"

    def _receiver(self, name: str, is_failing: bool = False) -> Receiver:
        url = self._url(name)

        def take() -> list[Received]:
            options = {"MaxNumberOfMessages": 10, "WaitTimeSeconds": POLL_S, "VisibilityTimeout": CALL_S}
            response = self.sqs.receive_message(QueueUrl=url, MessageAttributeNames=["All"], **options)
            taken = []
            for message in response.get("Messages", []):
                delivery = {"QueueUrl": url, "ReceiptHandle": message["ReceiptHandle"]}
                if is_failing:
                    self.sqs.change_message_visibility(VisibilityTimeout=0, **delivery)
                else:
                    self.sqs.delete_message(**delivery)
                attributes = message.get("MessageAttributes", {})
                taken.append(Received(message["Body"], {key: attributes.get(key) for key in self.fields("")}))
            return taken

        return Receiver(take)


class SqsQueues(Aws, Queues):
    protocol = "SQS"
    settings = (*ATTRIBUTES, "dead_letter", "note")
    least = {"ttl": 60}
    rejects_at_once = False

    def create(self, name: str, settings: Settings) -> None:
        tags = {"tags": {"note": settings["note"]}} if "note" in settings else {}
        self.sqs.create_queue(QueueName=name, Attributes=self._attributes(settings), **tags)

    def change(self, name: str, settings: Settings) -> None:
        if attributes := self._attributes(settings):
            self.sqs.set_queue_attributes(QueueUrl=self._url(name), Attributes=attributes)
        if "note" in settings:
            self.sqs.tag_queue(QueueUrl=self._url(name), Tags={"note": settings["note"]})

    def describe(self, name: str) -> Settings:
        attributes = self.sqs.get_queue_attributes(QueueUrl=self._url(name), AttributeNames=["All"])["Attributes"]
        target = json.loads(attributes.get("RedrivePolicy", "{}")).get("deadLetterTargetArn", "")
        return {setting: int(attributes[key]) for setting, key in ATTRIBUTES.items()} | {
            "dead_letter": target.rpartition(":")[2],
            "note": self.sqs.list_queue_tags(QueueUrl=self._url(name)).get("Tags", {}).get("note"),
        }

    def exists(self, name: str) -> bool:
        try:
            self.sqs.get_queue_url(QueueName=name)
        except self.sqs.exceptions.QueueDoesNotExist:
            return False
        return True

    def delete(self, name: str) -> None:
        self.sqs.delete_queue(QueueUrl=self._url(name))

    def send(self, name: str, body: str, priority: int | None = None) -> None:
        self.sqs.send_message(QueueUrl=self._url(name), MessageBody=body, MessageAttributes=self.fields(body))

    def receiver(self, name: str) -> Receiver:
        return self._receiver(name)

    def rejecter(self, name: str) -> Receiver:
        return self._receiver(name, is_failing=True)

    def _attributes(self, settings: Settings) -> dict[str, str]:
        attributes = {key: str(settings[setting]) for setting, key in ATTRIBUTES.items() if setting in settings}
        if "dead_letter" in settings:
            policy = {"deadLetterTargetArn": arn("sqs", settings["dead_letter"]), "maxReceiveCount": 2}
            attributes["RedrivePolicy"] = json.dumps(policy)
        return attributes


class SnsTopics(Aws, Topics):
    protocol = "SNS"
    settings = ("note",)
    suffix = ".topic"

    @classmethod
    def name_for(cls, owner: type[Adapter], name: str) -> str | None:
        stored = super().name_for(owner, name)
        return stored.removesuffix(cls.suffix) if stored and stored.endswith(cls.suffix) else None

    @property
    def sns(self) -> Any:
        return clients(self.node)["sns"]

    def create(self, name: str, settings: Settings) -> None:
        self.sns.create_topic(Name=name, Attributes={"DisplayName": settings["note"]} if settings else {})

    def change(self, name: str, settings: Settings) -> None:
        attribute = {"AttributeName": "DisplayName", "AttributeValue": settings["note"]}
        self.sns.set_topic_attributes(TopicArn=arn("sns", name), **attribute)

    def describe(self, name: str) -> Settings:
        return {"note": self.sns.get_topic_attributes(TopicArn=arn("sns", name))["Attributes"].get("DisplayName")}

    def exists(self, name: str) -> bool:
        try:
            self.describe(name)
        except self.sns.exceptions.NotFoundException:
            return False
        return True

    def delete(self, name: str) -> None:
        self.sns.delete_topic(TopicArn=arn("sns", name))

    def send(self, name: str, body: str, priority: int | None = None) -> None:
        self.sns.publish(TopicArn=arn("sns", name), Message=body, MessageAttributes=self.fields(body))

    def receiver(self, name: str) -> Receiver:
        queue = uuid.uuid4().hex
        self.sqs.create_queue(QueueName=queue)
        self.feed(name, queue)
        return self._receiver(queue)

    def feed(self, name: str, queue: str) -> None:
        raw = {"RawMessageDelivery": "true"}
        self.sns.subscribe(TopicArn=arn("sns", name), Protocol="sqs", Endpoint=arn("sqs", queue), Attributes=raw)


QUEUES = SqsQueues
TOPICS = SnsTopics
