"""Rewrites a transaction to address the parts of partitioned queues."""

from __future__ import annotations

from collections.abc import Sequence

from phalanx import errors
from phalanx._core import calls
from phalanx._core.call import Core
from phalanx._core.parts import layout
from phalanx._core.router import QueueKey
from phalanx.message import Sent, seal, sent_of
from phalanx.v1 import messages_pb2 as pb

#: The parts of each queue that a transaction names.
_PartsByName = dict[str, Sequence[QueueKey]]


async def transact(core: Core, request: pb.TransactRequest) -> list[Sent]:
    """Returns one result for each message, in the order of the request."""
    queues = dict.fromkeys(_queues_of(request))
    known = {queue.name: core.known_parts.get(queue, ()) for queue in queues}
    try:
        return await _transact_in_parts(core, request, known)
    except errors.Error as error:
        if not layout.may_have_other_parts(error, any(known.values())):
            raise
    return await _transact_in_parts(core, request, {queue.name: await layout.look_up(core, queue) for queue in queues})


def _queues_of(request: pb.TransactRequest) -> list[QueueKey]:
    """Returns the queues of a transaction. The first one determines the shard."""
    names = [settle.queue for settle in request.settles]
    names += [cancel.queue for cancel in request.cancels]
    names += [send.queue for send in request.sends]
    return [QueueKey(request.namespace, name) for name in names]


async def _transact_as_named(core: Core, request: pb.TransactRequest) -> list[Sent]:
    response = await calls.commit(core, _queues_of(request)[0], request)
    return [one for answer, send in zip(response.sent, request.sends) for one in sent_of(answer, len(send.messages))]


async def _transact_in_parts(core: Core, whole: pb.TransactRequest, parts: _PartsByName) -> list[Sent]:
    if not any(parts.values()):
        return await _transact_as_named(core, whole)
    request = pb.TransactRequest(
        namespace=whole.namespace, request_id=whole.request_id, settles=whole.settles, cancels=whole.cancels
    )
    _name_settled_parts(request, parts)
    positions: list[int] = []
    for send in whole.sends:
        positions += [len(positions) + position for position in _add_send(core, request, send, parts[send.queue])]
    sent = dict(zip(positions, await _transact_as_named(core, request)))
    return [sent[position] for position in sorted(sent)]


def _name_settled_parts(request: pb.TransactRequest, parts_by_name: _PartsByName) -> None:
    for settle in request.settles:
        parts = parts_by_name[settle.queue]
        tokens = [*settle.acked, *settle.rejected, *(one.first for item in settle.items for one in item.tokens)]
        indexes = [layout.of_token(token, len(parts)) for token in tokens if parts]
        if (index := layout.only_part(indexes, "the deliveries of the transaction")) is not None:
            settle.queue = parts[index].name
    for cancel in request.cancels:
        parts = parts_by_name[cancel.queue]
        indexes = [layout.of_sequence(sequence, len(parts)) for sequence in cancel.sequences if parts]
        if (index := layout.only_part(indexes, "the cancelled messages")) is not None:
            cancel.queue = parts[index].name


def _add_send(core: Core, request: pb.TransactRequest, send: pb.TransactSend, parts: Sequence[QueueKey]) -> list[int]:
    """Returns the position that each message had in `send`."""
    if not parts or not send.messages:
        request.sends.append(send)
        return list(range(len(send.messages)))
    keyed = [layout.of_message(message, len(parts)) for message in send.messages]
    any_part = next((index for index in keyed if index is not None), layout.of_key(request.request_id, len(parts)))
    indexes = [any_part if index is None else index for index in keyed]
    if not request.settles:
        # Other parts would get theirs through an outbox, which the next transaction may overtake.
        layout.only_part(indexes, "the messages of the transaction")
    shares = layout.by_part(range(len(indexes)), lambda position: indexes[position])
    for index, share in shares.items():
        added = request.sends.add(queue=parts[index].name, messages=[send.messages[position] for position in share])
        seal(added.messages, core.settings.sealed_for(*parts[index]))
    return [position for share in shares.values() for position in share]
