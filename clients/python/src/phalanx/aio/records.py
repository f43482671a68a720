"""Records: small key-value entries that programs share through the cluster."""

from __future__ import annotations

import asyncio
import builtins
import time
from collections import deque
from collections.abc import Awaitable, Callable

import grpc.aio

from phalanx import errors, limits
from phalanx._core import rpc, status
from phalanx._core.backoff import Backoff
from phalanx._core.call import Core, Idempotency, random_id
from phalanx._core.connections import NotConnected, TooManyCalls
from phalanx._core.status import ErrorClass, Failure
from phalanx._core.stream import OpenStream
from phalanx.record_types import Record, RecordChange, RecordPage
from phalanx.v1 import records_pb2 as pb

#: Attempts of a change without `if_version` while others change the same record.
CHANGE_ATTEMPTS_MAX = 8
#: The server's reason for ending a watch whose next changes it does not know.
_CHANGES_FORGOTTEN = "CHANGES_FORGOTTEN"

_Stream = OpenStream[pb.WatchRecordsRequest, pb.WatchRecordsResponse]


class Records:
    """Reads and writes the records of a namespace, with values of up to 64 KiB. Available as
    ``client.records``.
    """

    def __init__(self, core: Core, namespace: str) -> None:
        self._core = core
        self._namespace = namespace

    async def get(self, kind: str, key: str) -> Record | None:
        """Returns a record, or `None` if it does not exist. Linearizable."""
        request = pb.GetRecordRequest(namespace=self._namespace, kind=kind, key=key)
        response = await self._core.call(rpc.GET_RECORD, request, Idempotency.READ_ONLY)
        return Record.from_wire(response.record) if response.HasField("record") else None

    async def put(self, kind: str, key: str, value: bytes | str, *, if_version: int | None = None) -> int:
        """Creates or replaces a record. Returns its new version.

        :param if_version: write only if the record has this version. With 0, write only if it does not exist.
        :raises VersionMismatch: someone else changed the record.
        """
        data = value.encode() if isinstance(value, str) else value

        async def attempt(version: int) -> int:
            request = pb.PutRecordRequest(
                namespace=self._namespace, kind=kind, key=key, value=data, if_version=version, request_id=random_id()
            )
            return (await self._core.call(rpc.PUT_RECORD, request, Idempotency.IDEMPOTENT)).version

        return await self._change(kind, key, if_version, attempt)

    async def delete(self, kind: str, key: str, *, if_version: int | None = None) -> None:
        """Deletes a record. If there is no such record, does nothing.

        :param if_version: delete only if the record has this version.
        :raises VersionMismatch: someone else changed the record.
        """

        async def attempt(version: int) -> int:
            if if_version is None and not version:
                return 0  # there is no such record
            request = pb.DeleteRecordRequest(namespace=self._namespace, kind=kind, key=key, if_version=version)
            return (await self._core.call(rpc.DELETE_RECORD, request, Idempotency.IDEMPOTENT)).version

        await self._change(kind, key, if_version, attempt)

    async def _change(
        self, kind: str, key: str, if_version: int | None, attempt: Callable[[int], Awaitable[int]]
    ) -> int:
        """Changes a record. `attempt` gets the version that it replaces.

        So a delayed copy of the call cannot undo a later change.
        """
        if if_version is not None:
            return await attempt(if_version)
        attempts_left = CHANGE_ATTEMPTS_MAX
        while True:
            record = await self.get(kind, key)
            attempts_left -= 1
            try:
                return await attempt(record.version if record else 0)
            except errors.VersionMismatch:
                if not attempts_left:
                    raise

    async def list_page(
        self, kind: str = "", prefix: str = "", page_size: int = 100, page_token: str = ""
    ) -> RecordPage:
        """Returns a page of the records of a kind whose keys start with `prefix`, sorted by key.

        An empty `kind` matches all kinds, and requires an empty `prefix`.
        """
        request = pb.ListRecordsRequest(
            namespace=self._namespace, kind=kind, prefix=prefix, page_size=page_size, page_token=page_token
        )
        page = await self._core.call(rpc.LIST_RECORDS, request, Idempotency.READ_ONLY)
        return RecordPage([Record.from_wire(one) for one in page.records], page.next_page_token, page.version)

    async def list(self, kind: str = "", prefix: str = "") -> builtins.list[Record]:
        """Returns all records of a kind whose keys start with `prefix`, by key. See :meth:`list_page`."""
        page = await self.list_page(kind, prefix, limits.PAGE_SIZE)
        records = page.records
        while page.next_page_token:
            page = await self.list_page(kind, prefix, limits.PAGE_SIZE, page.next_page_token)
            records += page.records
        return records

    def watch(self, kind: str = "", prefix: str = "", *, after: int = 0) -> RecordWatch:
        """Watches the records of a kind whose keys start with `prefix`: yields them all, and then each
        change.

        :param after: resume after this version, so that only later changes are returned.
        """
        request = pb.WatchRecordsRequest(namespace=self._namespace, kind=kind, prefix=prefix, after_version=after)
        return RecordWatch(self._core, request)


