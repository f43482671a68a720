"""The rules that hold between any two protocols. Each function plays one cell, and raises `Fault` if a rule is broken.

A function returns whether the other protocol's operation worked, or was refused. None of them names a protocol:
what differs between the originals is stated by their adapters.
"""

from __future__ import annotations

import functools
import threading
import time
from collections.abc import Callable, Iterator
from typing import NamedTuple

import effects
from adapter import Adapter, Queues, Received, Receiver, Settings, Topics
from scene import Scene, meeting, require

#: Gateways remember for up to a second what a name means, so a name that has passed on shows only after this.
CACHE_S = 1.5


class Cell(NamedTuple):
    owner: type[Adapter]
    other: type[Adapter]
    #: The first word is the column of the manual's table, if the cell counts for one.
    rule: str
    play: Callable[[Scene], bool]

    def __str__(self) -> str:
        return f"{self.owner.protocol} {self.owner.kind} < {self.other.protocol} {self.other.kind}: {self.rule}"


def cells(owner: type[Adapter], other: type[Adapter]) -> Iterator[Cell]:
    """All cells in which `owner` creates an object, and `other` comes second."""

    def cell(rule: str, play: Callable[..., bool], *arguments: object) -> Cell:
        return Cell(owner, other, rule, lambda scene: play(scene, *arguments))

    yield cell("name with capitals", name_stays, str.capitalize)
    if owner.ignores_case or other.ignores_case or other.suffix:
        yield cell("name in lower case", name_stays, str.lower)
    if other.suffix:
        yield cell("name with the other's suffix", name_stays, lambda stem: stem + other.suffix)
    if owner.has("feed") and other.kind == "queue":
        yield cell("feed", whole_feeds)
    if meeting(owner, other, "name")[1] is None:
        yield cell("out of reach", stays_unharmed)
        return
    yield cell("declare", declares)
    yield cell("send", sends)
    yield cell("receive", receives)
    if other.has("delete"):
        yield cell("delete", deletes)
    if owner.has("delete"):
        yield cell("succeed to the name", succeeds)
    for setting in other.settings:
        yield cell(f"redeclare {setting}", redeclares, setting)
        yield cell(f"change {setting}", changes, setting)
    if issubclass(owner, Queues) and issubclass(other, Queues):
        if other.sends_priority:
            yield cell("priorities", owner_ranks)
        if "length" in owner.settings:
            yield cell("overflow", owner_limits)
        if owner.rejected_go_to:
            yield cell("rejected", owner_keeps_rejected)
        if owner.expired_go_to:
            yield cell("expired", owner_keeps_expired)
        if "dead_letter" in owner.settings:
            yield cell("relay of dead letters", relays_dead_letters)
        if owner.dead_letters_expired:
            yield cell("relay of expired messages", relays, "dead_letter")
        if "forward" in owner.settings:
            yield cell("relay by forwarding", relays, "forward")


def name_stays(scene: Scene, spell: Callable[[str], str]) -> bool:
    """Whatever the other declares, the name means the owner's object, for running and for new clients."""
    owner, other, stem = scene.owner, scene.other, scene.stem
    name = scene.name = spell(stem)
    if name.lower() == stem:
        scene.create()
    elif not scene.tries(owner, "create", name, {}):
        return False
    running = scene.receiver(owner)
    before = scene.state()
    spellings = dict.fromkeys([stem.capitalize(), stem, owner.stored(name)])
    declared = [spelling for spelling in spellings if scene.tries(other, "create", spelling, {})]
    if declared:
        time.sleep(CACHE_S)
    newcomer = scene.new(type(owner))
    own_spellings = dict.fromkeys([name, name.upper(), name.capitalize()] if owner.ignores_case else [name])
    scene.expect(running, [scene.send(newcomer, spelling) for spelling in own_spellings])
    effects.require_same(before, scene.state())
    if owner.kind == other.kind == "queue" and name in declared:
        # Queues are shared by name, so a declaration that succeeds means the owner's queue.
        scene.expect(running, [scene.send(other, name)])
    if owner.kind == "queue":
        running.close()
        scene.expect_working(newcomer, name)
    # What the other was told it has, it can use. If it ignores case, it can under any spelling.
    for spelling in declared[:1]:
        if other.name_for(type(owner), name) == spelling:
            scene.retain_for(other)
        # What has a name apart may be unable to follow the owner's object of that name, but must say so.
        receiver = (scene.try_receiver if other.realm else scene.receiver)(other, spelling)
        if receiver is None:
            continue
        aliases = [spelling, stem] if other.ignores_case and spelling.lower() == stem else [spelling]
        scene.collect(receiver, [scene.send(other, alias) for alias in aliases])
    return bool(declared)


