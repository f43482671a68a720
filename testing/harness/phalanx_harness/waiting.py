"""Waiting for a condition."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import TypeVar

#: Time limit for each wait, seconds. It only keeps a broken run from going on for ever.
TIMEOUT_S = 120
#: The pause between two checks doubles from the first value to the second, seconds.
PAUSE_S_MIN = 0.02
PAUSE_S_MAX = 0.1

T = TypeVar("T")


def wait_until(what: str, condition: Callable[[], T | None], timeout_s: float = TIMEOUT_S) -> T:
    """Returns the first true result of `condition`, or raises `AssertionError` after the timeout."""
    deadline = time.monotonic() + timeout_s
    pause_s = PAUSE_S_MIN
    while not (result := condition()):
        # Not `TimeoutError`: that is an `OSError`, which callers take for a lost connection.
        if time.monotonic() > deadline:
            raise AssertionError(f"timed out after {timeout_s:g} s waiting until {what}")
        time.sleep(pause_s)
        pause_s = min(2 * pause_s, PAUSE_S_MAX)
    return result
