"""A topic as a log of records: what is sent again, and what a refusal proves."""

from __future__ import annotations

import unittest
from typing import Any

import fake
import grpc
import phalanx
from phalanx import aio
from phalanx._core import rpc
from phalanx.v1 import logs_pb2 as pb
from phalanx.v1 import messages_pb2


class TopicLog(unittest.TestCase):
    @fake.on_the_loop
    async def test_a_refusal_after_an_attempt_without_an_answer_is_an_unknown_outcome(self) -> None:
        asked: list[pb.AppendRequest] = []

        async def append(request: pb.AppendRequest, context: Any) -> pb.AppendResponse:
            asked.append(request)
            if len(asked) == 1:
                await context.abort(grpc.StatusCode.UNAVAILABLE, "reset")
            full = pb.AppendResult(failure=messages_pb2.Failure(reason="QUEUE_FULL"))
            return pb.AppendResponse(results=[pb.AppendResult(first_offset=7, first_sequence=3, repeated=True), full])

        node = fake.Node()
        node.unary(rpc.APPEND, append)
        batches = [phalanx.AppendBatch(["a"]), phalanx.AppendBatch(["b"], if_latest={"old": 0, "new": None})]
        async with node, aio.Client([node.address]) as client:
            appended, unknown = await client.log("events").append_batches(batches)
            _, refused = await client.log("events").append_batches(batches)
        self.assertEqual(appended, phalanx.Appended(7, 3, True))
        self.assertEqual((type(unknown), type(refused)), (phalanx.OutcomeUnknown, phalanx.QueueFull))
        self.assertEqual(asked[0], asked[1])
        self.assertNotEqual(asked[1].batches[0].request_id, asked[2].batches[0].request_id)
        self.assertEqual([one.HasField("offset") for one in asked[0].batches[1].if_latest], [True, False])

    @fake.on_the_loop
    async def test_keys_that_an_answer_has_no_room_for_are_asked_for_again(self) -> None:
        async def latest(request: pb.ReadLatestRequest, _context: Any) -> pb.ReadLatestResponse:
            found = pb.FetchedMessage(message=messages_pb2.Message(body=request.keys[0]))
            return pb.ReadLatestResponse(results=[pb.LatestMessage(message=None if request.keys[0] == b"b" else found)])

        node = fake.Node()
        node.unary(rpc.READ_LATEST, latest)
        async with node, aio.Client([node.address]) as client:
            found = await client.log("prices").latest("a", b"b", "c")
        self.assertEqual([one and one.message.body for one in found], [b"a", None, b"c"])


if __name__ == "__main__":
    unittest.main()
