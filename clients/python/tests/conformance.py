#!/usr/bin/env python3
"""Runs clients/conformance/scenarios.toml with the Python client: `conformance.py BINARY [NAME]`."""

from __future__ import annotations

import logging
import sys
import time
import tomllib
import traceback
from pathlib import Path
from typing import Any

import phalanx
from load import TIMEOUT_S, Load
from phalanx_harness import Cluster

SCENARIOS = Path(__file__).resolve().parents[2] / "conformance" / "scenarios.toml"
SECONDS = ("lease", "dedup_window", "resume", "delay", "ttl")


class Scenario:
    """A running scenario. A step `do = "x"` calls the method `do_x` with the step's fields as arguments."""

    def __init__(self, cluster: Cluster, client: phalanx.Client, queue: str) -> None:
        self.cluster, self.client, self.queue = cluster, client, queue
        self.receivers: dict[str, phalanx.Receiver] = {}
        self.streams: dict[str, phalanx.Consumer] = {}
        self.deliveries: dict[str, phalanx.Delivery] = {}
        self.requests: dict[str, bytes] = {}
        self.saved: dict[str, list[int]] = {}

    def run(self, scenario: dict[str, Any]) -> None:
        steps = scenario["steps"]
        if steps[0]["do"] != "create":
            self.do_create(scenario.get("settings", {}))
        for index, step in enumerate(steps):
            fields = dict(step)
            method = getattr(self, f"do_{fields.pop('do')}")
            wanted = fields.pop("error", None)
            try:
                try:
                    method(**fields)
                except phalanx.Error as error:
                    assert error.reason == wanted, f"expected {wanted or 'success'}, got {error}"
                else:
                    assert wanted is None, f"expected {wanted}, got success"
            except Exception as error:
                raise AssertionError(f"step {index + 1}, {step}: {error or repr(error)}") from error

    def end(self) -> None:
        for handle in (*self.streams.values(), *self.receivers.values()):
            handle.close()
        try:
            self.client.admin.delete_queue(self.queue)
        except phalanx.QueueNotFound:
            pass

    @staticmethod
    def settings(fields: dict[str, Any]) -> phalanx.QueueSettings:
        seconds = {name: fields[f"{name}_ms"] / 1000 for name in SECONDS if f"{name}_ms" in fields}
        others = {name: value for name, value in fields.items() if not name.endswith("_ms")}
        return phalanx.QueueSettings(**seconds, **others)

    def do_create(self, settings: dict[str, Any] = {}) -> None:
        self.client.admin.create_queue(self.queue, self.settings(settings))

    def do_update(self, settings: dict[str, Any], if_version: int | None = None) -> None:
        self.client.admin.update_queue(self.queue, self.settings(settings), if_version=if_version)

    def do_delete(self) -> None:
        self.client.admin.delete_queue(self.queue)

    def do_purge(self, removed: int = 0) -> None:
        count = self.client.admin.purge_queue(self.queue)
        assert count == removed, f"{count} were removed"

    def do_cancel(self, sequences: str, removed: int) -> None:
        deleted = self.client.admin.delete_messages(self.queue, self.saved[sequences])
        assert len(deleted.removed) == removed, f"{deleted}"

    def do_redrive(self, redriven: int) -> None:
        count = self.client.admin.redrive(self.queue)
        assert count == redriven, f"{count} were redriven"

    def do_info(self, version: int | None = None, **numbers: int) -> None:
        info = self.client.admin.queue_info(self.queue)
        seen = {name: getattr(info, name) for name in numbers}
        assert seen == numbers, f"{seen}"
        assert version in (None, info.queue.version), f"version {info.queue.version}"

    def do_listed(self, **fields: bool) -> None:
        listed = self.queue in [queue.name for queue in self.client.admin.list_queues()]
        assert listed == fields["as"], f"listed: {listed}"

    def do_nodes(self, count: int) -> None:
        nodes = self.client.admin.status().nodes
        assert len(nodes) == count and all(node.reachable for node in nodes), f"{nodes}"

    def do_send(self, bodies: list[str], request: str | None = None, **fields: Any) -> None:
        request_id = self.requests.setdefault(request, phalanx.random_id()) if request else None
        self._sent(self.client.send_batch(self.queue, self._messages(bodies, fields), request_id=request_id), fields)

    def do_produce(self, bodies: list[str], batch: bool = False, **fields: Any) -> None:
        messages = self._messages(bodies, fields)
        with self.client.producer(self.queue) as producer:
            if batch:
                sent = producer.enqueue_batch(messages).result()
            else:
                sent = [future.result() for future in [producer.enqueue(message) for message in messages]]
        sequences = [one.sequence for one in sent]
        assert sequences == sorted(set(sequences)), f"sequences {sequences}"
        self._sent(sent, fields)

    @staticmethod
    def _messages(bodies: list[str], fields: dict[str, Any]) -> list[phalanx.Message]:
        size = fields.pop("body_bytes", 0)
        message = dict(fields.pop("message", {}))
        for name in ("delay", "ttl"):
            if f"{name}_ms" in message:
                message[name] = message.pop(f"{name}_ms") / 1000
        return [phalanx.Message(body.ljust(size, "."), **message) for body in bodies]

    def _sent(self, sent: list[phalanx.Sent], fields: dict[str, Any]) -> None:
        sequences = [one.sequence for one in sent]
        if "save" in fields:
            self.saved[fields.pop("save")] = sequences
        if "same_as" in fields:
            assert sequences == self.saved[fields.pop("same_as")], f"sequences {sequences}"
        if "duplicate" in fields:
            wanted = fields.pop("duplicate")
            assert all(one.duplicate == wanted for one in sent), f"{sent}"
        assert not fields, f"unknown fields {fields}"

    def do_receive(self, expect: list[str], consumer: str = "me", **fields: Any) -> None:
        if consumer not in self.receivers:
            self.receivers[consumer] = self.client.receiver(self.queue)
        wait, lease = fields.pop("wait_ms", None), fields.pop("lease_ms", None)
        auto_ack = fields.pop("auto_ack", False)
        receiver = self.receivers[consumer]
        if lease or auto_ack:
            receiver = self.client.receiver(self.queue, lease=lease / 1000 if lease else None, auto_ack=auto_ack)
        self.receivers[f"{consumer}, lease {lease}, {auto_ack}"] = receiver
        most = fields.pop("max", 10)

        sequences = fields.pop("sequences", None)

        def get(left: float) -> list[phalanx.Delivery]:
            return receiver.receive_parked(sequences) if sequences else receiver.receive(most, left)

        self._expect(expect, get, consumer, wait, fields)

    def do_open(
        self,
        consumer: str = "me",
        window: int = 256,
        lease_ms: int | None = None,
        max_processing_ms: int | None = None,
        priority: int = 0,
        auto_ack: bool = False,
    ) -> None:
        self.streams[consumer] = self.client.consumer(
            self.queue,
            name=consumer,
            window=window,
            lease=lease_ms / 1000 if lease_ms else None,
            max_processing=None if max_processing_ms == 0 else 3600,
            priority=priority,
            auto_ack=auto_ack,
        )

    def do_close(self, consumer: str = "me") -> None:
        self.streams.pop(consumer).close()

    def do_consumers(self, count: int) -> None:
        streams = [self.client.consumer(self.queue, window=1) for _ in range(count)]
        self.client.send_batch(self.queue, map(str, range(count)))
        received = [stream.next(TIMEOUT_S) for stream in streams]
        assert all(received), f"{received.count(None)} of {count} got nothing"
        for delivery in received:
            delivery.ack()
        for stream in streams:
            stream.close()

    def do_take(self, expect: list[str], consumer: str = "me", **fields: Any) -> None:
        stream = self.streams[consumer]

        def get(left: float) -> list[phalanx.Delivery]:
            delivery = stream.next(left)
            return [] if delivery is None else [delivery]

        self._expect(expect, get, consumer, fields.pop("wait_ms", None), fields)

    def _expect(self, expect: list[str], get: Any, consumer: str, wait: Any, fields: dict[str, Any]) -> None:
        """Expects exactly these deliveries, in this order, within a minute.

        If nothing is to come, waits as long as the step says.
        """
        end = time.monotonic() + (TIMEOUT_S if wait is None else wait / 1000)
        received: list[phalanx.Delivery] = []
        while len(received) < max(len(expect), 1):
            left = end - time.monotonic()
            if left < 0 and (received or expect or wait):
                break
            received += get(max(left, 0))
            if not received and not expect:
                break
        bodies = [delivery.body.decode() for delivery in received]
        assert bodies == expect, f"received: {bodies}"
        redelivery, message = fields.pop("redelivery", None), fields.pop("message", {})
        attempt = fields.pop("attempt", None)
        assert not fields, f"unknown fields {fields}"
        for body, delivery in zip(bodies, received):
            self.deliveries[f"{consumer}/{body}"] = delivery
            assert attempt in (None, delivery.attempt), f"attempt {delivery.attempt} of {body}"
            actual = delivery.redelivery.name.lower() if delivery.redelivery else None
            assert redelivery in (None, actual), f"redelivery of {body}: {actual}"
            for name, value in message.items():
                self._same(name, value, getattr(delivery.message, name))

    @staticmethod
    def _same(name: str, wanted: Any, seen: Any) -> None:
        if name == "headers":
            seen = {key: value.decode() for key, value in seen.items()}
        elif name == "group":
            seen = seen.decode()
        assert seen == wanted, f"{name}: {seen!r}"

    def _each(self, bodies: list[str], consumer: str) -> list[phalanx.Delivery]:
        return [self.deliveries[f"{consumer}/{body}"] for body in bodies]

    def do_ack(self, bodies: list[str], consumer: str = "me") -> None:
        for delivery in self._each(bodies, consumer):
            delivery.ack()

    def do_nack(self, bodies: list[str], consumer: str = "me", delay_ms: int = 0) -> None:
        for delivery in self._each(bodies, consumer):
            delivery.nack(delay_ms / 1000)

    def do_reject(self, bodies: list[str], consumer: str = "me") -> None:
        for delivery in self._each(bodies, consumer):
            delivery.reject()

    def do_defer(self, bodies: list[str], consumer: str = "me") -> None:
        for delivery in self._each(bodies, consumer):
            delivery.defer()

    def do_extend(self, bodies: list[str], consumer: str = "me", lease_ms: int | None = None) -> None:
        for delivery in self._each(bodies, consumer):
            delivery.extend(lease_ms / 1000 if lease_ms else None)

    def do_lost(self, body: str, reason: str, consumer: str = "me") -> None:
        actual = self.deliveries[f"{consumer}/{body}"].wait_lost(TIMEOUT_S)
        assert actual is not None and actual.name.lower() == reason, f"lost: {actual}"

    def do_sleep(self, ms: int) -> None:
        time.sleep(ms / 1000)

    def do_load(self, producers: int, messages: int, consumers: int, kill: bool = False, calls: bool = False) -> None:
        killed = []

        def midway() -> None:
            if kill:
                killed.append(self.client.admin.queue_info(self.queue).leader_node)
                self.cluster.kill(killed[0])

        try:
            Load(self.client, self.queue, producers, messages, consumers, calls).run(midway)
        finally:
            for node in killed:
                self.cluster.start(node)
            self.cluster.wait_ready()


def main() -> int:
    logging.basicConfig(level=logging.WARNING)
    scenarios = tomllib.loads(SCENARIOS.read_text())["scenario"]
    scenarios = [one for one in scenarios if all(word in one["name"] for word in sys.argv[2:])]
    failed = 0
    with Cluster(sys.argv[1]) as cluster:
        with phalanx.Client(cluster.addresses) as client:
            for number, scenario in enumerate(scenarios):
                begin = time.monotonic()
                under_way = Scenario(cluster, client, f"conformance-{number}")
                try:
                    under_way.run(scenario)
                    under_way.end()
                    verdict = "ok"
                except Exception as error:
                    failed += 1
                    verdict = f"FAILED: {error}"
                    if not isinstance(error, AssertionError):
                        traceback.print_exc()
                print(f"{scenario['name']}: {verdict} ({time.monotonic() - begin:.1f} s)", flush=True)
    print(f"conformance of the Python client: {len(scenarios) - failed} of {len(scenarios)} scenarios")
    return 1 if failed or not scenarios else 0


if __name__ == "__main__":
    sys.exit(main())
