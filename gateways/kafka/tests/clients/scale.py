#!/usr/bin/env python3
"""Many partitions, many consumers and a large topic on three real nodes: `scale.py BINARY [GIGABYTES]`.

It also needs crc32c, lz4 and xxhash. The records of the large topic have 256 bytes,
in batches of 16 KiB as the Java client makes them. LZ4 shrinks them to about a seventh.
"""

import contextlib
import os
import resource
import socket
import struct
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import crc32c
from brokers import Brokers
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, OffsetSpec
from kafka.record.default_records import DefaultRecordBatchBuilder
from phalanx_harness import NODES, TIMEOUT_S, peak_memory_mib, wait_until

PARTITIONS, CONSUMERS, RECORDS_PER_PARTITION = 1000, 200, 100
LARGE_PARTITIONS, RECORD_BYTES, RECORDS_PER_BATCH, REQUESTS_IN_FLIGHT = 10, 256, 60, 32
# Where fields of a batch begin.
CHECKSUM, ATTRIBUTES, BASE_SEQUENCE = 17, 21, 53


def report(nodes, what, since):
    seconds = time.monotonic() - since
    peak = max(map(peak_memory_mib, nodes.pids()))
    print(f"{what}: {seconds:.1f} s; peak memory of the largest node {peak} MiB")


def restart_all(nodes, topic, partitions, records):
    """Kills all nodes, and waits until each partition says again that it has its records."""
    for node in NODES:
        nodes.kill(node)
    since = time.monotonic()
    for node in NODES:
        nodes.start(node)
    nodes.wait_ready(10 * TIMEOUT_S)
    admin = AdminClient(nodes.config)
    wanted = {TopicPartition(topic, index): OffsetSpec.latest() for index in range(partitions)}
    assert {end.result().offset for end in admin.list_offsets(wanted).values()} == {records}
    report(nodes, "restarted after kill -9 of all nodes", since)


def many_partitions_and_consumers(nodes):
    since = time.monotonic()
    nodes.create("wide", partitions=PARTITIONS)
    report(nodes, f"{PARTITIONS} partitions created", since)
    config = nodes.config | {"group.id": "crowd", "auto.offset.reset": "earliest"}
    since, members, seen = time.monotonic(), [Consumer(config) for _ in range(CONSUMERS)], []

    def poll_until(what, condition):
        def poll():
            seen.extend(int(record.value()) for member in members for record in member.consume(1000, 0))
            return condition()

        wait_until(what, poll)
        report(nodes, what, since)

    for member in members:
        member.subscribe(["wide"])
    share = PARTITIONS // CONSUMERS
    poll_until(
        f"{CONSUMERS} consumers have their partitions", lambda: all(len(m.assignment()) == share for m in members)
    )
    since, producer, count = time.monotonic(), Producer(nodes.config), PARTITIONS * RECORDS_PER_PARTITION
    for number in range(count):
        producer.produce("wide", str(number), partition=number % PARTITIONS)
    assert producer.flush(TIMEOUT_S) == 0
    poll_until(f"{count:,} records produced and consumed", lambda: len(seen) >= count)
    assert sorted(seen) == list(range(count))
    # All at once: one that closes during a rebalance waits for the others, which nobody polls any more.
    with ThreadPoolExecutor(CONSUMERS) as threads:
        list(threads.map(Consumer.close, members))
    restart_all(nodes, "wide", PARTITIONS, RECORDS_PER_PARTITION)


def packed_batch():
    lz4, is_transactional, producer, epoch, sequence, bytes_max = 3, False, 7, 0, 0, 1 << 20
    builder = DefaultRecordBatchBuilder(2, lz4, is_transactional, producer, epoch, sequence, bytes_max)
    for number in range(RECORDS_PER_BATCH):
        builder.append(number, int(time.time() * 1000), None, os.urandom(12).hex().encode().ljust(RECORD_BYTES), [])
    return bytearray(builder.build())


def produce_request(batch, number):
    """Version 3 of `Produce`, with the batch as the next one of each partition."""
    struct.pack_into(">i", batch, BASE_SEQUENCE, number * RECORDS_PER_BATCH)
    struct.pack_into(">I", batch, CHECKSUM, crc32c.crc32c(batch[ATTRIBUTES:]))
    head = struct.pack(">hhihhhiih5si", 0, 3, number, -1, -1, -1, 30_000, 1, 5, b"large", LARGE_PARTITIONS)
    body = head + b"".join(struct.pack(">ii", index, len(batch)) + batch for index in range(LARGE_PARTITIONS))
    return struct.pack(">i", len(body)) + body


def large_topic(nodes, gigabytes):
    """Sends one batch again and again under new sequences: a client that made each record would be the limit."""
    nodes.create("large", partitions=LARGE_PARTITIONS)
    requests = int(gigabytes * 1e9 / RECORD_BYTES / RECORDS_PER_BATCH / LARGE_PARTITIONS)
    since, batch = time.monotonic(), packed_batch()
    with (
        socket.create_connection(("127.0.0.1", nodes.gateway_ports[1])) as gateway,
        gateway.makefile("rb") as responses,
    ):
        for number in range(requests + REQUESTS_IN_FLIGHT):
            if number < requests:
                gateway.sendall(produce_request(batch, number))
            if number >= REQUESTS_IN_FLIGHT:
                response = responses.read(*struct.unpack(">i", responses.read(4)))
                errors = [error for _, error, _, _ in struct.iter_unpack(">ihqq", response[19:-4])]
                assert errors == [0] * LARGE_PARTITIONS, errors
    batches = requests * LARGE_PARTITIONS
    report(nodes, f"{batches * RECORDS_PER_BATCH:,} records in {batches:,} batches of {len(batch):,} bytes", since)
    stored = 0
    for path in (nodes.directory / "node-1/data/checkpoint").rglob("*"):
        # The node is running, and a sweep may remove the file meanwhile.
        with contextlib.suppress(FileNotFoundError):
            stored += path.stat().st_size
    print(
        f"the checkpoint store of a node has {stored / 1e9:.2f} GB, for {batches * len(batch) / 1e9:.2f} GB of batches"
    )
    restart_all(nodes, "large", LARGE_PARTITIONS, requests * RECORDS_PER_BATCH)


def main(binary, gigabytes="50"):
    resource.setrlimit(resource.RLIMIT_NOFILE, [resource.getrlimit(resource.RLIMIT_NOFILE)[1]] * 2)
    with Brokers(binary, shards=8, wal="") as nodes:
        many_partitions_and_consumers(nodes)
    with Brokers(binary, shards=8, wal="") as nodes:
        large_topic(nodes, float(gigabytes))


if __name__ == "__main__":
    main(*sys.argv[1:])
