"""The event loop of all blocking clients of this process. Its thread starts when it is first needed.

There is only one, because gRPC has one poller for all event loops of a process and works best with a single
loop.
"""

from __future__ import annotations

import asyncio
import atexit
import concurrent.futures
import os
import threading
from collections.abc import Callable, Coroutine
from typing import Any, TypeVar

from phalanx import errors
from phalanx._core.confirmation import outcome_of

Result = TypeVar("Result")

#: How long the exit of the process waits for the thread to end, in seconds.
_JOIN_S = 5.0


class _Background:
    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._loop: asyncio.AbstractEventLoop | None = None
        self._thread: threading.Thread | None = None

    def loop(self) -> asyncio.AbstractEventLoop:
        with self._lock:
            if self._loop is None:
                loop = self._loop = asyncio.new_event_loop()
                self._thread = threading.Thread(target=self._run, args=(loop,), name="phalanx", daemon=True)
                self._thread.start()
                atexit.register(self._stop)
            return self._loop

    @staticmethod
    def _run(loop: asyncio.AbstractEventLoop) -> None:
        asyncio.set_event_loop(loop)
        loop.run_forever()
        # Cancel the remaining tasks before the loop closes: gRPC does not expect calls to outlive their loop.
        left = asyncio.all_tasks(loop)
        for task in left:
            task.cancel()
        loop.run_until_complete(asyncio.gather(*left, return_exceptions=True))
        loop.close()

    def _stop(self) -> None:
        if self._loop is not None and self._thread is not None and self._thread.is_alive():
            self._loop.call_soon_threadsafe(self._loop.stop)
            self._thread.join(_JOIN_S)

    def forget(self) -> None:
        """Resets the state in a forked child, which does not have the parent's thread."""
        self._lock = threading.Lock()
        self._loop = self._thread = None


_background = _Background()
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_background.forget)


def run(coroutine: Coroutine[Any, Any, Result]) -> Result:
    """Runs a coroutine on the loop and waits for its result. An interrupt (Ctrl-C) cancels it."""
    loop = _background.loop()
    if threading.current_thread() is _background._thread:
        coroutine.close()
        raise RuntimeError("a blocking call from a callback of the client would deadlock")
    future = asyncio.run_coroutine_threadsafe(coroutine, loop)
    try:
        return future.result()
    except concurrent.futures.CancelledError:
        raise errors.Closed("the client was closed") from None
    except BaseException:
        future.cancel()
        raise


def on_loop(function: Callable[[], Result]) -> Result:
    """Runs a function on the loop and waits for its result. The function must not block."""

    async def call() -> Result:
        return function()

    return run(call())


def call_soon(function: Callable[[], None]) -> None:
    """Runs a function on the loop soon, after all earlier ones. It must not raise."""
    _background.loop().call_soon_threadsafe(function)


def submit(function: Callable[[], asyncio.Future[Result]]) -> concurrent.futures.Future[Result]:
    """Runs a function on the loop soon, after all earlier ones. Returns the result of its future."""
    result_future: concurrent.futures.Future[Result] = concurrent.futures.Future()

    def start() -> None:
        try:
            bridge(function(), result_future)
        except Exception as error:
            result_future.set_exception(error)

    call_soon(start)
    return result_future


def bridge(future: asyncio.Future[Result], result_future: concurrent.futures.Future[Result]) -> None:
    """Passes the result of `future` to `result_future`. Must be called on the loop."""

    def done(_: asyncio.Future[Result]) -> None:
        if not result_future.set_running_or_notify_cancel():
            return  # The caller has cancelled its future.
        error, result = outcome_of(future)
        if error is None:
            result_future.set_result(result)
        else:
            result_future.set_exception(error)

    future.add_done_callback(done)
