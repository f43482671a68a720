"""More calls to one node than one connection allows."""

from __future__ import annotations

import asyncio
import gc
import socket
import unittest
from typing import Any
from unittest import mock

import fake
import grpc
import phalanx
from phalanx import aio, limits
from phalanx._core import rpc
from phalanx.v1 import messages_pb2 as pb

#: Concurrent calls that a node accepts on one connection: `limits.streams`.
STREAMS = 256
#: Time limit for everything that must happen, seconds.
TIMEOUT_S = 60.0


class Connections(unittest.TestCase):
    def setUp(self) -> None:
        self.node = fake.Node(options=[("grpc.max_concurrent_streams", STREAMS)])
        self.node.stream(rpc.CONSUME, self.consume)
        self.node.unary(rpc.SEND, self.send)

    async def consume(self, _requests: Any, context: Any) -> None:
        """Attaches the consumer, sends one delivery, and ends the stream when the consumer closes."""
        await context.read()
        message = pb.Message(body=b"x")
        delivery = pb.Delivery(token=1, sequence=1, attempt=1, lease_left_ms=60_000, message=message)
        attached = pb.ConsumerAttached(lease_ms=60_000)
        await context.write(pb.ConsumeResponse(attached=attached, deliveries=[delivery]))
        while (frame := await context.read()) is not grpc.aio.EOF:
            if frame.close:
                return

    async def send(self, _request: Any, _context: Any) -> pb.SendResponse:
        return pb.SendResponse(first_sequence=7, count=1)

    @fake.on_the_loop
    async def test_an_address_that_has_vanished_is_passed_over_before_its_connect_timeout(self) -> None:
        with socket.create_server(("127.0.0.1", 0)) as silent:
            async with self.node:
                addresses = [f"127.0.0.1:{silent.getsockname()[1]}", self.node.address]
                client = aio.Client(addresses, connect_timeout=TIMEOUT_S, stall_timeout=TIMEOUT_S)
                async with client:
                    self.assertEqual((await client.send("q", b"x")).sequence, 7)

    @fake.on_the_loop
    async def test_a_cluster_that_was_named_as_replaced_is_named_in_later_requests(self) -> None:
        header, named = "phalanx-replaced-cluster", []

        async def send(_request: Any, context: Any) -> pb.SendResponse:
            named.append([value for key, value in context.invocation_metadata() if key == header])
            await context.send_initial_metadata([(header, "0a1b")])
            return pb.SendResponse(first_sequence=7, count=1)

        node = fake.Node()
        node.unary(rpc.SEND, send)
        async with node, aio.Client([node.address], stall_timeout=TIMEOUT_S) as client:
            for _ in range(3):
                await client.send("q", b"x")
        self.assertEqual(named, [[], ["0a1b"], ["0a1b"]])

    @fake.on_the_loop
    async def test_more_consumers_than_a_connection_takes_all_receive_and_sends_are_answered(self) -> None:
        count = STREAMS + 1
        # This process serves all of them, which may be slow, so the client must not take the node for
        # stalled.
        async with self.node, aio.Client([self.node.address], stall_timeout=TIMEOUT_S) as client:
            consumers = [await client.consumer("q", open_deadline=TIMEOUT_S) for _ in range(count)]
            deliveries = await asyncio.gather(*(consumer.next() for consumer in consumers))
            self.assertEqual({delivery and delivery.body for delivery in deliveries}, {b"x"})
            self.assertEqual((await client.send("q", b"x")).sequence, 7)
            self.assertEqual(len(client._core.router.any_node().connections), 2)
            for consumer in consumers:
                await consumer.close()

    @fake.on_the_loop
    async def test_a_connection_without_calls_is_closed_but_for_the_first(self) -> None:
        async with self.node, aio.Client([self.node.address], calls_per_connection=2) as client:
            connections = client._core.router.any_node().connections
            with mock.patch.object(limits, "CONNECTION_IDLE_S", 0.0):
                consumers = [await client.consumer("q") for _ in range(5)]
                self.assertEqual(len(connections), 3)
                for consumer in consumers:
                    await consumer.close()
                while len(connections) > 1:
                    await asyncio.sleep(0.01)
                self.assertEqual((await client.send("q", b"x")).sequence, 7)

    @fake.on_the_loop
    async def test_a_client_with_as_many_calls_as_it_may_have_says_so_until_one_ends(self) -> None:
        with mock.patch.object(limits, "CONNECTIONS_PER_NODE_MAX", 2):
            client = aio.Client([self.node.address], calls_per_connection=1, request_deadline=0.3)
            async with self.node, client:
                consumers = [await client.consumer("q") for _ in range(2)]
                with self.assertRaisesRegex(phalanx.Overloaded, "full of calls"):
                    await client.send("q", b"x")
                await consumers[0].close()
                self.assertEqual((await client.send("q", b"x")).sequence, 7)
                await consumers[1].close()

    @fake.on_the_loop
    async def test_a_call_that_is_cancelled_as_its_connection_fails_logs_nothing(self) -> None:
        logged: list[str] = []
        asyncio.get_running_loop().set_exception_handler(lambda _, context: logged.append(context["message"]))
        self.addCleanup(asyncio.get_running_loop().set_exception_handler, None)
        states = grpc.ChannelConnectivity
        async with self.node, aio.Client([self.node.address]) as client:
            target = client._core.router.any_node()
            # The cancellation comes at each turn of the loop in which the failure is on its way.
            for turns in range(8):
                channel = mock.Mock(wait_for_state_change=mock.AsyncMock())
                channel.get_state.side_effect = [states.CONNECTING, states.TRANSIENT_FAILURE]
                with mock.patch.object(target, "connections", type(target.connections)(lambda: channel, 1)):
                    call = asyncio.ensure_future(target.unary(rpc.SEND, pb.SendRequest(), TIMEOUT_S, None))
                    for _ in range(turns):
                        await asyncio.sleep(0)
                    call.cancel()
                    await asyncio.gather(call, return_exceptions=True)
        gc.collect()
        self.assertEqual(logged, [])


if __name__ == "__main__":
    unittest.main()
