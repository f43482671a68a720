"""The types of the administration API, and their conversions to and from protobuf."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from typing import Literal

from phalanx.annotation_types import annotations_from_wire
from phalanx.message import MessageLike, from_wire, to_wire
from phalanx.v1 import admin_pb2 as pb


def millis(seconds: float | None) -> int:
    """Converts seconds to milliseconds.

    `None` becomes 0, which selects the default, so the shortest duration is 1 ms.
    """
    return 0 if seconds is None else max(1, round(seconds * 1000))


def _seconds(value_ms: int) -> float | None:
    return value_ms / 1000 if value_ms else None


def time_of(unix_ms: int) -> datetime:
    """Converts milliseconds since the Unix epoch to a datetime in UTC."""
    return datetime.fromtimestamp(unix_ms / 1000, tz=UTC)


@dataclass(frozen=True)
class Backoff:
    """The redelivery delay for messages that are nacked without a delay, or with a delay of 0.

    Durations are in seconds.
    """

    #: The delay after the first attempt, at most 12 h.
    delay: float
    #: With each further attempt the delay stays the same
    #: (``fixed``), grows by its first value (``linear``), or doubles (``exponential``).
    growth: str = "fixed"
    #: The maximum delay. Default and upper limit: 12 h.
    max: float | None = None
    #: Shortens each delay by a random amount of up to this percentage, so that messages that failed together
    #: are not redelivered together.
    jitter_percent: int = 0

    def to_wire(self) -> pb.Backoff:
        """Converts this value to its protobuf message."""
        return pb.Backoff(
            delay_ms=millis(self.delay),
            growth=f"GROWTH_{self.growth.upper()}",
            delay_max_ms=millis(self.max),
            jitter_percent=self.jitter_percent,
        )

    @classmethod
    def from_wire(cls, backoff: pb.Backoff) -> Backoff:
        """Creates an instance from its protobuf message."""
        growth = pb.Growth.Name(backoff.growth)[len("GROWTH_") :].lower()
        return cls(backoff.delay_ms / 1000, growth, _seconds(backoff.delay_max_ms), backoff.jitter_percent)


_REASONS = {
    "rejected": pb.DEAD_LETTER_REASON_REJECTED,
    "max_deliveries": pb.DEAD_LETTER_REASON_MAX_DELIVERIES,
    "expired": pb.DEAD_LETTER_REASON_EXPIRED,
    "overflow": pb.DEAD_LETTER_REASON_OVERFLOW,
}


def _reasons_to_wire(reasons: Iterable[str]) -> list[pb.DeadLetterReason]:
    names = [reasons] if isinstance(reasons, str) else reasons
    try:
        return [_REASONS[name.replace("-", "_")] for name in names]
    except KeyError as unknown:
        raise ValueError(f"dead_letter_on: {unknown} is not one of {', '.join(_REASONS)}") from None


def _reasons_from_wire(reasons: Iterable[int]) -> tuple[str, ...]:
    return tuple(name for name, number in _REASONS.items() if number in reasons)


@dataclass(frozen=True)
class QueueSettings:
    """The settings of a queue. `None` selects the default. Durations are in seconds."""

    #: How long a consumer has to settle a delivery before the message is redelivered. Default: 30 s; at most
    #: 12 h.
    lease: float | None = None
    #: Treats the whole queue as a single ordering group.
    strict: bool = False
    #: Maximum number of messages in the queue. Default: 10,000,000.
    length_max: int | None = None
    #: Maximum total size of the queue's messages in bytes, including headers. Default: 8 GiB.
    bytes_max: int | None = None
    #: How long deduplication ids are remembered. Default: 5 min.
    dedup_window: float | None = None
    #: The reconnect grace period: how long a disconnected consumer keeps its leases. Default: 10 s.
    resume: float | None = None
    #: Maximum size of a message body, in bytes. Default: 1 MiB; at most 16 MiB.
    body_bytes_max: int | None = None
    #: Deletes the queue after this time without a consumer or a receive. At most 365 days. Default: never.
    expires: float | None = None
    #: Allows only one consumer at a time, and rejects others.
    exclusive: bool = False
    #: Deletes the queue when its last consumer was closed or did not reconnect in time.
    auto_delete: bool = False
    #: The delivery delay for messages that do not set their own. Default: none.
    delay: float | None = None
    #: Lets later messages of an ordering group overtake a message that was sent with a delay.
    group_delay_skip: bool = False
    #: The time to live of a message, counted from when it first becomes deliverable. A message does not
    #: expire while it is in flight. Default: unlimited.
    ttl: float | None = None
    #: The redelivery delay for messages that are nacked without a delay, or with a delay of 0. Default: none.
    backoff: Backoff | None = None
    #: The number of delivery attempts after which a message is parked or sent to `dead_letter`. Default: 20.
    max_deliveries: int | None = None
    #: Lets a message that has exhausted its attempts block its ordering group. By default the group continues
    #: without the message.
    exhausted_block: bool = False
    #: The queue or topic that receives rejected and expired messages, and those that have exhausted their
    #: attempts. By default rejected and expired messages are dropped, and exhausted ones are parked.
    dead_letter: str | None = None
    #: Delivers all messages to a single active consumer: the one with the highest priority, or the first
    #: among equals. When that consumer leaves, the next one takes over.
    single_active: bool = False
    #: Enables fair queueing: deliveries rotate over the values of this header, such as a customer id,
    #: regardless of how many messages each value has. By default messages are delivered in queue order.
    fair_by: str | None = None
    #: What happens to a send when the queue is full: ``reject`` fails the send, ``drop_oldest`` drops the
    #: oldest messages that are not in flight, ``dead_letter_oldest`` dead-letters them.
    overflow: str = "reject"
    #: The reasons for which a message goes to `dead_letter`: ``rejected``, ``max_deliveries``, ``expired``,
    #: ``overflow``. For any other reason the message is dropped or parked, as without a `dead_letter`. Empty
    #: means all reasons.
    dead_letter_on: tuple[str, ...] = ()
    #: Counts every expired or lost lease as a delivery attempt. By default, when a consumer loses several
    #: leases at once, none of them counts yet, and the messages are retried one at a time.
    count_all_deliveries: bool = False
    #: Maximum number of ready messages, beyond which `overflow` applies. Messages that are in flight,
    #: delayed, parked or in transit to another queue do not count. Default: no limit.
    ready_max: int | None = None
    #: Maximum total body size of the ready messages in bytes, beyond which `overflow` applies. 0 means no
    #: limit.
    ready_bytes_max: int | None = None
    #: Applies a change of `ttl` to waiting messages too, unless they have their own time to live.
    ttl_retroactive: bool = False
    #: Fills a receive from the ordering groups that the consumer already holds before taking another group.
    batch_by_group: bool = False
    #: Prevents starvation: after this many deliveries by priority, the oldest message is delivered next,
    #: regardless of its priority. Default: disabled.
    priority_burst: int | None = None
    #: Serves unary receives in addition to an exclusive or single active consumer, without blocking that
    #: consumer.
    shared_receives: bool = False
    #: Applies `backoff` after an expired lease too. Requires feature level 9.
    backoff_on_expiry: bool = False
    #: The queue or topic to which every message is forwarded when it is due. Messages wait while the target
    #: does not exist.
    forward_to: str | None = None
    #: Dead-letters messages that have no ordering key, if `dead_letter` is set.
    requires_group: bool = False
    #: Delivers ordering keys with their messages, but does not enforce their order. Cannot be changed after
    #: creation.
    ignore_groups: bool = False
    #: Counts sends and delayed messages as activity that keeps the queue from expiring.
    expires_counts_sends: bool = False
    #: The header whose value is used as the deduplication id of messages that are forwarded here.
    forward_dedup_by: str | None = None
    #: Partitions the queue into this many parts, at most 64. Order is then kept only within an ordering
    #: group, and limits apply to each part. Cannot be changed after creation.
    parts: int | None = None
    #: Applies a change of `delay` to messages that are still waiting for that delay. Requires feature level
    #: 10.
    delay_retroactive: bool = False
    #: Sets the limit of ready messages to zero, overriding `ready_max`. Requires feature level 10.
    ready_max_zero: bool = False
    #: Sets the limit of ready bytes to zero, overriding `ready_bytes_max`: only messages with an empty body
    #: may wait. Requires feature level 10.
    ready_bytes_max_zero: bool = False
    #: Evicts messages only at `ready_max` and `ready_bytes_max`. At the other limits, sends are rejected.
    #: Requires feature level 10.
    evicts_only_ready: bool = False
    #: Resolves `dead_letter` and `forward_to` by name. While the dead-letter target does not exist, delivery
    #: attempts are unlimited. While no target accepts messages under the name `forward_to`, they are
    #: dead-lettered.
    targets_by_name: bool = False
    #: Pauses forwarding: messages wait instead of going to `forward_to`.
    forward_paused: bool = False
    #: Rejects forwarded messages: queues that forward here behave as if this target did not exist.
    refuses_forwarded: bool = False

    def to_wire(self) -> pb.QueueSettings:
        """Converts this value to its protobuf message."""
        return pb.QueueSettings(
            lease_ms=millis(self.lease),
            strict=self.strict,
            length_max=self.length_max or 0,
            bytes_max=self.bytes_max or 0,
            dedup_window_ms=millis(self.dedup_window),
            resume_ms=millis(self.resume),
            body_bytes_max=self.body_bytes_max or 0,
            expires_ms=millis(self.expires),
            exclusive=self.exclusive,
            auto_delete=self.auto_delete,
            delay_ms=millis(self.delay),
            group_delay_skip=self.group_delay_skip,
            ttl_ms=millis(self.ttl),
            backoff=self.backoff.to_wire() if self.backoff else None,
            max_deliveries=self.max_deliveries or 0,
            exhausted_block=self.exhausted_block,
            count_all_deliveries=self.count_all_deliveries,
            dead_letter=self.dead_letter or "",
            dead_letter_on=_reasons_to_wire(self.dead_letter_on),
            single_active=self.single_active,
            fair_by=self.fair_by or "",
            overflow=f"OVERFLOW_{self.overflow.upper()}",
            ready_max=self.ready_max or 0,
            ready_bytes_max=self.ready_bytes_max or 0,
            ready_max_zero=self.ready_max_zero,
            ready_bytes_max_zero=self.ready_bytes_max_zero,
            evicts_only_ready=self.evicts_only_ready,
            ttl_retroactive=self.ttl_retroactive,
            batch_by_group=self.batch_by_group,
            delay_retroactive=self.delay_retroactive,
            priority_burst=self.priority_burst or 0,
            shared_receives=self.shared_receives,
            ignore_groups=self.ignore_groups,
            expires_counts_sends=self.expires_counts_sends,
            refuses_forwarded=self.refuses_forwarded,
            forward_dedup_by=self.forward_dedup_by or "",
            parts=self.parts or 0,
            backoff_on_expiry=self.backoff_on_expiry,
            forward_to=self.forward_to or "",
            targets_by_name=self.targets_by_name,
            forward_paused=self.forward_paused,
            requires_group=self.requires_group,
        )

    @classmethod
    def from_wire(cls, settings: pb.QueueSettings) -> QueueSettings:
        """Creates an instance from its protobuf message."""
        return cls(
            lease=_seconds(settings.lease_ms),
            strict=settings.strict,
            length_max=settings.length_max or None,
            bytes_max=settings.bytes_max or None,
            dedup_window=_seconds(settings.dedup_window_ms),
            resume=_seconds(settings.resume_ms),
            body_bytes_max=settings.body_bytes_max or None,
            expires=_seconds(settings.expires_ms),
            exclusive=settings.exclusive,
            auto_delete=settings.auto_delete,
            delay=_seconds(settings.delay_ms),
            group_delay_skip=settings.group_delay_skip,
            ttl=_seconds(settings.ttl_ms),
            backoff=Backoff.from_wire(settings.backoff) if settings.HasField("backoff") else None,
            max_deliveries=settings.max_deliveries or None,
            exhausted_block=settings.exhausted_block,
            count_all_deliveries=settings.count_all_deliveries,
            dead_letter=settings.dead_letter or None,
            dead_letter_on=_reasons_from_wire(settings.dead_letter_on),
            single_active=settings.single_active,
            fair_by=settings.fair_by or None,
            overflow=pb.Overflow.Name(settings.overflow)[len("OVERFLOW_") :].lower(),
            ready_max=settings.ready_max or None,
            ready_bytes_max=settings.ready_bytes_max or None,
            ready_max_zero=settings.ready_max_zero,
            ready_bytes_max_zero=settings.ready_bytes_max_zero,
            evicts_only_ready=settings.evicts_only_ready,
            ttl_retroactive=settings.ttl_retroactive,
            batch_by_group=settings.batch_by_group,
            delay_retroactive=settings.delay_retroactive,
            priority_burst=settings.priority_burst or None,
            shared_receives=settings.shared_receives,
            ignore_groups=settings.ignore_groups,
            expires_counts_sends=settings.expires_counts_sends,
            refuses_forwarded=settings.refuses_forwarded,
            forward_dedup_by=settings.forward_dedup_by or None,
            parts=settings.parts or None,
            backoff_on_expiry=settings.backoff_on_expiry,
            forward_to=settings.forward_to or None,
            targets_by_name=settings.targets_by_name,
            forward_paused=settings.forward_paused,
            requires_group=settings.requires_group,
        )


@dataclass(frozen=True)
class SubscriptionSettings:
    """The settings of a subscription, including which messages it receives.

    `None` selects the default. Durations are in seconds.
    """

    #: The routing key pattern: dot-separated words, where ``*`` matches one word and ``#`` any number of
    #: words. Empty matches any key.
    pattern: str = ""
    #: A filter expression over headers, such as ``region = 'eu' and amount >= 10.5``. Empty matches any
    #: message.
    filter: str = ""
    #: How long a consumer has to settle a delivery before the message is redelivered. Default: 30 s; at most
    #: 12 h.
    lease: float | None = None
    #: Treats the whole subscription as one ordering group.
    strict: bool = False
    #: The reconnect grace period: how long a disconnected consumer keeps its leases. Default: 10 s.
    resume: float | None = None
    #: Keeps only the newest waiting message of each ordering key. Cannot be changed after the subscription
    #: was created.
    latest_only: bool = False
    #: Deletes the subscription after this time without a consumer or a receive. At most 365 days. Default:
    #: never.
    expires: float | None = None
    #: Allows only one consumer at a time, and rejects others.
    exclusive: bool = False
    #: Deletes the subscription when its last consumer was closed or did not reconnect in time.
    auto_delete: bool = False
    #: The delivery delay for messages that do not set their own. Default: none.
    delay: float | None = None
    #: Lets later messages of an ordering group overtake a message that was published with a delay.
    group_delay_skip: bool = False
    #: The time to live of a message, counted from when it first becomes deliverable. A message does not
    #: expire while it is in flight. Default: unlimited.
    ttl: float | None = None
    #: The redelivery delay for messages that are nacked without a delay, or with a delay of 0. Default: none.
    backoff: Backoff | None = None
    #: The number of delivery attempts after which a message is parked or sent to `dead_letter`. Default: 20.
    max_deliveries: int | None = None
    #: Lets a message that has exhausted its attempts block its ordering group. By default the group continues
    #: without the message.
    exhausted_block: bool = False
    #: The queue or topic that receives rejected and expired messages, and those that have exhausted their
    #: attempts. By default rejected and expired messages are dropped, and exhausted ones are parked.
    dead_letter: str | None = None
    #: Delivers all messages to a single active consumer: the one with the highest priority, or the first
    #: among equals. When that consumer leaves, the next one takes over.
    single_active: bool = False
    #: The reasons for which a message goes to `dead_letter`: ``rejected``, ``max_deliveries``, ``expired``,
    #: ``overflow``. For any other reason the message is dropped or parked, as without a `dead_letter`. Empty
    #: means all reasons.
    dead_letter_on: tuple[str, ...] = ()
    #: Counts every expired or lost lease as a delivery attempt. By default, when a consumer loses several
    #: leases at once, none of them counts yet, and the messages are retried one at a time.
    count_all_deliveries: bool = False
    #: Applies `backoff` after an expired lease too. Requires feature level 9.
    backoff_on_expiry: bool = False
    #: Applies a change of `ttl` to waiting messages too, and expires messages even while there is no
    #: consumer.
    ttl_retroactive: bool = False
    #: Delivers ordering keys with their messages, but does not enforce their order. Cannot be changed after
    #: creation.
    ignore_groups: bool = False
    #: The queue or topic to which every message is forwarded when it is due. Messages wait while the target
    #: does not exist.
    forward_to: str | None = None
    #: Dead-letters messages that have no ordering key, if `dead_letter` is set.
    requires_group: bool = False
    #: Resolves `dead_letter` and `forward_to` by name. While the dead-letter target does not exist, delivery
    #: attempts are unlimited. While no target accepts messages under the name `forward_to`, they are
    #: dead-lettered.
    targets_by_name: bool = False
    #: Pauses forwarding: messages wait instead of going to `forward_to`.
    forward_paused: bool = False

    def to_wire(self) -> pb.SubscriptionSettings:
        """Converts the settings to protobuf. Requests carry the pattern and filter separately."""
        return pb.SubscriptionSettings(
            lease_ms=millis(self.lease),
            strict=self.strict,
            resume_ms=millis(self.resume),
            latest_only=self.latest_only,
            backoff_on_expiry=self.backoff_on_expiry,
            forward_to=self.forward_to or "",
            targets_by_name=self.targets_by_name,
            forward_paused=self.forward_paused,
            requires_group=self.requires_group,
            ttl_retroactive=self.ttl_retroactive,
            ignore_groups=self.ignore_groups,
            expires_ms=millis(self.expires),
            exclusive=self.exclusive,
            auto_delete=self.auto_delete,
            delay_ms=millis(self.delay),
            group_delay_skip=self.group_delay_skip,
            ttl_ms=millis(self.ttl),
            backoff=self.backoff.to_wire() if self.backoff else None,
            max_deliveries=self.max_deliveries or 0,
            exhausted_block=self.exhausted_block,
            count_all_deliveries=self.count_all_deliveries,
            dead_letter=self.dead_letter or "",
            dead_letter_on=_reasons_to_wire(self.dead_letter_on),
            single_active=self.single_active,
        )

    @classmethod
    def from_wire(cls, settings: pb.SubscriptionSettings, pattern: str = "", filter: str = "") -> SubscriptionSettings:
        """Creates the settings from their protobuf message and the separate pattern and filter."""
        return cls(
            pattern=pattern,
            filter=filter,
            lease=_seconds(settings.lease_ms),
            strict=settings.strict,
            resume=_seconds(settings.resume_ms),
            latest_only=settings.latest_only,
            backoff_on_expiry=settings.backoff_on_expiry,
            forward_to=settings.forward_to or None,
            targets_by_name=settings.targets_by_name,
            forward_paused=settings.forward_paused,
            requires_group=settings.requires_group,
            ttl_retroactive=settings.ttl_retroactive,
            ignore_groups=settings.ignore_groups,
            expires=_seconds(settings.expires_ms),
            exclusive=settings.exclusive,
            auto_delete=settings.auto_delete,
            delay=_seconds(settings.delay_ms),
            group_delay_skip=settings.group_delay_skip,
            ttl=_seconds(settings.ttl_ms),
            backoff=Backoff.from_wire(settings.backoff) if settings.HasField("backoff") else None,
            max_deliveries=settings.max_deliveries or None,
            exhausted_block=settings.exhausted_block,
            count_all_deliveries=settings.count_all_deliveries,
            dead_letter=settings.dead_letter or None,
            dead_letter_on=_reasons_from_wire(settings.dead_letter_on),
            single_active=settings.single_active,
        )


@dataclass(frozen=True)
class Policy:
    """Settings for all queues of a namespace whose names match a pattern.

    Each setting of a queue comes from the queue itself, or else from the matching policy with the highest
    precedence that sets it, or else from the defaults.
    """

    #: The name of the policy, unique within the namespace.
    name: str
    #: The pattern for queue names, such as ``orders.*``: ``*`` matches one dot-separated word, and ``#`` any
    #: number of words.
    pattern: str
    #: The settings to apply. Fields that are `None` or `False` are not set by the policy.
    settings: QueueSettings
    #: Resolves conflicts between policies: the higher precedence wins, and among equals the first by name.
    precedence: int = 0

    def to_wire(self) -> pb.Policy:
        """Converts this value to its protobuf message."""
        settings = self.settings.to_wire()
        return pb.Policy(name=self.name, pattern=self.pattern, precedence=self.precedence, settings=settings)

    @classmethod
    def from_wire(cls, policy: pb.Policy) -> Policy:
        """Creates an instance from its protobuf message."""
        return cls(policy.name, policy.pattern, QueueSettings.from_wire(policy.settings), policy.precedence)


@dataclass(frozen=True)
class AppliedPolicy:
    """The settings that a queue inherits from a policy."""

    #: The name of the policy.
    name: str
    #: The precedence of the policy.
    precedence: int
    #: The settings that the queue inherits from this policy.
    settings: QueueSettings


@dataclass(frozen=True)
class Queue:
    """The definition of a queue, as stored in the catalog."""

    #: The namespace of the queue.
    namespace: str
    #: The name of the queue.
    name: str
    #: The unique id. A queue that is recreated under the same name gets a new one.
    uid: int
    #: Shard that holds the queue.
    shard: int
    #: Increases with each change of settings or annotations.
    version: int
    #: The settings of the queue.
    settings: QueueSettings
    #: When the queue was created, by the cluster's clock.
    created: datetime
    #: ``creating``, ``live`` or ``deleting``.
    state: str
    #: The policies from which the queue inherits settings, highest precedence first.
    policies: tuple[AppliedPolicy, ...] = ()
    #: Application-defined metadata, which Phalanx stores but does not interpret.
    annotations: Mapping[str, bytes] = field(default_factory=dict, hash=False)
    #: The time of the last update, or of the creation if there was none, by the cluster's clock.
    updated: datetime = time_of(0)
    #: The queue whose deletion also deletes this queue. Empty if there is none.
    owner: str = ""

    @classmethod
    def from_wire(cls, queue: pb.Queue) -> Queue:
        """Creates an instance from its protobuf message."""
        return cls(
            namespace=queue.namespace,
            name=queue.name,
            uid=queue.uid,
            shard=queue.shard,
            version=queue.version,
            settings=QueueSettings.from_wire(queue.settings),
            created=time_of(queue.created_ms),
            state=queue.state,
            policies=tuple(
                AppliedPolicy(one.name, one.precedence, QueueSettings.from_wire(one.settings)) for one in queue.policies
            ),
            annotations=annotations_from_wire(queue.annotations),
            updated=time_of(queue.updated_ms or queue.created_ms),
            owner=queue.owner,
        )


@dataclass(frozen=True)
class DeletedMessages:
    """The result of ``delete_messages``. Messages in neither list did not exist."""

    #: The sequences of the deleted messages.
    removed: tuple[int, ...]
    #: Sequences of messages that are in flight, and were therefore not deleted.
    leased: tuple[int, ...]


#: A message state that a :class:`Selection` can match.
MessageState = Literal["ready", "delayed", "leased", "parked"]


@dataclass(frozen=True)
class Selection:
    """Selects messages that meet all conditions. The default selects every message."""

    #: Matches messages with these sequences, at most 1,000. Empty matches any.
    sequences: tuple[int, ...] = ()
    #: Matches messages with this ordering key. Empty matches any.
    group: bytes = b""
    #: Matches messages by an expression over headers, such as ``region = 'eu' and amount >= 10.5``. Empty
    #: matches any.
    filter: str = ""
    #: Matches messages whose body starts with these bytes.
    body_prefix: bytes = b""
    #: Matches only parked messages.
    parked: bool = False
    #: Matches messages whose body contains these bytes. ``run_on_selection`` needs feature level 6 for it.
    body_contains: bytes = b""
    #: Matches messages in this state. ``run_on_selection`` needs feature level 6 for any state except
    #: ``parked``.
    state: MessageState | None = None

    def normalized(self) -> Selection:
        """Expresses the state ``parked`` with the `parked` flag, which older nodes support too."""
        return replace(self, parked=True, state=None) if self.state == "parked" else self

    def to_wire(self) -> pb.Selection:
        """Converts all conditions except `group` and `parked`, which requests carry in separate fields."""
        return pb.Selection(
            sequences=self.sequences,
            filter=self.filter,
            body_prefix=self.body_prefix,
            body_contains=self.body_contains,
            state=None if self.state is None else f"PEEKED_STATE_{self.state.upper()}",
        )


@dataclass(frozen=True)
class SelectionProgress:
    """Progress of ``run_on_selection``."""

    #: Messages that were scanned.
    looked_at: int = 0
    #: Messages that matched the selection.
    chosen: int = 0
    #: Messages that the action was applied to. Messages of a page whose response was lost are not counted.
    done: int = 0
    #: Selected messages that are in flight, and were therefore skipped.
    leased: int = 0
    #: Selected messages that could not be moved back, because their source queue is unknown or does not
    #: exist.
    homeless: int = 0

    def plus(self, page: pb.SiftResponse) -> SelectionProgress:
        """Adds the counts of one more page."""
        return SelectionProgress(
            self.looked_at + page.looked_at,
            self.chosen + page.chosen,
            self.done + page.done,
            self.leased + page.leased,
            self.homeless + page.homeless,
        )


#: An alias of :class:`SelectionProgress`, kept for compatibility.
Sifted = SelectionProgress


@dataclass(frozen=True)
class Schedule:
    """A recurring message, which is sent to a queue according to a cron expression."""

    #: The name of the schedule, unique within the queue.
    name: str
    #: Cron expression: minute, hour, day, month and weekday, such as ``30 9 * * MON-FRI``. An optional sixth
    #: field, placed first, gives the seconds.
    cron: str
    #: The message, at most 64 KiB. Its deduplication id is ignored.
    message: MessageLike
    #: Time zone of the expression, such as ``Europe/Berlin``.
    time_zone: str = "UTC"

    def to_wire(self) -> pb.Schedule:
        """Converts this value to its protobuf message."""
        return pb.Schedule(name=self.name, cron=self.cron, time_zone=self.time_zone, message=to_wire(self.message))


@dataclass(frozen=True)
class ScheduleInfo:
    """A schedule and its status."""

    #: The schedule.
    schedule: Schedule
    #: Whether the schedule is paused.
    paused: bool
    #: The next firing time. `None` if the schedule is paused or will never fire again, or if the time is
    #: still being computed.
    next: datetime | None
    #: The last firing time, if any.
    last: datetime | None
    #: The number of messages sent since the schedule was created.
    fired_total: int
    #: The number of firings that were skipped because the queue was full.
    skipped_total: int

    @classmethod
    def from_wire(cls, one: pb.Schedule) -> ScheduleInfo:
        """Creates an instance from its protobuf message."""
        return cls(
            schedule=Schedule(one.name, one.cron, from_wire(one.message), one.time_zone),
            paused=one.paused,
            next=time_of(one.next_ms) if one.next_ms and not one.paused else None,
            last=time_of(one.last_ms) if one.last_ms else None,
            fired_total=one.fired_total,
            skipped_total=one.skipped_total,
        )


@dataclass(frozen=True)
class ConsumerInfo:
    """A consumer of a queue.

    `user`, `address`, `since` and `acked_total` describe the consumer's stream to the current leader, and are
    reset when it reconnects. They are empty for a consumer without a stream.
    """

    #: The id of the consumer, 16 bytes.
    consumer_id: bytes
    #: The display name of the consumer.
    name: str
    #: Whether the consumer is connected.
    attached: bool
    #: Messages that the consumer has in flight.
    in_hand: int
    #: The maximum number of messages that the consumer may have in flight.
    window_messages: int
    #: The consumer's priority. On a queue with a single active consumer, the highest is active.
    priority: int = 0
    #: Whether the consumer is waiting while another consumer is active.
    stands_by: bool = False
    #: The user who opened the stream, such as ``user:ann``. Empty if access control is disabled.
    user: str = ""
    #: The remote address of the stream, such as ``10.0.4.17:51234``. Empty for a gateway that runs in a node.
    address: str = ""
    #: When the consumer attached, by the cluster's clock.
    since: datetime | None = None
    #: The number of messages acknowledged since the consumer attached.
    acked_total: int = 0

    @classmethod
    def from_wire(cls, one: pb.ConsumerInfo) -> ConsumerInfo:
        """Creates an instance from its protobuf message."""
        return cls(
            consumer_id=one.consumer_id,
            name=one.name,
            attached=one.attached,
            in_hand=one.in_hand,
            window_messages=one.window_messages,
            priority=one.priority,
            stands_by=one.stands_by,
            user=one.user,
            address=one.address,
            since=time_of(one.since_ms) if one.since_ms else None,
            acked_total=one.acked_total,
        )


@dataclass(frozen=True)
class PartInfo:
    """One part of a partitioned queue."""

    #: The name of the part, such as ``orders~3of8``.
    name: str
    #: The unique id of the part.
    uid: int
    #: The shard that stores the part's messages.
    shard: int
    #: The node that leads that shard.
    leader_node: int
    #: Messages waiting for a consumer.
    ready: int
    #: Messages in flight.
    leased: int
    #: The number of messages sent to the part since it was created.
    sent_total: int
    #: The sequence that the part's next message will get.
    next_sequence: int

    @classmethod
    def from_wire(cls, part: pb.PartInfo) -> PartInfo:
        """Creates an instance from its protobuf message."""
        return cls(
            name=part.name,
            uid=part.uid,
            shard=part.shard,
            leader_node=part.leader_node,
            ready=part.ready,
            leased=part.leased,
            sent_total=part.sent_total,
            next_sequence=part.next_sequence,
        )


@dataclass(frozen=True)
class QueueInfo:
    """A queue with its counts and consumers."""

    #: The queue.
    queue: Queue
    #: Messages waiting for a consumer, including delayed ones.
    ready: int
    #: Messages in flight.
    leased: int
    #: Delayed messages. Also counted in `ready`.
    delayed: int
    #: The total size of the messages in bytes, including headers.
    bytes: int
    #: Ordering groups that have messages.
    groups: int
    #: The age of the oldest message, in seconds; `None` when the queue is empty.
    oldest_age: float | None
    #: Sequence that the next message will get.
    next_sequence: int
    #: Idempotent producers that the queue remembers.
    producers: int
    #: Messages sent since the queue was created.
    sent_total: int
    #: Messages acknowledged since the queue was created.
    acked_total: int
    #: Deliveries since the queue was created.
    delivered_total: int
    #: Deliveries of messages that had been delivered before.
    redelivered_total: int
    #: The consumers.
    consumers: tuple[ConsumerInfo, ...]
    #: The node that leads the queue's shard.
    leader_node: int
    #: For a subscription after a backward seek: older messages that have not been matched against its pattern
    #: and filter yet.
    unseen: int
    #: For a subscription: name and sequence of its marks.
    marks: tuple[tuple[str, int], ...]
    #: Messages that have expired since the queue was created.
    expired_total: int
    #: Messages that are hidden from consumers until they are redriven. Not counted in `ready`.
    parked: int
    #: Messages in transit to another queue. Not counted in `ready`.
    leaving: int
    #: Messages that went to the dead-letter target since the queue was created.
    dead_lettered_total: int
    #: For each priority that has a deliverable message, highest first: the priority, and the age of its next
    #: message in seconds.
    priorities: tuple[tuple[int, float], ...]
    #: Messages that were dropped because the queue was full, since it was created.
    dropped_total: int
    #: The consumer that disconnected last. Set only while no consumer is attached, and only if it was
    #: connected to the current leader.
    last_consumer: ConsumerInfo | None = None
    #: When `last_consumer` disconnected, by the cluster's clock.
    last_consumer_left: datetime | None = None
    #: The parts of a partitioned queue. The other counts are sums over all parts.
    parts: tuple[PartInfo, ...] = ()

    @classmethod
    def from_wire(cls, info: pb.QueueInfo) -> QueueInfo:
        """Creates an instance from its protobuf message."""
        return cls(
            queue=Queue.from_wire(info.queue),
            ready=info.ready,
            leased=info.leased,
            delayed=info.delayed,
            bytes=info.bytes,
            groups=info.groups,
            oldest_age=_seconds(info.oldest_age_ms),
            next_sequence=info.next_sequence,
            producers=info.producers,
            sent_total=info.sent_total,
            acked_total=info.acked_total,
            delivered_total=info.delivered_total,
            redelivered_total=info.redelivered_total,
            consumers=tuple(ConsumerInfo.from_wire(one) for one in info.consumers),
            leader_node=info.leader_node,
            unseen=info.unseen,
            marks=tuple((mark.name, mark.sequence) for mark in info.marks),
            expired_total=info.expired_total,
            parked=info.parked,
            leaving=info.leaving,
            dead_lettered_total=info.dead_lettered_total,
            priorities=tuple((one.priority, one.oldest_age_ms / 1000) for one in info.priorities),
            dropped_total=info.dropped_total,
            last_consumer=ConsumerInfo.from_wire(info.last_consumer) if info.HasField("last_consumer") else None,
            last_consumer_left=time_of(info.last_consumer_left_ms) if info.last_consumer_left_ms else None,
            parts=tuple(PartInfo.from_wire(part) for part in info.parts),
        )


@dataclass(frozen=True)
class NodeStatus:
    """The status of a node, as seen by the responding node."""

    #: The id of the node.
    node: int
    #: Address for clients.
    client_address: str
    #: Address for other nodes.
    peer_address: str
    #: Failure domain of the node.
    zone: str
    #: Whether the responding node can reach this node.
    reachable: bool
    #: When this node became unreachable from the responding node, if it is unreachable.
    silent_since: datetime | None = None
    #: The approximate time at which this node's replicas will be recreated elsewhere if it stays unreachable.
    #: `None` if the node is reachable, automatic repair is disabled, or no node can take any of the replicas.
    repair_at: datetime | None = None
    #: The machine that the node runs on. Empty if unknown.
    machine: str = ""

    @classmethod
    def from_wire(cls, node: pb.NodeStatus) -> NodeStatus:
        """Creates an instance from its protobuf message."""
        silent_since, repair_at = (time_of(ms) if ms else None for ms in (node.silent_since_ms, node.repair_at_ms))
        return cls(
            node.node,
            node.client_address,
            node.peer_address,
            node.zone,
            node.reachable,
            silent_since,
            repair_at,
            machine=node.machine,
        )


@dataclass(frozen=True)
class NodeResources:
    """The resource usage and recent latencies of a node."""

    #: The free space on the file system of the data directory, or `None` if unknown.
    disk_free_bytes: int | None
    #: The size of the file system of the data directory, or `None` if unknown.
    disk_bytes: int | None
    #: Whether the node rejects messages because it is low on disk space.
    is_disk_nearly_full: bool
    #: The size of the log segments that are still needed.
    log_bytes: int
    #: The maximum disk space that the log may use.
    log_bytes_max: int
    #: The resident memory of the node's process, or 0 if unknown.
    memory_bytes: int
    #: The number of open client connections.
    connections: int
    #: The 99th percentile latency, in seconds, of the commits that the node led in about the last minute.
    #: `None` if there were none.
    commit_p99: float | None
    #: The 99th percentile latency, in µs, of log writes including fsync in about the last minute. 0 if there
    #: were none.
    fsync_p99: float | None
    #: When the node started.
    started: datetime

    @classmethod
    def from_wire(cls, resources: pb.NodeResources) -> NodeResources:
        """Creates an instance from its protobuf message."""
        return cls(
            disk_free_bytes=resources.disk_free_bytes if resources.disk_bytes else None,
            disk_bytes=resources.disk_bytes or None,
            is_disk_nearly_full=resources.is_disk_nearly_full,
            log_bytes=resources.log_bytes,
            log_bytes_max=resources.log_bytes_max,
            memory_bytes=resources.memory_bytes,
            connections=resources.connections,
            commit_p99=resources.commit_p99_us / 1e6 or None,
            fsync_p99=resources.fsync_p99_us / 1e6 or None,
            started=time_of(resources.started_ms),
        )


@dataclass(frozen=True)
class GroupStatus:
    """A Raft group, as one node sees it."""

    #: The id of the Raft group. Group 0 is the catalog.
    group: int
    #: The leader; `None` if unknown.
    leader_node: int | None
    #: Latest known term.
    term: int
    #: Nodes with a voting replica.
    voter_nodes: tuple[int, ...]
    #: The index of the last entry that the responding node's replica has applied.
    applied_index: int
    #: The index of the last entry in the responding node's replica.
    last_index: int
    #: State digest of the responding node's replica at `applied_index`.
    digest: int
    #: ``healthy``, or a description of the problem.
    state: str


@dataclass(frozen=True)
class CriticalDomain:
    """A zone or machine whose loss would cost Raft groups with three or more voters their quorum."""

    #: ``zone`` or ``machine``.
    kind: str
    #: The name of the topic.
    name: str
    #: The Raft groups that would lose their quorum. Group 0 is the catalog.
    groups: tuple[int, ...]


@dataclass(frozen=True)
class ClusterStatus:
    """The cluster as one node sees it."""

    #: The id of the cluster, 16 bytes; empty while the node knows none.
    cluster_id: bytes
    #: The id of the responding node.
    node: int
    #: The version of the responding node.
    version: str
    #: All nodes.
    nodes: tuple[NodeStatus, ...]
    #: The catalog (0) and all shards of which the responding node has a replica.
    groups: tuple[GroupStatus, ...]
    #: The resource usage of the responding node. `None` if its version does not report it.
    resources: NodeResources | None = None
    #: Zones and machines whose loss would stop groups.
    critical_domains: tuple[CriticalDomain, ...] = ()
    #: The idle Raft groups whose replicas on the responding node are sleeping.
    sleeping_groups: tuple[int, ...] = ()

    @classmethod
    def from_wire(cls, status: pb.StatusResponse) -> ClusterStatus:
        """Creates an instance from its protobuf message."""
        nodes = tuple(map(NodeStatus.from_wire, status.nodes))
        groups = tuple(
            GroupStatus(
                group=g.group,
                leader_node=g.leader_node or None,
                term=g.term,
                voter_nodes=tuple(g.voter_nodes),
                applied_index=g.applied_index,
                last_index=g.last_index,
                digest=g.digest,
                state=g.state,
            )
            for g in status.groups
        )
        resources = NodeResources.from_wire(status.resources) if status.HasField("resources") else None
        domains = tuple(CriticalDomain(one.kind, one.name, tuple(one.groups)) for one in status.critical_domains)
        asleep = tuple(status.sleeping_groups)
        return cls(status.cluster_id, status.node, status.version, nodes, groups, resources, domains, asleep)


@dataclass(frozen=True)
class Topology:
    """Addresses of all nodes, and the leader of the queue's shard."""

    #: Id and address (`host:port`) of each node.
    nodes: tuple[tuple[int, str], ...]
    #: The leader; `None` if unknown.
    leader_node: int | None

    @classmethod
    def from_wire(cls, topology: pb.TopologyResponse) -> Topology:
        """Creates an instance from its protobuf message."""
        nodes = tuple((node.node, node.client_address) for node in topology.nodes)
        return cls(nodes, topology.leader_node or None)
