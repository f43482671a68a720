"""Unary calls with their retries.

Invariants: a call that may have been applied is retried only if the server recognises the retry. Once an
attempt to change something may have been applied, a later rejection no longer proves that nothing happened.
"""

from __future__ import annotations

import asyncio
import copy
import enum
import os
import time
from collections.abc import Callable, Coroutine, Sequence
from typing import Any

import grpc
import grpc.aio

from phalanx import errors, limits
from phalanx._core import status
from phalanx._core.backoff import Backoff
from phalanx._core.connections import NotConnected, TooManyCalls
from phalanx._core.router import QueueKey, Router
from phalanx._core.rpc import Login, Method, Request, Response, Settings, Target
from phalanx._core.status import ErrorClass, Failure


class Idempotency(enum.Enum):
    """What a retry of a call does."""

    #: Nothing: the call changes nothing.
    READ_ONLY = 1
    #: Nothing more: the server recognises the retry, or the effect is that of one call.
    IDEMPOTENT = 2
    #: The change is made again.
    NOT_IDEMPOTENT = 3


def random_id() -> bytes:
    """A random id of 16 bytes, for requests and consumers."""
    return os.urandom(16)


class Core:
    """What all handles of a client share."""

    def __init__(self, addresses: Sequence[str], settings: Settings, login: Login | None = None) -> None:
        self.settings = settings
        self.router = Router(addresses, settings)
        self.login = login
        #: The cluster has at least this level.
        self.feature_level = 0
        #: The parts of partitioned queues, as they were last looked up.
        self.known_parts: dict[QueueKey, Sequence[QueueKey]] = {}
        #: The uids that the first queues of earlier commits had.
        self.home_uids: dict[QueueKey, int] = {}

    def for_caller(self, login: Login | None) -> Core:
        """Returns a copy with other credentials, which shares these connections."""
        other = copy.copy(self)
        other.login = login
        return other

    async def call(
        self,
        method: Method[Request, Response],
        request: Request | Callable[[], Request],
        idempotency: Idempotency,
        queue: QueueKey | None = None,
        *,
        only_target: Target | None = None,
        deadline: float | None = None,
        extra: float = 0.0,
        on_outcome_unknown: Callable[[], object] | None = None,
        definite_error: type[errors.Error] | None = None,
        final_reason: str | None = None,
    ) -> Response:
        """Calls the method until it succeeds, is rejected, or reaches its deadline.

        The deadline is `deadline` + `extra` seconds from now. `request` may be a function that creates the
        request for each attempt. `on_outcome_unknown` is called after each attempt that may have been applied
        but got no response. A `definite_error` is reported as it is, even if earlier attempts may have been
        applied. An error with the `final_reason` is not retried.
        """
        end = time.monotonic() + (self.settings.request_deadline if deadline is None else deadline) + extra
        # An attempt may take longer than a stream may stall, because the node itself may be waiting for an
        # election.
        attempt_max = self.settings.stall_timeout * 2 + extra
        # A call that cannot be retried gains nothing by giving up before its deadline.
        if idempotency is Idempotency.NOT_IDEMPOTENT:
            attempt_max = end - time.monotonic()
        backoff = Backoff()
        outcome_unknown = False
        refusal: errors.Error | None = None
        while True:
            if self.router.closed:
                raise _final_error(idempotency, outcome_unknown, errors.Closed("the client was closed"))
            target = only_target or await self._find(queue)
            begin = time.monotonic()
            timeout = min(end - begin, attempt_max)
            attempt = self._attempt(target, method, request() if callable(request) else request, timeout)
            if queue is not None and only_target is None and self.router.is_known_leader(queue, target):
                outcome = await self._unless_leader_changed(attempt, queue, target, extra)
            else:
                outcome = await attempt
            if not isinstance(outcome, Failure):
                self.router.record_success(target)
                return outcome
            self.update_router(queue, target, outcome)
            # On a slow cluster, a retry takes as long as this attempt would have. The node may have given up
            # a little before the client.
            has_timed_out = time.monotonic() - begin >= attempt_max * 0.75
            if outcome.error_class is ErrorClass.OUTCOME_UNKNOWN and has_timed_out:
                attempt_max *= 2
            outcome_unknown = outcome_unknown or outcome.error_class is ErrorClass.OUTCOME_UNKNOWN
            if outcome.error_class is ErrorClass.OUTCOME_UNKNOWN and on_outcome_unknown is not None:
                on_outcome_unknown()
            may_retry = outcome.error_class is ErrorClass.RETRYABLE or (
                outcome.error_class is ErrorClass.OUTCOME_UNKNOWN and idempotency is not Idempotency.NOT_IDEMPOTENT
            )
            pause = backoff.next(outcome.retry_after)
            if definite_error is not None and isinstance(outcome.error, definite_error):
                raise outcome.error
            if not may_retry or outcome.error.reason == final_reason or time.monotonic() + pause >= end:
                # The deadline may have left this attempt too little time to get the same rejection.
                if refusal is not None and outcome.error_class is ErrorClass.OUTCOME_UNKNOWN:
                    outcome.error.message += f'; the previous attempt failed with "{refusal}"'
                raise _final_error(idempotency, outcome_unknown, outcome.error)
            refusal = outcome.error if outcome.error_class is ErrorClass.RETRYABLE else None
            await asyncio.sleep(pause)

    async def _attempt(
        self, target: Target, method: Method[Request, Response], request: Request, timeout: float
    ) -> Response | Failure:
        try:
            return await target.unary(method, request, max(timeout, 0.001), self.login)
        except TimeoutError, NotConnected:
            return status.not_connected(target.address)
        except TooManyCalls:
            return status.too_many_calls(target.address)
        except grpc.aio.AioRpcError as error:
            return status.from_rpc(error)
        except asyncio.CancelledError:
            # Closing the client cancels running calls, but their callers were not cancelled.
            if self.router.closed:
                return status.stream_ended(target.address)
            raise

    async def _unless_leader_changed(
        self,
        attempt: Coroutine[Any, Any, Response | Failure],
        queue: QueueKey,
        target: Target,
        poll_wait: float,
    ) -> Response | Failure:
        """The outcome of the attempt, or a failure if the node is silent and another one leads now."""
        running = asyncio.ensure_future(attempt)
        probe: asyncio.Future[bool] | None = None
        try:
            if poll_wait:
                # A long poll is expected to be silent for this long.
                await asyncio.wait({running}, timeout=poll_wait)
            while True:
                await asyncio.wait({running}, timeout=limits.DOUBT_AFTER_S)
                if not running.done():
                    probe = asyncio.ensure_future(self.router.leader_has_moved(queue, target, self.login))
                    await asyncio.wait({running, probe}, return_when=asyncio.FIRST_COMPLETED)
                if running.done():
                    return running.result()
                if probe is not None and probe.result():
                    return status.leader_changed(target.address)
        finally:
            running.cancel()
            if probe is not None:
                probe.cancel()

    async def _find(self, queue: QueueKey | None) -> Target:
        if queue is None:
            return await self.router.connected_node(self.login)
        return await self.router.target(queue, self.login)

    def update_router(self, queue: QueueKey | None, target: Target, failure: Failure) -> None:
        """Reports a failed attempt to the router, which may then choose another node."""
        if failure.transport:
            self.router.record_failure(target)
        elif (
            failure.error_class is not ErrorClass.REFUSED and not isinstance(failure.error, errors.Overloaded) and queue
        ):
            self.router.forget_leader(queue)

    async def close(self) -> None:
        """Closes all connections and ends the calls on them."""
        await self.router.close()


def _final_error(idempotency: Idempotency, outcome_unknown: bool, error: errors.Error) -> errors.Error:
    if idempotency is Idempotency.READ_ONLY:
        # A read changes nothing, so its outcome cannot be unknown: it got no response.
        return errors.Unavailable(error.message) if isinstance(error, errors.OutcomeUnknown) else error
    # A partitioned queue has rejected the earlier attempts, too.
    return error.unknown() if outcome_unknown and error.reason != status.PARTITIONED else error
