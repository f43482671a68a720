"""Probes a part for available messages without leasing any."""

from __future__ import annotations

import asyncio
import time

from phalanx import errors
from phalanx._core import rpc
from phalanx._core.call import Core, Idempotency
from phalanx._core.router import QueueKey
from phalanx.v1 import messages_pb2 as pb

#: How long one probe of an idle consumer waits, in seconds.
_WAIT_S = 15.0
#: The bounds of the back-off before probing a part that delivered nothing. It may offer messages that the
#: consumer cannot take.
_PAUSE_MIN_S = 0.005
_PAUSE_MAX_S = 0.25
#: More messages may arrive between a probe and the request for them.
_WANTED_MIN = 16


class Probe:
    """Decides how many messages a consumer requests from a part, and how soon."""

    def __init__(self, core: Core, part: QueueKey, consumer_id: bytes) -> None:
        self.part = part
        #: Credit held by an empty part is unavailable to the others, so the amount follows the part's
        #: apparent backlog.
        self.wanted = _WANTED_MIN
        self._core = core
        self._consumer_id = consumer_id
        self._pause = 0.0

    def note_pull(self, got: int) -> None:
        """Notes how many messages the part gave."""
        self.wanted = max(self.wanted, 2 * got)
        self._pause = 0.0 if got else min(max(2 * self._pause, _PAUSE_MIN_S), _PAUSE_MAX_S)

    async def ask(self, wait: float = 0.0, earlier_request: bytes = b"") -> pb.ReceiveResponse:
        """With `earlier_request`, also asks whether the part has served a receive with that id."""
        until = time.monotonic() + wait
        await asyncio.sleep(min(self._pause, wait))

        def request() -> pb.ReceiveRequest:
            return pb.ReceiveRequest(
                namespace=self.part.namespace,
                queue=self.part.name,
                consumer_id=self._consumer_id,
                request_id=earlier_request,
                repeated=bool(earlier_request),
                wait_ms=int(max(0.0, until - time.monotonic()) * 1000),
                probe=True,
            )

        return await self._core.call(rpc.RECEIVE, request, Idempotency.READ_ONLY, self.part, extra=wait)

    async def wait_for_offer(self) -> None:
        """Returns when it is worth asking the part for messages."""
        try:
            while not (found := await self.ask(_WAIT_S)).available:
                self.note_pull(0)
        except errors.Error:
            return  # The consumer's stream finds out what is wrong.
        self.wanted = max(_WANTED_MIN, 2 * found.ready)
