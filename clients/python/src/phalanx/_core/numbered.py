"""Sends one batch with a producer id and a batch number that the caller persists."""

from __future__ import annotations

import asyncio

from phalanx import errors
from phalanx._core import rpc, status
from phalanx._core.backoff import Backoff
from phalanx._core.call import Core
from phalanx._core.router import QueueKey
from phalanx._core.status import ErrorClass, Failure
from phalanx._core.stream import OpenStream, connect
from phalanx.message import Sent, sent_of
from phalanx.v1 import messages_pb2 as pb

_Stream = OpenStream[pb.SendStreamRequest, pb.SendStreamResponse]


async def send(core: Core, queue: QueueKey, producer_id: bytes, batch: pb.ProducerBatch) -> list[Sent]:
    """Retries the batch until it is confirmed or rejected. Unlike a producer, never switches to a new id."""
    opening = pb.ProducerOpen(namespace=queue.namespace, queue=queue.name, producer_id=producer_id)
    cause = "no reply"

    async def handshake(stream: _Stream) -> Failure | None:
        await stream.write(pb.SendStreamRequest(open=opening))
        return await stream.refusal()

    async def attempts() -> list[Sent]:
        nonlocal cause
        backoff = Backoff()
        while True:
            stream = await connect(core, queue, rpc.SEND_STREAM, handshake)
            result = stream if isinstance(stream, Failure) else await _attempt(core, queue, stream, batch)
            if not isinstance(result, Failure):
                return result
            if result.error_class is ErrorClass.REFUSED:
                raise result.error
            cause = result.error.message
            await asyncio.sleep(backoff.next(result.retry_after))

    try:
        return await asyncio.wait_for(attempts(), core.settings.request_deadline)
    except TimeoutError:
        raise errors.OutcomeUnknown(f"batch {batch.number} was not confirmed in time: {cause}") from None


async def _attempt(core: Core, queue: QueueKey, stream: _Stream, batch: pb.ProducerBatch) -> list[Sent] | Failure:
    address = stream.target.address
    limit = core.router.patience.stall_timeout()
    try:
        await stream.write(pb.SendStreamRequest(batches=[batch]))
        frame = await asyncio.wait_for(stream.read(), limit)
    except TimeoutError:
        frame = core.router.patience.stream_stalled(address, limit)
    finally:
        stream.end()
    if isinstance(frame, Failure):
        failure = frame
    elif frame is None or not frame.confirmations:
        failure = status.stream_ended(address)
    elif frame.confirmations[0].HasField("sent"):
        return list(sent_of(frame.confirmations[0].sent, len(batch.messages)))
    else:
        failure = status.from_stream(frame.confirmations[0].failure)
        if frame.confirmations[0].failure.consumed:
            raise failure.error
    core.update_router(queue, stream.target, failure)
    return failure
