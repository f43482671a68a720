"""Counts what the clients report: messages that were lost, doubled or redelivered, and pauses."""

from __future__ import annotations

import itertools
from collections import defaultdict
from dataclasses import dataclass, field
from typing import NamedTuple

#: The queues or partitions of each protocol. gRPC has one on each shard.
LANES = {
    protocol: [f"{protocol}-{number}" for number in range(count)]
    for protocol, count in [("grpc", 8), ("amqp", 3), ("kafka", 3)]
}
#: Messages that wait on each shard for the whole scenario.
BACKLOG_COUNT = 250


class Event(NamedTuple):
    #: By the monotonic clock, which all pods share.
    time_s: float
    #: `sent`, `confirmed` or `received`.
    kind: str
    lane: str
    number: int
    #: The sequence or offset, if the protocol has one.
    position: int | None = None
    #: Whether the consumer was told that it may have seen the message before.
    is_flagged: bool = False


@dataclass
class Tally:
    confirmed: int = 0
    #: Sends that ended with an error. Such a message may arrive once, or not at all.
    failed: int = 0
    lost: int = 0
    #: Received again without a flag, or from another position.
    doubled: int = 0
    redelivered: int = 0
    #: By lane: the longest time without a confirmation, or from a send to its first delivery.
    pauses_s: dict[str, float] = field(default_factory=dict)

    def add_backlog(self, found: list[int]) -> None:
        self.lost += len(set(range(BACKLOG_COUNT)) - set(found))
        self.doubled += len(found) - len(set(found))

    def add_pause(self, lane: str, pause_s: float) -> None:
        self.pauses_s[lane] = max(pause_s, self.pauses_s.get(lane, 0))


def count(events: list[Event], start_s: float, end_s: float) -> Tally:
    """Judges what happened from `start_s` to `end_s`, knowing all events before and after."""
    tally = Tally()
    messages: dict[tuple[str, int], dict[str, list[Event]]] = defaultdict(lambda: defaultdict(list))
    confirmations: dict[str, list[float]] = defaultdict(list)
    for event in sorted(events, key=lambda event: event.time_s):
        messages[event.lane, event.number][event.kind].append(event)
        if event.kind == "confirmed":
            confirmations[event.lane].append(event.time_s)

    def within(some: list[Event]) -> list[Event]:
        return [event for event in some if start_s <= event.time_s < end_s]

    for (lane, _), history in messages.items():
        sent, confirmed, received = history["sent"], history["confirmed"], history["received"]
        if within(sent):
            tally.confirmed += bool(confirmed)
            tally.failed += not confirmed
            tally.lost += bool(confirmed) and not received
            if received:
                tally.add_pause(lane, received[0].time_s - sent[0].time_s)
        for again in within(received[1:]):
            if again.is_flagged and again.position == received[0].position:
                tally.redelivered += 1
            else:
                tally.doubled += 1

    for lane, times_s in confirmations.items():
        # A lane that never came back has stood still until the end.
        for before_s, after_s in itertools.pairwise([*times_s, max(end_s, times_s[-1])]):
            if after_s > start_s and before_s < end_s:
                tally.add_pause(lane, after_s - before_s)
    return tally


def stalled_lanes(events: list[Event], since_s: float, kind: str) -> list[str]:
    """The lanes on which no message that was sent after `since_s` has an event of this kind."""
    sent = {(each.lane, each.number) for each in events if each.kind == "sent" and each.time_s > since_s}
    flowing = {each.lane for each in events if each.kind == kind and (each.lane, each.number) in sent}
    return [lane for lanes in LANES.values() for lane in lanes if lane not in flowing]
