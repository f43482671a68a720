"""The interface to a queue of the source system, and the messages that it delivers."""

from __future__ import annotations

import enum
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Protocol

import phalanx

#: A rehearsal stops reading a queue after this many bytes of bodies, because it keeps the sample in memory.
SAMPLE_BYTES = 64 << 20


class Identity(enum.Enum):
    """How far equal fingerprints prove that two deliveries are one message."""

    #: The message has no id.
    NONE = enum.auto()
    #: Its sender chose the id, and may have sent the same again.
    OF_SENDER = enum.auto()
    #: The source gives each message its own id.
    UNIQUE = enum.auto()


@dataclass(frozen=True)
class Delivery:
    """A message that the source keeps, hidden from others, until it is removed."""

    receipt: str
    message: phalanx.Message
    fingerprint: bytes
    identity: Identity
    is_redelivered: bool
    #: Why the gateway could not deliver the message intact; empty if it can.
    defect: str = ""


@dataclass(frozen=True)
class Backlog:
    ready: int
    #: In flight or delayed.
    hidden: int = 0
    consumers: int = 0


class SourceQueue(Protocol):
    #: How long the source may hide the messages that a killed run had received, seconds.
    patience_s: float
    #: The fewest messages to remove at once, while the rest of their batch waits for room in Phalanx.
    removal_count_min: int

    def backlog(self) -> Backlog:
        """The current counts of the queue."""

    def take(self, count_max: int, backlog: Backlog) -> list[Delivery]:
        """Receives the next messages, in order."""

    def sample(self, count_max: int) -> list[Delivery]:
        """Receives the first messages, and releases them before it returns."""

    def remove(self, receipts: Sequence[str]) -> None:
        """Acknowledges or deletes messages, and returns when the source has accepted that."""

    def release(self) -> None:
        """Requeues the messages that were received and not removed."""
