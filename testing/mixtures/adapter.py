"""What the judge needs from each protocol: an adapter for its queues, and one for its topics.

An adapter translates operations into calls of the real client, and states the rules of the original. It judges
nothing. Each cell has its own instances, so only what is shared between instances must be thread-safe.
"""

from __future__ import annotations

import contextlib
import functools
import threading
from collections.abc import Callable
from typing import Any, ClassVar, NamedTuple, TypeVar

from node import Node

#: How long one call of `Receiver.take` waits for a message, seconds.
POLL_S = 1
#: Time limit for one call of a client, seconds.
CALL_S = 90

#: Values by the judge's names for settings:
#:
#: - `size`: the largest body, bytes
#: - `length`: the most messages that wait
#: - `ttl`, `delay`, `lease`, `retention`: seconds
#: - `dead_letter`, `forward`: the name of a queue
#: - `note`: a text that only this protocol shows, such as a tag or a label
Settings = dict[str, Any]
#: What a message has besides its body, in a form that each adapter chooses.
Fields = dict[str, Any]

T = TypeVar("T")


class Received(NamedTuple):
    body: str
    fields: Fields


class Receiver(NamedTuple):
    #: Waits up to `POLL_S` for messages, acknowledges them, and returns them.
    take: Callable[[], list[Received]]
    #: Ends the receiver, so that it no longer competes for the messages of a queue.
    close: Callable[[], object] = lambda: None


class Adapter:
    """The operations on one kind of object. A subclass has each of them, or says in `lacks` why not."""

    #: The protocol's name in the manual.
    protocol: ClassVar[str]
    kind: ClassVar[str]
    operations: ClassVar[tuple[str, ...]] = ("create", "change", "describe", "exists", "delete", "send", "receiver")
    #: The reason for each operation that the protocol does not have.
    lacks: ClassVar[dict[str, str]] = {}
    #: The settings that `create` and `change` know.
    settings: ClassVar[tuple[str, ...]] = ()
    #: The lowest value of a setting, where the original has one.
    least: ClassVar[Settings] = {}
    #: Whether all spellings of a name mean one object.
    ignores_case: ClassVar[bool] = False
    #: What Phalanx appends to the name of such an object.
    suffix: ClassVar[str] = ""
    #: Objects that are neither queues nor topics of Phalanx have names apart. This says among which.
    realm: ClassVar[str] = ""

    def __init__(self, node: Node, cleanup: contextlib.ExitStack) -> None:
        self.node = node
        self.cleanup = cleanup

    @classmethod
    def has(cls, operation: str) -> bool:
        return operation in cls.operations and operation not in cls.lacks

    @classmethod
    def stored(cls, name: str) -> str:
        """The name of such an object in Phalanx."""
        return (name.lower() if cls.ignores_case else name) + cls.suffix

    @classmethod
    def name_for(cls, owner: type[Adapter], name: str) -> str | None:
        """What this protocol calls the owner's object, if it can name it at all."""
        is_reachable = cls.kind == owner.kind and cls.realm == owner.realm
        return owner.stored(name) if is_reachable else None

    def reason(self, error: Exception) -> str | None:
        """The cause that a refusal names. `None` for any other error, such as a timeout or an internal one."""
        raise NotImplementedError

    def fields(self, body: str) -> Fields:
        """What `send` gives the message with this body, and what this protocol's receivers must get."""
        raise NotImplementedError

    def create(self, name: str, settings: Settings) -> None:
        """Creates or declares an object. Where the original reports that it exists, that is a refusal."""
        raise NotImplementedError

    def change(self, name: str, settings: Settings) -> None:
        """Changes these settings in the way that is usual with this protocol."""
        raise NotImplementedError

    def describe(self, name: str) -> Settings:
        """The settings that this protocol shows."""
        raise NotImplementedError

    def exists(self, name: str) -> bool:
        raise NotImplementedError

    def delete(self, name: str) -> None:
        raise NotImplementedError

    def send(self, name: str, body: str, priority: int | None = None) -> None:
        """Returns when the message is confirmed."""
        raise NotImplementedError

    def receiver(self, name: str) -> Receiver:
        """A new receiver. That of a topic gets at least all messages that are sent from now on."""
        raise NotImplementedError


class Queues(Adapter):
    kind = "queue"
    operations = (*Adapter.operations, "rejecter")
    #: Whether `send` can give a message a priority.
    sends_priority: ClassVar[bool] = False
    #: Whether a queue without settings delivers higher priorities first.
    heeds_priority: ClassVar[bool] = False
    #: Whether a queue that has reached its `length` drops its oldest message. Otherwise it refuses the new one.
    drops_oldest: ClassVar[bool] = False
    #: Whether expired messages go to the queue of the setting `dead_letter`.
    dead_letters_expired: ClassVar[bool] = False
    #: Where a queue without settings puts the messages that are rejected, and those that expire. `{}` is its name.
    rejected_go_to: ClassVar[str | None] = None
    expired_go_to: ClassVar[str | None] = None
    #: Whether a receiver can give up on a message. Otherwise `rejecter` only lets deliveries fail.
    rejects_at_once: ClassVar[bool] = True

    def rejecter(self, name: str) -> Receiver:
        """A receiver that rejects what it takes."""
        raise NotImplementedError

    def send_expiring(self, name: str, body: str, ttl_s: int) -> bool:
        """Sends a message with a time to live of its own. Returns false if the protocol has no such messages."""
        return False


class Topics(Adapter):
    kind = "topic"
    operations = (*Adapter.operations, "feed")
    #: Whether a topic consists of parts. Other protocols then name its first part, and not the whole.
    has_parts: ClassVar[bool] = False
    #: Whether its receivers read only what the topic retains.
    needs_retention: ClassVar[bool] = False

    def feed(self, name: str, queue: str) -> None:
        """Lets all messages of the whole topic flow into a queue."""
        raise NotImplementedError

    def grow(self, name: str) -> None:
        """Adds a part to a topic, if topics have parts. `send` then uses all parts by turns."""


def gaps(adapter: type[Adapter]) -> list[str]:
    """The operations that an adapter neither has nor excuses, or both."""
    base = Queues if issubclass(adapter, Queues) else Topics
    return [
        operation
        for operation in adapter.operations
        if (getattr(adapter, operation) is getattr(base, operation)) != bool(adapter.lacks.get(operation))
    ]


def shared(connect: Callable[[Node], T]) -> Callable[[Node], T]:
    """Makes a thread-safe client once, for all cells."""
    cached = functools.cache(connect)
    lock = threading.Lock()

    def get(node: Node) -> T:
        with lock:
            return cached(node)

    return get