def stays_unharmed(scene: Scene) -> bool:
    """A protocol that cannot reach an object can neither change nor delete it, and loses no message to it."""
    owner, other = scene.owner, scene.other
    scene.create(_usual(scene, effects.FIRST))
    receiver = scene.receiver(owner)
    waiting = scene.send(owner)
    before = scene.state()
    names = dict.fromkeys([scene.name, owner.stored(scene.name)])
    for name in names:
        if other.settings:
            scene.tries(other, "change", name, _known(other, effects.SECOND))
        if other.has("delete"):
            scene.tries(other, "delete", name)
    effects.require_same(before, scene.state())
    scene.expect(receiver, [waiting])
    # A send may create an object of the other's own. A topic keeps nothing for receivers that come later.
    has_own_topic = other.kind == "topic" and scene.tries(other, "create", scene.name, {})
    subscriber = scene.receiver(other, scene.name) if has_own_topic else None
    stray = scene.offer(other, scene.name)
    arrived = scene.collect(receiver, [scene.send(owner)])
    if stray and stray not in arrived:
        scene.collect(subscriber or scene.receiver(other, scene.name), [stray])
    return stray is not None


def declares(scene: Scene) -> bool:
    """A declaration without settings changes nothing, and keeps the messages."""
    scene.create(_usual(scene, effects.FIRST))
    receiver = scene.receiver(scene.owner)
    waiting = scene.send(scene.owner)
    before = scene.state()
    scene.tries(scene.other, "create", scene.alias, {})
    effects.require_same(before, scene.state())
    scene.expect_only(receiver, [waiting])
    # The table says what happens to an object without settings, which is what most programs meet.
    scene.name, scene.alias = (name.replace(scene.stem, f"{scene.stem}_plain") for name in (scene.name, scene.alias))
    scene.create()
    before = scene.state()
    is_accepted = scene.tries(scene.other, "create", scene.alias, {})
    effects.require_same(before, scene.state())
    return is_accepted


def redeclares(scene: Scene, setting: str) -> bool:
    """A declaration with a setting that the object lacks takes effect, or is refused."""
    scene.create()
    value = effects.tight(scene, scene.other, setting)
    before = scene.state()
    is_accepted = scene.tries(scene.other, "create", scene.alias, {setting: value})
    effects.require_same(before, scene.state(), but=setting if is_accepted else None)
    if is_accepted:
        effects.require_effect(scene, setting, value)
    return is_accepted


def changes(scene: Scene, setting: str) -> bool:
    """A change takes effect or is refused. It leaves the owner's other settings, and outlasts the owner's changes."""
    owner = scene.owner
    settings = _usual(scene, effects.FIRST, but=setting)
    # The cell of the note shows that a queue without a target is not given one.
    if "dead_letter" in owner.settings and setting not in ("dead_letter", "note"):
        settings["dead_letter"] = scene.queue_of(owner, "dead")
    scene.create(settings)
    value = effects.tight(scene, scene.other, setting)
    before = scene.state()
    is_accepted = scene.tries(scene.other, "change", scene.alias, {setting: value})
    effects.require_same(before, scene.state(), but=setting if is_accepted else None)
    if is_accepted:
        before = scene.state()
        if later := _usual(scene, effects.SECOND, but=setting):
            scene.do(owner, "change", scene.name, later)
        if isinstance(owner, Topics):
            # Another client, so that the owner's messages still go to the part that the other knows.
            scene.new(type(owner)).grow(scene.name)
        after = scene.state()
        named = {key for one in later for key in (one, *(f"stored {key}" for key in effects.STORED[one]))}
        effects.require_same({key: value for key, value in before.items() if key not in named}, after)
        effects.require_effect(scene, setting, value)
    return is_accepted


