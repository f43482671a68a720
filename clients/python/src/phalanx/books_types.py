"""The books: where the messages of queues, topics and subscriptions went."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime
from typing import Dict, List, Optional

from phalanx.admin_types import time_of
from phalanx.v1 import messages_pb2
from phalanx.v1 import stats_pb2 as pb

_FIRST_UNREAD_REASON = 32
_FIRST_DISCARD_REASON = 64
_REASON_NAMES: Dict[int, str] = {
    value: name[len("END_REASON_") :].lower() for name, value in messages_pb2.EndReason.items()
}


@dataclass(frozen=True)
class EndCount:
    """The messages that ended for one reason. Those that were settled have only a count."""

    #: How many have ended.
    count: int
    #: When the last one ended.
    last_at: Optional[datetime]
    #: How many ended in the last 5 to 10 minutes.
    recent: int
    #: The average over that time.
    per_second: float

    @classmethod
    def from_wire(cls, end: pb.EndCount) -> EndCount:
        """Converts a count of the API."""
        return cls(end.count, time_of(end.last_ms) if end.last_ms else None, end.recent, end.per_second)


@dataclass(frozen=True)
class Books:
    """Where messages went: ``accepted == settled + here + unread``. A topic counts records."""

    #: The name of the queue, topic or subscription. It is empty in a sum.
    name: str
    #: Its uid, which tells it from earlier ones with that name.
    uid: int
    #: Whether these are the books of a topic.
    is_topic: bool
    #: Messages that it has taken.
    accepted: int
    #: Messages that were acknowledged or passed on.
    settled: int
    #: Messages that it still has, in any state.
    here: int
    #: Messages that ended unread.
    unread: int
    #: The part of `unread` that neither its sender nor its subscriber had withdrawn.
    discarded: int
    #: `settled` and `unread` by reason, such as ``"expired"``. A reason that is newer than this client has its number.
    ends: Dict[str, EndCount]
    #: Messages that ended before this time without an ack are in no count. None: the books are complete.
    since: Optional[datetime]
    #: When it was deleted.
    deleted_at: Optional[datetime]
    #: What a consumer group has missed may be counted too high, and what has aged out too low by as much.
    is_upper_bound: bool

    def count(self, reason: str) -> int:
        """How many messages have ended for this reason.

        :raises ValueError: the reason is not known.
        """
        if reason in self.ends:
            return self.ends[reason].count
        if reason not in _REASON_NAMES.values():
            raise ValueError(f"{reason!r} is not a reason for which messages end")
        return 0

    @classmethod
    def from_wire(cls, books: pb.Books) -> Books:
        """Converts books of the API."""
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
        )


@dataclass(frozen=True)
class BooksPage:
    """The books of a namespace."""

    #: The books by their recent discards, then by all their discards, the most first.
    books: List[Books]
    #: How many books match, whatever the limit.
    matching: int
    #: The sum of all books that match. A message counts in each object that has accepted it.
    totals: Books
    #: Shards whose leader did not answer in time. Their queues are in no row and in no total.
    missing_shards: List[int]

    @classmethod
    def from_wire(cls, page: pb.ListBooksResponse) -> BooksPage:
        """Converts a page of the API."""
        books = [Books.from_wire(row) for row in page.books]
        return cls(books, page.matching, Books.from_wire(page.totals), list(page.missing_shards))
