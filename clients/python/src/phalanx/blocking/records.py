"""Records: small key-value entries that programs share through the cluster."""

from __future__ import annotations

import builtins

from phalanx import aio
from phalanx.blocking import loop
from phalanx.record_types import Record, RecordChange, RecordPage


class Records:
    """Reads and changes the records of a namespace. See :class:`phalanx.aio.Records`."""

    def __init__(self, records: aio.Records) -> None:
        self._aio = records

    def get(self, kind: str, key: str) -> Record | None:
        """Returns a record, or `None` if it does not exist. Linearizable."""
        return loop.run(self._aio.get(kind, key))

    def put(self, kind: str, key: str, value: bytes | str, *, if_version: int | None = None) -> int:
        """Creates or replaces a record. Returns its new version.

        :param if_version: write only if the record has this version. With 0, write only if it does not exist.
        :raises VersionMismatch: someone else changed the record.
        """
        return loop.run(self._aio.put(kind, key, value, if_version=if_version))

    def delete(self, kind: str, key: str, *, if_version: int | None = None) -> None:
        """Deletes a record. If there is no such record, does nothing.

        :param if_version: delete only if the record has this version.
        :raises VersionMismatch: someone else changed the record.
        """
        loop.run(self._aio.delete(kind, key, if_version=if_version))

    def list_page(self, kind: str = "", prefix: str = "", page_size: int = 100, page_token: str = "") -> RecordPage:
        """Returns a page of the records of a kind whose keys start with `prefix`, sorted by key."""
        return loop.run(self._aio.list_page(kind, prefix, page_size, page_token))

    def list(self, kind: str = "", prefix: str = "") -> builtins.list[Record]:
        """Returns all records of a kind whose keys start with `prefix`, sorted by key."""
        return loop.run(self._aio.list(kind, prefix))

    def watch(self, kind: str = "", prefix: str = "", *, after: int = 0) -> RecordWatch:
        """Watches the records of a kind whose keys start with `prefix`: yields them all, and then each
        change.

        See :meth:`phalanx.aio.Records.watch`.
        """
        return RecordWatch(self._aio.watch(kind, prefix, after=after))


class RecordWatch:
    """A stream of record changes. Iterate over it. See :class:`phalanx.aio.RecordWatch`."""

    def __init__(self, watch: aio.RecordWatch) -> None:
        self._aio = watch

    def __iter__(self) -> RecordWatch:
        return self

    def __next__(self) -> RecordChange:
        change = loop.run(self._aio.next())
        if change is None:
            raise StopIteration
        return change

    def close(self) -> None:
        """Closes the watch. May be called from another thread."""
        loop.on_loop(self._aio.close)
