"""The messages of random programs, and what is compared of them. Each has its run and number as a label."""

import time
import zlib

import proton
from pika import BasicProperties
from program_generator import DEAD_LETTER_KEY, STREAM

OFFSET = "x-stream-offset"
FILTER_VALUE = "x-stream-filter-value"
LABEL_BYTES = 20
#: What `expired` and `scheduled` put into a message, in seconds. RabbitMQ heeds neither.
PAST_S = 1_600_000_000
FUTURE_S = int(time.time()) + 86_400
#: The class, the weight and the size of the body, which share a frame with the properties.
CONTENT_HEADER_BYTES = 12
#: Its length divides no frame's, so frames in a wrong order change the checksum.
FILLER = b"abcdefghijklmnopqrstuvw"
SHOWN_BYTES_MAX = 100


def body_of(label, size):
    return (label.ljust(LABEL_BYTES).encode() + FILLER * (size // len(FILLER) + 1))[:size]


def content(label, size, fields, header_frame_bytes):
    """The properties and the body. A header pads the payload of the properties' frame to the given size."""
    properties = BasicProperties(**fields)
    if size < LABEL_BYTES:
        properties.message_id = label
    if header_frame_bytes:
        properties.headers = (properties.headers or {}) | {"padding": ""}
        used_bytes = CONTENT_HEADER_BYTES + sum(map(len, properties.encode()))
        properties.headers["padding"] = "p" * (header_frame_bytes - used_bytes)
    return properties, body_of(label, size)


def message_of(label, size, fields):
    return proton.Message(body_of(label, size), id=label, inferred=True, durable=True, **fields)


def describe(method):
    """A message of 0-9-1."""
    fields = {name: value for name, value in vars(method.properties).items() if value is not None}
    headers = _brief(fields.pop("headers", {}))
    for death in headers.get("x-death", []):
        del death["time"]
        # RabbitMQ moves a key to the end if `BCC` repeats it.
        death["routing-keys"].sort(key=repr)
    # RabbitMQ 4.2 keeps `CC` when a dead letter gets another routing key.
    is_for_stream = "x-death" in headers and method.routing_key[-2:] == f".{STREAM}"
    if method.routing_key == DEAD_LETTER_KEY or is_for_stream:
        headers.pop("CC", None)
    if OFFSET in headers:
        # RabbitMQ stores a stream's messages in the form of AMQP 1.0, in which each is durable or not.
        fields.setdefault("delivery_mode", 1)
        # That form also gets back the time to live that a dead letter has lost.
        if "x-death" in headers:
            fields.pop("expiration", None)
    return _identity(method.properties.message_id, method.body) | {
        "exchange": method.exchange,
        "key": method.routing_key,
        "redelivered": getattr(method, "redelivered", False),
        "priority": fields.pop("priority", None),
        "properties": fields,
        "headers": headers,
    }


def describe_transfer(message, is_quorum):
    """A message of AMQP 1.0."""
    annotations = _brief(message.annotations or {})
    fields = ["first_acquirer", "priority", "durable", "ttl"]
    if deaths := annotations.get("x-opt-deaths"):
        annotations["x-opt-deaths"] = list(map(_describe_death, deaths))
        # Only streams give dead letters to links. RabbitMQ's show them as new, with their first time to live.
        fields = ["priority", "durable"]
        # They also keep the copy keys that a dead-letter routing key has replaced.
        annotations.pop("x-cc", None)
    # RabbitMQ's classic queues count no deliveries.
    if is_quorum:
        fields.append("delivery_count")
    return (
        _identity(message.id, bytes(message.body or b""))
        | {name: getattr(message, name) for name in fields}
        | {"properties": _brief(message.properties or {}), "annotations": annotations}
    )


def _describe_death(death):
    kept = {str(name): value for name, value in death.items() if not name.endswith("-time")}
    return kept | {"routing-keys": sorted(death["routing-keys"])}


def _identity(message_id, body):
    run, number = (message_id or body[:LABEL_BYTES].decode()).split()
    return {"number": int(number), "run": run, "body": (len(body), zlib.crc32(body))}


def _brief(entries):
    def shorten(value):
        if isinstance(value, memoryview):
            value = bytes(value)
        if isinstance(value, str) and len(value) > SHOWN_BYTES_MAX:
            return "text", len(value), zlib.crc32(value.encode())
        if isinstance(value, bytes) and len(value) > SHOWN_BYTES_MAX:
            return "binary", len(value), zlib.crc32(value)
        return value

    return {str(name): shorten(value) for name, value in entries.items()}
