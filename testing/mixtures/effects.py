"""The values that the judge gives to settings, and how it sees that a setting has its effect."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Any

from adapter import Adapter, Received, Settings
from scene import DAY_S, Scene, require

#: Values that no cell runs into. Notes are numbers, because Kafka has no setting for a text.
FIRST: Settings = {"size": 200_000, "length": 1000, "ttl": 3600, "lease": 100, "retention": 2 * DAY_S, "note": "11"}
SECOND: Settings = {"size": 150_000, "length": 900, "ttl": 3000, "lease": 110, "retention": 3 * DAY_S, "note": "22"}
#: Values whose effect shows soon.
TIGHT = {"size": 2048, "length": 2, "ttl": 1, "delay": 2, "lease": 120, "retention": 30 * DAY_S, "note": "33"}
#: After its time to live, a message has surely expired within this time, seconds.
EXPIRY_S = 0.5
#: The stored settings that a setting may stand for, in any protocol.
STORED = {
    "size": {"body_bytes_max"},
    "length": {"length_max", "ready_max", "overflow", "evicts_only_ready"},
    "ttl": {"ttl", "ttl_retroactive", "message_ttl"},
    "delay": {"delay"},
    "lease": {"lease"},
    "retention": {"retain", "retain_bytes"},
    "dead_letter": {"dead_letter", "dead_letter_on", "max_deliveries", "count_all_deliveries", "targets_by_name"},
    "forward": {"forward_to", "targets_by_name"},
    "note": set(),
}


def tight(scene: Scene, party: Adapter, setting: str) -> Any:
    """A value whose effect can be seen. If it is a queue, the party creates it."""
    return party.least.get(setting) or TIGHT.get(setting) or scene.queue_of(party, "target")


def require_same(before: Settings, after: Settings, but: str | None = None) -> None:
    """Each protocol has a note of its own, so the owner's must stay even if the other sets one."""
    free = {but, *(f"stored {key}" for key in STORED[but])} - {"note"} if but else set()
    changed = {key: (value, after[key]) for key, value in before.items() if after[key] != value and key not in free}
    require(not changed, f"settings that nobody named have changed: {changed}")


def require_effect(scene: Scene, setting: str, value: Any) -> None:
    """The other protocol has set this. The effect must also hold for the owner's messages."""
    other = scene.other
    if setting in EFFECTS and setting not in other.least:
        EFFECTS[setting](scene, value)
    elif other.has("describe"):
        shown = scene.do(other, "describe", scene.alias)[setting]
        require(shown == value, f"{setting} was accepted as {value}, and is shown as {shown}")


def _size(scene: Scene, size: int) -> None:
    for party in (scene.other, scene.owner):
        is_accepted = scene.tries(party, "send", scene.name_at(party), "x" * 2 * size)
        require(not is_accepted, f"a message of {2 * size} bytes was accepted")


def _length(scene: Scene, length: int) -> None:
    confirmed = [body for party in [scene.other, scene.owner] * length if (body := scene.offer(party))]
    receiver = scene.receiver(scene.owner)
    bodies = scene.gather(receiver.take, length)
    require(bodies == confirmed[-length:], f"of {confirmed}, a queue of {length} has kept {bodies}")
    scene.expect_room(receiver)


def _ttl(scene: Scene, ttl_s: int) -> None:
    # A subscription must be there before the message, but a queue's receiver would take it in time.
    early = scene.receiver(scene.other) if scene.other.kind == "topic" else None
    late = [scene.send(party) for party in (scene.other, scene.owner)]
    time.sleep(ttl_s + EXPIRY_S)
    receiver = early or scene.receiver(scene.other)

    def take_fresh() -> list[Received]:
        # On a loaded machine, a fresh message can expire too.
        scene.send(scene.other)
        return receiver.take()

    first = scene.gather(take_fresh, 1)
    require(not set(first) & set(late), f"{first} was delivered after its time to live")


def _delay(scene: Scene, delay_s: int) -> None:
    receiver = scene.receiver(scene.owner)
    for party in (scene.other, scene.owner):
        started = time.monotonic()
        scene.expect(receiver, [scene.send(party)])
        require(time.monotonic() - started > delay_s - EXPIRY_S, "the message was not delayed")


def _dead_letter(scene: Scene, target: str) -> None:
    scene.reject(scene.other, scene.alias, scene.send(scene.owner), scene.receiver(scene.other, target))


def _forward(scene: Scene, target: str) -> None:
    receiver = scene.receiver(scene.other, target)
    scene.expect(receiver, [scene.send(party) for party in (scene.other, scene.owner)])


#: The other settings take too long to show, and are only read back.
EFFECTS: dict[str, Callable[[Scene, Any], None]] = {
    "size": _size,
    "length": _length,
    "ttl": _ttl,
    "delay": _delay,
    "dead_letter": _dead_letter,
    "forward": _forward,
}
