"""Maps messages to parts, and discovers the parts of a queue. Parts are zero-based indexes here.

A node rejects a call that uses the name of a partitioned queue, so ordinary queues need no lookup. The name
of a part includes the part count, so a stale count finds no queue.
"""

from __future__ import annotations

import asyncio
import random
import zlib
from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import Protocol, TypeVar

from phalanx import errors
from phalanx._core import calls, status
from phalanx._core.call import Core
from phalanx._core.router import QueueKey
from phalanx.v1 import messages_pb2 as pb

_T = TypeVar("_T")
#: Partitioned queues that a client remembers.
_KNOWN_MAX = 16_384
#: Nodes and all clients compute with these three, so they never change.
_SEQUENCES_PER_PART = 10**14
_TOKEN_SHIFT = 53
_SPREAD = 0x9E3779B1


class _Abortable(Protocol):
    async def abort(self) -> None: ...


def of_key(key: bytes, count: int) -> int:
    """The part for an ordering key or an id."""
    return (zlib.crc32(key) * _SPREAD & 0xFFFFFFFF) * count >> 32


def of_message(message: pb.Message, count: int) -> int | None:
    """The part that a message must go to. `None` means any."""
    key = message.group or message.deduplication_id.encode()
    return of_key(key, count) if key else None


def of_batch(messages: Iterable[pb.Message], count: int) -> int | None:
    """The part that a batch must go to, or `None` for any."""
    return only_part((of_message(message, count) for message in messages), "the messages of the batch")


def of_token(token: int, count: int) -> int:
    """The only part that may have given this token."""
    return min(token >> _TOKEN_SHIFT, count - 1)


def of_sequence(sequence: int, count: int) -> int:
    """The only part that may have given this sequence."""
    return min(max(sequence // _SEQUENCES_PER_PART, 1), count) - 1


def only_part(indexes: Iterable[int | None], what: str) -> int | None:
    """The one part that all of these name; `None` if they name none."""
    named = set(indexes) - {None}
    if len(named) > 1:
        raise errors.Invalid(
            f"{what} belong to several parts of a partitioned queue, and only one part can change atomically"
        )
    return next(iter(named), None)


def by_part(items: Iterable[_T], part_of: Callable[[_T], int]) -> dict[int, list[_T]]:
    """The items of each part, in their order."""
    shares: dict[int, list[_T]] = {}
    for item in items:
        shares.setdefault(part_of(item), []).append(item)
    return shares


def shuffled(parts: Sequence[_T]) -> list[_T]:
    """Each call or consumer begins with another part, so that none is served before the others."""
    return random.sample(parts, len(parts))


def refuse_options(**options: object) -> None:
    """Rejects the first option that is set. Each would hold within a part, and not between them."""
    for name, value in options.items():
        if value:
            raise errors.Invalid(f"{name}: is not supported by a partitioned queue, whose parts are independent")


async def look_up(core: Core, queue: QueueKey) -> Sequence[QueueKey]:
    """The parts of a queue; none for an ordinary one."""
    count = (await calls.lookup(core, queue)).parts
    core.known_parts.pop(queue, None)
    parts = [QueueKey(queue.namespace, f"{queue.name}~{index + 1}of{count}") for index in range(count)]
    if parts:
        if len(core.known_parts) >= _KNOWN_MAX:
            del core.known_parts[next(iter(core.known_parts))]
        core.known_parts[queue] = parts
    return parts


def may_have_other_parts(error: errors.Error, had_parts: bool) -> bool:
    """Whether a call may have failed because the queue has other parts than the client thought."""
    is_misdirected = isinstance(error, (errors.QueueNotFound, errors.QueueGone, errors.Invalid))
    return error.reason == status.PARTITIONED or (had_parts and is_misdirected)


async def with_parts(core: Core, queue: QueueKey, attempt: Callable[[Sequence[QueueKey]], Awaitable[_T]]) -> _T:
    """Calls `attempt` with the parts of a queue, and once more if they were the wrong ones."""
    parts = core.known_parts.get(queue, ())
    try:
        return await attempt(parts)
    except errors.Error as error:
        if not may_have_other_parts(error, bool(parts)):
            raise
        current = await look_up(core, queue)
        if parts and current == parts:
            raise
    return await attempt(current)


async def wait_for_all(calls_to_parts: Iterable[Awaitable[_T]], *, is_one_change: bool = False) -> list[_T]:
    """Raises the first error, after all have ended. A change that some parts have made has an unknown outcome."""
    results = await asyncio.gather(*calls_to_parts, return_exceptions=True)
    done = [result for result in results if not isinstance(result, BaseException)]
    has_begun = bool(done) or any(isinstance(result, errors.OutcomeUnknown) for result in results)
    for result in results:
        if isinstance(result, BaseException):
            raise result.unknown() if is_one_change and has_begun and isinstance(result, errors.Error) else result
    return done


async def open_all(whole: _Abortable, openings: Iterable[Awaitable[None]]) -> None:
    """Opens the streams of all parts, or leaves none open."""
    try:
        await wait_for_all(openings)
    except BaseException:
        await whole.abort()
        raise
