"""A producer that stops at the first refusal: the queue has no later message."""

from __future__ import annotations

import random
import unittest
from typing import Any

import fake
import grpc
import phalanx
from phalanx import aio, limits
from phalanx._core import rpc
from phalanx.blocking import loop
from phalanx.v1 import messages_pb2 as pb


class Queue:
    """A node with one queue. It appends a batch as a whole or not at all, and continues after a refusal."""

    def __init__(self, room: int, *, uses_numbers_up: bool = True) -> None:
        self.stored: list[str] = []
        #: Number of streams to break right after a batch was appended, before its confirmation.
        self.breaks = 0
        #: A batch that contains this body is refused as malformed.
        self.bad = ""
        self._room = room
        self._uses_numbers_up = uses_numbers_up
        #: Results by producer and batch number. A repeated batch gets the same result again.
        self._results: dict[tuple[bytes, int], pb.Confirmation] = {}
        self.node = fake.Node()
        self.node.stream(rpc.SEND_STREAM, self._serve)

    async def _serve(self, _requests: Any, context: Any) -> None:
        await context.send_initial_metadata(())
        producer = (await context.read()).open.producer_id
        while (frame := await context.read()) is not grpc.aio.EOF:
            for batch in frame.batches:
                confirmation = self._results.get((producer, batch.number)) or self._take(batch)
                if self._uses_numbers_up or confirmation.HasField("sent"):
                    self._results[producer, batch.number] = confirmation
                if self.breaks:
                    self.breaks -= 1
                    await context.abort(grpc.StatusCode.UNAVAILABLE, "reset")
                await context.write(pb.SendStreamResponse(confirmations=[confirmation]))
                if confirmation.HasField("failure") and not self._uses_numbers_up:
                    return

    def _take(self, batch: pb.ProducerBatch) -> pb.Confirmation:
        bodies = [message.body.decode() for message in batch.messages]
        if self.bad in bodies:
            return self._refused(batch, "INVALID_ARGUMENT")
        if len(self.stored) + len(bodies) > self._room:
            return self._refused(batch, "QUEUE_FULL")
        self.stored += bodies
        sent = pb.SendResponse(first_sequence=len(self.stored) - len(bodies) + 1, count=len(bodies))
        return pb.Confirmation(number=batch.number, sent=sent)

    def _refused(self, batch: pb.ProducerBatch, reason: str) -> pb.Confirmation:
        failure = pb.Failure(reason=reason, message="no", consumed=self._uses_numbers_up)
        return pb.Confirmation(number=batch.number, failure=failure)


BODIES = [str(number) for number in range(500)]


class StopOnRefusal(unittest.TestCase):
    async def check(self, queue: Queue, stored: int, reason: type[phalanx.Error], **settings: Any) -> None:
        """Sends more than the queue accepts.

        Expects the first `stored` messages in it, and the right result in each future.
        """
        async with queue.node, aio.Client([queue.node.address]) as client:
            producer = await client.producer("q", stop_on_refusal=True, **settings)
            futures = []
            try:
                for body in BODIES:
                    futures.append(await producer.enqueue(body))
            except phalanx.ProducerStopped:
                pass  # The producer had stopped already.
            with self.assertRaises(reason):
                await producer.flush()
            self.assertEqual(queue.stored, BODIES[:stored])
            sequences = [future.result().sequence for future in futures[:stored]]
            self.assertEqual(sequences, list(range(1, stored + 1)))
            self.assertIsInstance(futures[stored].exception(), reason)
            for future in futures[stored + 1 :]:
                self.assertIsInstance(future.exception(), phalanx.ProducerStopped)
            with self.assertRaises(phalanx.ProducerStopped) as stopped:
                await producer.enqueue("later")
            self.assertIsInstance(stopped.exception.first, reason)
            self.assertIn(reason.reason, str(stopped.exception))
            await producer.close()
            self.assertEqual(queue.stored, BODIES[:stored])

    @fake.on_the_loop
    async def test_a_queue_that_fills_up_has_all_before_the_first_refusal_and_nothing_behind_it(self) -> None:
        for uses_numbers_up in (True, False):
            await self.check(Queue(100, uses_numbers_up=uses_numbers_up), 100, phalanx.QueueFull)

    @fake.on_the_loop
    async def test_one_bad_message_in_a_batch_is_found_and_what_came_before_it_is_sent(self) -> None:
        queue = Queue(1000)
        queue.bad = "321"
        await self.check(queue, 321, phalanx.Invalid)

    @fake.on_the_loop
    async def test_broken_streams_leave_no_gap(self) -> None:
        queue = Queue(100)
        queue.breaks = 3
        await self.check(queue, 100, phalanx.QueueFull, coalesce=random.randint(1, 64))

    @fake.on_the_loop
    async def test_a_message_that_no_queue_takes_stops_it_too(self) -> None:
        queue = Queue(1000)
        async with queue.node, aio.Client([queue.node.address]) as client:
            async with await client.producer("q", stop_on_refusal=True) as producer:
                before = await producer.enqueue("before")
                with self.assertRaises(phalanx.Invalid):
                    await producer.enqueue(b"x" * (limits.MESSAGE_BYTES_MAX + 1))
                with self.assertRaises(phalanx.ProducerStopped):
                    await producer.enqueue("behind")
                self.assertEqual((await before).sequence, 1)
        self.assertEqual(queue.stored, ["before"])

    def test_threads_find_nothing_behind_the_first_refusal_either(self) -> None:
        queue = Queue(1000)
        loop.run(queue.node.__aenter__())
        with phalanx.Client([queue.node.address]) as client:
            with client.producer("q", stop_on_refusal=True) as producer:
                before = [producer.enqueue(body) for body in BODIES]
                with self.assertRaises(phalanx.Invalid):
                    producer.enqueue(b"x" * (limits.MESSAGE_BYTES_MAX + 1))
                with self.assertRaises(phalanx.ProducerStopped):
                    producer.send("behind")
                self.assertEqual(before[-1].result().sequence, len(BODIES))
        loop.run(queue.node.__aexit__())
        self.assertEqual(queue.stored, BODIES)


if __name__ == "__main__":
    unittest.main()
