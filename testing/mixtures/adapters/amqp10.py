"""AMQP 1.0 as Artemis speaks it, through Qpid Proton. Its topics are topic strings."""

from __future__ import annotations

import uuid
from typing import Any

from adapter import CALL_S, POLL_S, Adapter, Fields, Queues, Received, Receiver, Settings, Topics
from proton import Delivery, Message, Timeout, int32, symbol
from proton.reactor import LinkOption
from proton.utils import BlockingConnection, LinkDetached

NO_MANAGEMENT = "AMQP 1.0 has no standard for management: a link can only use an address."
TOPIC_STRINGS = "topic strings"


class Rejected(Exception):
    """The outcome of a transfer was not `accepted`."""


class TopicCapability(LinkOption):  # type: ignore[misc]
    def apply(self, link: Any) -> None:
        terminus = link.target if link.is_sender else link.source
        terminus.capabilities.put_object(symbol("topic"))


class Amqp10(Adapter):
    protocol = "AMQP 1.0"
    lacks = dict.fromkeys(["change", "describe", "exists", "delete"], NO_MANAGEMENT)
    options: Any = None

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._connection: Any = None
        self._senders: dict[str, Any] = {}

    @property
    def connection(self) -> Any:
        if self._connection is None:
            url = f"amqp://{self.node.listeners['amqp10']}"
            self._connection = BlockingConnection(url, timeout=CALL_S, allowed_mechs="ANONYMOUS")
            self.cleanup.callback(self._connection.close)
        return self._connection

    def reason(self, error: Exception) -> str | None:
        is_refusal = isinstance(error, LinkDetached | Rejected) and "amqp:internal-error" not in str(error)
        return str(error) if is_refusal else None

    def fields(self, body: str) -> Fields:
        return {"id": f"id-{body[:40]}", "subject": "order", "count": int32(5), "annotation": "fragile"}

    def create(self, name: str, settings: Settings) -> None:
        self._senders[name] = self._sender(name)

    def send(self, name: str, body: str, priority: int | None = None) -> None:
        self._send(name, body, **({} if priority is None else {"priority": priority}))

    def receiver(self, name: str) -> Receiver:
        return self._receiver(name, Delivery.ACCEPTED)

    def _sender(self, name: str) -> Any:
        return self.connection.create_sender(name, name=uuid.uuid4().hex, options=self.options)

    def _send(self, name: str, body: str, **options: Any) -> None:
        fields = self.fields(body)
        options["properties"] = {"count": fields.pop("count")}
        options["annotations"] = {symbol("x-opt-care"): fields.pop("annotation")}
        # A link that a refusal ends is not kept.
        sender = self._senders.pop(name, None) or self._sender(name)
        # A data section, because RabbitMQ shows the encoding of any other body to clients of AMQP 0-9-1.
        message = Message(body.encode(), inferred=True, content_type="text/plain", **fields, **options)
        delivery = sender.send(message, error_states=[])
        outcome, condition = delivery.remote_state, delivery.remote.condition
        self._senders[name] = sender
        if outcome != Delivery.ACCEPTED:
            raise Rejected(condition or "")

    def _receiver(self, name: str, outcome: Any) -> Receiver:
        link = self.connection.create_receiver(name, name=uuid.uuid4().hex, options=self.options)

        def take() -> list[Received]:
            try:
                message = link.receive(POLL_S)
            except Timeout:
                return []
            link.settle(outcome)
            fields = {
                "id": message.id,
                "subject": message.subject,
                "count": (message.properties or {}).get("count"),
                "annotation": (message.annotations or {}).get("x-opt-care"),
            }
            return [Received(message.body if isinstance(message.body, str) else bytes(message.body).decode(), fields)]

        return Receiver(take, link.close)


class Amqp10Queues(Amqp10, Queues):
    sends_priority = heeds_priority = True
    # The `broker.xml` of every new instance of Artemis has both.
    rejected_go_to = "DLQ"
    expired_go_to = "ExpiryQueue"

    def send_expiring(self, name: str, body: str, ttl_s: int) -> bool:
        self._send(name, body, ttl=ttl_s)
        return True

    def rejecter(self, name: str) -> Receiver:
        return self._receiver(name, Delivery.REJECTED)


class TopicStrings(Amqp10, Topics):
    lacks = Amqp10.lacks | {"feed": "A subscription of AMQP 1.0 has no target but its link."}
    realm = TOPIC_STRINGS
    options = TopicCapability()

    @classmethod
    def name_for(cls, owner: type[Adapter], name: str) -> str | None:
        """A topic string also names the Phalanx topic that has its name."""
        return owner.stored(name) if owner.kind == "topic" and owner.realm in ("", cls.realm) else None


QUEUES = Amqp10Queues
TOPICS = TopicStrings
