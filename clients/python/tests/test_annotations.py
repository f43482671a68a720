"""Annotations: text becomes bytes, and an update that names none leaves those of the server alone."""

from __future__ import annotations

import unittest
from typing import Any

import fake
import phalanx
from phalanx import aio
from phalanx._core import rpc
from phalanx.v1 import admin_pb2


class Annotations(unittest.TestCase):
    @fake.on_the_loop
    async def test_an_update_sends_annotations_only_if_it_has_some(self) -> None:
        sent: list[admin_pb2.Annotations | None] = []

        async def lookup(_request: Any, _context: Any) -> admin_pb2.LookupResponse:
            return admin_pb2.LookupResponse(uid=7, version=1, kind="queue")

        async def update(request: admin_pb2.UpdateQueueRequest, _context: Any) -> admin_pb2.Queue:
            sent.append(request.annotations if request.HasField("annotations") else None)
            return admin_pb2.Queue(name="q", created_ms=1_000, annotations=request.annotations)

        node = fake.Node()
        node.unary(rpc.LOOKUP, lookup)
        node.unary(rpc.UPDATE_QUEUE, update)
        settings = phalanx.QueueSettings()
        async with node, aio.Client([node.address]) as client:
            plain = await client.admin.update_queue("q", settings)
            tagged = await client.admin.update_queue("q", settings, annotations={"team": "ä", "raw": b"\xff"})
            await client.admin.update_queue("q", settings, annotations={})
        self.assertEqual(sent[0], None)
        self.assertEqual([dict(one.entries) for one in sent[1:] if one], [{"team": "ä".encode(), "raw": b"\xff"}, {}])
        self.assertEqual((plain.annotations, tagged.annotations["raw"]), ({}, b"\xff"))
        self.assertEqual(plain.updated, plain.created, "a server that does not say when it was changed")
        self.assertEqual(len({plain, tagged}), 2, "queues can still be members of a set")


if __name__ == "__main__":
    unittest.main()
