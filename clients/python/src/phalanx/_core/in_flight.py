"""The deliveries that a consumer has in flight: those that wait for the application, and those that it
processes.

Invariant: every delivery that is neither settled nor lost is in `_in_flight`, so that a reconnect can name
it. Those that the application has not taken yet are also in `_ready`, in the order of their arrival.
"""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Iterable
from dataclasses import dataclass

from phalanx import errors, limits
from phalanx._core.lease import Lease, ReturnReason
from phalanx._core.notify import Notify
from phalanx._core.settle_queue import LeaseUpdate
from phalanx.message import is_whole
from phalanx.v1 import messages_pb2 as pb

#: Maximum number of deliveries in flight; more can only come from a faulty server. Twice the largest window,
#: for two reasons: a restarted consumer also gets the deliveries of its previous instance, and the server
#: refills the window before the client hears that its settles were applied.
_IN_FLIGHT_MAX = 2 * limits.CONSUMER_WINDOW_MESSAGES_MAX
#: Shortest and longest pause between two sweeps, in seconds.
_SWEEP_MIN_S = 0.01
_SWEEP_MAX_S = 5.0

#: A delivery and its lease.
LeasedMessage = tuple[pb.Delivery, Lease]


@dataclass
class _InFlightLease:
    lease: Lease
    body_bytes: int
    #: The lease is extended until then. `None` means never.
    extend_until: float | None
    #: Whether an extension is awaiting its response.
    is_extending: bool = False


