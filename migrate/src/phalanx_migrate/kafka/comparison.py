"""Compares a topic with its copy, record by record, through a different client from the copier's."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Iterator
from contextlib import closing

from confluent_kafka import KafkaError, KafkaException, TopicPartition

from ..journal import Journal
from ..model import Report
from .cluster import Cluster, reason, record_of
from .offsets import OffsetMap
from .topics import ALWAYS_COPIED, Topic
from .wire import admin, partitions
from .wire.batches import Record
from .wire.client import TIMEOUT_S, Partition
from .wire.errors import UNSUPPORTED, code_of, failure

#: Keys whose record Phalanx has compacted away and whose newer record is still to come.
REPLACED_KEYS_MAX = 2_000_000
PROBLEMS = {
    "left": "offsets not copied (a producer may still run, or a transaction be open)",
    "missed": "offsets deleted at the source before they were copied",
    "missing": "records missing in Phalanx",
    "different": "records that differ from their copies",
}
COLUMNS = ("left", "copied", "equal", "different", "missing")


def compare_topic(source: Cluster, target: Cluster, journal: Journal, topic: Topic, report: Report) -> None:
    starts = source.starts(topic.partitions)
    maps = {key: OffsetMap(journal, key, starts[key]) for key in topic.partitions}
    counts: Counter[str] = Counter()
    wanted = topic.settings
    try:
        if source.wire_failure:
            raise failure(UNSUPPORTED, source.wire_failure)
        wanted = wanted | admin.topic_settings(source.wire, topic.name, ALWAYS_COPIED)
        for key, offsets in maps.items():
            originals = partitions.read(source.wire, key, end=offsets.position.source)
            counts += _compare(originals, partitions.read(target.wire, key), offsets, topic)
        # Last, so that records count that arrived during the comparison.
        ends = {key: partitions.offset(source.wire, key, partitions.LATEST) for key in maps}
    except KafkaException as error:
        if code_of(error) != UNSUPPORTED:
            raise
        report.notes.append(f"{topic.name}: compared through the same client that copied it: {reason(error)}")
        counts.clear()
        for key, offsets in maps.items():
            originals = _read_with_librdkafka(source, key, starts[key], offsets.position.source)
            counts += _compare(originals, partitions.read(target.wire, key), offsets, topic)
        ends = source.ends(maps, with_open_transactions=True)
    settings = admin.topic_settings(target.wire, topic.name, wanted)
    for name, value in wanted.items():
        if settings.get(name) != value and name not in topic.refused:
            report.problems.append(f"{topic.name}: {name} is {settings.get(name)} in Phalanx, not {value}")
    for key, offsets in maps.items():
        counts["left"] += max(0, ends[key] - offsets.position.source)
        counts.update(copied=offsets.position.target, missed=offsets.position.missed_count)
    for kind, text in PROBLEMS.items():
        if counts[kind]:
            report.problems.append(f"{topic.name}: {text}: {counts[kind]:,}")
    if counts["expired"]:
        report.notes.append(f"{topic.name}: copies that retention.ms has removed: {counts['expired']:,}")
    report.add("topics", topic=topic.name, **{column: counts[column] for column in COLUMNS})


def _read_with_librdkafka(source: Cluster, partition: Partition, start: int, end: int) -> Iterator[Record]:
    if start >= end:
        return
    with closing(source.consumer()) as consumer:
        consumer.assign([TopicPartition(*partition, start)])
        while True:
            message = consumer.poll(TIMEOUT_S)
            if message is None:
                raise failure(KafkaError._TIMED_OUT, f"no record arrived for {TIMEOUT_S} s")
            if message.error() and message.error().code() != KafkaError._PARTITION_EOF:
                raise KafkaException(message.error())
            if message.error() or message.offset() >= end:
                return
            yield record_of(message)
            if message.offset() == end - 1:
                return


def _compare(
    originals: Iterator[Record], copies: Iterator[Record], offsets: OffsetMap, topic: Topic
) -> Counter[str]:
    """Counts the source's records as `equal`, `different`, `expired` or `missing`, unless replaced."""
    policy = topic.settings.get("cleanup.policy", "")
    is_compacted = "compact" in policy
    retention_ms = int(topic.settings.get("retention.ms", -1)) if "delete" in policy else -1
    counts: Counter[str] = Counter()
    replaced: set[int] = set()
    pairs = offsets.pairs()
    pair = next(pairs, None)
    copy = next(copies, None)
    for original in originals:
        while pair is not None and pair[0] < original.offset:
            pair = next(pairs, None)
        if pair is None or pair[0] != original.offset:
            counts["missing"] += 1
            continue
        while copy is not None and copy.offset < pair[1]:
            replaced.discard(hash(copy.key))
            copy = next(copies, None)
        if copy is not None and copy.offset == pair[1]:
            # All fields but the first, which is the offset.
            counts["equal" if original[1:] == copy[1:] else "different"] += 1
        elif retention_ms >= 0 and 0 <= original.timestamp < time.time() * 1000 - retention_ms:
            replaced.discard(hash(original.key))
            counts["expired"] += 1
        elif is_compacted and original.value is None:
            replaced.discard(hash(original.key))
        elif is_compacted and len(replaced) < REPLACED_KEYS_MAX:
            replaced.add(hash(original.key))
        else:
            counts["missing"] += 1
    while replaced and copy is not None:
        replaced.discard(hash(copy.key))
        copy = next(copies, None)
    counts["missing"] += len(replaced)
    return counts
