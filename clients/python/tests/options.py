#!/usr/bin/env python3
"""Tests the options of acks, rejects, consumers, purges and queues against three real nodes: `options.py BINARY`."""

from __future__ import annotations

import sys

import phalanx
from phalanx_harness import Cluster

TIMEOUT_S = 60.0


def late_ack_and_purge(client: phalanx.Client) -> None:
    client.admin.create_queue("slow", phalanx.QueueSettings(lease=600.0))
    for body in "abc":
        client.send("slow", body)
    consumer = phalanx.random_id()
    got = client.receive_as("slow", consumer)[0]
    assert got.ready_count == 2
    assert client.admin.purge_queue("slow", keep_in_flight=True) == 2
    items = [phalanx.SettleItem.nack(got.token), phalanx.SettleItem.late_nack(got.token, got.sequence, 1, 600)]
    assert client.settle_as("slow", consumer, items) == [phalanx.SettleOutcome.NACKED] * 2
    assert client.admin.queue_info("slow").delayed == 1
    items = [phalanx.SettleItem.nack(got.token), phalanx.SettleItem.late_ack(got.token, got.sequence, got.attempt)]
    assert client.settle_as("slow", consumer, items) == [phalanx.SettleOutcome.NACKED, phalanx.SettleOutcome.ACKED]
    assert client.admin.queue_info("slow").ready == 0


def exclusive_consumer_rejects(client: phalanx.Client) -> None:
    client.admin.create_queue("failed")
    settings = phalanx.QueueSettings(dead_letter="failed")
    assert client.admin.create_queue("jobs", settings, owner="failed").owner == "failed"
    with client.consumer("jobs", exclusive=True) as jobs, client.consumer("failed") as failed:
        try:
            client.receive_as("jobs", phalanx.random_id())
            raise AssertionError("a second consumer was let in")
        except phalanx.Exclusive:
            pass
        client.send("jobs", "order")
        delivery = jobs.next(TIMEOUT_S)
        assert delivery is not None
        delivery.reject("é" * 3000, {"worker": "3"})
        dead_letter = failed.next(TIMEOUT_S)
        assert dead_letter is not None
        headers = dead_letter.message.headers
        assert (headers["worker"], headers["phalanx-dead-letter-cause"]) == (b"3", ("é" * 2044).encode())


def main() -> None:
    with Cluster(sys.argv[1]) as cluster:
        with phalanx.Client(cluster.addresses) as client:
            late_ack_and_purge(client)
            exclusive_consumer_rejects(client)
    print("late acks, purges, owners, exclusive consumers and rejects: ok")


if __name__ == "__main__":
    main()
