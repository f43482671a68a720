"""Messages, as producers send them and consumers receive them."""

from __future__ import annotations

import zlib
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from datetime import datetime

from phalanx.v1 import messages_pb2 as pb


@dataclass(frozen=True)
class Message:
    """A message: a body, headers and metadata. Strings are encoded as UTF-8."""

    #: The payload, which the server does not interpret. At most 1 MiB, unless the queue allows more.
    body: bytes | str = b""
    #: Application-defined headers. Subscription filters can match them.
    headers: Mapping[str, bytes | str] = field(default_factory=dict)
    #: The media type of the body, such as ``application/json``. Not validated.
    content_type: str = ""
    #: Ordering key. Messages with the same key are settled in order, and only one consumer at a time has
    #: messages with that key. Empty if there is none.
    group: bytes | str = b""
    #: Deduplication id. The queue drops a message whose id it has seen within its deduplication window. At
    #: most 256 bytes. Empty if there is none.
    deduplication_id: str = ""
    #: An application-defined id that correlates a reply with its request.
    correlation_id: str = ""
    #: The queue to which the application should send a reply.
    reply_to: str = ""
    #: W3C trace context.
    traceparent: str = ""
    #: For topics: words separated by dots, which the patterns of subscriptions match. At most 255 bytes.
    routing_key: str = ""
    #: How many seconds the message stays hidden from consumers after it was sent. With 0 it is available
    #: immediately, and with `None` the queue's setting applies. Never set in a received message.
    delay: float | None = None
    #: The message stays hidden from consumers until this time. If `delay` is set too, the later time counts.
    #: Never set in a received message.
    deliver_at: datetime | None = None
    #: Time to live, seconds, from when the message could first be delivered. After it the message expires.
    #: With `None` the queue's setting applies. If both are set, the shorter one applies. Never set in a
    #: received message.
    ttl: float | None = None
    #: Messages with a higher priority are delivered first; 0 to 255. Priority never changes the order within
    #: an ordering group.
    priority: int = 0


#: Anything that can be sent: a :class:`Message`, or just a body.
MessageLike = Message | bytes | str


@dataclass(frozen=True)
class Sent:
    """The confirmation of a message that is stored on disk on a majority of the replicas."""

    #: The position of the message in the queue. For a duplicate, the position of the original message. 0 if a
    #: transaction sent the message to another shard, where it has not arrived yet.
    sequence: int
    #: Whether the queue had already seen the deduplication id, and so did not append the message.
    duplicate: bool = False
    #: For a topic: the number of subscriptions that matched, summed over all messages of the batch.
    matched: int = 0


def _bytes(value: bytes | str) -> bytes:
    return value.encode() if isinstance(value, str) else bytes(value)


def _unix_ms(time: datetime | None) -> int:
    """Milliseconds since the Unix epoch. Earlier times become 1, because 0 means that no time is set."""
    return 0 if time is None else max(1, round(time.timestamp() * 1000))


def to_wire(message: MessageLike) -> pb.Message:
    """Converts this value to its protobuf message."""
    if not isinstance(message, Message):
        return pb.Message(body=_bytes(message))
    return pb.Message(
        body=_bytes(message.body),
        headers={name: _bytes(value) for name, value in message.headers.items()},
        content_type=message.content_type,
        group=_bytes(message.group),
        deduplication_id=message.deduplication_id,
        correlation_id=message.correlation_id,
        reply_to=message.reply_to,
        traceparent=message.traceparent,
        routing_key=message.routing_key,
        delay_ms=None if message.delay is None else round(message.delay * 1000),
        deliver_at_ms=_unix_ms(message.deliver_at),
        ttl_ms=0 if message.ttl is None else max(1, round(message.ttl * 1000)),
        priority=message.priority,
    )


def _checksum(message: pb.Message) -> int:
    return zlib.crc32(message.body, zlib.crc32(message.sent_to.encode() + b"\0"))


def seal(messages: Iterable[pb.Message], sent_to: str) -> None:
    """Adds a checksum over the body and the destination, ``namespace/queue``, unless that is empty."""
    for message in messages if sent_to else ():
        message.sent_to = sent_to
        message.checksum = _checksum(message)


def is_whole(message: pb.Message) -> bool:
    """Whether a message matches its checksum, if it has one."""
    return not message.HasField("checksum") or message.checksum == _checksum(message)


def from_wire(message: pb.Message) -> Message:
    """Creates an instance from its protobuf message. The body, the group and header values are bytes."""
    return Message(
        body=message.body,
        headers=dict(message.headers),
        content_type=message.content_type,
        group=message.group,
        deduplication_id=message.deduplication_id,
        correlation_id=message.correlation_id,
        reply_to=message.reply_to,
        traceparent=message.traceparent,
        routing_key=message.routing_key,
        priority=message.priority,
    )


def size_of(message: pb.Message) -> int:
    """The size that counts in windows: the body plus headers and fields, in bytes."""
    texts = (
        message.content_type,
        message.deduplication_id,
        message.correlation_id,
        message.reply_to,
        message.traceparent,
        message.routing_key,
    )
    size = len(message.body) + len(message.group) + sum(len(text.encode()) for text in texts if text)
    return size + sum(len(name.encode()) + len(value) for name, value in message.headers.items())


def sent_of(response: pb.SendResponse, messages: int) -> Iterator[Sent]:
    """One result for each message of a batch, from the server's reply for the whole batch."""
    originals = {duplicate.position: duplicate.original_sequence for duplicate in response.duplicates}
    sequence = response.first_sequence
    for position in range(messages):
        if position in originals:
            yield Sent(originals[position], duplicate=True, matched=response.matched)
        else:
            yield Sent(sequence, matched=response.matched)
            # 0: the batch is on its way to another shard, so no positions are known.
            sequence += 1 if sequence else 0


def all_to_wire(messages: object) -> list[pb.Message]:
    """Converts a batch to protobuf.

    Rejects a single body: ``b"abc"`` would otherwise become three messages.
    """
    if isinstance(messages, (bytes, str, Message)):
        raise TypeError("expected a list of messages, not one message")
    return [to_wire(message) for message in messages]  # type: ignore[attr-defined]


def as_message(message: MessageLike) -> Message:
    """The message itself, or a message with this body."""
    return message if isinstance(message, Message) else Message(message)


def with_reply_to(message: MessageLike, reply_to: str, correlation_id: str) -> Message:
    """A request: a message with `reply_to` and a correlation id."""
    asked = as_message(message)
    return replace(asked, reply_to=reply_to, correlation_id=asked.correlation_id or correlation_id)


def reply_of(reply: Message, request: Message, sequence: int) -> Message:
    """A reply with the correlation id of its request.

    If a request is processed twice, the queue drops the second reply while it remembers the first.
    """
    correlation_id = request.correlation_id
    return replace(reply, correlation_id=correlation_id, deduplication_id=f"{correlation_id}#{sequence}")
