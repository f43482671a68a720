"""Streams of producers and consumers.

Cancelling a read or a write of a gRPC call cancels the whole call. So reads and writes are only cancelled
when the stream is over.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable
from typing import Any, Generic

import grpc
import grpc.aio

from phalanx import errors
from phalanx._core import status
from phalanx._core.backoff import Backoff
from phalanx._core.call import Core
from phalanx._core.connections import NotConnected, TooManyCalls
from phalanx._core.router import QueueKey
from phalanx._core.rpc import Method, Request, Response, Target
from phalanx._core.status import ErrorClass, Failure

#: How long to wait for a rejection after the response headers, in seconds. A rejection that arrives later is
#: noticed by the next read.
REFUSAL_GRACE_S = 0.02


class OpenStream(Generic[Request, Response]):
    """An open stream."""

    def __init__(self, target: Target, call: grpc.aio.StreamStreamCall[Request, Response]) -> None:
        self.target = target
        self._call = call

    async def write(self, frame: Request) -> bool:
        """Passes a frame to the transport.

        `False`: the stream has ended, and :meth:`read` returns the reason.
        """
        try:
            await self._call.write(frame)
            return True
        except grpc.aio.AioRpcError, asyncio.InvalidStateError, grpc.aio.UsageError:
            return False

    async def read(self) -> Response | Failure | None:
        """The next frame, or how the stream failed. `None` means the server ended it without an error."""
        try:
            frame: Any = await self._call.read()
        except grpc.aio.AioRpcError as error:
            return status.from_rpc(error)
        return None if frame is grpc.aio.EOF else frame

    async def refusal(self) -> Failure | None:
        """Waits for the response headers. Returns the rejection, if the server rejected the call."""
        try:
            await self._call.initial_metadata()
            await asyncio.wait_for(asyncio.shield(asyncio.ensure_future(self._call.code())), REFUSAL_GRACE_S)
        except TimeoutError:
            return None
        except grpc.aio.AioRpcError as error:
            return status.from_rpc(error)
        frame = await self.read()
        return frame if isinstance(frame, Failure) else status.stream_ended(self.target.address)

    def end(self) -> None:
        """Ends the stream, if it has not ended."""
        self._call.cancel()


async def connect(
    core: Core,
    queue: QueueKey,
    method: Method[Request, Response],
    handshake: Callable[[OpenStream[Request, Response]], Awaitable[Failure | None]],
) -> OpenStream[Request, Response] | Failure:
    """Opens a stream on the best node and performs the handshake.

    Reports success or failure to the router.
    """
    target = await core.router.target(queue, core.login)
    limit = core.router.patience.stall_timeout()
    stream: OpenStream[Request, Response] | None = None
    try:
        stream = OpenStream(target, await target.stream(method, core.login))
        failure = await asyncio.wait_for(handshake(stream), limit)
    except NotConnected:
        failure = status.not_connected(target.address)
    except TooManyCalls:
        failure = status.too_many_calls(target.address)
    except TimeoutError:
        failure = core.router.patience.stream_stalled(target.address, limit)
    except BaseException:
        if stream is not None:
            stream.end()
        raise
    if failure is None and stream is not None:
        core.router.record_success(target)
        return stream
    if stream is not None:
        stream.end()
    assert failure is not None, "without a failure there is a stream"
    core.update_router(queue, target, failure)
    return failure


async def open_first(
    attempt: Callable[[], Awaitable[OpenStream[Request, Response] | Failure]], deadline: float
) -> OpenStream[Request, Response]:
    """Opens the first stream, which shows whether the queue can be used."""
    end = time.monotonic() + deadline
    backoff = Backoff()
    last: errors.Error = errors.Unavailable("no node responded")
    while True:
        try:
            outcome = await asyncio.wait_for(attempt(), max(end - time.monotonic(), 0.001))
        except TimeoutError:
            raise last from None
        if isinstance(outcome, OpenStream):
            return outcome
        if outcome.error_class is ErrorClass.REFUSED:
            raise outcome.error
        # Opening a stream has no lasting effect, so its outcome cannot be unknown.
        unknown = isinstance(outcome.error, errors.OutcomeUnknown)
        last = errors.Unavailable(outcome.error.message) if unknown else outcome.error
        pause = backoff.next(outcome.retry_after)
        if time.monotonic() + pause >= end:
            raise last
        await asyncio.sleep(pause)


async def first_of(*tasks: Awaitable[Any]) -> Any:
    """Runs all tasks until one returns something other than `None`, and returns that. Cancels the others."""
    running = {asyncio.ensure_future(task) for task in tasks}
    try:
        while running:
            done, running = await asyncio.wait(running, return_when=asyncio.FIRST_COMPLETED)
            for task in done:
                result = task.result()
                if result is not None:
                    return result
        return None
    finally:
        for task in running:
            task.cancel()
        await asyncio.gather(*running, return_exceptions=True)
