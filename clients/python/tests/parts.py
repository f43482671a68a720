#!/usr/bin/env python3
"""Tests partitioned queues against three real nodes: `parts.py BINARY`."""

from __future__ import annotations

import sys
import unittest
from concurrent.futures import ThreadPoolExecutor

import phalanx
from phalanx import Message, SettleItem, SettleOutcome
from phalanx_harness import Cluster, wait_until

TIMEOUT_S = 60.0
PARTS = 4
#: Keys of the last part and of the first.
LAST, FIRST = "a", "customer-18"
raises = unittest.TestCase().assertRaises


def create(client: phalanx.Client, queue: str, messages: int = 0, **settings) -> None:
    client.admin.create_queue(queue, phalanx.QueueSettings(parts=PARTS, lease=600.0, **settings))
    with client.producer(queue) as producer:
        for number in range(messages):
            producer.send(str(number))


def counts(client: phalanx.Client, queue: str) -> tuple[int, int]:
    info = client.admin.queue_info(queue)
    return info.ready, info.leased


def calls_find_their_parts_and_repeat_nothing(client: phalanx.Client) -> None:
    create(client, "calls")
    consumer, request = phalanx.random_id(), phalanx.random_id()
    assert len({client.send("calls", "once", request_id=request).sequence for _ in range(5)}) == 1
    with raises(phalanx.Invalid):
        client.send_batch("calls", [Message("x", group=FIRST), Message("y", group=LAST)])
    assert [client.send("calls", Message("x", deduplication_id=LAST)).duplicate for _ in range(2)] == [False, True]
    client.send("calls", Message("y", group=FIRST))
    got = client.receive_as("calls", consumer, request_id=request)
    assert all(client.receive_as("calls", consumer, request_id=request)[0].token == got[0].token for _ in range(5))
    got += client.receive_as("calls", consumer) + client.receive_as("calls", consumer)
    assert client.receive_as("calls", consumer) == []
    items = [SettleItem.extend(one.token) for one in got] + [SettleItem.defer(one.token) for one in got]
    assert client.settle_as("calls", consumer, items) == [SettleOutcome.EXTENDED] * 3 + [SettleOutcome.NACKED] * 3
    with client.receiver("calls") as receiver, ThreadPoolExecutor() as pool:
        assert len([one.ack() for one in receiver.receive_parked([one.sequence for one in got])]) == 3
        waiting = pool.submit(receiver.receive, 1, TIMEOUT_S)
        later = [client.send("calls", Message("z", group=key, delay=600)).sequence for key in (FIRST, LAST)]
        assert client.cancel_scheduled("calls", later) == later
        client.send("calls", "awaited")
        waiting.result()[0].ack()
    assert counts(client, "calls") == (0, 0)


def a_name_is_followed_to_other_parts(client: phalanx.Client) -> None:
    for parts in [2, 3, None, 2]:
        client.admin.create_queue("again", phalanx.QueueSettings(parts=parts))
        client.send("again", "x")
        assert len(client.receive_as("again", phalanx.random_id())) == 1
        client.admin.delete_queue("again")
    with raises(phalanx.QueueNotFound):
        client.send("again", "x")


def parts_share_a_window(client: phalanx.Client) -> None:
    create(client, "window", 12)
    assert [part.ready for part in client.admin.queue_info("window").parts] == [3] * PARTS
    with raises(phalanx.Invalid):
        client.consumer("window", exclusive=True)
    with client.consumer("window", window=1) as consumer:
        consumer.next(TIMEOUT_S).ack()
        held = [consumer.next(TIMEOUT_S)]
        assert counts(client, "window")[1] < PARTS, "only a part that answers late may exceed the window"
        consumer.set_window(11, 1 << 20)
        held += [consumer.next(TIMEOUT_S) for _ in range(10)]
        assert counts(client, "window") == (0, 11)
    with client.consumer("window", auto_ack=True, window=3) as consumer:
        assert consumer.next(TIMEOUT_S)
    assert counts(client, "window") == (10, 0)
    assert client.admin.run_on_selection("window", "delete").done == 10
    with client.consumer("window") as consumer, raises((phalanx.QueueGone, phalanx.QueueNotFound)):
        client.admin.delete_queue("window")
        consumer.next(TIMEOUT_S)


