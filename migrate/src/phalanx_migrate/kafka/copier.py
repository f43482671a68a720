"""Copies the records of all partitions. The copier must be their only writer in Phalanx."""

from __future__ import annotations

import itertools
import time
from collections.abc import Callable
from typing import Any

from confluent_kafka import KafkaError, KafkaException, TopicPartition

from ..journal import Journal
from ..model import MigrationError, Step
from ..output import explain, note
from .cluster import Cluster, label, record_of
from .offsets import OffsetMap
from .wire.batches import Record
from .wire.client import TIMEOUT_S, Partition
from .writer import Writer, size_of, split

STEP_RECORDS_MAX = 10_000
STEP_BYTES = 8 << 20
GATHER_S = 0.25
#: How often the ends of the source, and its groups, are read.
REFRESH_INTERVAL_S = 5


class Copier:
    name = "records"

    def __init__(
        self, source: Cluster, target: Cluster, journal: Journal, on_refresh: Callable[[], object]
    ) -> None:
        self._source = source
        self._target = target
        self._journal = journal
        self._on_refresh = on_refresh
        #: Another thread replaces it when it finds new partitions.
        self.partitions: frozenset[Partition] = frozenset()
        #: The abandoned partitions, each with the reason.
        self.failures: dict[Partition, str] = {}
        self.confirmed_count = 0
        self.left_count: int | None = None
        self._maps: dict[Partition, OffsetMap] = {}
        self._ends: dict[Partition, int] = {}
        self._has_final_ends = False
        self._refreshed_s = self._heard_s = time.monotonic()
        self._consumer: Any = None
        self._writer: Writer

    def step(self, is_finishing: bool) -> Step:
        if self._consumer is None or self._maps.keys() != self.partitions - self.failures.keys():
            self._open()
        is_due = time.monotonic() - self._refreshed_s > REFRESH_INTERVAL_S
        if not self._has_final_ends and (is_finishing or is_due):
            self._refresh(is_finishing)
        left = (self._ends[key] - offsets.position.source for key, offsets in self._maps.items())
        self.left_count = sum(max(count, 0) for count in left)
        if is_finishing and not self.left_count:
            return Step.DONE
        records, ends = self._gather()
        if records or ends or not self.left_count:
            self._heard_s = time.monotonic()
        elif time.monotonic() - self._heard_s > TIMEOUT_S:
            raise TimeoutError(f"the source has sent nothing for {TIMEOUT_S} s")
        if records and not self._copy(records):
            self.reset()
            return Step.BUSY
        with self._journal.transaction():
            # Markers and aborted records may follow the last record.
            for partition, end in ends.items():
                self._maps[partition].skip_to(end)
        return Step.BUSY

    def reset(self) -> None:
        consumer, self._consumer = self._consumer, None
        if consumer is not None:
            consumer.close()

    def _open(self) -> None:
        self.reset()
        partitions = self.partitions - self.failures.keys()
        starts = self._source.starts(partitions)
        self._ends = self._source.ends(partitions)
        maps = {key: OffsetMap(self._journal, key, starts[key]) for key in partitions}
        self._writer = Writer(self._target, self._journal, maps, self._give_up)
        self._writer.recover()
        self._maps = {}
        with self._journal.transaction():
            for partition in partitions - self.failures.keys():
                offsets = maps[partition]
                if offsets.position.source > self._ends[partition]:
                    self._give_up(partition, "the source was truncated or recreated after it was copied")
                else:
                    offsets.skip_to(starts[partition], is_missed=True)
                    self._maps[partition] = offsets
        self.confirmed_count = sum(offsets.position.target for offsets in self._maps.values())
        self._consumer = self._source.consumer()
        self._consumer.assign([TopicPartition(*key, one.position.source) for key, one in self._maps.items()])

    def _refresh(self, is_finishing: bool) -> None:
        self._ends = self._source.ends(self._maps)
        self._has_final_ends = is_finishing
        if not is_finishing:
            try:
                self._on_refresh()
            except KafkaException as error:
                note(f"cannot copy group offsets, will retry: {explain(error)}")
        self._refreshed_s = time.monotonic()

    def _gather(self) -> tuple[dict[Partition, list[Record]], dict[Partition, int]]:
        """The next records, and the ends of partitions that the consumer has reached."""
        records: dict[Partition, list[Record]] = {}
        ends = {}
        size = 0
        deadline_s = time.monotonic() + GATHER_S
        for _ in range(STEP_RECORDS_MAX):
            message = self._consumer.poll(max(deadline_s - time.monotonic(), 0))
            if message is None:
                break
            partition = (message.topic(), message.partition())
            if message.error() is None:
                try:
                    record = record_of(message)
                except MigrationError as error:
                    self._give_up(partition, str(error))
                    break
                records.setdefault(partition, []).append(record)
                size += size_of(record)
            elif message.error().code() == KafkaError._PARTITION_EOF:
                ends[partition] = message.offset()
            else:
                raise KafkaException(message.error())
            if size >= STEP_BYTES:
                break
        return records, ends

    def _copy(self, records: dict[Partition, list[Record]]) -> bool:
        """Returns false if a partition was abandoned."""
        for batches in itertools.zip_longest(*map(split, records.values())):
            request = {partition: batch for partition, batch in zip(records, batches) if batch}
            if not self._writer.write(request):
                return False
            self.confirmed_count += sum(map(len, request.values()))
        return True

    def _give_up(self, partition: Partition, why: str) -> None:
        self.failures[partition] = why
        note(f"{label(partition)}: {why}")
