"""The books: counters that account for every message of a queue, topic or subscription."""

from __future__ import annotations

from dataclasses import dataclass, field
from datetime import datetime

from phalanx.admin_types import time_of
from phalanx.v1 import messages_pb2
from phalanx.v1 import stats_pb2 as pb

_FIRST_UNREAD_REASON = 32
_FIRST_DISCARD_REASON = 64
_REASON_NAMES: dict[int, str] = {
    value: name[len("END_REASON_") :].lower() for name, value in messages_pb2.EndReason.items()
}


@dataclass(frozen=True)
class EndCount:
    """Statistics of the messages that ended for one reason. Settled messages have only a `count`."""

    #: The number of messages that ended for this reason.
    count: int
    #: When the most recent of these messages ended.
    last_at: datetime | None
    #: The number that ended in the last 5 to 10 minutes.
    recent: int
    #: The average rate over the period of `recent`.
    per_second: float

    @classmethod
    def from_wire(cls, end: pb.EndCount) -> EndCount:
        """Creates an instance from its protobuf message."""
        return cls(end.count, time_of(end.last_ms) if end.last_ms else None, end.recent, end.per_second)


@dataclass(frozen=True)
class UnroutedExample:
    """A message without a route."""

    #: The routing key.
    routing_key: str
    #: The caller, or a gateway's description of its client. Empty if that is unknown.
    sender: str
    #: When the message was sent.
    sent_at: datetime


@dataclass(frozen=True)
class UnroutedSource:
    """The messages without a route that were sent to one place."""

    #: The object of a gateway that they were sent to, such as an exchange. Empty for the topic itself.
    name: str
    #: The number of messages since the source last entered the list, which keeps the 20 most recent.
    count: int
    #: The last few that differ in key or sender, the newest first. They need the permission to browse.
    examples: list[UnroutedExample]

    @classmethod
    def from_wire(cls, source: pb.UnroutedSource) -> UnroutedSource:
        """Creates an instance from its protobuf message."""
        examples = [UnroutedExample(one.routing_key, one.sender, time_of(one.sent_ms)) for one in source.examples]
        return cls(source.name, source.count, examples)


@dataclass(frozen=True)
class Books:
    """Accounts for every accepted message: ``accepted == settled + here + unread``. Topics count records."""

    #: The name of the queue, topic or subscription. Empty in totals.
    name: str
    #: The unique id, which distinguishes the object from earlier ones with the same name.
    uid: int
    #: Whether these are the books of a topic.
    is_topic: bool
    #: Messages that were accepted.
    accepted: int
    #: Messages that were acknowledged or passed on.
    settled: int
    #: Messages that are still stored, in any state.
    here: int
    #: Messages that ended unread.
    unread: int
    #: The part of `unread` that neither its sender nor its subscriber had withdrawn.
    discarded: int
    #: `settled` and `unread` by reason, such as ``"expired"``. A reason that is newer than this client is
    #: keyed by its number.
    ends: dict[str, EndCount]
    #: Messages that ended before this time without an ack are not counted. `None` if the books are complete.
    since: datetime | None
    #: When the object was deleted, or `None` if it exists.
    deleted_at: datetime | None
    #: Whether the count of records that a consumer group missed may be too high, and the count of aged-out
    #: records too low by the same amount.
    is_upper_bound: bool
    #: Where a topic's messages without a route came from, the most recent source first. Empty in lists.
    unrouted: list[UnroutedSource] = field(default_factory=list)

    def count(self, reason: str) -> int:
        """Returns the number of messages that ended for this reason.

        :raises ValueError: the reason is unknown.
        """
        if reason in self.ends:
            return self.ends[reason].count
        if reason not in _REASON_NAMES.values():
            raise ValueError(f"{reason!r} is not a known end reason")
        return 0

    @classmethod
    def from_wire(cls, books: pb.Books) -> Books:
        """Creates an instance from its protobuf message."""
        return cls(
            name=books.name,
            uid=books.uid,
            is_topic=books.is_topic,
            accepted=books.accepted,
            settled=sum(end.count for end in books.ends if end.reason < _FIRST_UNREAD_REASON),
            here=books.here,
            unread=sum(end.count for end in books.ends if end.reason >= _FIRST_UNREAD_REASON),
            discarded=sum(end.count for end in books.ends if end.reason >= _FIRST_DISCARD_REASON),
            ends={_REASON_NAMES.get(end.reason, str(end.reason)): EndCount.from_wire(end) for end in books.ends},
            since=time_of(books.since_ms) if books.since_ms else None,
            deleted_at=time_of(books.deleted_ms) if books.deleted_ms else None,
            is_upper_bound=books.is_upper_bound,
            unrouted=[UnroutedSource.from_wire(source) for source in books.unrouted],
        )


@dataclass(frozen=True)
class BooksPage:
    """The books of a namespace."""

    #: The books, in descending order of recent discards and then of total discards.
    books: list[Books]
    #: The number of matching books, regardless of the limit.
    matching: int
    #: The sum of all books that match. A message counts in each object that has accepted it.
    totals: Books
    #: Shards whose leader did not respond in time. Their queues are missing from the rows and totals.
    missing_shards: list[int]

    @classmethod
    def from_wire(cls, page: pb.ListBooksResponse) -> BooksPage:
        """Creates an instance from its protobuf message."""
        books = [Books.from_wire(row) for row in page.books]
        return cls(books, page.matching, Books.from_wire(page.totals), list(page.missing_shards))
