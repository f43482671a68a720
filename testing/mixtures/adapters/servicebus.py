"""Service Bus, through azure-servicebus."""

from __future__ import annotations

import uuid
from datetime import timedelta
from typing import Any

from adapter import CALL_S, POLL_S, Adapter, Fields, Queues, Received, Receiver, Settings, Topics
from azure.core.exceptions import HttpResponseError, ResourceNotFoundError
from azure.core.pipeline.transport import RequestsTransport
from azure.servicebus import ServiceBusClient, ServiceBusMessage, ServiceBusSubQueue, exceptions
from azure.servicebus.management import ServiceBusAdministrationClient

DEAD_LETTERS = "/$DeadLetterQueue"
DURATIONS = {"ttl": "default_message_time_to_live", "lease": "lock_duration"}
TEXTS = {"dead_letter": "forward_dead_lettered_messages_to", "forward": "forward_to", "note": "user_metadata"}
REFUSALS = (
    exceptions.MessagingEntityNotFoundError,
    exceptions.MessageSizeExceededError,
    exceptions.ServiceBusQuotaExceededError,
)


class PlainTransport(RequestsTransport):  # type: ignore[misc]
    """The administration client knows only https."""

    def send(self, request: Any, **options: Any) -> Any:
        request.url = request.url.replace("https:", "http:", 1)
        return super().send(request, **options)


def properties(settings: Settings) -> dict[str, Any]:
    found: dict[str, Any] = {key: settings[setting] for setting, key in TEXTS.items() if setting in settings}
    found |= {key: timedelta(seconds=settings[setting]) for setting, key in DURATIONS.items() if setting in settings}
    if "dead_letter" in settings:
        found["dead_lettering_on_message_expiration"] = True
    return found


class ServiceBus(Adapter):
    protocol = "Service Bus"
    ignores_case = True

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        key = "SharedAccessKeyName=RootManageSharedAccessKey;SharedAccessKey=SAS_KEY_VALUE"
        self._text = f"Endpoint=sb://{self.node.listeners['servicebus']};{key};UseDevelopmentEmulator=true"
        # A retry could double a message, which the judge would blame on the node.
        self._client = ServiceBusClient.from_connection_string(self._text, retry_total=0)
        self._admin: Any = None
        self._senders: dict[str, Any] = {}

    @property
    def admin(self) -> Any:
        if self._admin is None:
            client = ServiceBusAdministrationClient.from_connection_string(
                self._text, transport=PlainTransport(), retry_total=0
            )
            self._admin = self.cleanup.enter_context(client)
        return self._admin

    def reason(self, error: Exception) -> str | None:
        is_refusal = isinstance(error, HttpResponseError) and (error.status_code or 0) < 500
        return str(error) if is_refusal or isinstance(error, REFUSALS) or "amqp:not-allowed" in str(error) else None

    def fields(self, body: str) -> Fields:
        return {"message_id": f"id-{body[:40]}", "subject": "order", "count": 5}

    def create(self, name: str, settings: Settings) -> None:
        getattr(self.admin, f"create_{self.kind}")(name, **properties(settings))

    def change(self, name: str, settings: Settings) -> None:
        getattr(self.admin, f"update_{self.kind}")(self._get(name), **properties(settings))

    def describe(self, name: str) -> Settings:
        entity = self._get(name)
        found = {setting: entity.get(key) and entity[key].total_seconds() for setting, key in DURATIONS.items()}
        # Targets are returned as URLs.
        return found | {setting: (entity.get(key) or "").rpartition("/")[2] for setting, key in TEXTS.items()}

    def exists(self, name: str) -> bool:
        try:
            self._get(name)
        except ResourceNotFoundError:
            return False
        return True

    def delete(self, name: str) -> None:
        # The request names no kind, so in Azure too, `delete_topic` would delete a queue.
        self._get(name)
        getattr(self.admin, f"delete_{self.kind}")(name)

    def send(self, name: str, body: str, priority: int | None = None) -> None:
        self._send(name, body)

    def _get(self, name: str) -> Any:
        try:
            return getattr(self.admin, f"get_{self.kind}")(name)
        except AttributeError:
            # Queues and topics have the same URLs, and the client stumbles over a description of the other kind.
            raise ResourceNotFoundError(f"the entity {name} is no {self.kind}") from None

    def _send(self, name: str, body: str, **options: Any) -> None:
        if name not in self._senders:
            self._senders[name] = getattr(self._client, f"get_{self.kind}_sender")(name)
            self.cleanup.callback(self._senders[name].close)
        fields = self.fields(body)
        options["application_properties"] = {"count": fields.pop("count")}
        message = ServiceBusMessage(body, content_type="text/plain", **fields, **options)
        self._senders[name].send_messages(message, timeout=CALL_S)

    def _receiver(self, link: Any, is_rejecting: bool = False) -> Receiver:
        self.cleanup.enter_context(link)

        def take() -> list[Received]:
            taken = []
            for message in link.receive_messages(1, POLL_S):
                (link.dead_letter_message if is_rejecting else link.complete_message)(message)
                count = (message.application_properties or {}).get(b"count")
                fields = {"message_id": message.message_id, "subject": message.subject, "count": count}
                # A body is one AMQP value, or else a list of data sections.
                body = message.body if isinstance(message.body, bytes) else b"".join(message.body)
                taken.append(Received(body.decode(), fields))
            return taken

        return Receiver(take, link.close)


class ServiceBusQueues(ServiceBus, Queues):
    settings = (*DURATIONS, *TEXTS)
    dead_letters_expired = True
    rejected_go_to = "{}" + DEAD_LETTERS

    def send_expiring(self, name: str, body: str, ttl_s: int) -> bool:
        self._send(name, body, time_to_live=timedelta(seconds=ttl_s))
        return True

    def receiver(self, name: str) -> Receiver:
        part = ServiceBusSubQueue.DEAD_LETTER if name.endswith(DEAD_LETTERS) else None
        return self._receiver(self._client.get_queue_receiver(name.removesuffix(DEAD_LETTERS), sub_queue=part))

    def rejecter(self, name: str) -> Receiver:
        return self._receiver(self._client.get_queue_receiver(name), is_rejecting=True)


class ServiceBusTopics(ServiceBus, Topics):
    settings = ("ttl", "note")

    def receiver(self, name: str) -> Receiver:
        subscription = uuid.uuid4().hex
        self.admin.create_subscription(name, subscription)
        return self._receiver(self._client.get_subscription_receiver(name, subscription))

    def feed(self, name: str, queue: str) -> None:
        self.admin.create_subscription(name, "feed", forward_to=queue)


QUEUES = ServiceBusQueues
TOPICS = ServiceBusTopics
