"""Unary calls about messages, to an ordinary queue or to the right parts."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Sequence

from phalanx import errors, limits
from phalanx._core import calls, rpc
from phalanx._core.call import Core, Idempotency
from phalanx._core.confirmation import outcome_of
from phalanx._core.parts import layout
from phalanx._core.parts.probe import Probe
from phalanx._core.router import QueueKey
from phalanx.call_types import SettleItem, SettleOutcome, outcomes_of
from phalanx.message import seal
from phalanx.v1 import messages_pb2 as pb

#: How long only one part is asked, in seconds. In a queue with a backlog that is enough, however many it has.
_FIRST_PART_WAIT_S = 0.05
#: A probe that is no longer needed gets this time to end, seconds: HTTP/2 closes a connection on which many
#: calls are cancelled as soon as they were sent.
_CANCEL_DELAY_S = 0.05


async def send(core: Core, queue: QueueKey, request: pb.SendRequest) -> pb.SendResponse:
    """Sends one batch."""

    async def attempt(parts: Sequence[QueueKey]) -> pb.SendResponse:
        target = queue
        if parts:
            index = layout.of_batch(request.messages, len(parts))
            # A retry must reach the part that remembers the request id.
            target = parts[layout.of_key(request.request_id, len(parts)) if index is None else index]
        request.namespace, request.queue = target
        seal(request.messages, core.settings.sealed_for(*target))
        return await core.call(rpc.SEND, request, Idempotency.IDEMPOTENT, target)

    return await layout.with_parts(core, queue, attempt)


async def settle(core: Core, queue: QueueKey, consumer_id: bytes, items: list[SettleItem]) -> list[SettleOutcome]:
    """Returns one outcome for each item."""

    async def settle_in(target: QueueKey, share: list[SettleItem]) -> list[SettleOutcome]:
        outcomes = []
        for start in range(0, len(share), limits.SETTLES_PER_FRAME):
            page = share[start : start + limits.SETTLES_PER_FRAME]
            answer, is_repeated = await calls.settle(core, target, consumer_id, [item.to_wire() for item in page])
            outcomes += outcomes_of(page, answer, is_repeated)
        return outcomes

    async def attempt(parts: Sequence[QueueKey]) -> list[SettleOutcome]:
        if not parts:
            return await settle_in(queue, items)
        shares = layout.by_part(items, lambda item: layout.of_token(item.token, len(parts)))
        settles = (settle_in(parts[index], share) for index, share in shares.items())
        results = await layout.wait_for_all(settles, is_one_change=True)
        outcomes = {index: iter(result) for index, result in zip(shares, results)}
        return [next(outcomes[layout.of_token(item.token, len(parts))]) for item in items]

    return await layout.with_parts(core, queue, attempt)


async def cancel_scheduled(core: Core, queue: QueueKey, sequences: list[int]) -> list[int]:
    """Returns the sequences of the messages that it removed."""

    async def attempt(parts: Sequence[QueueKey]) -> list[int]:
        if not parts:
            return await calls.cancel_scheduled(core, queue, sequences)
        shares = layout.by_part(sorted(sequences), lambda sequence: layout.of_sequence(sequence, len(parts)))
        cancels = (calls.cancel_scheduled(core, parts[index], share) for index, share in shares.items())
        return [one for share in await layout.wait_for_all(cancels, is_one_change=True) for one in share]

    return await layout.with_parts(core, queue, attempt)


async def receive(
    core: Core, queue: QueueKey, request: pb.ReceiveRequest, wait: float
) -> tuple[pb.ReceiveResponse, Sequence[QueueKey]]:
    """Like :func:`calls.receive`. Also returns the parts of the queue."""
    callers_id = request.request_id

    async def attempt(parts: Sequence[QueueKey]) -> tuple[pb.ReceiveResponse, Sequence[QueueKey]]:
        if not parts:
            return await calls.receive(core, queue, request, wait), parts
        layout.refuse_options(selector=request.selector, held_group=request.held_group)
        # Without an id, each take gets its own: a part may remember that a repeated one found nothing.
        request.request_id = callers_id
        call = _PartitionedReceive(core, parts, request, wait)
        if request.sequences:
            return await call.by_sequence(), parts
        earlier = await call.repeat() if callers_id else None
        return await call.search() if earlier is None else earlier, parts

    return await layout.with_parts(core, queue, attempt)


class _PartitionedReceive:
    """Waits for all parts, and asks one at a time for messages, so it leases no more than it returns."""

    def __init__(self, core: Core, parts: Sequence[QueueKey], request: pb.ReceiveRequest, wait: float) -> None:
        self._core = core
        self._probes = [Probe(core, part, request.consumer_id) for part in parts]
        self._request = request
        self._until = time.monotonic() + wait
        self._asked: dict[asyncio.Future[pb.ReceiveResponse], Probe] = {}

    async def by_sequence(self) -> pb.ReceiveResponse:
        shares = layout.by_part(self._request.sequences, lambda one: layout.of_sequence(one, len(self._probes)))
        takes = (self._take(self._probes[index], share) for index, share in shares.items())
        responses = await layout.wait_for_all(takes, is_one_change=True)
        deliveries = [delivery for response in responses for delivery in response.deliveries]
        return pb.ReceiveResponse(deliveries=deliveries, ready=sum(response.ready for response in responses))

    async def repeat(self) -> pb.ReceiveResponse | None:
        """What an earlier call with the same request id has leased. `None` means no part remembers it."""
        answers = await layout.wait_for_all(probe.ask(0, self._request.request_id) for probe in self._probes)
        earlier = None
        for probe, answer in zip(self._probes, answers):
            if answer.remembered:
                earlier = await self._take(probe)
                if earlier.deliveries:
                    break
        return earlier

    async def search(self) -> pb.ReceiveResponse:
        try:
            return await self._search()
        finally:
            for asked in self._asked:
                asked.add_done_callback(outcome_of)
                asyncio.get_running_loop().call_later(_CANCEL_DELAY_S, asked.cancel)

    async def _search(self) -> pb.ReceiveResponse:
        first, *others = layout.shuffled(self._probes)
        self._ask(first, 0)
        failure = None
        while self._asked:
            for answer in await self._probe_responses(_FIRST_PART_WAIT_S if others else None):
                probe = self._asked.pop(answer)
                error = answer.exception()
                if isinstance(error, errors.Error) and error.retryable:
                    failure = error
                    continue
                if answer.result().available and (response := await self._take(probe)).deliveries:
                    return response
                probe.note_pull(0)
                if (left := self._until - time.monotonic()) > 0:
                    self._ask(probe, left)
            while others:
                self._ask(others.pop(), 0)
        # A part that did not respond may still have messages.
        if failure is not None:
            raise failure
        return pb.ReceiveResponse()

    def _ask(self, probe: Probe, wait: float) -> None:
        self._asked[asyncio.ensure_future(probe.ask(wait))] = probe

    async def _probe_responses(self, timeout: float | None) -> set[asyncio.Future[pb.ReceiveResponse]]:
        done, _ = await asyncio.wait(list(self._asked), timeout=timeout, return_when=asyncio.FIRST_COMPLETED)
        return done

    async def _take(self, probe: Probe, sequences: Sequence[int] = ()) -> pb.ReceiveResponse:
        request = pb.ReceiveRequest()
        request.CopyFrom(self._request)
        request.sequences[:] = sequences
        return await calls.receive(self._core, probe.part, request, 0)
