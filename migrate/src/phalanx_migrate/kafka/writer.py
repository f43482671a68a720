"""Stores each batch in Phalanx exactly once.

A batch is in the journal before it is sent, with its producer id and sequence number. After a kill the same
bytes are sent again, so it is stored once even if the killed run's request is still on its way. Transactions
would not do: Java's consumers and share groups read aborted records by default.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator

from confluent_kafka import KafkaError

from ..journal import Journal
from .cluster import Cluster, reason
from .offsets import OffsetMap
from .wire import batches, partitions
from .wire.batches import Record
from .wire.client import Partition
from .wire.errors import failure

#: A batch is larger only if it has a single record.
BATCH_BYTES = 1_000_000
#: What the lengths and other numbers of a record, or of a header, take at most.
OVERHEAD_BYTES = 36
SEQUENCE_MODULUS = 2**31
FOREIGN_WRITER = "its end offset in Phalanx is unexpected: another client has written or deleted records"
#: Phalanx would reject these records again.
REFUSALS = (
    KafkaError.MSG_SIZE_TOO_LARGE,
    KafkaError.RECORD_LIST_TOO_LARGE,
    KafkaError.INVALID_RECORD,
    KafkaError.INVALID_TIMESTAMP,
)
#: Phalanx has forgotten the producer, so the records need a new one.
FORGOTTEN = (KafkaError.UNKNOWN_PRODUCER_ID, KafkaError.OUT_OF_ORDER_SEQUENCE_NUMBER)
STORED = (KafkaError.NO_ERROR, KafkaError.DUPLICATE_SEQUENCE_NUMBER)


class Writer:
    """After an exception, or after a partition was abandoned, make a new one and call `recover`."""

    def __init__(
        self,
        target: Cluster,
        journal: Journal,
        maps: dict[Partition, OffsetMap],
        give_up: Callable[[Partition, str], None],
    ) -> None:
        self._target = target
        self._journal = journal
        self._maps = maps
        self._give_up = give_up
        self._producer = partitions.new_producer(target.wire)
        self._sequences: Counter[Partition] = Counter()

    def recover(self) -> None:
        """Resolves the batches whose outcome is unknown, and retries those that were not stored."""
        pending = {key: one.pending_batch() for key, one in self._maps.items() if one.position.pending}
        if not all(pending.values()):
            # An earlier release wrote this journal. It used transactions, and kept no batches.
            self._target.fence(f"phalanx-migrate-{self._journal.name}")
        unsent = {}
        ends = self._target.ends(pending, with_open_transactions=True)
        with self._journal.transaction():
            for key, end in ends.items():
                if pending[key] and end == self._maps[key].position.target:
                    unsent[key] = pending[key]
                elif not self._maps[key].settle(end):
                    self._give_up(key, FOREIGN_WRITER)
        self._send(unsent)

    def write(self, records: dict[Partition, list[Record]]) -> bool:
        """Appends one batch to each partition. Returns false if one of them was abandoned."""
        for key, end in self._target.ends(records, with_open_transactions=True).items():
            if end != self._maps[key].position.target:
                self._give_up(key, FOREIGN_WRITER)
                return False
        encoded = {}
        with self._journal.transaction():
            for key, batch in records.items():
                encoded[key] = batches.encode(batch, self._target.codec, self._producer, self._sequences[key])
                self._sequences[key] = (self._sequences[key] + len(batch)) % SEQUENCE_MODULUS
                self._maps[key].intend([record.offset for record in batch], encoded[key])
        return self._send(encoded)

    def _send(self, encoded: dict[Partition, bytes]) -> bool:
        codes = partitions.append(self._target.wire, encoded)
        # After any other error, an earlier attempt may still arrive, so the batch stays pending.
        decided = [key for key in encoded if codes[key] in (*STORED, *REFUSALS, *FORGOTTEN)]
        ends = self._target.ends(decided, with_open_transactions=True)
        failures = {}
        with self._journal.transaction():
            for key, end in ends.items():
                offsets = self._maps[key]
                if (codes[key] in STORED and end == offsets.position.target) or not offsets.settle(end):
                    failures[key] = FOREIGN_WRITER
                elif codes[key] in REFUSALS:
                    place = f"at or after offset {offsets.position.source}"
                    failures[key] = f"Phalanx rejects a record {place}: {reason(failure(codes[key]))}"
        for key, why in failures.items():
            self._give_up(key, why)
        for code in codes.values():
            if code not in (*STORED, *REFUSALS):
                raise failure(code)
        return not failures


def size_of(record: Record) -> int:
    """An upper bound for its bytes in a batch."""
    size = OVERHEAD_BYTES + len(record.key or b"") + len(record.value or b"")
    for name, value in record.headers:
        size += OVERHEAD_BYTES + len(name or b"") + len(value or b"")
    return size


def split(records: list[Record]) -> Iterator[list[Record]]:
    first = size = 0
    for index, record_size in enumerate(map(size_of, records)):
        if size and size + record_size > BATCH_BYTES:
            yield records[first:index]
            first = index
            size = 0
        size += record_size
    yield records[first:]
