"""The native API, through the Python client."""

from __future__ import annotations

import dataclasses
import uuid
from collections.abc import Callable
from typing import Any

import phalanx
from adapter import CALL_S, POLL_S, Adapter, Fields, Queues, Received, Receiver, Settings, Topics, shared
from node import CommandFailed, Node

REFUSALS = (phalanx.Invalid, phalanx.AlreadyExists, phalanx.QueueNotFound, phalanx.QueueFull, CommandFailed)


@shared
def client(node: Node) -> phalanx.Client:
    return phalanx.Client([node.server], request_deadline=CALL_S)


def bind(node: Node, topic: str, queue: str) -> None:
    """The command line, unlike the API, also takes the name of a whole topic of Kafka."""
    node.run("binding", "create", topic, "feed", "--to", queue)


class Native(Adapter):
    protocol = "native"
    #: The field for each setting but `note`.
    keys: dict[str, str]

    @property
    def admin(self) -> phalanx.Admin:
        return client(self.node).admin

    def entry(self, name: str) -> Any:
        """The queue or topic as the catalog has it."""
        raise NotImplementedError

    def reason(self, error: Exception) -> str | None:
        return str(error) if isinstance(error, REFUSALS) else None

    def fields(self, body: str) -> Fields:
        return {"header": b"\xff\x00", "correlation_id": "order-7", "content_type": "text/plain"}

    def describe(self, name: str) -> Settings:
        entry = self.entry(name)
        found = {setting: getattr(entry.settings, key) for setting, key in self.keys.items()}
        return found | {"note": entry.annotations.get("note", b"").decode()}

    def exists(self, name: str) -> bool:
        try:
            self.entry(name)
        except phalanx.QueueNotFound:
            return False
        return True

    def send(self, name: str, body: str, priority: int | None = None) -> None:
        fields = self.fields(body)
        headers = {"mark": fields.pop("header")}
        client(self.node).send(name, phalanx.Message(body, headers, priority=priority or 0, **fields))

    def _applied(self, settings: Settings, current: Any) -> Any:
        fields = {self.keys[name]: value for name, value in settings.items() if name != "note"}
        return dataclasses.replace(current, **fields)

    def _create(self, create: Callable[..., object], name: str, settings: Settings, defaults: Any) -> None:
        annotations = {"note": settings["note"]} if "note" in settings else None
        create(name, self._applied(settings, defaults), annotations=annotations)

    def _change(self, update: Callable[..., object], name: str, settings: Settings) -> None:
        entry = self.entry(name)
        annotations = {**entry.annotations, "note": settings["note"]} if "note" in settings else None
        update(name, self._applied(settings, entry.settings), annotations=annotations)

    def _receiver(self, name: str, settle: Callable[[phalanx.Delivery], None]) -> Receiver:
        receiver = self.cleanup.enter_context(client(self.node).receiver(name, lease=CALL_S))

        def take() -> list[Received]:
            taken = []
            for delivery in receiver.receive(10, wait=POLL_S):
                settle(delivery)
                message = delivery.message
                fields = {key: getattr(message, key) for key in ("correlation_id", "content_type")}
                taken.append(Received(delivery.body.decode(), fields | {"header": message.headers.get("mark")}))
            return taken

        return Receiver(take)


class NativeQueues(Native, Queues):
    keys = {"size": "body_bytes_max", "length": "length_max", "forward": "forward_to"} | {
        same: same for same in ("ttl", "delay", "lease", "dead_letter")
    }
    settings = (*keys, "note")
    sends_priority = heeds_priority = dead_letters_expired = True

    def entry(self, name: str) -> Any:
        return self.admin.queue_info(name).queue

    def create(self, name: str, settings: Settings) -> None:
        self._create(self.admin.create_queue, name, settings, phalanx.QueueSettings())

    def change(self, name: str, settings: Settings) -> None:
        self._change(self.admin.update_queue, name, settings)

    def delete(self, name: str) -> None:
        self.admin.delete_queue(name)

    def send_expiring(self, name: str, body: str, ttl_s: int) -> bool:
        client(self.node).send(name, phalanx.Message(body, ttl=ttl_s))
        return True

    def receiver(self, name: str) -> Receiver:
        return self._receiver(name, phalanx.Delivery.ack)

    def rejecter(self, name: str) -> Receiver:
        return self._receiver(name, phalanx.Delivery.reject)


class NativeTopics(Native, Topics):
    keys = {"size": "body_bytes_max", "ttl": "message_ttl", "retention": "retain"}
    settings = (*keys, "note")

    def entry(self, name: str) -> Any:
        return self.admin.topic_info(name).topic

    def create(self, name: str, settings: Settings) -> None:
        self._create(self.admin.create_topic, name, settings, phalanx.TopicSettings())

    def change(self, name: str, settings: Settings) -> None:
        self._change(self.admin.update_topic, name, settings)

    def delete(self, name: str) -> None:
        self.admin.delete_topic(name)

    def receiver(self, name: str) -> Receiver:
        subscription = uuid.uuid4().hex
        self.admin.create_subscription(name, subscription)
        return self._receiver(f"{name}/{subscription}", phalanx.Delivery.ack)

    def feed(self, name: str, queue: str) -> None:
        self.admin.create_binding(name, "feed", queue)


QUEUES = NativeQueues
TOPICS = NativeTopics
