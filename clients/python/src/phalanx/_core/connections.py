"""The connection pool for one node.

A node accepts a limited number of concurrent calls on one connection. Further calls wait inside HTTP/2,
without an error, until others end, but the calls of consumers and producers never end. So the client spreads
its calls over several connections. Invariant: a connection is only closed by :meth:`Connections.close`, or
after it has been idle for a while.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable

import grpc
import grpc.aio

from phalanx import limits


class NotConnected(Exception):
    """The connection could not be established: nothing was sent."""


class TooManyCalls(Exception):
    """All connections to this node are full: nothing was sent."""


class Connection:
    """One connection and the number of calls on it.

    It connects when it is first used, and again after it broke.
    """

    def __init__(self, channel: grpc.aio.Channel) -> None:
        self.channel = channel
        self.calls = 0
        #: Closes the connection. Set while it is idle.
        self.idle_timer: asyncio.TimerHandle | None = None

    async def ready(self, timeout: float) -> None:
        """Waits until it is connected. So if a call fails before that, it is certain that nothing was sent.

        :raises NotConnected: the node cannot be reached now.
        """
        until = time.monotonic() + timeout
        state = self.channel.get_state(try_to_connect=True)
        while state is not grpc.ChannelConnectivity.READY:
            left = until - time.monotonic()
            # After a failure gRPC keeps trying in the background, and the router tries this node again later.
            if left <= 0 or state in (
                grpc.ChannelConnectivity.TRANSIENT_FAILURE,
                grpc.ChannelConnectivity.SHUTDOWN,
            ):
                raise NotConnected
            try:
                await asyncio.wait_for(self.channel.wait_for_state_change(state), left)
            except TimeoutError:
                raise NotConnected from None
            state = self.channel.get_state(try_to_connect=True)


class Connections:
    """Opens another connection when all others are full, and closes it when it is idle."""

    def __init__(self, open_channel: Callable[[], grpc.aio.Channel], calls_max: int) -> None:
        self._open_channel = open_channel
        #: Concurrent calls on one connection.
        self._calls_max = max(calls_max, 1)
        self._connections: list[Connection] = []
        self._closing: set[asyncio.Future[None]] = set()

    def __len__(self) -> int:
        return len(self._connections)

    def first(self) -> Connection:
        """The connection that stays open."""
        if not self._connections:
            self._connections.append(Connection(self._open_channel()))
        return self._connections[0]

    def is_ready(self) -> bool:
        """Whether the node is connected now."""
        return any(one.channel.get_state() is grpc.ChannelConnectivity.READY for one in self._connections)

    def acquire(self) -> Connection:
        """A connection with capacity for one more call. :meth:`release` it when the call ends.

        :raises TooManyCalls: all connections are full, and no more may be opened.
        """
        # The first connection with capacity: so the later ones become idle when there are fewer calls.
        connection = next((one for one in self._connections if one.calls < self._calls_max), None)
        if connection is None:
            if len(self._connections) >= limits.CONNECTIONS_PER_NODE_MAX:
                raise TooManyCalls
            connection = Connection(self._open_channel())
            self._connections.append(connection)
        connection.calls += 1
        if connection.idle_timer is not None:
            connection.idle_timer.cancel()
            connection.idle_timer = None
        return connection

    def release(self, connection: Connection) -> None:
        """Ends a call on the connection."""
        connection.calls -= 1
        # The first connection stays open, so that the next call need not wait for one.
        if connection.calls == 0 and connection in self._connections[1:]:
            loop = asyncio.get_running_loop()
            connection.idle_timer = loop.call_later(limits.CONNECTION_IDLE_S, self._close_idle, connection)

    def _close_idle(self, connection: Connection) -> None:
        self._connections.remove(connection)
        closing = asyncio.ensure_future(connection.channel.close())
        self._closing.add(closing)
        closing.add_done_callback(self._closing.discard)

    async def close(self) -> None:
        """Closes all connections and ends the calls on them."""
        connections = self._connections
        self._connections = []
        for connection in connections:
            if connection.idle_timer is not None:
                connection.idle_timer.cancel()
        await asyncio.gather(*(connection.channel.close() for connection in connections), *self._closing)
