"""Grows a cluster from 3 to 16 nodes under load, kills a zone, and brings it back. No command is given.

Each node has a network namespace. The zone's links go down before its processes are killed, so that nothing
is refused. Prints a line of JSON for each step. Fails if a confirmed message is lost or stored twice, or if
a node is left that leads nothing.

Arguments: the binary, a folder for the nodes' logs, and the sends a second to each queue.
"""

import asyncio
import json
import sys
import time
from collections import Counter
from collections.abc import Mapping
from pathlib import Path

from phalanx import aio
from phalanx_harness.isolated import IsolatedCluster, enter_own_namespaces

FOUNDERS = (1, 2, 3)
NODES = tuple(range(1, 17))
ZONES = 3
#: Queues that are created before the growth, and again after it, for the new shards.
QUEUES = 16
#: Time limit of a step, seconds.
STEP_S_MAX = 120


class Nodes(IsolatedCluster):
    """Nodes in three zones, with the default log and number of shards."""

    def __init__(self, binary: str, logs: Path) -> None:
        super().__init__(binary, nodes=NODES, founders=FOUNDERS, shards=None, wal="")
        self.logs = logs
        #: The nodes that should be running.
        self.running: set[int] = set()
        for node in NODES:
            self.log(node).write_text("")

    def log(self, node: int) -> Path:
        return self.logs / f"{node}.log"

    def start(self, node: int, variables: Mapping[str, str] | None = None) -> None:
        self.set_links([node], "up")
        own = {"PHALANX_NODE_ZONE": f"zone-{node % ZONES}", "PHALANX_NODE_PREALLOCATE": "false"}
        super().start(node, {**own, "PHALANX_CONSOLE_LISTEN": "off", **(variables or {})})
        self.running.add(node)

    def kill_silently(self, nodes: list[int]) -> None:
        self.set_links(nodes, "down")
        for node in nodes:
            self.kill(node)
        self.running -= set(nodes)

    def leads_once_spread(self) -> list[int]:
        """Waits until nothing moves and leaders are even. Returns how many groups each node leads."""
        until = time.monotonic() + STEP_S_MAX
        address = self.addresses[NODES.index(min(self.running))]
        while True:
            time.sleep(1)
            assert all(map(self.is_running, self.running)), f"a node has ended: {self.logs}"
            done = self.run("--servers", address, "cluster", "status")
            assert time.monotonic() < until, f"the cluster has not settled: {done}"
            if done.returncode:
                continue
            status = json.loads(done.stdout)
            groups = status["placements"]
            led = Counter(group["leader_node"] for group in groups)
            leads = [led[node] for node in self.running]
            is_moving = status["rebalancing"] or any(group["doing"] for group in groups)
            if not is_moving and sum(leads) == len(groups) and min(leads) >= max(1, max(leads) - 1):
                assert not status["critical_domains"], status["critical_domains"]
                return leads


class Load:
    """A producer and a consumer for each queue. Bodies are unique."""

    def __init__(self, client: aio.Client, tasks: asyncio.TaskGroup, rate: float) -> None:
        self.pause_s = 1 / rate
        self.client = client
        self.tasks = tasks
        self.running: list[asyncio.Task[None]] = []
        self.confirmed: set[bytes] = set()
        #: The sequences under which each body was delivered.
        self.delivered: dict[bytes, set[int]] = {}
        #: When each body that is not delivered yet was sent.
        self.sent_at: dict[bytes, float] = {}
        self.send_s_max = 0.0
        self.delivery_s_max = 0.0

    async def add_queues(self, prefix: str) -> None:
        for queue in (f"{prefix}-{number}" for number in range(QUEUES)):
            await self.client.admin.create_queue(queue)
            self.running += map(self.tasks.create_task, [self.consume(queue), self.produce(queue)])

    async def produce(self, queue: str) -> None:
        producer = await self.client.producer(queue)
        for number in range(sys.maxsize):
            body = f"{queue} {number}".encode()
            begin = self.sent_at[body] = time.monotonic()
            await producer.send(body)
            self.confirmed.add(body)
            self.send_s_max = max(self.send_s_max, time.monotonic() - begin)
            await asyncio.sleep(self.pause_s)

    async def consume(self, queue: str) -> None:
        async for delivery in await self.client.consumer(queue):
            now = time.monotonic()
            self.delivery_s_max = max(self.delivery_s_max, now - self.sent_at.pop(delivery.body, now))
            self.delivered.setdefault(delivery.body, set()).add(delivery.sequence)
            await delivery.ack()

    async def report(self, step: str, nodes: Nodes) -> None:
        begin = time.monotonic()
        leads = await asyncio.to_thread(nodes.leads_once_spread)
        seconds = time.monotonic() - begin
        # Sends that still wait belong to this step, too.
        awaited = set(self.sent_at)
        while awaited & self.sent_at.keys() and time.monotonic() < begin + seconds + STEP_S_MAX:
            await asyncio.sleep(self.pause_s)
        missing = awaited & self.sent_at.keys()
        doubled = sum(len(sequences) > 1 for sequences in self.delivered.values())
        figures = {
            "step": step,
            "Seconds until even": seconds,
            "Fewest groups led": min(leads),
            "Most": max(leads),
            "Confirmed so far": len(self.confirmed),
            "Lost": len(missing & self.confirmed),
            "Doubled": doubled,
            "Longest send, s": self.send_s_max,
            "Longest delivery, s": self.delivery_s_max,
        }
        print(json.dumps(figures))
        assert not missing and not doubled, figures
        self.send_s_max = self.delivery_s_max = 0.0


async def run(nodes: Nodes, rate: float) -> None:
    nodes.leads_once_spread()
    addresses = nodes.addresses[: len(FOUNDERS)]
    async with aio.Client(addresses) as client, asyncio.TaskGroup() as tasks:
        load = Load(client, tasks, rate)
        await load.add_queues("early")
        for node in NODES[len(FOUNDERS) :]:
            await asyncio.to_thread(nodes.start, node)
        await load.report("13 nodes join", nodes)
        await load.add_queues("late")
        await load.report("queues are added", nodes)
        zone = [node for node in NODES if node % ZONES == 1]
        await asyncio.to_thread(nodes.kill_silently, zone)
        await load.report(f"a zone of {len(zone)} is killed", nodes)
        for node in zone:
            await asyncio.to_thread(nodes.start, node)
        await load.report("it returns", nodes)
        for task in load.running:
            task.cancel()


def main() -> None:
    binary, logs, rate = sys.argv[1:]
    enter_own_namespaces()
    Path(logs).mkdir(parents=True, exist_ok=True)
    with Nodes(binary, Path(logs)) as nodes:
        asyncio.run(run(nodes, float(rate)))


if __name__ == "__main__":
    main()