class RecordWatch:
    """A stream of record changes. Created by ``client.records.watch``; iterate over it.

    The watch survives lost connections and leader changes without missing a change, but several changes of
    one record may be collapsed into the last. It raises an error if the server rejects it, or if no node
    responds when it is first opened.
    """

    def __init__(self, core: Core, request: pb.WatchRecordsRequest) -> None:
        self._core = core
        #: Names the version up to which the program has, or will get, all changes.
        self._request = request
        self._stream: _Stream | None = None
        #: Whether the node of the stream has responded.
        self._has_response = False
        self._unread: deque[RecordChange] = deque()
        self._backoff = Backoff()
        #: When the first attempts end. `None` means a node has responded.
        self._give_up_at: float | None = time.monotonic() + core.settings.request_deadline
        self._is_over = False

    def __aiter__(self) -> RecordWatch:
        return self

    async def __anext__(self) -> RecordChange:
        change = await self.next()
        if change is None:
            raise StopAsyncIteration
        return change

    async def next(self) -> RecordChange | None:
        """Returns the next change, or `None` if the watch was closed."""
        while not self._unread:
            if self._is_over:
                return None
            try:
                frame = await self._next_frame()
            except asyncio.CancelledError:
                # Closing the watch or the client cancels the call, but not the caller.
                if self._is_over:
                    return None
                if self._core.router.closed:
                    raise errors.Closed("the client was closed") from None
                raise
            if isinstance(frame, Failure):
                await self._recover(frame)
            else:
                self._take(frame)
        return self._unread.popleft()

    def close(self) -> None:
        """Ends the watch."""
        self._is_over = True
        self._end_stream()

    def _end_stream(self) -> None:
        if self._stream is not None:
            self._stream.end()
            self._stream = None

    async def _next_frame(self) -> pb.WatchRecordsResponse | Failure:
        if self._stream is None:
            opened = await self._open()
            if isinstance(opened, Failure):
                return opened
            self._stream = opened
            self._has_response = False
        stream = self._stream
        # A node may be waiting for an election. After its first response it may be silent.
        limit = None if self._has_response else self._core.settings.stall_timeout * 2
        try:
            frame = await asyncio.wait_for(stream.read(), limit)
        except TimeoutError:
            frame = status.stalled(stream.target.address, limit or 0.0)
        if frame is None:
            frame = status.stream_ended(stream.target.address)
        if isinstance(frame, Failure) and not self._has_response and frame.error_class is not ErrorClass.REFUSED:
            # Another node may reach a leader that this one does not.
            self._core.router.record_failure(stream.target)
        return frame

    async def _open(self) -> _Stream | Failure:
        if self._core.router.closed:
            raise errors.Closed("the client was closed")
        target = self._core.router.any_node(self._core.login)
        try:
            call = await target.stream(rpc.WATCH_RECORDS, self._core.login)
        except NotConnected:
            self._core.router.record_failure(target)
            return status.not_connected(target.address)
        except TooManyCalls:
            return status.too_many_calls(target.address)
        try:
            await call.write(self._request)
            await call.done_writing()
        except grpc.aio.AioRpcError, asyncio.InvalidStateError, grpc.aio.UsageError:
            pass  # the call has ended, and reading from it returns the reason
        return OpenStream(target, call)

    def _take(self, frame: pb.WatchRecordsResponse) -> None:
        if not self._has_response and self._stream is not None:
            self._core.router.record_success(self._stream.target)
        self._has_response = True
        self._give_up_at = None
        self._backoff.reset()
        self._request.after_version = frame.version
        self._unread += [RecordChange.from_wire(change) for change in frame.changes]
        if frame.caught_up:
            self._unread.append(RecordChange("caught-up", frame.version))

    async def _recover(self, failure: Failure) -> None:
        """Waits until the watch may be opened again. Raises the error that ends it."""
        self._end_stream()
        if failure.error.reason == _CHANGES_FORGOTTEN:
            self._request.after_version = 0
            self._unread.append(RecordChange("restarted"))
            return
        pause = self._backoff.next(failure.retry_after)
        is_late = self._give_up_at is not None and time.monotonic() + pause >= self._give_up_at
        if failure.error_class is ErrorClass.REFUSED or is_late:
            self._is_over = True
            # Nothing was changed, so there is no outcome that could be unknown.
            unknown = isinstance(failure.error, errors.OutcomeUnknown)
            raise errors.Unavailable(failure.error.message) if unknown else failure.error
        await asyncio.sleep(pause)