def sends(scene: Scene) -> bool:
    """Messages that both send by turns reach the owner's running and new receivers once, and in order."""
    owner, other = scene.owner, scene.other
    scene.create()
    running = scene.receiver(owner)
    first = scene.offer(other)
    scene.expect_only(running, [first] if first else [])
    if first is None:
        return False
    if owner.kind == "queue":
        # Only messages that wait can overtake each other.
        running.close()
    backlog = [scene.send(party) for party in [owner, other] * 2]
    scene.expect_only(scene.receiver(scene.new(type(owner))) if owner.kind == "queue" else running, backlog)
    return True


def receives(scene: Scene) -> bool:
    """The other gets the messages once and in order. It takes them from a queue, and gets a copy from a topic."""
    owner, other = scene.owner, scene.other
    scene.create()
    scene.retain_for(other)
    subscriber = scene.receiver(owner) if owner.kind == "topic" else None
    receiver = scene.try_receiver(other)
    if receiver is None:
        scene.expect_only(subscriber or scene.receiver(owner), [])
        return False
    sent = [body for body in (scene.send(owner), scene.offer(other), scene.send(owner)) if body]
    scene.expect(receiver, sent)
    receiver.close()
    scene.expect_only(subscriber or scene.receiver(owner), sent if subscriber else [])
    return True


def deletes(scene: Scene) -> bool:
    """A deletion is refused and harms nothing, or the owner sees the object gone, and can create it anew."""
    owner = scene.owner
    settings = _usual(scene, effects.FIRST)
    scene.create(settings)
    subscriber = scene.receiver(owner) if owner.kind == "topic" else None
    waiting = scene.send(owner)
    if not scene.tries(scene.other, "delete", scene.alias):
        scene.expect_only(subscriber or scene.receiver(owner), [waiting])
        return False
    if isinstance(owner, Topics) and owner.has_parts:
        # Only a part is gone, which must not keep the owner from deleting the rest.
        scene.tries(owner, "delete", scene.name)
    if owner.has("exists"):
        scene.wait("the owner sees the object gone", lambda: not owner.exists(scene.name))
    owner = scene.owner = scene.new(type(owner))
    scene.create()
    if owner.has("describe"):
        shown = owner.describe(scene.name)
        left = {key: value for key, value in settings.items() if shown[key] == value}
        require(not left, f"the new object has settings of the deleted one: {left}")
    scene.expect_working(owner, scene.name)
    return True


def succeeds(scene: Scene) -> bool:
    """After the owner has deleted its object, the other sees it gone, and nothing keeps it from the name."""
    other = scene.other
    scene.create(_usual(scene, effects.FIRST))
    scene.offer(other)
    scene.do(scene.owner, "delete", scene.name)
    if other.has("exists"):
        scene.wait("the other sees the object gone", lambda: not other.exists(scene.alias))
    # What has a name apart was not deleted, so its running clients must go on.
    successor = other if other.realm else scene.new(type(other))
    name = scene.alias.removesuffix(scene.owner.suffix)
    scene.do(successor, "create", name, {})
    scene.expect_working(successor, name)
    return True


def whole_feeds(scene: Scene) -> bool:
    """What connects a whole topic to the other's queue also covers later parts, from their first message."""
    scene.create()
    queue = scene.queue_of(scene.other, "fed")
    if not scene.tries(scene.owner, "feed", scene.name, queue):
        return False
    sent = [scene.send(scene.owner)]
    scene.do(scene.owner, "grow", scene.name)
    sent += [scene.send(scene.owner) for _ in range(2)]
    receiver = scene.receiver(scene.other, queue)
    # Parts have no order among each other.
    received = scene.collect(receiver, sent)
    require(sorted(received) == sorted(sent), f"expected {sent}, received {received}")
    scene.expect_only(receiver, [])
    return True


