"""The types of the administration API for topics, and their conversions to and from protobuf."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime

from phalanx.admin_types import SubscriptionSettings as SubscriptionSettings
from phalanx.admin_types import _seconds, millis, time_of
from phalanx.annotation_types import annotations_from_wire
from phalanx.message import Message, from_wire
from phalanx.v1 import admin_pb2 as pb


@dataclass(frozen=True)
class TopicSettings:
    """The settings of a topic. `None` selects the default. Durations are in seconds."""

    #: Maximum number of messages that are stored for subscriptions which have not settled them. Messages that
    #: are kept only by retention do not count. Default: 10,000,000.
    length_max: int | None = None
    #: Maximum total size in bytes, including headers, of the messages that subscriptions have not settled.
    #: Default: 8 GiB.
    bytes_max: int | None = None
    #: How long deduplication ids are remembered. Default: 5 min.
    dedup_window: float | None = None
    #: Maximum size of a message body, in bytes. Default: 1 MiB; at most 16 MiB.
    body_bytes_max: int | None = None
    #: How long messages are retained after publication, even if all subscriptions have settled them. Default:
    #: no time limit if `retain_bytes` is set, and otherwise no retention.
    retain: float | None = None
    #: Maximum total size of the retained messages, including headers. Default: 8 GiB if `retain` is set.
    retain_bytes: int | None = None
    #: Enables log compaction, which keeps the newest message of each ordering key. A message without a body
    #: deletes its key. Cannot be turned off. An update that also sets `tombstone` turns it on for later
    #: messages.
    compact: bool = False
    #: With `compact`, the minimum time for which a tombstone (a message that deletes its key) is kept. It is
    #: also kept while it is the last message. Requires feature level 9, as do the next two fields.
    tombstone: float | None = None
    #: With `compact`: a key expires this long after its newest message. Default: never.
    key_ttl: float | None = None
    #: With `compact`: the oldest keys expire while the newest messages of all keys have more payload bytes.
    compacted_bytes: int | None = None
    #: Keeps a delayed message until it is due, so that it can be peeked at and cancelled. Fixed at creation.
    keep_scheduled: bool = False
    #: The topic is deleted after this many seconds without a send or a subscription. Default: never.
    expires: float | None = None
    #: The header whose value is used as the deduplication id of messages that are forwarded here.
    forward_dedup_by: str | None = None
    #: The maximum time to live of new messages in all subscriptions, in seconds.
    message_ttl: float | None = None
    #: Rejects forwarded messages: queues that forward here behave as if this target did not exist.
    refuses_forwarded: bool = False

    def to_wire(self) -> pb.TopicSettings:
        """Converts this value to its protobuf message."""
        return pb.TopicSettings(
            length_max=self.length_max or 0,
            bytes_max=self.bytes_max or 0,
            dedup_window_ms=millis(self.dedup_window),
            body_bytes_max=self.body_bytes_max or 0,
            retain_ms=millis(self.retain),
            retain_bytes=self.retain_bytes or 0,
            compact=self.compact,
            tombstone_ms=millis(self.tombstone),
            key_ttl_ms=millis(self.key_ttl),
            compacted_bytes=self.compacted_bytes or 0,
            keep_scheduled=self.keep_scheduled,
            expires_ms=millis(self.expires),
            refuses_forwarded=self.refuses_forwarded,
            forward_dedup_by=self.forward_dedup_by or "",
            message_ttl_ms=millis(self.message_ttl),
        )

    @classmethod
    def from_wire(cls, settings: pb.TopicSettings) -> TopicSettings:
        """Creates an instance from its protobuf message."""
        return cls(
            length_max=settings.length_max or None,
            bytes_max=settings.bytes_max or None,
            dedup_window=_seconds(settings.dedup_window_ms),
            body_bytes_max=settings.body_bytes_max or None,
            retain=_seconds(settings.retain_ms),
            retain_bytes=settings.retain_bytes or None,
            compact=settings.compact,
            tombstone=_seconds(settings.tombstone_ms),
            key_ttl=_seconds(settings.key_ttl_ms),
            compacted_bytes=settings.compacted_bytes or None,
            keep_scheduled=settings.keep_scheduled,
            expires=settings.expires_ms / 1000 or None,
            refuses_forwarded=settings.refuses_forwarded,
            forward_dedup_by=settings.forward_dedup_by or None,
            message_ttl=_seconds(settings.message_ttl_ms),
        )


@dataclass(frozen=True)
class Topic:
    """The definition of a topic, as stored in the catalog."""

    #: The namespace of the topic.
    namespace: str
    #: The name of the topic.
    name: str
    #: The unique id. A topic that is recreated under the same name gets a new one.
    uid: int
    #: Shard that holds the topic and its subscriptions.
    shard: int
    #: Increases with each change of settings or annotations.
    version: int
    #: The settings of the topic.
    settings: TopicSettings
    #: When the topic was created, by the cluster's clock.
    created: datetime
    #: ``creating``, ``live`` or ``deleting``.
    state: str
    #: Application-defined metadata, which Phalanx stores but does not interpret.
    annotations: Mapping[str, bytes] = field(default_factory=dict, hash=False)
    #: The time of the last update, or of the creation if there was none, by the cluster's clock.
    updated: datetime = time_of(0)

    @classmethod
    def from_wire(cls, topic: pb.Topic) -> Topic:
        """Creates an instance from its protobuf message."""
        return cls(
            topic.namespace,
            topic.name,
            topic.uid,
            topic.shard,
            topic.version,
            TopicSettings.from_wire(topic.settings),
            time_of(topic.created_ms),
            topic.state,
            annotations=annotations_from_wire(topic.annotations),
            updated=time_of(topic.updated_ms or topic.created_ms),
        )


@dataclass(frozen=True)
class TopicInfo:
    """A topic and its counts."""

    #: The topic.
    topic: Topic
    #: Messages that the topic stores, for subscriptions or by retention.
    stored: int
    #: Payload bytes of these messages.
    bytes: int
    #: The age of the oldest of these messages, in seconds; `None` when there is none.
    oldest_age: float | None
    #: Number of subscriptions.
    subscriptions: int
    #: The sequence from which the topic has all messages.
    first_sequence: int
    #: Sequence that the next message will get.
    next_sequence: int
    #: Messages that were published since the topic was created.
    published_total: int
    #: The node that leads the topic's shard.
    leader_node: int

    @classmethod
    def from_wire(cls, info: pb.TopicInfo) -> TopicInfo:
        """Creates an instance from its protobuf message."""
        return cls(
            topic=Topic.from_wire(info.topic),
            stored=info.stored,
            bytes=info.bytes,
            oldest_age=_seconds(info.oldest_age_ms),
            subscriptions=info.subscriptions,
            first_sequence=info.first_sequence,
            next_sequence=info.next_sequence,
            published_total=info.published_total,
            leader_node=info.leader_node,
        )


@dataclass(frozen=True)
class TopicName:
    """The name of a topic, qualified by its namespace."""

    #: The namespace of the topic.
    namespace: str
    #: The name of the topic.
    name: str


@dataclass(frozen=True)
class Subscription:
    """The definition of a subscription, as stored in the catalog."""

    #: The namespace of the subscription.
    namespace: str
    #: Topic of the subscription; empty for a standalone one.
    topic: str
    #: The name of the subscription, unique within the topic.
    name: str
    #: ``topic/name``: the name to use where a queue is expected, as for consumers, receivers and
    #: ``queue_info``.
    queue: str
    #: The unique id. A subscription that is recreated under the same name gets a new one.
    uid: int
    #: Shard that holds the subscription: that of its topic.
    shard: int
    #: Increases with each change of settings or annotations.
    version: int
    #: The settings of the subscription.
    settings: SubscriptionSettings
    #: When the subscription was created, by the cluster's clock.
    created: datetime
    #: ``creating``, ``live`` or ``deleting``.
    state: str
    #: Application-defined metadata, which Phalanx stores but does not interpret.
    annotations: Mapping[str, bytes] = field(default_factory=dict, hash=False)
    #: The time of the last update, or of the creation if there was none, by the cluster's clock.
    updated: datetime = time_of(0)
    #: The topic of a standalone subscription, unless that topic was deleted.
    source: TopicName | None = None

    @classmethod
    def from_wire(cls, one: pb.Subscription) -> Subscription:
        """Creates an instance from its protobuf message."""
        settings = SubscriptionSettings.from_wire(one.settings, one.pattern, one.filter)
        return cls(
            one.namespace,
            one.topic,
            one.name,
            one.queue,
            one.uid,
            one.shard,
            one.version,
            settings,
            time_of(one.created_ms),
            one.state,
            annotations=annotations_from_wire(one.annotations),
            updated=time_of(one.updated_ms or one.created_ms),
            source=TopicName(one.source.namespace, one.source.name) if one.HasField("source") else None,
        )


@dataclass(frozen=True)
class Backlog:
    """A position that selects exactly the unsettled messages of a subscription. Requires feature level 9."""

    #: The queue name of a subscription of the same topic. Empty means the subscription that is being moved.
    subscription: str = ""
    #: Only messages that were published at this time or later.
    since: datetime | None = None
    #: Also includes the settled messages that the topic retains.
    with_settled: bool = False
    #: Only in a seek: the subscription's time to live counts from now for these messages. Requires feature
    #: level 10.
    restart_ttl: bool = False

    def to_wire(self) -> pb.Backlog:
        """Converts this value to its protobuf message."""
        since_ms = 0 if self.since is None else max(0, int(self.since.timestamp() * 1000))
        return pb.Backlog(
            subscription=self.subscription,
            since_ms=since_ms,
            with_settled=self.with_settled,
            restart_ttl=self.restart_ttl,
        )


@dataclass(frozen=True)
class Place:
    """A position in a topic's log.

    Set exactly one of these, or none for the position after the last message.
    """

    #: The first message that the topic still has.
    earliest: bool = False
    #: The message with this sequence, or the first one after it.
    sequence: int | None = None
    #: The first message that was published at this time or later, by the cluster's clock.
    time: datetime | None = None
    #: The position of a mark of the subscription.
    mark: str | None = None
    #: The backlog of a subscription.
    backlog: Backlog | None = None

    def to_wire(self) -> pb.Place:
        """Converts this value to its protobuf message."""
        places = (self.sequence, self.time, self.mark, self.backlog)
        given = [self.earliest, *(one is not None for one in places)]
        if sum(given) > 1:
            raise ValueError("a position must set only one of earliest, sequence, time, mark and backlog")
        if self.earliest:
            return pb.Place(earliest=True)
        if self.sequence is not None:
            return pb.Place(sequence=self.sequence)
        if self.time is not None:
            return pb.Place(time_ms=max(0, int(self.time.timestamp() * 1000)))
        if self.mark is not None:
            return pb.Place(mark=self.mark)
        if self.backlog is not None:
            return pb.Place(backlog=self.backlog.to_wire())
        return pb.Place(latest=True)


@dataclass(frozen=True)
class LogMessage:
    """A message of a topic's log."""

    #: The position of the message.
    sequence: int
    #: When the message was published, by the cluster's clock.
    published: datetime
    #: The message.
    message: Message


@dataclass(frozen=True)
class LogPage:
    """A page of a topic's log."""

    #: The messages, in sequence order. A page may be short or empty although more messages follow.
    messages: tuple[LogMessage, ...]
    #: The sequence at which the next page starts.
    next_sequence: int
    #: The first message that the topic still has. If it is higher than the requested sequence, the messages
    #: before it are gone.
    first_sequence: int
    #: Whether more messages follow now.
    more: bool

    @classmethod
    def from_wire(cls, page: pb.ReadLogResponse) -> LogPage:
        """Creates an instance from its protobuf message."""
        messages = tuple(
            LogMessage(one.sequence, time_of(one.enqueued_ms), from_wire(one.message)) for one in page.messages
        )
        return cls(messages, page.next_sequence, page.first_sequence, page.more)
