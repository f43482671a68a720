"""Grows a cluster from 3 to 16 nodes under load, kills a zone, and brings it back. No command is given.

Each node has a network namespace. The zone's links go down before its processes are killed, so that nothing
is refused. Prints a line of JSON for each step. Fails if a confirmed message is lost or stored twice, or if
a node is left that leads nothing.

Arguments: the binary, a folder for the nodes' logs, and the sends a second to each queue.
"""

import asyncio
import json
import os
import subprocess
import sys
import tempfile
import time
from collections import Counter
from pathlib import Path

from phalanx import aio
from phalanx_harness.cluster import clean_environment

FOUNDERS = range(1, 4)
NODES = range(1, 17)
ZONES = 3
#: Queues that are created before the growth, and again after it, for the new shards.
QUEUES = 16
#: Time limit of a step, seconds.
STEP_S_MAX = 120


def host(node: int) -> str:
    return f"10.78.0.{node}"


def ip(*lines: str, node: int = 0) -> None:
    inside = ["-netns", f"n{node}"] if node else []
    subprocess.run(["ip", *inside, "-batch", "-"], input="\n".join(lines) + "\n", text=True, check=True)


class Nodes:
    """Nodes on a bridge without a route out."""

    def __init__(self, binary: str, data: Path, logs: Path) -> None:
        self.binary = binary
        self.data = data
        self.logs = logs
        self.running: dict[int, subprocess.Popen[bytes]] = {}
        subprocess.run(["mount", "-t", "tmpfs", "none", "/run"], check=True)
        # A bridge without an address of its own takes that of a link, and would change it with the links.
        ip("link set lo up", "link add hub address 02:00:00:00:00:01 type bridge", "link set hub up")
        ip(f"addr add {host(254)}/24 dev hub")
        for node in NODES:
            ip(f"netns add n{node}", f"link add n{node} master hub type veth peer name eth0 netns n{node}")
            ip("link set lo up", f"addr add {host(node)}/24 dev eth0", "link set eth0 up", node=node)
            (logs / f"{node}.log").write_text("")

    def start(self, node: int) -> None:
        keys = {
            "INSECURE": "true",
            "NODE_ID": node,
            "NODE_DATA_DIR": self.data / str(node),
            "NODE_ZONE": f"zone-{node % ZONES}",
            "NODE_PREALLOCATE": "false",
            "CLIENT_LISTEN": f"{host(node)}:7420",
            "PEER_LISTEN": f"{host(node)}:7520",
            "PEERS": ",".join(f"{one}={host(one)}:7520/{host(one)}:7420" for one in FOUNDERS),
            "CLUSTER_JOIN": f"{host(1)}:7520",
        }
        environment = clean_environment() | {f"PHALANX_{key}": str(value) for key, value in keys.items()}
        command = ["nsenter", f"--net=/run/netns/n{node}", self.binary, "server", "--config", "/dev/null"]
        ip(f"link set n{node} up")
        with (self.logs / f"{node}.log").open("a") as log:
            self.running[node] = subprocess.Popen(command, env=environment, stdout=log, stderr=log)

    def kill(self, nodes: list[int]) -> None:
        ip(*(f"link set n{node} down" for node in nodes))
        for node in nodes:
            self.running[node].kill()
        for node in nodes:
            self.running.pop(node).wait()

    def leads_once_spread(self) -> list[int]:
        """Waits until nothing moves and leaders are even. Returns how many groups each node leads."""
        until = time.monotonic() + STEP_S_MAX
        address = f"{host(min(self.running))}:7420"
        command = [self.binary, "--servers", address, "cluster", "status", "--output", "json"]
        while True:
            time.sleep(1)
            assert all(one.poll() is None for one in self.running.values()), f"a node has ended: {self.logs}"
            done = subprocess.run(command, env=clean_environment(), capture_output=True, check=False)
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
    for node in FOUNDERS:
        nodes.start(node)
    nodes.leads_once_spread()
    addresses = [f"{host(node)}:7420" for node in FOUNDERS]
    async with aio.Client(addresses) as client, asyncio.TaskGroup() as tasks:
        load = Load(client, tasks, rate)
        await load.add_queues("early")
        for node in NODES[len(FOUNDERS) :]:
            await asyncio.to_thread(nodes.start, node)
        await load.report("13 nodes join", nodes)
        await load.add_queues("late")
        await load.report("queues are added", nodes)
        zone = [node for node in NODES if node % ZONES == 1]
        await asyncio.to_thread(nodes.kill, zone)
        await load.report(f"a zone of {len(zone)} is killed", nodes)
        for node in zone:
            await asyncio.to_thread(nodes.start, node)
        await load.report("it returns", nodes)
        for task in load.running:
            task.cancel()


def main() -> int:
    binary, logs, rate, *data = sys.argv[1:]
    if data and os.getpid() == 1:
        asyncio.run(run(Nodes(binary, Path(data[0]), Path(logs)), float(rate)))
        return 0
    Path(logs).mkdir(parents=True, exist_ok=True)
    # All nodes and links end with the first process of these namespaces.
    user = ["--user", "--map-root-user"] if os.geteuid() else []
    unshare = ["unshare", *user, "--net", "--mount", "--pid", "--fork", "--mount-proc", "--kill-child"]
    with tempfile.TemporaryDirectory() as folder:
        return subprocess.call([*unshare, sys.executable, __file__, binary, logs, rate, folder])


if __name__ == "__main__":
    sys.exit(main())
