"""The unary calls that receive and settle messages."""

from __future__ import annotations

import time
from typing import List, Sequence, Tuple

from phalanx._core import rpc
from phalanx._core.call import Core, Idempotency, random_id
from phalanx._core.router import QueueKey
from phalanx.v1 import messages_pb2 as pb


async def receive(core: Core, queue: QueueKey, request: pb.ReceiveRequest, wait: float) -> pb.ReceiveResponse:
    """Receives messages. Waits up to `wait` seconds for the first one.

    The call is repeated under one request id until it is answered. Messages that do not match their checksums
    are among the result.
    """
    until = time.monotonic() + wait
    request.namespace, request.queue = queue
    request.request_id = request.request_id or random_id()

    def request_with_remaining_wait() -> pb.ReceiveRequest:
        request.wait_ms = int(max(0.0, until - time.monotonic()) * 1000)
        return request

    def mark_repeated() -> None:
        request.repeated = True

    return await core.call(
        rpc.RECEIVE,
        request_with_remaining_wait,
        Idempotency.IDEMPOTENT,
        queue,
        extra=wait,
        on_outcome_unknown=mark_repeated,
    )


async def settle(
    core: Core, queue: QueueKey, consumer_id: bytes, items: Sequence[pb.SettleItem]
) -> Tuple[Sequence[pb.SettleOutcome], bool]:
    """Settles deliveries of a consumer.

    Also returns whether an earlier attempt of the call may have been carried out but was not answered.
    """
    request = pb.SettleRequest(namespace=queue.namespace, queue=queue.name, consumer_id=consumer_id, items=items)
    unknown_attempts: List[bool] = []
    response = await core.call(
        rpc.SETTLE,
        request,
        Idempotency.IDEMPOTENT,
        queue,
        on_outcome_unknown=lambda: unknown_attempts.append(True),
    )
    return response.outcomes, bool(unknown_attempts)
