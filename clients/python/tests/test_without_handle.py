"""Receives and settles without a handle, and calls in the names of several callers."""

from __future__ import annotations

import asyncio
import unittest
from typing import Any

import fake
import grpc
import phalanx
from phalanx import SettleItem, SettleOutcome, aio
from phalanx._core import rpc
from phalanx.message import seal
from phalanx.v1 import admin_pb2
from phalanx.v1 import messages_pb2 as pb

CONSUMER = b"c" * 16


def delivery(token: int) -> pb.Delivery:
    message = pb.Message(body=str(token).encode())
    return pb.Delivery(token=token, sequence=token, attempt=1, lease_left_ms=30_000, message=message)


def outcome(first: int, last: int, result: pb.SettleResult) -> pb.SettleOutcome:
    return pb.SettleOutcome(tokens=pb.TokenRange(first=first, last=last), result=result)


class WithoutHandle(unittest.TestCase):
    @fake.on_the_loop
    async def test_what_an_older_node_would_ignore_is_refused(self) -> None:
        async def lookup(_request: Any, _context: Any) -> admin_pb2.LookupResponse:
            return admin_pb2.LookupResponse(feature_level=8)

        node = fake.Node()
        node.unary(rpc.LOOKUP, lookup)
        async with node, aio.Client([node.address]) as client:
            for call in [
                client.receive_as("q", CONSUMER, held_group=True),
                client.receive_as("q", CONSUMER, sequences=[1], keep_parked=True),
                client.receive_as("q", CONSUMER, sequences=[1], include_ready=True),
                client.settle_as("q", CONSUMER, [SettleItem.nack(1).with_headers({"old": None})]),
                client.admin.create_queue("q", phalanx.QueueSettings(forward_to="next")),
                client.admin.create_topic("t", phalanx.TopicSettings(expires=60)),
                client.credit_stream("q"),
                client.set_group_state("q", CONSUMER, b""),
                client.transaction().settle_as("q", CONSUMER, [SettleItem.ack(1)]).commit(),
                client.transaction().cancel_scheduled("q", [1]).commit(),
            ]:
                with self.assertRaisesRegex(phalanx.Other, "feature level 9"):
                    await call

    @fake.on_the_loop
    async def test_each_item_has_its_outcome_in_order(self) -> None:
        asked: list[pb.SettleRequest] = []

        async def settle(request: pb.SettleRequest, _context: Any) -> pb.SettleResponse:
            asked.append(request)
            return pb.SettleResponse(
                outcomes=[
                    outcome(7, 8, pb.SETTLE_RESULT_ACKED),
                    outcome(5, 5, pb.SETTLE_RESULT_EXTENDED),
                    outcome(9, 9, pb.SETTLE_RESULT_LEASE_OVER),
                ]
            )

        node = fake.Node()
        node.unary(rpc.SETTLE, settle)
        async with node, aio.Client([node.address]) as client:
            items = [SettleItem.ack(7), SettleItem.ack(8), SettleItem.extend(5, 60), SettleItem.nack(9, 0)]
            outcomes = await client.settle_as("q", CONSUMER, items)
            self.assertEqual(await client.settle_as("q", CONSUMER, []), [])
            with self.assertRaises(phalanx.OutcomeUnknown):
                await client.settle_as("q", CONSUMER, [SettleItem.ack(1)])
        expected = [SettleOutcome.ACKED, SettleOutcome.ACKED, SettleOutcome.EXTENDED, SettleOutcome.LEASE_OVER]
        self.assertEqual(outcomes, expected)
        self.assertEqual(asked[0].consumer_id, CONSUMER)
        self.assertEqual(
            [(one.lease_ms, one.delay_ms) for one in asked[0].items], [(0, 0), (0, 0), (60_000, 0), (0, 1)]
        )

    @fake.on_the_loop
    async def test_after_a_lost_answer_the_end_of_a_lease_does_not_prove_that_nothing_was_settled(self) -> None:
        calls: list[int] = []

        async def settle(_request: Any, context: Any) -> pb.SettleResponse:
            calls.append(1)
            if len(calls) == 1:
                await context.abort(grpc.StatusCode.UNAVAILABLE, "reset")
            return pb.SettleResponse(outcomes=[outcome(1, 2, pb.SETTLE_RESULT_LEASE_OVER)])

        node = fake.Node()
        node.unary(rpc.SETTLE, settle)
        async with node, aio.Client([node.address]) as client:
            outcomes = await client.settle_as("q", CONSUMER, [SettleItem.ack(1), SettleItem.extend(2)])
        self.assertEqual(outcomes, [SettleOutcome.OUTCOME_UNKNOWN, SettleOutcome.LEASE_OVER])

    @fake.on_the_loop
    async def test_a_message_that_does_not_fit_its_checksum_goes_back(self) -> None:
        returned: list[pb.SettleItem] = []

        async def receive(_request: Any, _context: Any) -> pb.ReceiveResponse:
            whole, damaged = delivery(1), delivery(2)
            for one in (whole, damaged):
                seal([one.message], "default/q")
            damaged.message.body = b"3"
            return pb.ReceiveResponse(deliveries=[damaged, whole])

        async def settle(request: pb.SettleRequest, _context: Any) -> pb.SettleResponse:
            returned.extend(request.items)
            return pb.SettleResponse(outcomes=[outcome(2, 2, pb.SETTLE_RESULT_NACKED)])

        node = fake.Node()
        node.unary(rpc.RECEIVE, receive)
        node.unary(rpc.SETTLE, settle)
        async with node, aio.Client([node.address]) as client:
            (received,) = await client.receive_as("q", CONSUMER, max_messages=10)
        self.assertEqual((received.token, received.message.body, received.lease_left), (1, b"1", 30.0))
        self.assertEqual([one.action for one in returned], [pb.SETTLE_ACTION_NACK])

    @fake.on_the_loop
    async def test_a_cancelled_receive_ends_on_the_server_too(self) -> None:
        began, ended = asyncio.Event(), asyncio.Event()

        async def receive(_request: Any, _context: Any) -> pb.ReceiveResponse:
            began.set()
            try:
                await asyncio.sleep(60)
            finally:
                ended.set()
            return pb.ReceiveResponse()

        node = fake.Node()
        node.unary(rpc.RECEIVE, receive)
        async with node, aio.Client([node.address]) as client:
            with self.assertRaises(phalanx.Invalid):
                await client.receive_as("q", CONSUMER, wait=21)
            receiving = asyncio.ensure_future(client.receive_as("q", CONSUMER, wait=20))
            await began.wait()
            receiving.cancel()
            await asyncio.wait_for(ended.wait(), 10)
            with self.assertRaises(asyncio.CancelledError):
                await receiving


