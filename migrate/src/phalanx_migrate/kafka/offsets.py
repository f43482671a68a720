"""Maps the source's offsets to those of the copies in Phalanx.

Retention, compaction and transactions leave gaps at the source, and the copy has none. The journal has a row
for each run of consecutive offsets. It is written before the records are, and the end of the partition in
Phalanx then tells whether their batch was stored.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import asdict, dataclass

from ..journal import Journal
from .wire.client import Partition

SCHEMA = """
CREATE TABLE IF NOT EXISTS runs (
    partition_key TEXT, source INTEGER, target INTEGER, length INTEGER, PRIMARY KEY (partition_key, source)
) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS pending_batches (partition_key TEXT PRIMARY KEY, batch BLOB);
"""
PAGE_RUNS = 1000


@dataclass
class Position:
    #: The next offset to read, and the next to write.
    source: int
    target: int = 0
    #: The values of `source` and `target` after the batch whose outcome is unknown.
    pending: list[int] | None = None
    #: Offsets that the source deleted before they were read.
    missed_count: int = 0


class OffsetMap:
    """Changes belong in a transaction of the journal. After a failure, reload the map."""

    def __init__(self, journal: Journal, partition: Partition, start: int = 0) -> None:
        self._journal = journal
        self._key = f"partition {partition[0]} {partition[1]}"
        stored = journal.get(self._key)
        self.position = Position(**stored) if stored else Position(start)

    def intend(self, offsets: Sequence[int], batch: bytes) -> None:
        self._journal.query("REPLACE INTO pending_batches VALUES (?, ?)", self._key, batch)
        first = 0
        for index, offset in enumerate(offsets, 1):
            if index == len(offsets) or offsets[index] != offset + 1:
                run = (offsets[first], self.position.target + first, index - first)
                self._journal.query("INSERT INTO runs VALUES (?, ?, ?, ?)", self._key, *run)
                first = index
        self.position.pending = [offsets[-1] + 1, self.position.target + len(offsets)]
        self._save()

    def pending_batch(self) -> bytes:
        rows = self._journal.query("SELECT batch FROM pending_batches WHERE partition_key = ?", self._key)
        return bytes(rows[0][0]) if rows else b""

    def settle(self, target_end: int) -> bool:
        """Resolves the pending batch. Returns false if neither outcome explains `target_end`."""
        position = self.position
        if position.pending is None:
            return True
        if target_end == position.pending[1]:
            position.source, position.target = position.pending
        elif target_end == position.target:
            undo = "DELETE FROM runs WHERE partition_key = ? AND source >= ?"
            self._journal.query(undo, self._key, position.source)
        else:
            return False
        position.pending = None
        self._journal.query("DELETE FROM pending_batches WHERE partition_key = ?", self._key)
        self._save()
        return True

    def skip_to(self, offset: int, is_missed: bool = False) -> None:
        if offset > self.position.source:
            self.position.missed_count += offset - self.position.source if is_missed else 0
            self.position.source = offset
            self._save()

    def translate(self, offset: int) -> int:
        """The offset in Phalanx of the first record at or after this one; at most the end of the copy."""
        find = "SELECT * FROM runs WHERE partition_key = ? AND source <= ? ORDER BY source DESC LIMIT 1"
        for _, source, target, length in self._journal.query(find, self._key, offset):
            return int(min(target + min(offset - source, length), self.position.target))
        return 0

    def pairs(self) -> Iterator[tuple[int, int]]:
        """Both offsets of each copied record, in order."""
        find = "SELECT * FROM runs WHERE partition_key = ? AND source > ? ORDER BY source LIMIT ?"
        source = -1
        while runs := self._journal.query(find, self._key, source, PAGE_RUNS):
            for _, source, target, length in runs:
                yield from zip(range(source, source + length), range(target, target + length))

    def _save(self) -> None:
        self._journal.put(self._key, asdict(self.position))
