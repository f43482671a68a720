"""Types for queue statistics and their history over the last hour."""

from __future__ import annotations

import enum
from dataclasses import dataclass
from datetime import datetime
from typing import Literal

from phalanx.admin_types import time_of
from phalanx.v1 import stats_pb2 as pb

#: Selects the queues of a page. ``dead_letters``: dead-letter targets, also empty ones. ``scheduled``: queues
#: with schedules.
QueueFilter = Literal["all", "in_trouble", "no_consumer", "parked", "nearly_full", "dead_letters", "scheduled"]
#: The sort order of a page: ascending for names, otherwise largest or worst first.
QueueOrder = Literal[
    "name",
    "condition",
    "waiting",
    "oldest_age",
    "in_flight",
    "parked",
    "sent_rate",
    "acked_rate",
    "consumers",
    "fullness",
]


class QueueCondition(enum.IntEnum):
    """The health of a queue, from best to worst. A queue reports the worst condition that applies."""

    #: No other condition applies.
    WELL = 0
    #: A dead-letter target that has messages.
    DEAD_LETTERS = 1
    #: The queue has parked messages.
    PARKED = 2
    #: The queue has consumers, but its backlog has grown for two minutes, and a message has waited for one
    #: minute.
    FALLING_BEHIND = 3
    #: The queue has consumers and messages for them, but nothing was acknowledged for a minute.
    STALLED = 4
    #: A message has waited for 10 s, the queue has no consumer, and nothing was delivered in the last minute.
    NO_CONSUMER = 5
    #: The queue is at least 80% full, and will reject sends when it is full.
    NEARLY_FULL = 6


def _time_or_none(unix_ms: int) -> datetime | None:
    return time_of(unix_ms) if unix_ms else None


@dataclass(frozen=True)
class QueueStats:
    """The statistics of a queue or subscription.

    Rates are averages over the last 60 to 90 s, or over the life of a younger queue.
    """

    #: The name of the queue, or ``topic/name`` for a subscription.
    name: str
    #: The unique id. A queue that is recreated under the same name gets a new one.
    uid: int
    #: Shard that holds the queue.
    shard: int
    #: Whether it is a subscription.
    is_subscription: bool
    #: The health of the queue.
    condition: QueueCondition
    #: Messages waiting for a consumer, excluding delayed ones.
    waiting: int
    #: Delayed messages that are not due yet.
    delayed: int
    #: Messages in flight.
    in_flight: int
    #: Messages that are hidden from consumers until they are redriven.
    parked: int
    #: The total size of the messages in bytes, including headers.
    bytes: int
    #: Ordering groups that have messages.
    groups: int
    #: The age of the oldest message, in seconds; `None` when the queue is empty.
    oldest_age: float | None
    #: Attached consumers, and programs that poll and hold messages or have just had some.
    consumers: int
    #: Messages sent per second.
    sent_per_second: float
    #: Deliveries per second, including redeliveries.
    delivered_per_second: float
    #: Messages acknowledged per second.
    acked_per_second: float
    #: The highest utilization of `length_max`, `bytes_max`, `ready_max` and `ready_bytes_max`, from 0 to 1. A
    #: subscription uses its topic's limits.
    fullness: float
    #: The number of schedules.
    schedules: int
    #: The dead-letter target. Empty if there is none.
    dead_letter: str
    #: Whether this is the dead-letter target of a queue or subscription.
    is_dead_letter_target: bool
    #: The number of waiting messages over the last hour, as far as known: up to 24 points, ending with the
    #: current value.
    trend: list[int]
    #: When the last consumer was seen. Set only while the queue has no consumer.
    no_consumer_since: datetime | None
    #: When the backlog started growing, or `None` if it is not growing.
    growing_since: datetime | None
    #: Messages sent since the queue was created.
    sent_total: int
    #: Deliveries since the queue was created.
    delivered_total: int
    #: Messages acknowledged since the queue was created.
    acked_total: int
    #: When the statistics were read. Use it with the totals to compute rates between two reads.
    read_at: datetime
    #: The number of parts of a partitioned queue, whose statistics are sums over its parts.
    parts: int = 0

    @classmethod
    def from_wire(cls, row: pb.QueueStats) -> QueueStats:
        """Creates an instance from its protobuf message."""
        return cls(
            name=row.name,
            uid=row.uid,
            shard=row.shard,
            is_subscription=row.is_subscription,
            # A later version may know further conditions.
            condition=QueueCondition(min(row.condition, max(QueueCondition))),
            waiting=row.waiting,
            delayed=row.delayed,
            in_flight=row.in_flight,
            parked=row.parked,
            bytes=row.bytes,
            groups=row.groups,
            oldest_age=row.oldest_age_ms / 1000 if row.oldest_age_ms else None,
            consumers=row.consumers,
            sent_per_second=row.sent_per_second,
            delivered_per_second=row.delivered_per_second,
            acked_per_second=row.acked_per_second,
            fullness=row.fullness,
            schedules=row.schedules,
            dead_letter=row.dead_letter,
            is_dead_letter_target=row.is_dead_letter_target,
            trend=list(row.trend),
            no_consumer_since=_time_or_none(row.no_consumer_since_ms),
            growing_since=_time_or_none(row.growing_since_ms),
            sent_total=row.sent_total,
            delivered_total=row.delivered_total,
            acked_total=row.acked_total,
            read_at=time_of(row.read_at_ms),
            parts=row.parts,
        )


