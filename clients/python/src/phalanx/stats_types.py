"""The numbers of queues and their last hour, and the protobuf forms of these."""

from __future__ import annotations

import enum
from dataclasses import dataclass
from datetime import datetime
from typing import List, Literal, Optional

from phalanx.admin_types import time_of
from phalanx.v1 import stats_pb2 as pb

#: Which queues a page has. ``dead_letters``: dead-letter targets, also empty ones. ``scheduled``: queues with
#: schedules.
QueueFilter = Literal["all", "in_trouble", "no_consumer", "parked", "nearly_full", "dead_letters", "scheduled"]
#: The order of a page. Names rise; all other orders begin with the largest or worst.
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
    """How a queue is doing, from best to worst. It has the worst condition that applies to it."""

    #: None of the others applies.
    WELL = 0
    #: A dead-letter target that has messages.
    DEAD_LETTERS = 1
    #: It has parked messages.
    PARKED = 2
    #: It has consumers, but its backlog has grown for two minutes, and a message has waited for one.
    FALLING_BEHIND = 3
    #: It has consumers and messages for them, but nothing was acknowledged for a minute.
    STALLED = 4
    #: A message has waited for 10 s, it has no consumer, and nothing was delivered in the last minute.
    NO_CONSUMER = 5
    #: Its fullness is 0.8 or more, and it refuses sends when it is full.
    NEARLY_FULL = 6


def _time_or_none(unix_ms: int) -> Optional[datetime]:
    return time_of(unix_ms) if unix_ms else None


@dataclass(frozen=True)
class QueueStats:
    """The numbers of a queue or subscription.

    Rates are averages over the last 60 to 90 s, or over the life of a younger queue.
    """

    #: Name of the queue; of a subscription: ``topic/name``.
    name: str
    #: Unique id. A queue that is created later under the same name has another one.
    uid: int
    #: Shard that holds the queue.
    shard: int
    #: Whether it is a subscription.
    is_subscription: bool
    #: How it is doing.
    condition: QueueCondition
    #: Messages that wait for a consumer, without delayed ones.
    waiting: int
    #: Messages that wait for a time.
    delayed: int
    #: Messages in flight.
    in_flight: int
    #: Messages that are hidden from consumers until they are redriven.
    parked: int
    #: Payload bytes of the messages.
    bytes: int
    #: Ordering groups that have messages.
    groups: int
    #: Age of the oldest message, seconds; `None` when the queue is empty.
    oldest_age: Optional[float]
    #: Attached consumers, and programs that poll and hold messages or have just had some.
    consumers: int
    #: Messages sent.
    sent_per_second: float
    #: Deliveries, including repeated ones.
    delivered_per_second: float
    #: Messages acknowledged.
    acked_per_second: float
    #: 0 to 1: the largest share used of `length_max`, `bytes_max`, `ready_max` and `ready_bytes_max`. A
    #: subscription has its topic's limits.
    fullness: float
    #: Number of its schedules.
    schedules: int
    #: Where its dead letters go; empty: nowhere.
    dead_letter: str
    #: Whether it takes the dead letters of some queue or subscription.
    is_dead_letter_target: bool
    #: Waiting messages over the known part of the last hour: at most 24 points, the last one now.
    trend: List[int]
    #: While it has no consumer: when the last one was seen, if one was.
    no_consumer_since: Optional[datetime]
    #: Since when the backlog has grown, if it does.
    growing_since: Optional[datetime]
    #: Messages sent since the queue was created.
    sent_total: int
    #: Deliveries since the queue was created.
    delivered_total: int
    #: Messages acknowledged since the queue was created.
    acked_total: int
    #: When these numbers were read. With the totals, two reads give rates over the time between them.
    read_at: datetime
    #: Of a partitioned queue: the number of its parts. It has their sums.
    parts: int = 0

    @classmethod
    def from_wire(cls, row: pb.QueueStats) -> QueueStats:
        """Converts a row of the API."""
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
    """The numbers of many queues together."""

    #: Queues and subscriptions.
    queues: int
    #: Those in any condition but ``WELL``.
    in_trouble: int
    #: Messages that wait for a consumer, without delayed ones.
    waiting: int
    #: Messages in flight.
    in_flight: int
    #: Parked messages.
    parked: int
    #: Messages in dead-letter targets.
    dead_letters: int
    #: Messages sent. A message of a topic counts once for each subscription that gets it.
    sent_per_second: float
    #: Messages acknowledged.
    acked_per_second: float

    @classmethod
    def from_wire(cls, totals: pb.QueueTotals) -> QueueTotals:
        """Converts the totals of the API."""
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
    """One page of queues with their numbers."""

    #: Queues and subscriptions, in the order that was asked for.
    queues: List[QueueStats]
    #: Queues that match, on all pages.
    matching: int
    #: Of all queues of the namespace that the caller may observe, whether they match or not.
    totals: QueueTotals
    #: Shards whose leader did not answer within a second. Their queues are in no row and in no total.
    missing_shards: List[int]

    @classmethod
    def from_wire(cls, page: pb.ListQueueStatsResponse) -> QueueStatsPage:
        """Converts a page of the API."""
        queues = [QueueStats.from_wire(row) for row in page.queues]
        return cls(queues, page.matching, QueueTotals.from_wire(page.totals), list(page.missing_shards))


@dataclass(frozen=True)
class HistorySample:
    """Counts at one time, and rates since the sample before. The sample for now has the rates of the last minute."""

    #: When it was taken.
    at: datetime
    #: Messages sent.
    sent_per_second: float
    #: Deliveries, including repeated ones.
    delivered_per_second: float
    #: Messages acknowledged.
    acked_per_second: float
    #: Messages that waited for a consumer, without delayed ones.
    waiting: int
    #: Messages in flight.
    in_flight: int
    #: Consumers.
    consumers: int

    @classmethod
    def from_wire(cls, sample: pb.HistorySample) -> HistorySample:
        """Converts a sample of the API."""
        rates = (sample.sent_per_second, sample.delivered_per_second, sample.acked_per_second)
        return cls(time_of(sample.at_ms), *rates, sample.waiting, sample.in_flight, sample.consumers)


@dataclass(frozen=True)
class History:
    """The last hour. Nodes keep it in memory, so it reaches back to their start at most."""

    #: Oldest first, 30 s apart, only as far back as is known. The last one is for now.
    samples: List[HistorySample]
    #: Shards whose leader did not answer within a second. Their queues are in no sample.
    missing_shards: List[int]

    @classmethod
    def from_wire(cls, history: pb.History) -> History:
        """Converts a history of the API."""
        return cls([HistorySample.from_wire(sample) for sample in history.samples], list(history.missing_shards))
