"""The types of a topic's log of records, and their conversions to and from protobuf."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime

from phalanx import errors
from phalanx._core.call import random_id
from phalanx.admin_types import time_of
from phalanx.message import Message, MessageLike, from_wire, is_whole, seal, to_wire
from phalanx.v1 import logs_pb2 as pb

#: An ordering key.
Key = bytes | str


def key_bytes(key: Key) -> bytes:
    """Encodes an ordering key as bytes."""
    return key.encode() if isinstance(key, str) else key


@dataclass(frozen=True)
class AppendMessage:
    """A message to append, with metadata about the records that it contains."""

    #: The message. Subscriptions receive it as one message, regardless of how many records it contains.
    message: MessageLike
    #: The number of offsets that the message occupies, at most 2**24.
    records: int = 1
    #: The highest timestamp of its records, in ms since the Unix epoch. With `None`, searches by time use the
    #: publication time.
    time_ms: int | None = None
    #: Treats an empty body as a value rather than a tombstone. In a compacted topic this requires feature
    #: level 9.
    keeps_key: bool = False


@dataclass(frozen=True)
class ProducerSequence:
    """The position of a batch among the records of its producer. A rejected batch uses up no numbers."""

    #: The producer id: any number that no other producer of the topic uses.
    id: int
    #: The producer epoch. A higher epoch restarts at record 0, and fences lower ones with
    #: ``PRODUCER_FENCED``.
    epoch: int
    #: The number of the batch's first record. Numbers start at 0 and wrap around after 2**31 - 1.
    first: int


@dataclass(frozen=True)
class AppendBatch:
    """Messages that are appended atomically and in order."""

    #: The messages, at least one. They must not have deduplication ids.
    messages: Sequence[AppendMessage | MessageLike]
    #: Makes the batch idempotent for up to 7 days, and keeps the batches of a producer in order.
    producer: ProducerSequence | None = None
    #: The idempotency key for a batch without a producer, 16 bytes. A retry within two minutes does not
    #: append again. Default: random.
    request_id: bytes | None = None
    #: A precondition for compacted topics: the expected offset of each key's newest message, or `None` if the
    #: key must have no message.
    if_latest: Mapping[Key, int | None] = field(default_factory=dict)
    #: The batch is rejected with ``HAS_SUBSCRIPTIONS`` if the topic has a subscription or binding.
    if_no_subscriptions: bool = False
    #: Lets a producer that is unknown to the topic start with this batch, regardless of its first number.
    resumes_producer: bool = False
    #: Exempts the batch from the topic's limits. Requires permission to manage the topic, and feature level
    #: 9.
    ignores_limits: bool = False

    def to_wire(self, sealed_for: str) -> pb.AppendBatch:
        """Converts the batch to protobuf. `sealed_for` is the topic, if the messages get checksums."""
        if isinstance(self.messages, (str, bytes)):
            raise TypeError("messages must be a list of messages, not one body")
        given = [one if isinstance(one, AppendMessage) else AppendMessage(one) for one in self.messages]
        producer = self.producer
        batch = pb.AppendBatch(
            messages=[
                pb.AppendMessage(
                    message=to_wire(one.message),
                    records=one.records,
                    time_ms=one.time_ms,
                    keeps_key=one.keeps_key,
                )
                for one in given
            ],
            producer=pb.ProducerSequence(id=producer.id, epoch=producer.epoch, first=producer.first)
            if producer
            else None,
            request_id=self.request_id or (b"" if producer else random_id()),
            if_latest=[pb.IfLatest(key=key_bytes(key), offset=offset) for key, offset in self.if_latest.items()],
            if_no_subscriptions=self.if_no_subscriptions,
            resumes_producer=self.resumes_producer,
            ignores_limits=self.ignores_limits,
        )
        seal((one.message for one in batch.messages), sealed_for)
        return batch


@dataclass(frozen=True)
class Appended:
    """The position of an appended batch."""

    #: The offset of the first record. The others follow without gaps.
    first_offset: int
    #: The sequence of the first message.
    first_sequence: int
    #: Whether the batch had already been appended by an earlier call or attempt.
    repeated: bool


@dataclass(frozen=True)
class LogBounds:
    """The first and end offsets of a topic's log."""

    #: Records before this one were removed by retention or a trim. Always 0 in a compacted topic.
    first_offset: int
    #: The offset of the next record that is published.
    end_offset: int

    @classmethod
    def from_wire(cls, bounds: pb.LogBounds) -> LogBounds:
        """Creates an instance from its protobuf message."""
        return cls(bounds.first_offset, bounds.end_offset)


@dataclass(frozen=True)
class FetchedMessage:
    """A fetched message and its position in the log."""

    #: The offset of the message's first record.
    offset: int
    #: The number of records in the message.
    records: int
    #: The sequence of the message, which counts messages rather than records.
    sequence: int
    #: The sender's timestamp, in ms since the Unix epoch.
    time_ms: int | None
    #: When the message was published, by the cluster's clock.
    published: datetime
    #: The message.
    message: Message

    @classmethod
    def from_wire(cls, one: pb.FetchedMessage) -> FetchedMessage:
        """Creates an instance from its protobuf message, and verifies the checksum."""
        if not is_whole(one.message):
            raise errors.Unavailable(f"the message at offset {one.offset} does not match its checksum")
        time_ms = one.time_ms if one.HasField("time_ms") else None
        return cls(one.offset, one.records, one.sequence, time_ms, time_of(one.enqueued_ms), from_wire(one.message))


@dataclass(frozen=True)
class FetchPage:
    """The result of a fetch."""

    #: The messages, in order. A compacted topic may return an empty page although more messages follow.
    messages: list[FetchedMessage]
    #: The offset for the next fetch.
    next_offset: int
    #: The bounds of the log. Just after a leader change, the end may be stale. An end below the requested
    #: offset is linearizable.
    bounds: LogBounds


@dataclass(frozen=True)
class FoundOffset:
    """A message that was found by its timestamp."""

    #: The offset of the message's first record.
    offset: int
    #: The number of records in the message.
    records: int
    #: The sequence of the message, which counts messages rather than records.
    sequence: int
    #: The sender's timestamp, or else the publication time, in ms since the Unix epoch.
    time_ms: int