@dataclass(frozen=True)
class QueueTotals:
    """Statistics summed over many queues."""

    #: The number of queues and subscriptions.
    queues: int
    #: The number of queues and subscriptions whose condition is not ``WELL``.
    in_trouble: int
    #: Messages waiting for a consumer, excluding delayed ones.
    waiting: int
    #: Messages in flight.
    in_flight: int
    #: Parked messages.
    parked: int
    #: Messages in dead-letter targets.
    dead_letters: int
    #: Messages sent per second. A topic's message counts once for each subscription that receives it.
    sent_per_second: float
    #: Messages acknowledged per second.
    acked_per_second: float

    @classmethod
    def from_wire(cls, totals: pb.QueueTotals) -> QueueTotals:
        """Creates an instance from its protobuf message."""
        return cls(
            queues=totals.queues,
            in_trouble=totals.in_trouble,
            waiting=totals.waiting,
            in_flight=totals.in_flight,
            parked=totals.parked,
            dead_letters=totals.dead_letters,
            sent_per_second=totals.sent_per_second,
            acked_per_second=totals.acked_per_second,
        )


@dataclass(frozen=True)
class QueueStatsPage:
    """A page of queues with their statistics."""

    #: Queues and subscriptions, in the order that was asked for.
    queues: list[QueueStats]
    #: Queues that match, on all pages.
    matching: int
    #: Totals over all queues of the namespace that the caller may observe, whether they match or not.
    totals: QueueTotals
    #: Shards whose leader did not respond within a second. Their queues are missing from the rows and totals.
    missing_shards: list[int]

    @classmethod
    def from_wire(cls, page: pb.ListQueueStatsResponse) -> QueueStatsPage:
        """Creates an instance from its protobuf message."""
        queues = [QueueStats.from_wire(row) for row in page.queues]
        return cls(queues, page.matching, QueueTotals.from_wire(page.totals), list(page.missing_shards))


@dataclass(frozen=True)
class HistorySample:
    """Counts at one point in time, and rates since the previous sample.

    The newest sample has the rates of the last minute.
    """

    #: When the sample was taken.
    at: datetime
    #: Messages sent per second.
    sent_per_second: float
    #: Deliveries per second, including redeliveries.
    delivered_per_second: float
    #: Messages acknowledged per second.
    acked_per_second: float
    #: Messages that waited for a consumer, without delayed ones.
    waiting: int
    #: Messages in flight.
    in_flight: int
    #: The number of consumers.
    consumers: int

    @classmethod
    def from_wire(cls, sample: pb.HistorySample) -> HistorySample:
        """Creates an instance from its protobuf message."""
        rates = (sample.sent_per_second, sample.delivered_per_second, sample.acked_per_second)
        return cls(time_of(sample.at_ms), *rates, sample.waiting, sample.in_flight, sample.consumers)


@dataclass(frozen=True)
class History:
    """Statistics over the last hour. Nodes keep them in memory, so they go back no further than a node's
    start.
    """

    #: The available samples, oldest first and 30 s apart. The last one has the current values.
    samples: list[HistorySample]
    #: Shards whose leader did not respond within a second. Their queues are missing from the samples.
    missing_shards: list[int]

    @classmethod
    def from_wire(cls, history: pb.History) -> History:
        """Creates an instance from its protobuf message."""
        return cls([HistorySample.from_wire(sample) for sample in history.samples], list(history.missing_shards))
