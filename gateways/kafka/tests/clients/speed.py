#!/usr/bin/env python3
"""Measures one partition on three real nodes: `speed.py BINARY [RECORDS [SECONDS]]`. Use a release build.

Needs confluent-kafka and kcat. kcat moves the records, because a Python program would be the limit.
"""

import os
import socket
import statistics
import struct
import subprocess
import sys
import time

from brokers import Brokers
from confluent_kafka import Producer, TopicPartition
from confluent_kafka.admin import AdminClient, OffsetSpec
from kafka.record.default_records import DefaultRecordBatchBuilder
from phalanx_harness import cpu_seconds

RECORD_BYTES = 256
#: The load at which latency is measured: records a second.
STEADY_RATE = 30_000
READY_BATCH_RECORDS = 1_000
#: As for an idempotent producer.
REQUESTS_IN_FLIGHT = 5


def timed(what, count, command, **streams):
    start, before = time.monotonic(), os.times()
    output = subprocess.run(command, check=True, stdout=subprocess.PIPE, **streams).stdout
    seconds, client_s = time.monotonic() - start, sum(os.times()[2:4]) - sum(before[2:4])
    megabytes = count * RECORD_BYTES / seconds / 1e6
    print(f"{what}: {count / seconds:,.0f} records/s, {megabytes:.0f} MB/s; kcat used {client_s / seconds:.2f} cores")
    return output


def throughput(nodes, topic, count, codec):
    path, kcat = nodes.directory / "records", ["kcat", "-b", nodes.servers, "-t", topic, "-p", "0"]
    with open(path, "w") as records:
        for _ in range(count):
            records.write(os.urandom(RECORD_BYTES // 2).hex() + "\n")
    with open(path) as records:
        timed(f"{topic}, produce", count, [*kcat, "-P", "-z", codec, "-X", "enable.idempotence=true"], stdin=records)
    # By default librdkafka pauses for a second whenever it has 100,000 records.
    unpaused = ["-X", "queued.min.messages=10000000", "-X", "queued.max.messages.kbytes=2000000"]
    lines = timed(f"{topic}, fetch", count, [*kcat, "-C", "-q", "-c", str(count), "-f", r"\n", *unpaused])
    assert len(lines) == count


def ready_request(topic):
    """Version 3 of `Produce`, with one batch for partition 0."""
    builder = DefaultRecordBatchBuilder(
        magic=2,
        compression_type=0,
        is_transactional=False,
        producer_id=-1,
        producer_epoch=-1,
        base_sequence=-1,
        batch_size=1 << 20,
    )
    for number in range(READY_BATCH_RECORDS):
        builder.append(number, int(time.time() * 1000), None, os.urandom(RECORD_BYTES), [])
    batch = bytes(builder.build())
    head = struct.pack(">hhihhhiih", 0, 3, 0, -1, -1, -1, 30_000, 1, len(topic)) + topic.encode()
    body = head + struct.pack(">iii", 1, 0, len(batch)) + batch
    return struct.pack(">i", len(body)) + body


def ready_batches(nodes, topic, count):
    """Sends one batch again and again, so that the nodes are the limit: kcat costs as much as they do."""
    admin = AdminClient(nodes.config)
    leader = admin.list_topics(topic).topics[topic].partitions[0].leader
    request = ready_request(topic)
    requests = max(1, count // READY_BATCH_RECORDS)
    before_s = cpu_seconds(nodes.pids())
    start = time.monotonic()
    with socket.create_connection(("127.0.0.1", nodes.gateway_ports[leader])) as gateway:
        responses = gateway.makefile("rb")
        for number in range(requests + REQUESTS_IN_FLIGHT):
            if number >= REQUESTS_IN_FLIGHT:
                responses.read(*struct.unpack(">i", responses.read(4)))
            if number < requests:
                gateway.sendall(request)
    seconds = time.monotonic() - start
    nodes_s = cpu_seconds(nodes.pids()) - before_s
    (end,) = admin.list_offsets({TopicPartition(topic, 0): OffsetSpec.latest()}).values()
    assert end.result().offset == requests * READY_BATCH_RECORDS
    print(f"{topic}, produce: {end.result().offset / seconds:,.0f} records/s")
    print(f"{topic}, nodes: {1e6 * nodes_s / end.result().offset:.2f} CPU s per million")


def latency(nodes, topic, steady_s):
    producer, value, seconds = (
        Producer(nodes.config | {"enable.idempotence": True, "linger.ms": 1}),
        b"x" * RECORD_BYTES,
        [],
    )
    producer.produce(topic, value)
    producer.flush()
    start, sent = time.monotonic(), 0
    while (elapsed := time.monotonic() - start) < steady_s:
        for sent in range(sent + 1, int(elapsed * STEADY_RATE) + 1):
            if sent % 100:
                producer.produce(topic, value)
            else:
                producer.produce(topic, value, on_delivery=lambda _, record: seconds.append(record.latency()))
        producer.poll(0.001)
    producer.flush()
    cuts = statistics.quantiles(seconds, n=100)
    print(
        f"{topic}, until confirmed at {STEADY_RATE:,} records/s: p50 {cuts[49] * 1e3:.1f} ms, p99 {cuts[98] * 1e3:.1f} ms"
    )


def main(binary, count="1000000", steady_s="10"):
    nodes = Brokers(binary, wal="")
    # The releases have no second listener, and are measured for comparison.
    nodes.external_ports.clear()
    with nodes:
        nodes.create("whole", "lz4", "ready", "steady")
        nodes.create("messages", **{"phalanx.messages": "true"})
        nodes.wait_preallocated()
        throughput(nodes, "whole", int(count), "none")
        throughput(nodes, "lz4", int(count), "lz4")
        ready_batches(nodes, "ready", int(count))
        throughput(nodes, "messages", int(count) // 5, "none")
        latency(nodes, "steady", float(steady_s))


if __name__ == "__main__":
    main(*sys.argv[1:])
