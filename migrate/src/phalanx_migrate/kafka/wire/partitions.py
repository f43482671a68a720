"""Fetches records from partitions, and produces batches to them."""

from __future__ import annotations

import time
from collections.abc import Iterator
from typing import Any

from confluent_kafka import KafkaError, KafkaException

from . import batches
from .batches import Record
from .client import TIMEOUT_S, Client, Partition, by_topic
from .connection import Address
from .errors import RETRYABLE, code_of, failure
from .messages import FETCH, INIT_PRODUCER_ID, LIST_OFFSETS, PRODUCE

EARLIEST = -2
LATEST = -1
READ_UNCOMMITTED = 0
READ_COMMITTED = 1
#: The key of a control record has a version and a type.
ABORT_MARKER = b"\0\0\0\0"
FETCH_BYTES = 2 << 20
FETCH_WAIT_MS = 500
PRODUCE_TIMEOUT_MS = 20_000


def offset(client: Client, partition: Partition, which: int, isolation_level: int = READ_UNCOMMITTED) -> int:
    topics = [{"name": partition[0], "partitions": [{"partition_index": partition[1], "timestamp": which}]}]
    fields = {"replica_id": -1, "isolation_level": isolation_level, "topics": topics}
    return int(client.ask_leader(partition, LIST_OFFSETS, **fields)["topics"][0]["partitions"][0]["offset"])


def read(client: Client, partition: Partition, start: int = 0, end: int | None = None) -> Iterator[Record]:
    """The committed records from `start` up to `end`, or up to the last stable offset if that is lower."""
    position = max(start, offset(client, partition, EARLIEST))
    stable = offset(client, partition, LATEST, READ_COMMITTED)
    end = stable if end is None else min(end, stable)
    advanced_s = time.monotonic()
    while position < end:
        if time.monotonic() - advanced_s > TIMEOUT_S:
            raise failure(KafkaError._TIMED_OUT, f"no record arrived for {TIMEOUT_S} s")
        try:
            response = _fetch(client, partition, position)
        except KafkaException as error:
            # Retention may overtake the reader.
            if code_of(error) != KafkaError.OFFSET_OUT_OF_RANGE:
                raise
            if (start := offset(client, partition, EARLIEST)) <= position:
                raise
            position = start
            continue
        for records, next_offset in _committed(response):
            yield from (record for record in records if position <= record.offset < end)
            if next_offset > position:
                position = next_offset
                advanced_s = time.monotonic()


def new_producer(client: Client) -> tuple[int, int]:
    """The id and the epoch of a new idempotent producer."""
    response = client.ask_any(INIT_PRODUCER_ID, transactional_id=None, transaction_timeout_ms=-1)
    return response["producer_id"], response["producer_epoch"]


def append(client: Client, encoded: dict[Partition, bytes]) -> dict[Partition, int]:
    """Sends a batch of an idempotent producer to each partition. Returns their error codes, or 0."""
    codes: dict[Partition, int] = {}

    def attempt() -> None:
        requests: dict[Address, dict[Partition, bytes]] = {}
        for key, batch in encoded.items():
            if key not in codes or codes[key] in RETRYABLE:
                requests.setdefault(client.leader(key), {})[key] = batch
        for leader, request in requests.items():
            codes.update(_produce(client, leader, request))
        for code in codes.values():
            if code in RETRYABLE:
                raise failure(code)

    client.retry(attempt)
    return codes


def _produce(client: Client, leader: Address, encoded: dict[Partition, bytes]) -> dict[Partition, int]:
    topics = [
        {"name": name, "partition_data": [{"index": index, "records": one} for index, one in some.items()]}
        for name, some in by_topic(encoded).items()
    ]
    fields = {"transactional_id": None, "acks": -1, "timeout_ms": PRODUCE_TIMEOUT_MS, "topic_data": topics}
    return {
        (topic["name"], partition["index"]): partition["error_code"]
        for topic in client.send(leader, PRODUCE, **fields)["responses"]
        for partition in topic["partition_responses"]
    }


def _fetch(client: Client, partition: Partition, position: int) -> Any:
    wanted = {
        "partition": partition[1],
        "current_leader_epoch": -1,
        "fetch_offset": position,
        "log_start_offset": -1,
        "partition_max_bytes": FETCH_BYTES,
    }
    return client.ask_leader(
        partition,
        FETCH,
        replica_id=-1,
        max_wait_ms=FETCH_WAIT_MS,
        min_bytes=1,
        max_bytes=FETCH_BYTES,
        isolation_level=READ_COMMITTED,
        session_id=0,
        session_epoch=-1,
        topics=[{"topic": partition[0], "partitions": [wanted]}],
        forgotten_topics_data=[],
    )


def _committed(response: Any) -> Iterator[tuple[list[Record], int]]:
    """For each batch, the records that a consumer gets, and the offset after it."""
    # A broker that throttles this client responds without any partition.
    for fetched in (partition for topic in response["responses"] for partition in topic["partitions"]):
        upcoming = sorted(fetched["aborted_transactions"] or [], key=lambda one: -one["first_offset"])
        aborted_producers = set()
        for batch in batches.decode(fetched["records"] or b""):
            while upcoming and upcoming[-1]["first_offset"] < batch.next_offset:
                aborted_producers.add(upcoming.pop()["producer_id"])
            is_control = batch.attributes & batches.CONTROL
            if is_control and any(record.key == ABORT_MARKER for record in batch.records):
                aborted_producers.discard(batch.producer_id)
            is_aborted = batch.attributes & batches.TRANSACTIONAL and batch.producer_id in aborted_producers
            yield [] if is_control or is_aborted else batch.records, batch.next_offset
