"""Converts a RabbitMQ delivery to the form that the gateway stores (gateways/amqp091/src/message).

Publishing through the gateway would replace the exchange and the routing key, route by `CC` a second time,
and reject another user's `user_id`.
"""

from __future__ import annotations

import hashlib
from dataclasses import dataclass
from typing import Any

import phalanx

from ..queues.source import Delivery, Identity
from ..queues.target import stored_name
from . import properties as codec

PROPERTIES_BYTES_MAX = 63 << 10
BODY_BYTES_MAX = 16 << 20
READABLE_HEADERS_MAX = 100
SHORT_STRING_BYTES_MAX = 255
#: From this priority on, a quorum queue prefers a message.
HIGH_PRIORITY_MIN = 5
#: A quorum queue writes these into each redelivery.
DELIVERY_HEADERS = ("x-delivery-count", "x-acquired-count")
DEATH_REASONS = {b"expired": "expired", b"maxlen": "overflow", b"delivery_limit": "max-deliveries"}


@dataclass(frozen=True)
class QueueTraits:
    vhost: str
    name: str
    is_quorum: bool
    is_auto_delete: bool
    priority_max: int

    def priority(self, wanted: int) -> int:
        if self.is_quorum:
            return int(wanted >= HIGH_PRIORITY_MIN)
        return min(wanted, self.priority_max)


def to_delivery(queue: QueueTraits, method: Any, encoded: bytes, body: bytes) -> Delivery:
    properties = codec.decode(encoded)
    defect = ""
    fields = []
    try:
        fields = codec.decode_table(properties.get("headers", b""))
    except ValueError as error:
        defect = f"its headers cannot be read: {error}"
    if queue.is_quorum and "headers" in properties and not defect:
        fields = [field for field in fields if field[0] not in DELIVERY_HEADERS]
        properties["headers"] = codec.encode_table(fields)
        if not fields:
            del properties["headers"]
        encoded = codec.encode(properties)
    if len(encoded) > PROPERTIES_BYTES_MAX or len(body) > BODY_BYTES_MAX:
        defect = "it has a body of more than 16 MiB, or properties of more than 63 KiB"

    headers = {"amqp-properties": encoded}
    routing_key = _add_route(method, headers)
    if "message_id" in properties:
        headers["phalanx-amqp-message-id"] = properties["message_id"]
    _add_history(fields, headers)
    _add_readable(fields, headers)
    message = phalanx.Message(
        body,
        headers,
        content_type=_short_text(properties.get("content_type", b"")),
        correlation_id=_short_text(properties.get("correlation_id", b"")),
        reply_to=_short_text(properties.get("reply_to", b"")),
        traceparent=_short_text(headers.get("traceparent", b"")),
        routing_key=routing_key,
        ttl=int(properties["expiration"]) / 1000 if "expiration" in properties else None,
        priority=queue.priority(properties.get("priority", b"\0")[0]),
    )
    # Different messages may share an id, so all of the content counts. A redelivery may sort the headers.
    properties.pop("headers", None)
    envelope = (queue.vhost, queue.name, method.exchange, method.routing_key, properties, sorted(fields))
    fingerprint = hashlib.sha256(ascii(envelope).encode() + body).digest()[:16]
    identity = Identity.OF_SENDER if properties.get("message_id") else Identity.NONE
    return Delivery(str(method.delivery_tag), message, fingerprint, identity, method.redelivered, defect)


def _add_route(method: Any, headers: dict[str, bytes]) -> str:
    """Returns the routing key as a string. pika leaves one that is not UTF-8 as bytes."""
    key: str | bytes = method.routing_key
    if isinstance(key, bytes):
        headers["amqp-exchange"] = method.exchange.encode() + b"\xff" + key
        return key.decode(errors="replace").encode()[:SHORT_STRING_BYTES_MAX].decode(errors="ignore")
    if method.exchange or not key:
        headers["amqp-exchange"] = method.exchange.encode()
    return key


def _add_history(fields: list[codec.Field], headers: dict[str, bytes]) -> None:
    """Adds the headers that give a dead letter its original exchange and routing key when it is sent back."""
    deaths = next((value for name, kind, value in fields if (name, kind) == ("x-death", "A")), b"")
    last = {name: value for name, _, value in codec.first_table(deaths)}
    queue = _short_text(last.get("queue", b""))
    if queue:
        time_ms = int.from_bytes(last.get("time", b"")[:8], "big") * 1000
        reason = DEATH_REASONS.get(last.get("reason", b""), "rejected")
        # `x-death` does not count deliveries. These reasons take at least one.
        attempts = int(reason in ("rejected", "max-deliveries"))
        headers["phalanx-dead-letter-history"] = f"{time_ms} {reason} {attempts} {queue}".encode()
        headers["phalanx-amqp-trail"] = b""


def _add_readable(fields: list[codec.Field], headers: dict[str, bytes]) -> None:
    """Copies headers as strings, for filters and other protocols."""
    room = PROPERTIES_BYTES_MAX - sum(map(len, headers.values()))
    for name, kind, value in fields[:READABLE_HEADERS_MAX]:
        text = _as_text(kind, value)
        name_bytes = len(stored_name(name).encode())
        if text is not None and 0 < name_bytes <= SHORT_STRING_BYTES_MAX and name_bytes + len(text) <= room:
            room -= name_bytes + len(text)
            headers.setdefault(stored_name(name), text)


def _as_text(kind: str, value: bytes) -> bytes | None:
    """`None` for fractions: if one digit differed from the gateway's format, it would deliver a string."""
    if kind in "Sx":
        return value
    if kind == "t":
        return b"true" if value[0] else b"false"
    if kind in "bBsuIilT":
        return b"%d" % int.from_bytes(value, "big", signed=kind in "bsIl")
    return None


def _short_text(value: bytes) -> str:
    try:
        return value.decode() if len(value) <= SHORT_STRING_BYTES_MAX else ""
    except UnicodeDecodeError:
        return ""
