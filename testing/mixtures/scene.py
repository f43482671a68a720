"""The two parties of one cell, and the steps that the rules have in common."""

from __future__ import annotations

import contextlib
import dataclasses
import itertools
import re
import time
from collections.abc import Callable, Iterable, Sequence
from typing import Any, TypeVar

from adapter import Adapter, Queues, Received, Receiver, Settings, Topics
from adapters.native import NativeQueues, NativeTopics
from node import Node

#: A refusal that takes longer is the end of some timeout, and no decision. The shortest of these is 30 s.
PROMPT_S = 25
#: Between two calls of a receiver that does not wait itself, seconds.
PAUSE_S = 0.05
#: A refusal must say more than a code, and must not blame the node.
CAUSE = re.compile(r"\w+\W+\w+\W+\w+")
NO_CAUSE = re.compile(r"internal|timed out|unknown error|unavailable", re.IGNORECASE)
DAY_S = 24 * 3600

A = TypeVar("A", bound=Adapter)


class Fault(Exception):
    """Phalanx has broken a rule."""


def require(condition: object, fault: str) -> None:
    if not condition:
        raise Fault(fault)


class Scene:
    """`owner` creates the object, and calls it `name`. `other` calls it `alias`, if it can reach it at all."""

    def __init__(self, node: Node, owner: type[Adapter], other: type[Adapter], stem: str, patience_s: float) -> None:
        self.node = node
        self.cleanup = contextlib.ExitStack()
        self.patience_s = patience_s
        #: What was done, for the report of a fault.
        self.steps: list[str] = []
        self.owner = self.new(owner)
        self.other = self.new(other)
        #: All names and bodies of this cell begin with it.
        self.stem = stem
        self.name, alias = meeting(owner, other, stem)
        self.alias = alias or stem
        self.witness = (NativeQueues if owner.kind == "queue" else NativeTopics)(node, self.cleanup)
        self._numbers = itertools.count()
        self._senders: dict[str, Adapter] = {}

    def new(self, adapter: type[A]) -> A:
        """A client that has no connections yet."""
        return adapter(self.node, self.cleanup)

    def name_at(self, party: Adapter) -> str:
        return self.name if type(party) is type(self.owner) else self.alias

    def do(self, party: Adapter, operation: str, *arguments: Any) -> Any:
        """An operation that must succeed."""
        self.steps.append(f"{party.protocol} {party.kind}: {operation}{str(arguments)[:160]}")
        return getattr(party, operation)(*arguments)

    def accepts(self, party: Adapter, call: Callable[[], object]) -> bool:
        """Whether the calls of a party succeed. If not, they must be refused promptly, and with a cause."""
        started = time.monotonic()
        try:
            call()
        except Exception as error:
            reason = party.reason(error)
            if reason is None:
                raise
            self.steps.append(f"  refused: {' '.join(reason.split())[:400]}")
            require(CAUSE.search(reason) and not NO_CAUSE.search(reason), "the refusal names no cause")
            require(time.monotonic() - started < PROMPT_S, f"the refusal took more than {PROMPT_S} s")
            return False
        return True

    def tries(self, party: Adapter, operation: str, *arguments: Any) -> bool:
        return self.accepts(party, lambda: self.do(party, operation, *arguments))

    def create(self, settings: Settings | None = None) -> None:
        """The owner creates the object."""
        self.do(self.owner, "create", self.name, settings or {})

    def retain_for(self, party: Adapter) -> None:
        """Gives the owner's topic a retention, if the party's receivers need one."""
        if isinstance(party, Topics) and party.needs_retention and type(party) is not type(self.owner):
            stored = self.owner.stored(self.name)
            if not self.witness.describe(stored)["retention"]:
                self.do(self.witness, "change", stored, {"retention": DAY_S})

    def queue_of(self, party: Adapter, purpose: str) -> str:
        """Creates a further queue."""
        name = f"{self.stem}_{purpose}"
        self.do(party, "create", name, {})
        return name

    def body(self, sender: Adapter | None = None) -> str:
        """A new body. With a `sender`, receivers of its protocol must get the message with that protocol's fields."""
        body = f"{self.stem}-{next(self._numbers)}"
        if sender:
            self._senders[body] = sender
        return body

    def send(self, party: Adapter, name: str | None = None, priority: int | None = None) -> str:
        body = self.body(party)
        self.do(party, "send", name or self.name_at(party), body, *([] if priority is None else [priority]))
        return body

    def offer(self, party: Adapter, name: str | None = None) -> str | None:
        """Sends a message, and returns its body unless it is refused."""
        body = self.body(party)
        return body if self.tries(party, "send", name or self.name_at(party), body) else None

    def receiver(self, party: Adapter, name: str | None = None) -> Receiver:
        """A receiver that also checks the fields of its own protocol's messages."""
        plain: Receiver = self.do(party, "receiver", name or self.name_at(party))

        def take() -> list[Received]:
            taken = plain.take()
            for body, fields in taken:
                self.steps.append(f"  {party.protocol} received {body[:40]}")
                if type(self._senders.get(body)) is type(party):
                    sent = party.fields(body)
                    require(fields == sent, f"{body} was sent with {sent}, and received with {fields}")
            return taken

        return Receiver(take, plain.close)

    def try_receiver(self, party: Adapter, name: str | None = None) -> Receiver | None:
        opened: list[Receiver] = []
        return opened[0] if self.accepts(party, lambda: opened.append(self.receiver(party, name))) else None

    def wait(self, what: str, condition: Callable[[], object]) -> None:
        deadline = time.monotonic() + self.patience_s
        while not condition():
            require(time.monotonic() < deadline, f"waited in vain until {what}")
            time.sleep(PAUSE_S)

    def gather(self, take: Callable[[], list[Received]], count: int) -> list[str]:
        """Receives until at least so many messages have come."""
        bodies: list[str] = []

        def has_enough() -> bool:
            bodies.extend(one.body for one in take())
            return len(bodies) >= count

        self.wait(f"{count} messages arrive", has_enough)
        return bodies

    def collect(self, receiver: Receiver, wanted: Iterable[str]) -> list[str]:
        """Receives until all wanted messages have come, and returns all that came."""
        missing = set(wanted)
        bodies: list[str] = []
        deadline = time.monotonic() + self.patience_s
        while missing:
            require(time.monotonic() < deadline, f"{sorted(missing)} never arrived")
            taken = [one.body for one in receiver.take()]
            bodies += taken
            missing -= set(taken)
            if not taken:
                time.sleep(PAUSE_S)
        return bodies

    def expect(self, receiver: Receiver, wanted: Sequence[str]) -> None:
        """These messages come, in this order, and no others before the last of them."""
        bodies = self.collect(receiver, wanted)
        require(bodies == list(wanted), f"expected {list(wanted)}, received {[body[:40] for body in bodies]}")

    def expect_only(self, receiver: Receiver, wanted: Sequence[str], name: str | None = None) -> None:
        """As `expect`. A later message of the owner then shows that nothing else was waiting, without a pause."""
        self.expect(receiver, wanted)
        self.expect(receiver, [self.send(self.owner, name)])

    def expect_room(self, receiver: Receiver) -> None:
        """A queue that was full has no further message. It has room only once the acknowledgements are stored."""
        last = self.body()
        self.wait("the queue has room", lambda: self.tries(self.owner, "send", self.name, last))
        self.expect(receiver, [last])

    def expect_working(self, party: Adapter, name: str) -> None:
        """The object is empty, and carries a message."""
        receiver = self.receiver(party, name)
        self.expect(receiver, [self.send(party, name)])
        receiver.close()

    def reject(self, party: Adapter, name: str, body: str, target: Receiver) -> None:
        """Rejects a message until it has arrived at the target."""
        assert isinstance(party, Queues)
        rejecter: Receiver = self.do(party, "rejecter", name)
        self.collect(rejecter, [body])
        if party.rejects_at_once:
            # Proton sends an outcome only with its next call.
            rejecter.close()
            self.expect(target, [body])
        else:
            self.expect(Receiver(lambda: [] if rejecter.take() else target.take()), [body])

    def state(self) -> Settings:
        """The settings of the owner's object, as the owner shows them and as Phalanx has stored them."""
        shown = self.owner.describe(self.name) if self.owner.has("describe") else {}
        if self.owner.realm:
            return shown
        stored = dataclasses.asdict(self.witness.entry(self.owner.stored(self.name)).settings)
        return shown | {f"stored {key}": value for key, value in stored.items()}


def meeting(owner: type[Adapter], other: type[Adapter], stem: str) -> tuple[str, str | None]:
    """A name for the owner's object, and the name under which the other protocol reaches it, if there is one."""
    for name in (stem, stem + other.suffix):
        if alias := other.name_for(owner, name):
            return name, alias
    return stem, None
