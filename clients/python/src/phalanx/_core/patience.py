"""Lets the stall timeout grow while the cluster is slower than that.

A stream that stalls is opened again, and its requests are repeated. On a slow or overloaded cluster, the new
attempt takes as long as the old one and adds to the load, so a fixed timeout would never be met.
"""

from __future__ import annotations

import time

from phalanx import limits
from phalanx._core import status


class Patience:
    """The timeouts of a client's streams, in seconds."""

    def __init__(self, configured: float) -> None:
        self._configured = configured
        self._raised = configured
        self._raised_until = 0.0

    def stall_timeout(self) -> float:
        """The timeout for a stream that is opened now."""
        return self._raised if time.monotonic() < self._raised_until else self._configured

    def close_timeout(self) -> float:
        """The timeout for closing a consumer, which waits for its last settles and then for the close."""
        return limits.CLOSE_DEADLINE_S + (self.stall_timeout() - self._configured) * 2

    def stream_stalled(self, address: str, timeout: float) -> status.Failure:
        """Records that a stream has had no response for its `timeout`, and returns the failure."""
        # Doubles what this stream had, so that many streams which stall together count as one.
        self._raised = max(min(timeout * 2, self._configured * limits.STALL_FACTOR_MAX), self.stall_timeout())
        self._raised_until = time.monotonic() + limits.STALL_REMEMBERED_S
        return status.stalled(address, timeout)