class InFlight:
    """The deliveries of one consumer in flight."""

    def __init__(self, window: pb.Window, max_processing: float | None, is_auto_ack: bool) -> None:
        #: With 0 messages the consumer is paused.
        self.window = window
        self.window_changed = False
        #: Whether the consumer has been paused ever since its stream was attached.
        self._attached_paused = False
        #: The length of new leases, in seconds.
        self.lease_s = 0.0
        self.is_closing = False
        #: The error that ended the consumer; `None` if the application closed it.
        self.error: errors.Error | None = None
        self.has_ended = False
        self.changed = Notify()
        self._in_flight: dict[int, _InFlightLease] = {}
        #: The total body size of the deliveries in flight.
        self.body_bytes = 0
        self._ready: deque[LeasedMessage] = deque()
        #: Leases of messages that do not match their checksums. They must be returned.
        self.damaged: list[Lease] = []
        #: Leases that a paused consumer must release. They arrived because a stream cannot attach with a
        #: window of 0.
        self.unwanted: list[Lease] = []
        self._max_processing = max_processing
        #: The server gives these messages to nobody else, so the application gets them even without a lease.
        self._is_auto_ack = is_auto_ack
        #: The token of the delivery that arrived last. 0 means none has.
        self.last_token = 0

    def __len__(self) -> int:
        return len(self._in_flight)

    def count_in_use(self) -> int:
        """The deliveries that the application still works on, or will."""
        return sum(entry.lease.is_in_use and entry.lease.lost_reason is None for entry in self._in_flight.values())

    def next(self) -> LeasedMessage | None:
        """The next delivery for the application, if there is one.

        Other threads may call this: taking one is atomic.
        """
        now = time.monotonic()
        while True:
            try:
                delivery, lease = self._ready.popleft()
            except IndexError:
                return None
            if lease.lost_reason is not None and not self._is_auto_ack:
                lease.is_abandoned = True
                continue
            entry = self._in_flight.get(lease.token)
            if entry is not None:
                entry.extend_until = self._extend_until(now)
            return delivery, lease

    def take_latest_ready(self) -> Lease | None:
        """Removes the latest delivery that the application has not taken."""
        try:
            return self._ready.pop()[1]
        except IndexError:
            return None

    def _extend_until(self, now: float) -> float | None:
        return None if self._max_processing is None else now + self._max_processing

    def stream_attached(self, attached: pb.ConsumerAttached) -> None:
        """Processes the first frame of a stream.

        Drops the leases that were lost while the consumer was disconnected, unless a settle is still pending.
        """
        self.lease_s = attached.lease_ms / 1000
        for token in attached.lost:
            entry = self._in_flight.get(token)
            if entry is not None and not entry.lease.is_settling:
                self._mark_lost(token, ReturnReason.CONSUMER_LOST)

    def add(self, deliveries: Iterable[pb.Delivery]) -> bool:
        """Adds deliveries. `False`: there are more than any window allows."""
        now = time.monotonic()
        for delivery in deliveries:
            deadline = now + delivery.lease_left_ms / 1000
            entry = self._in_flight.get(delivery.token)
            if entry is not None:
                # The server resent this delivery after a reconnect.
                entry.lease.set_deadline(deadline)
                continue
            if len(self._in_flight) >= _IN_FLIGHT_MAX:
                return False
            self.last_token = delivery.token
            lease = Lease(delivery.token, deadline)
            body_bytes = len(delivery.message.body)
            self._in_flight[delivery.token] = _InFlightLease(lease, body_bytes, self._extend_until(now))
            self.body_bytes += body_bytes
            if not is_whole(delivery.message):
                self.damaged.append(lease)
            elif self._attached_paused:
                self.unwanted.append(lease)
            else:
                self._ready.append((delivery, lease))
        self.changed.notify_waiters()
        return True

    def _remove(self, token: int) -> Lease:
        entry = self._in_flight.pop(token)
        self.body_bytes -= entry.body_bytes
        return entry.lease

    def _mark_lost(self, token: int, reason: ReturnReason) -> None:
        if token in self._in_flight:
            self._remove(token).mark_lost(reason)

    def lease_ended(self, ended: pb.LeaseEnded) -> None:
        """The server has ended a lease."""
        self._mark_lost(ended.token, ReturnReason.from_wire(ended.reason))

    def apply_updates(self, updates: Iterable[LeaseUpdate]) -> None:
        """Applies the results of settles and extensions."""
        for update in updates:
            entry = self._in_flight.get(update.token)
            if entry is None:
                continue
            if update.extended_at is not None:
                lease_s = update.lease_ms / 1000 if update.lease_ms else self.lease_s
                entry.is_extending = False
                entry.lease.set_deadline(update.extended_at + lease_s)
            elif update.lost:
                self._mark_lost(update.token, ReturnReason.EXPIRED)
            else:
                self._remove(update.token)

    def tokens(self) -> list[pb.TokenRange]:
        """The tokens of all deliveries in flight, as ranges that contain no other token."""
        ranges: list[pb.TokenRange] = []
        for token in sorted(self._in_flight):
            if ranges and ranges[-1].last + 1 == token:
                ranges[-1].last = token
            else:
                ranges.append(pb.TokenRange(first=token, last=token))
        return ranges

    def sweep_interval(self) -> float:
        """How often to call :meth:`sweep`, in seconds."""
        return min(max(self.lease_s / 6, _SWEEP_MIN_S), _SWEEP_MAX_S)

    def sweep(self) -> list[Lease]:
        """Returns the leases to extend now: those past half of their time.

        Forgets deliveries that were dropped and whose leases have ended.
        """
        now = time.monotonic()
        due: list[Lease] = []
        for token, entry in list(self._in_flight.items()):
            lease = entry.lease
            if not lease.is_in_use and not lease.is_settling and lease.deadline <= now:
                self._remove(token)
                continue
            allowed = entry.extend_until is not None and now < entry.extend_until
            if allowed and not entry.is_extending and lease.is_in_use and lease.deadline <= now + self.lease_s / 2:
                entry.is_extending = True
                due.append(lease)
        return due

    def set_window(self, window: pb.Window) -> None:
        """Changes the window. The worker tells the server."""
        self.window = window
        self.window_changed = True
        self._attached_paused = self._attached_paused and not window.messages

    def window_for_attach(self) -> pb.Window:
        """The window for the next attach, where 0 messages would stand for the default.

        So a paused consumer asks for one message, and for none as soon as it is attached.
        """
        self.window_changed = self._attached_paused = not self.window.messages
        return pb.Window(messages=1, bytes=1) if self._attached_paused else self.window

    def changed_window(self) -> pb.Window | None:
        """The window if it has changed since the last call."""
        changed = self.window_changed
        self.window_changed = False
        return self.window if changed else None

    def close(self) -> None:
        """The application takes no more deliveries."""
        self.is_closing = True
        self._ready.clear()
        self.changed.notify_waiters()

    def end(self, error: errors.Error | None) -> None:
        """Ends the consumer: all leases are lost. `None`: the application closed it."""
        if not self.has_ended:
            self.has_ended = True
            self.error = error
        for token in list(self._in_flight):
            self._mark_lost(token, ReturnReason.CONSUMER_CLOSED)
        self.changed.notify_waiters()
