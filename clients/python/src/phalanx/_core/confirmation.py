"""The result of a send, and the errors that no caller has seen."""

from __future__ import annotations

import asyncio
from collections.abc import Generator
from typing import Any

from phalanx import errors

#: Errors that are remembered for `flush`.
_UNREPORTED_MAX = 1024


class Confirmation(asyncio.Future[Any]):
    """A future that knows whether its outcome was read.

    It may be dropped without being read: asyncio does not complain.
    """

    is_seen = False

    def __init__(self, *, loop: asyncio.AbstractEventLoop) -> None:
        super().__init__(loop=loop)
        self.add_done_callback(outcome_of)

    def result(self) -> Any:
        """Like `Future.result`, but marks the outcome as seen."""
        self.mark_seen()
        return super().result()

    def exception(self) -> BaseException | None:
        """Like `Future.exception`, but marks the outcome as seen."""
        self.mark_seen()
        return super().exception()

    def __await__(self) -> Generator[Any, None, Any]:
        try:
            return (yield from super().__await__())
        finally:
            self.mark_seen()

    def mark_seen(self) -> None:
        """Marks the outcome as seen, if there is one. A cancelled future has none."""
        self.is_seen = self.done() and not self.cancelled()


def outcome_of(future: asyncio.Future[Any]) -> tuple[BaseException | None, Any]:
    """The error and the result of a future that is done. Does not mark them as seen."""
    if future.cancelled():
        return asyncio.CancelledError(), None
    error = asyncio.Future.exception(future)
    return error, asyncio.Future.result(future) if error is None else None


class UnreportedErrors:
    """The errors that `flush` reports, unless the callers have seen them by then."""

    def __init__(self) -> None:
        self._errors: list[tuple[Confirmation, errors.Error]] = []
        #: The first error beyond the limit. It is reported even if its caller has seen it.
        self._overflow: errors.Error | None = None

    def note(self, confirmation: Confirmation, error: errors.Error) -> None:
        """Remembers an error that this confirmation was resolved with."""
        if self._overflow is not None:
            return
        if len(self._errors) >= _UNREPORTED_MAX:
            self._errors = [one for one in self._errors if not one[0].is_seen]
        if len(self._errors) < _UNREPORTED_MAX:
            self._errors.append((confirmation, error))
        else:
            self._overflow = error

    def take(self) -> errors.Error | None:
        """Returns the first error that no caller has seen, and forgets all."""
        unseen = (error for confirmation, error in self._errors if not confirmation.is_seen)
        first = next(unseen, self._overflow)
        self._errors = []
        self._overflow = None
        return None if first is None else first.again()
