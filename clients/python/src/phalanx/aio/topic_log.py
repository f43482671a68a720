"""Offset-based access to a topic, for programs that track their own position."""

from __future__ import annotations

import time
from collections.abc import Iterable

from phalanx import errors, limits
from phalanx._core import rpc, status
from phalanx._core.call import Core, Idempotency
from phalanx._core.router import QueueKey
from phalanx.log_types import AppendBatch, Appended, FetchedMessage, FetchPage, FoundOffset, Key, LogBounds, key_bytes
from phalanx.v1 import logs_pb2 as pb


class TopicLog:
    """Appends to a topic, and reads it by offset. Created by ``client.log(topic)``.

    The offset of a message is the number of records that were appended to the topic before it. The topic
    needs retention or compaction, or it keeps nothing for readers.
    """

    def __init__(self, core: Core, namespace: str, topic: str) -> None:
        self._core = core
        self._namespace = namespace
        self._topic = topic
        self._key = QueueKey(namespace, topic)

    async def append(self, batch: AppendBatch) -> Appended:
        """Publishes one batch, and raises an error if it is rejected. See :meth:`append_batches`."""
        result = (await self.append_batches([batch]))[0]
        if isinstance(result, errors.Error):
            raise result
        return result

    async def append_batches(self, batches: Iterable[AppendBatch]) -> list[Appended | errors.Error]:
        """Publishes batches in a single call, and returns a result or an error for each.

        Batches are accepted or rejected individually, in order. The call is retried until its deadline, and
        appends nothing twice. Concurrent calls are not ordered. Requires feature level 7.

        :raises OutcomeUnknown: no response arrived, and the batches may have been appended.
        """
        sealed_for = self._core.settings.sealed_for(self._namespace, self._topic)
        wire = [batch.to_wire(sealed_for) for batch in batches]
        request = pb.AppendRequest(namespace=self._namespace, topic=self._topic, batches=wire)
        unanswered: list[None] = []
        response = await self._core.call(
            rpc.APPEND, request, Idempotency.IDEMPOTENT, self._key, on_outcome_unknown=lambda: unanswered.append(None)
        )

        def result_of(result: pb.AppendResult) -> Appended | errors.Error:
            if not result.HasField("failure"):
                return Appended(result.first_offset, result.first_sequence, result.repeated)
            error = status.from_stream(result.failure).error
            # Rejections are not remembered, so the attempt that got no response may still append the batch.
            return error.unknown() if unanswered and not isinstance(error, errors.Duplicate) else error

        return [result_of(result) for result in response.results]

    async def fetch(self, offset: int, *, max_bytes: int = 0, wait: float = 0.0) -> FetchPage:
        """Reads messages starting with the one that contains `offset`, or else with the next stored one.

        An offset outside the log is not an error: compare it with the page's bounds.

        :param max_bytes: default 1 MiB, at most 3 MiB. The first message is returned whatever its size.
        :param wait: seconds to wait at the end of the log, at most 20.
        """
        if wait > 0:
            bounds = await self.wait(offset, wait)
            if offset >= bounds.end_offset:
                return FetchPage([], bounds.end_offset, bounds)
        request = pb.FetchRequest(namespace=self._namespace, topic=self._topic, offset=offset, max_bytes=max_bytes)
        page = await self._core.call(rpc.FETCH, request, Idempotency.READ_ONLY, self._key)
        messages = [FetchedMessage.from_wire(one) for one in page.messages]
        return FetchPage(messages, page.next_offset, LogBounds.from_wire(page.bounds))

    async def wait(self, offset: int, wait: float) -> LogBounds:
        """Waits until the end of the log differs from `offset`, for up to `wait` seconds (at most 20)."""
        wait = min(max(wait, 0.0), limits.RECEIVE_WAIT_MAX_S)
        until = time.monotonic() + wait

        def request() -> pb.WaitForRecordsRequest:
            wait_ms = max(0, int((until - time.monotonic()) * 1000))
            return pb.WaitForRecordsRequest(
                namespace=self._namespace, topic=self._topic, offset=offset, wait_ms=wait_ms
            )

        return LogBounds.from_wire(
            await self._core.call(rpc.WAIT_FOR_RECORDS, request, Idempotency.READ_ONLY, self._key, extra=wait)
        )

    async def bounds(self) -> LogBounds:
        """Returns the first and end offsets of the log. Linearizable."""
        request = pb.FindOffsetRequest(namespace=self._namespace, topic=self._topic)
        return LogBounds.from_wire(
            (await self._core.call(rpc.FIND_OFFSET, request, Idempotency.READ_ONLY, self._key)).bounds
        )

    async def find_time(self, time_ms: int) -> FoundOffset | None:
        """Finds the first message at or after a time. Uses the sender's timestamp, or else the publication
        time.
        """
        return await self._find(pb.FindOffsetRequest(namespace=self._namespace, topic=self._topic, time_ms=time_ms))

    async def find_highest_time(self) -> FoundOffset | None:
        """Finds the first message with the highest timestamp."""
        return await self._find(pb.FindOffsetRequest(namespace=self._namespace, topic=self._topic, highest_time=True))

    async def _find(self, request: pb.FindOffsetRequest) -> FoundOffset | None:
        response = await self._core.call(rpc.FIND_OFFSET, request, Idempotency.READ_ONLY, self._key)
        found = response.found
        return (
            FoundOffset(found.offset, found.records, found.sequence, found.time_ms)
            if response.HasField("found")
            else None
        )

    async def latest(self, *keys: Key) -> list[FetchedMessage | None]:
        """Returns the newest message of each key of a compacted topic, or `None` for a missing or deleted
        key.

        Linearizable for each key.
        """
        latest: list[FetchedMessage | None] = []
        while len(latest) < len(keys):
            page = [key_bytes(key) for key in keys[len(latest) : len(latest) + limits.LATEST_KEYS_MAX]]
            request = pb.ReadLatestRequest(namespace=self._namespace, topic=self._topic, keys=page)
            response = await self._core.call(rpc.READ_LATEST, request, Idempotency.READ_ONLY, self._key)
            if not response.results:
                raise errors.Unavailable("the node returned no result for any key")
            latest += [
                FetchedMessage.from_wire(one.message) if one.HasField("message") else None for one in response.results
            ]
        return latest

    async def trim(self, before: int) -> LogBounds:
        """Advances the start of the log to this offset, unless it is already later. Requires feature level 7.

        Subscriptions keep what they have not settled.

        :raises Invalid: the log ends earlier, or the topic is compacted.
        """
        request = pb.TrimTopicRequest(namespace=self._namespace, topic=self._topic, before_offset=before)
        return LogBounds.from_wire(await self._core.call(rpc.TRIM_TOPIC, request, Idempotency.IDEMPOTENT, self._key))