class Callers(unittest.TestCase):
    @fake.on_the_loop
    async def test_each_caller_proves_who_it_is_over_the_same_connection(self) -> None:
        said: list[str | None] = []
        peers = set()

        async def send(_request: Any, context: Any) -> pb.SendResponse:
            said.append(dict(context.invocation_metadata()).get("authorization"))
            peers.add(context.peer())
            return pb.SendResponse(first_sequence=7, count=1)

        node = fake.Node()
        node.unary(rpc.SEND, send)
        async with node, aio.Client([node.address]) as client:
            ann = client.with_token(lambda: "ann")
            for one in (client, ann, ann.with_user("bob", "secret"), client):
                await one.send("q", b"x")
            await ann.close()
            await client.send("q", b"x")
        self.assertEqual(said, [None, "Bearer ann", "Basic Ym9iOnNlY3JldA==", None, None])
        self.assertEqual(len(peers), 1)

    def test_every_part_of_a_blocking_client_calls_in_the_new_name(self) -> None:
        client = phalanx.Client()
        ann = client.with_user("ann", "secret")
        self.assertIsNot(ann._aio._core, client._aio._core)
        self.assertIs(ann.admin._aio._core, ann._aio._core)
        self.assertIs(ann.records._aio._core, ann._aio._core)

    def test_credentials_go_nowhere_in_the_clear(self) -> None:
        client = aio.Client(["queue.example.org:7420"])
        with self.assertRaisesRegex(ValueError, "in the clear"):
            client.with_token(lambda: "abc")
        with self.assertRaisesRegex(ValueError, "colon"):
            aio.Client().with_user("a:b", "secret")


if __name__ == "__main__":
    unittest.main()
