"""Pub/Sub, through google-cloud-pubsub."""

from __future__ import annotations

import uuid
from datetime import timedelta
from typing import Any

import grpc
from adapter import CALL_S, Fields, Received, Receiver, Settings, Topics, shared
from google.api_core import exceptions
from google.pubsub_v1 import PublisherClient, SubscriberClient
from node import CommandFailed, Node

from adapters import native

PROJECT = "projects/default"
#: A retry could double a message, which the judge would blame on the node.
ONCE = {"retry": None, "timeout": CALL_S}


@shared
def clients(node: Node) -> list[Any]:
    """With a channel of their own, the clients look for no credentials."""
    channel = grpc.insecure_channel(node.listeners["pubsub"])
    kinds = (PublisherClient, SubscriberClient)
    return [kind(transport=kind.get_transport_class("grpc")(channel=channel)) for kind in kinds]


def path(name: str) -> str:
    return f"{PROJECT}/topics/{name}"


def topic_fields(settings: Settings) -> dict[str, Any]:
    fields: dict[str, Any] = {}
    if "retention" in settings:
        fields["message_retention_duration"] = timedelta(seconds=settings["retention"])
    if "note" in settings:
        fields["labels"] = {"note": settings["note"]}
    return fields


class PubSubTopics(Topics):
    protocol = "Pub/Sub"
    settings = ("retention", "note")

    @property
    def publisher(self) -> Any:
        return clients(self.node)[0]

    def reason(self, error: Exception) -> str | None:
        return str(error) if isinstance(error, exceptions.ClientError | CommandFailed) else None

    def fields(self, body: str) -> Fields:
        return {"attributes": {"colour": "red", "phalanx-own": ""}, "ordering_key": "customer-7"}

    def create(self, name: str, settings: Settings) -> None:
        self.publisher.create_topic({"name": path(name)} | topic_fields(settings), **ONCE)

    def change(self, name: str, settings: Settings) -> None:
        fields = topic_fields(settings)
        request = {"topic": {"name": path(name)} | fields, "update_mask": {"paths": list(fields)}}
        self.publisher.update_topic(request, **ONCE)

    def describe(self, name: str) -> Settings:
        topic = self.publisher.get_topic(topic=path(name), **ONCE)
        retention = topic.message_retention_duration
        return {"retention": retention and retention.total_seconds(), "note": topic.labels.get("note")}

    def exists(self, name: str) -> bool:
        try:
            self.describe(name)
        except exceptions.NotFound:
            return False
        return True

    def delete(self, name: str) -> None:
        self.publisher.delete_topic(topic=path(name), **ONCE)

    def send(self, name: str, body: str, priority: int | None = None) -> None:
        self.publisher.publish(topic=path(name), messages=[{"data": body.encode()} | self.fields(body)], **ONCE)

    def receiver(self, name: str) -> Receiver:
        subscriber = clients(self.node)[1]
        subscription = f"{PROJECT}/subscriptions/s{uuid.uuid4().hex}"
        subscriber.create_subscription(name=subscription, topic=path(name), ack_deadline_seconds=CALL_S, **ONCE)

        def take() -> list[Received]:
            # A pull that the client ends by a deadline could take a message with it.
            request = {"subscription": subscription, "max_messages": 10, "return_immediately": True}
            pulled = subscriber.pull(request, **ONCE).received_messages
            if pulled:
                subscriber.acknowledge(subscription=subscription, ack_ids=[one.ack_id for one in pulled], **ONCE)
            return [
                Received(one.data.decode(), {"attributes": dict(one.attributes), "ordering_key": one.ordering_key})
                for one in (delivery.message for delivery in pulled)
            ]

        return Receiver(take)

    def feed(self, name: str, queue: str) -> None:
        native.bind(self.node, name, queue)


QUEUES = "Pub/Sub has only topics and their subscriptions."
TOPICS = PubSubTopics
