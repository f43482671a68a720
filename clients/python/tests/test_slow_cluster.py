"""A cluster whose commits take longer than the client's timeouts still serves."""

from __future__ import annotations

import asyncio
import unittest
from typing import Any
from unittest import mock

import fake
import phalanx
from phalanx import aio, limits
from phalanx._core import rpc
from phalanx._core.patience import Patience
from phalanx.v1 import messages_pb2 as pb

STALL_TIMEOUT_S = 0.2


class SlowCluster(unittest.TestCase):
    @fake.on_the_loop
    async def test_a_call_outlasts_a_commit_that_is_slower_than_its_first_attempt(self) -> None:
        async def send(_request: Any, _context: Any) -> pb.SendResponse:
            await asyncio.sleep(2.5 * STALL_TIMEOUT_S)
            return pb.SendResponse(first_sequence=7, count=1)

        node = fake.Node()
        node.unary(rpc.SEND, send)
        async with node, aio.Client([node.address], stall_timeout=STALL_TIMEOUT_S) as client:
            self.assertEqual(await client.send("q", b"x"), phalanx.Sent(7))

    @fake.on_the_loop
    async def test_a_producer_outlasts_a_commit_that_is_slower_than_the_stall_timeout(self) -> None:
        async def serve(_requests: Any, context: Any) -> None:
            await context.send_initial_metadata(())
            await context.read()
            (batch,) = (await context.read()).batches
            await asyncio.sleep(1.5 * STALL_TIMEOUT_S)
            await context.write(fake.confirmed((batch.number, 7)))
            await context.read()

        node = fake.Node()
        node.stream(rpc.SEND_STREAM, serve)
        async with node, aio.Client([node.address], stall_timeout=STALL_TIMEOUT_S) as client:
            async with await client.producer("q") as producer:
                self.assertEqual(await producer.send(b"x"), phalanx.Sent(7))

    def test_the_timeout_doubles_with_each_round_of_stalls_up_to_a_bound_and_then_returns(self) -> None:
        patience = Patience(3.0)
        with mock.patch("phalanx._core.patience.time") as clock:
            clock.monotonic.return_value = 100.0
            for expected in [6.0, 12.0, 12.0]:
                timeout = patience.stall_timeout()
                for _ in range(300):
                    patience.stream_stalled("n1", timeout)
                self.assertEqual(patience.stall_timeout(), expected)
            clock.monotonic.return_value += limits.STALL_REMEMBERED_S
            self.assertEqual(patience.stall_timeout(), 3.0)
            self.assertEqual(patience.close_timeout(), limits.CLOSE_DEADLINE_S)