def one_part_may_fill_the_bytes_of_the_window(client: phalanx.Client) -> None:
    create(client, "bytes")
    client.send_batch("bytes", [Message(b"x" * 10_000, group=LAST)] * 20)
    with client.consumer("bytes", window=100, window_bytes=85_000) as consumer:
        held = [consumer.next(TIMEOUT_S) for _ in range(8)]
        assert all(held) and counts(client, "bytes")[1] <= 9
        consumer.set_window(100, 50_000)
        client.send("bytes", Message("small", group=FIRST))
        assert consumer.next(1.0) is None, "the other parts wait for room"
        for delivery in held:
            delivery.ack()
        while (delivery := consumer.next(TIMEOUT_S)).body != b"small":
            delivery.ack()


def parts_share_credit(client: phalanx.Client) -> None:
    create(client, "credit", 8)
    with client.credit_stream("credit") as stream:
        stream.add_credit(5)
        assert (len(stream.drain()), counts(client, "credit")) == (5, (3, 5))
        stream.add_credit(9)
        wait_until("all are leased", lambda: counts(client, "credit") == (0, 8))
        client.send("credit", "later")
        wait_until("a later one is leased", lambda: counts(client, "credit") == (0, 9))
    assert counts(client, "credit") == (4, 5)


def a_transaction_settles_in_one_part_and_sends_to_any(client: phalanx.Client) -> None:
    create(client, "in", 2)
    create(client, "out")
    messages = [Message("x", group=key) for key in (LAST, FIRST, LAST)]
    with raises(phalanx.Invalid):
        client.transaction().send("out", messages).commit()
    with client.consumer("in") as consumer:
        with raises(phalanx.Invalid):
            client.transaction().ack(consumer.next(TIMEOUT_S)).ack(consumer.next(TIMEOUT_S)).commit()
        assert len(client.transaction().ack(consumer.next(TIMEOUT_S)).send("out", messages).commit()) == 3
    wait_until("they arrive", lambda: [part.ready for part in client.admin.queue_info("out").parts] == [1, 0, 0, 2])
    assert counts(client, "in") == (1, 0)


def a_refusal_stops_all_parts(client: phalanx.Client) -> None:
    create(client, "small", length_max=1)
    with raises(phalanx.ProducerStopped), client.producer("small", stop_on_refusal=True) as producer:
        for key in [LAST, LAST, FIRST]:
            producer.enqueue(Message("x", group=key))
    assert counts(client, "small") == (1, 0)


def groups_keep_their_order_when_a_leader_dies(client: phalanx.Client, cluster: Cluster) -> None:
    create(client, "orders", resume=TIMEOUT_S)
    seen: dict[bytes, list[int]] = {}
    with client.producer("orders") as producer, client.consumer("orders", window=50) as consumer:
        for number in range(600):
            producer.enqueue(Message(str(number), group=str(number % 20)))
            if number == 300:
                cluster.kill(client.admin.queue_info("orders").parts[0].leader_node)
        for _ in range(600):
            delivery = consumer.next(TIMEOUT_S)
            assert delivery.redelivery is None, delivery.redelivery
            seen.setdefault(delivery.message.group, []).append(int(delivery.body))
            delivery.ack_nowait()
    assert seen == {b"%d" % group: list(range(group, 600, 20)) for group in range(20)}, seen
    assert counts(client, "orders") == (0, 0)


def main() -> None:
    with Cluster(sys.argv[1]) as cluster, phalanx.Client(cluster.addresses, checksums=True) as client:
        calls_find_their_parts_and_repeat_nothing(client)
        a_name_is_followed_to_other_parts(client)
        parts_share_a_window(client)
        one_part_may_fill_the_bytes_of_the_window(client)
        parts_share_credit(client)
        a_transaction_settles_in_one_part_and_sends_to_any(client)
        a_refusal_stops_all_parts(client)
        groups_keep_their_order_when_a_leader_dies(client, cluster)
    print("partitioned queues: ok")


if __name__ == "__main__":
    main()