def owner_ranks(scene: Scene) -> bool:
    """The queue decides whether priorities count, and not the sender's protocol."""
    assert isinstance(scene.owner, Queues)
    scene.create()
    low, high, middle = (scene.send(scene.other, priority=priority) for priority in (1, 9, 5))
    wanted = [high, middle, low] if scene.owner.heeds_priority else [low, high, middle]
    scene.expect(scene.receiver(scene.owner), wanted)
    return True


def owner_limits(scene: Scene) -> bool:
    """A full queue does with the other's messages what it does with the owner's."""
    owner, other = scene.owner, scene.other
    assert isinstance(owner, Queues)
    scene.create({"length": 2})
    offered = [scene.offer(party) for party in (owner, other, other, owner)]
    confirmed = [body for body in offered if body]
    require(confirmed == (offered if owner.drops_oldest else offered[:2]), f"a queue of 2 has confirmed {offered}")
    receiver = scene.receiver(owner)
    scene.expect(receiver, confirmed[-2:])
    scene.expect_room(receiver)
    return True


def owner_keeps_rejected(scene: Scene) -> bool:
    """A rejected message goes where the owner's original puts it, whoever sends and rejects it."""
    owner, other = scene.owner, scene.other
    assert isinstance(owner, Queues) and isinstance(other, Queues) and owner.rejected_go_to
    scene.create()
    target = _common_receiver(scene, owner.rejected_go_to)
    scene.reject(owner, scene.name, scene.send(other), target)
    if other.rejects_at_once:
        scene.reject(other, scene.alias, scene.send(owner), target)
    return True


def owner_keeps_expired(scene: Scene) -> bool:
    """An expired message goes where the owner's original puts it."""
    owner, body = scene.owner, scene.body()
    assert isinstance(owner, Queues) and owner.expired_go_to
    scene.create()
    target = _common_receiver(scene, owner.expired_go_to)
    if not scene.do(scene.other, "send_expiring", scene.alias, body, 1):
        scene.do(owner, "send_expiring", scene.name, body, 1)
    scene.expect(target, [body])
    return True


def relays_dead_letters(scene: Scene) -> bool:
    """The other's message keeps its fields as a dead letter of the owner's queue, whoever rejects it."""
    target = scene.queue_of(scene.owner, "target")
    scene.create({"dead_letter": target})
    receiver = scene.receiver(scene.other, target)
    for party in (scene.owner, scene.other):
        assert isinstance(party, Queues)
        if party is scene.owner or party.rejects_at_once:
            scene.reject(party, scene.name_at(party), scene.send(scene.other), receiver)
    return True


def relays(scene: Scene, setting: str) -> bool:
    """The other's message keeps its fields if the owner's queue passes it on, at once or when it expires."""
    target = scene.queue_of(scene.owner, "target")
    scene.create({setting: target} | ({"ttl": 1} if setting == "dead_letter" else {}))
    sent = [scene.send(scene.other) for _ in range(2)]
    scene.expect(scene.receiver(scene.other, target), sent)
    return True


def _usual(scene: Scene, values: Settings, but: str | None = None) -> Settings:
    """Those of the values that the owner has a setting for. Its note is its own, so that is never left out."""
    return {key: value for key, value in _known(scene.owner, values).items() if key != but or key == "note"}


def _known(party: Adapter, values: Settings) -> Settings:
    return {key: value for key, value in values.items() if key in party.settings}


@functools.cache
def _arrivals(_: str) -> tuple[threading.Lock, list[Received]]:
    return threading.Lock(), []


def _common_receiver(scene: Scene, pattern: str) -> Receiver:
    """Receives this cell's messages from a queue that several cells may share, and leaves theirs to them."""
    name = pattern.format(scene.name)
    if name != pattern:
        return scene.receiver(scene.owner, name)
    lock, arrived = _arrivals(name)

    def take() -> list[Received]:
        with lock:
            receiver = scene.owner.receiver(name)
            arrived.extend(receiver.take())
            receiver.close()
            own = [one for one in arrived if one.body.startswith(f"{scene.stem}-")]
            arrived[:] = [one for one in arrived if one not in own]
        return own

    scene.steps.append(f"{scene.owner.protocol} queue: receiver({name!r})")
    return Receiver(take)
