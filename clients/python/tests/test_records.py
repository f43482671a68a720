"""Records: changes name the version that they replace, and a watch goes on where its stream broke."""

from __future__ import annotations

import asyncio
import unittest
from typing import Any

import fake
import grpc
import phalanx
from phalanx import aio
from phalanx._core import rpc
from phalanx.v1 import records_pb2 as pb


def _change(key: str, version: int, deleted: bool = False) -> pb.RecordChange:
    return pb.RecordChange(record=pb.Record(kind="task", key=key, version=version), deleted=deleted)


class Records(unittest.TestCase):
    @fake.on_the_loop
    async def test_a_change_replaces_the_version_that_it_found(self) -> None:
        versions: list[int | None] = []
        ids = set()

        async def get(_request: Any, _context: Any) -> pb.GetRecordResponse:
            return pb.GetRecordResponse(record=pb.Record(kind="task", key="a", version=3 + len(versions)))

        async def put(request: pb.PutRecordRequest, context: Any) -> pb.PutRecordResponse:
            versions.append(request.if_version if request.HasField("if_version") else None)
            ids.add(request.request_id)
            if len(versions) == 1:
                await fake.refuse(context, grpc.StatusCode.FAILED_PRECONDITION, "VERSION_MISMATCH")
            if len(versions) == 2:
                await context.abort(grpc.StatusCode.UNAVAILABLE, "reset")
            return pb.PutRecordResponse(version=9)

        node = fake.Node()
        node.unary(rpc.GET_RECORD, get)
        node.unary(rpc.PUT_RECORD, put)
        async with node, aio.Client([node.address]) as client:
            self.assertEqual(await client.records.put("task", "a", "x"), 9)
            self.assertEqual((versions, len(ids)), ([3, 4, 4], 2))
            await client.records.put("task", "a", b"x", if_version=0)
        self.assertEqual(versions[3], 0)

    @fake.on_the_loop
    async def test_a_watch_goes_on_behind_the_last_version_and_begins_again_if_it_must(self) -> None:
        asked: list[int] = []

        async def watch(_requests: Any, context: Any) -> None:
            request = await context.read()
            asked.append(request.after_version)
            if len(asked) == 1:
                await context.write(pb.WatchRecordsResponse(changes=[_change("a", 4)], version=7, caught_up=True))
                await context.abort(grpc.StatusCode.UNAVAILABLE, "reset")
            if len(asked) == 2:
                await fake.refuse(context, grpc.StatusCode.UNAVAILABLE, "NO_LEADER", 10)
            if len(asked) == 3:
                await fake.refuse(context, grpc.StatusCode.OUT_OF_RANGE, "CHANGES_FORGOTTEN")
            if len(asked) == 4:
                await context.write(pb.WatchRecordsResponse(changes=[_change("b", 8, True)], version=9))
                await asyncio.sleep(60)
            await fake.refuse(context, grpc.StatusCode.PERMISSION_DENIED, "PERMISSION_DENIED")

        node = fake.Node()
        node.stream(rpc.WATCH_RECORDS, watch)
        async with node, aio.Client([node.address]) as client:
            changes = client.records.watch("task")
            seen = [await changes.next() for _ in range(4)]
            self.assertEqual(
                seen,
                [
                    phalanx.RecordChange("put", 4, "task", "a"),
                    phalanx.RecordChange("caught-up", 7),
                    phalanx.RecordChange("restarted"),
                    phalanx.RecordChange("deleted", 8, "task", "b"),
                ],
            )
            waiting = asyncio.ensure_future(changes.next())
            await asyncio.sleep(0.05)
            changes.close()
            self.assertIsNone(await waiting)
            with self.assertRaises(phalanx.Denied):
                await client.records.watch(after=9).next()
        self.assertEqual(asked, [0, 7, 7, 0, 9])

    @fake.on_the_loop
    async def test_a_delete_of_version_0_is_refused_if_there_is_a_record(self) -> None:
        async def delete(request: pb.DeleteRecordRequest, context: Any) -> Any:
            self.assertTrue(request.HasField("if_version"))
            await fake.refuse(context, grpc.StatusCode.FAILED_PRECONDITION, "VERSION_MISMATCH")

        node = fake.Node()
        node.unary(rpc.DELETE_RECORD, delete)
        async with node, aio.Client([node.address]) as client:
            with self.assertRaises(phalanx.VersionMismatch):
                await client.records.delete("task", "a", if_version=0)

    def test_a_closed_watch_ends_the_loop_of_a_blocking_program(self) -> None:
        async def watch(_requests: Any, context: Any) -> None:
            await context.read()
            await context.write(pb.WatchRecordsResponse(changes=[_change("a", 1)], version=1, caught_up=True))
            await asyncio.sleep(60)

        async def start() -> fake.Node:
            node = fake.Node()
            node.stream(rpc.WATCH_RECORDS, watch)
            return await node.__aenter__()

        node = phalanx.blocking.loop.run(start())
        with phalanx.Client([node.address]) as client:
            changes, seen = client.records.watch(), []
            for change in changes:
                seen.append(change.action)
                if change.action == "caught-up":
                    changes.close()
            self.assertEqual(seen, ["put", "caught-up"])
        phalanx.blocking.loop.run(node.__aexit__())


if __name__ == "__main__":
    unittest.main()
