"""Phalanx beside Apache Kafka, by Kafka's own tools. All clusters are up, and take turns."""

import contextlib
import os
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor

from kafka_nodes import ApacheKafka, System, evict, phalanx
from kafka_tools import LOADS, PACED, Load, Tools
from phalanx_harness import NODES, memory_mib
from programs import Setup
from samples import BASELINE, Sample

KAFKA = "Kafka"
RATE = "Records/s"
CPU = "CPU s per million"
CLIENT_CPU = "Client's CPU s per million"
WRITTEN = "Bytes written for one"
P99 = "Confirmed, p99 ms"
#: Time under load before anything counts, seconds. Kafka's JVMs need minutes to reach their speed.
KAFKA_WARM_UP_S = 300
WARM_UP_S = 30
#: The part of a turn's records that a load has in the warm-up.
WARM_UP_SHARE = 0.25
READ_S = 10
#: A part fails once the nodes take more disk space than this at a scale of up to 1.
DISK_BYTES_MAX = 10**10
END_TO_END = Load("One record at a time", records=3_000, partitions=1)
KILL = Load("A Kafka broker is killed", records=20_000, per_second=1_000)
#: The part of the load after which the node is killed, and the least time before it, seconds.
KILL_AFTER_SHARE = 0.25
KILL_AFTER_S_MIN = 1
WIDE_TOPICS = 100
WIDE = Load("A topic of many", records=20_000)
STEADY_MINUTES = 10
STEADY = Load("Steady load with retention", records=60 * 30_000, per_second=30_000)
RETENTION = [f"retention.bytes={32 << 20}", f"segment.bytes={16 << 20}"]

#: The cells of one row, by their columns.
Cells = dict[str, float]


class Testbed:
    """The clusters and the client. They outlive a part, so that they are warmed up only once."""

    setup: Setup
    tools: Tools

    def __init__(self) -> None:
        self._stack = contextlib.ExitStack()
        self._systems: list[System] = []

    def measure(self, turn: Callable[[Testbed, System], Iterator[Sample]], setup: Setup) -> Iterator[Sample]:
        """Gives each system a turn. Each round begins with another one."""
        self.setup = setup
        try:
            if not self._systems:
                self._start()
            first = (setup.round_number - 1) % len(self._systems)
            for system in self._systems[first:] + self._systems[:first]:
                yield from turn(self, system)
        except BaseException as error:
            # A tool may still be running. With the error, the nodes show their logs.
            self._systems = []
            self._stack.__exit__(type(error), error, error.__traceback__)
            raise

    def close(self) -> None:
        self._systems = []
        self._stack.close()

    def scaled(self, load: Load, share: float = 1) -> Load:
        return load._replace(records=self.setup.scaled(round(load.records * share)))

    def check_disk(self) -> None:
        used = sum(system.disk_bytes() for system in self._systems if not system.topic_settings)
        assert used <= max(DISK_BYTES_MAX, self.setup.scaled(DISK_BYTES_MAX)), f"the nodes take {used:,} bytes"

    def _start(self) -> None:
        binaries = {"Phalanx": self.setup.phalanx, f"Phalanx{BASELINE}": self.setup.baseline}
        self._systems = [phalanx(name, binary, self._stack) for name, binary in binaries.items() if binary]
        if self.setup.has_kafka:
            nodes = ApacheKafka(self._stack)
            self._systems += [System(KAFKA, nodes), System("Kafka with a sync", nodes, ("flush.messages=1",))]
        self.threads = self._stack.enter_context(ThreadPoolExecutor(2 * self.setup.scaled(WIDE_TOPICS)))
        # The JVM ends first, which releases the threads that wait for it.
        self.tools = Tools(self._stack)
        for system in self._systems:
            self.tools.wait_ready(system)
            self._warm_up(system)

    def _warm_up(self, system: System) -> None:
        left_s = self.setup.scale * (KAFKA_WARM_UP_S if system.name == KAFKA else WARM_UP_S)
        loads = [self.scaled(load, WARM_UP_SHARE) for load in [*LOADS.values(), PACED]]
        while left_s > 0:
            with self.tools.topics(system, PACED.partitions) as (topic,):
                began = time.monotonic()
                for load in loads:
                    self.tools.produce(system, topic, load)
                self.tools.consume(system, [topic], sum(load.records for load in loads))
                left_s -= time.monotonic() - began
                self.check_disk()


def write(tools: Tools, system: System, topic: str, load: Load) -> Cells:
    written_bytes = system.written_bytes()
    cpu_s = system.cpu_s()
    client_s = tools.cpu_s()
    produced = tools.produce(system, topic, load)
    client_s = tools.cpu_s() - client_s
    # Work that a system puts off counts too.
    system.wait_quiet()
    return {
        RATE: produced.per_second,
        "Confirmed, mean ms": produced.mean_ms,
        P99: produced.p99_ms,
        CPU: 1e6 * (system.cpu_s() - cpu_s) / load.records,
        CLIENT_CPU: 1e6 * client_s / load.records,
        WRITTEN: (system.written_bytes() - written_bytes) / (len(NODES) * load.records * load.record_bytes),
    }


def read(tools: Tools, system: System, topics: list[str], records: int, seconds: float) -> Cells:
    """Reads the topics from their start again and again, until the fetches have taken `seconds`."""
    os.sync()
    cpu_s = system.cpu_s()
    client_s = tools.cpu_s()
    passes_s: list[float] = []
    while sum(passes_s) < seconds:
        passes_s.append(tools.consume(system, topics, records))
    total = records * len(passes_s)
    return {
        RATE: total / sum(passes_s),
        "First pass, records/s": records / passes_s[0],
        CPU: 1e6 * (system.cpu_s() - cpu_s) / total,
        CLIENT_CPU: 1e6 * (tools.cpu_s() - client_s) / total,
    }


def producing_table(load: Load) -> str:
    return f"Producing, {load.title}"


def reading_table(load: Load) -> str:
    return f"Reading, {load.title}"


def row(table: str, name: str, cells: Cells) -> list[Sample]:
    return [Sample(table, name, column, value) for column, value in cells.items()]


def throughput(load: Load, bed: Testbed, system: System) -> Iterator[Sample]:
    load = bed.scaled(load)
    with bed.tools.topics(system, load.partitions) as (topic,):
        yield from row(producing_table(load), system.name, write(bed.tools, system, topic, load))
        bed.check_disk()
        if load.is_read_back and not system.topic_settings:
            cells = read(bed.tools, system, [topic], load.records, READ_S * bed.setup.scale)
            yield from row(reading_table(load), system.name, cells)


def end_to_end(bed: Testbed, system: System) -> Iterator[Sample]:
    with bed.tools.topics(system, END_TO_END.partitions) as (topic,):
        mean_ms, p99_ms = bed.tools.end_to_end(system, topic, bed.scaled(END_TO_END))
        yield from row(END_TO_END.title, system.name, {"Delivered, mean ms": mean_ms, "Delivered, p99 ms": p99_ms})


def far_behind(bed: Testbed, system: System) -> Iterator[Sample]:
    """Writers alone, and then beside a reader of old records that are not in the page cache."""
    if system.topic_settings:
        return
    tools = bed.tools
    backlog = bed.scaled(LOADS["large"])

    def read_until(done: threading.Event, topic: str) -> float:
        passes_s: list[float] = []
        while not (passes_s and done.is_set()):
            evict(old_files)
            passes_s.append(tools.consume(system, [topic], backlog.records))
        return backlog.records * len(passes_s) / sum(passes_s)

    with tools.topics(system, backlog.partitions) as (old,):
        write(tools, system, old, backlog)
        # Evicting the writers' new files too would make Kafka write them to the disk early.
        old_files = list(system.files())
        for load in map(bed.scaled, [LOADS["twelve"], PACED]):
            with tools.topics(system, load.partitions) as (topic,):
                alone = tools.produce(system, topic, load)
            with tools.topics(system, load.partitions) as (topic,):
                done = threading.Event()
                reader = bed.threads.submit(read_until, done, old)
                beside = tools.produce(system, topic, load)
                done.set()
                cells = {
                    RATE: beside.per_second,
                    "% of the rate alone": 100 * beside.per_second / alone.per_second,
                    P99: beside.p99_ms,
                    "Alone, p99 ms": alone.p99_ms,
                    "Reader, records/s": reader.result(),
                }
                bed.check_disk()
            yield from row(f"Beside a reader far behind, {load.title}", system.name, cells)


def wide(bed: Testbed, system: System) -> Iterator[Sample]:
    """Each of many topics has a producer and a consumer. Then one consumer reads them all."""
    if system.topic_settings:
        return
    with bed.tools.topics(system, WIDE.partitions, count=bed.setup.scaled(WIDE_TOPICS)) as topics:
        title = f"{len(topics) * WIDE.partitions:,} partitions"
        yield from row(title, system.name, _pairs(bed, system, topics, WIDE))
        system.wait_quiet()
        cells = read(bed.tools, system, topics, len(topics) * WIDE.records, READ_S * bed.setup.scale)
        yield from row(f"{title}, one reader", system.name, cells)


def steady(bed: Testbed, system: System) -> Iterator[Sample]:
    """The tools run once for each minute, because they report percentiles only at their end."""
    if system.topic_settings:
        return
    with bed.tools.topics(system, STEADY.partitions, *RETENTION) as topics:
        for minute in range(1, STEADY_MINUTES + 1):
            cells = _pairs(bed, system, topics, bed.scaled(STEADY))
            yield from row(f"{STEADY.title}, {system.name}", f"minute {minute}", cells)


def kill(bed: Testbed, system: System) -> Iterator[Sample]:
    if system.topic_settings:
        return
    after_s = max(KILL_AFTER_S_MIN, KILL_AFTER_SHARE * bed.scaled(KILL).records / KILL.per_second)
    load = KILL._replace(records=round(KILL.per_second * after_s / KILL_AFTER_SHARE))
    with bed.tools.topics(system, load.partitions) as (topic,):
        leaders = bed.tools.leaders(system, topic)
        node = max(leaders, key=leaders.count)
        producer = bed.threads.submit(bed.tools.produce, system, topic, load)
        time.sleep(after_s)
        system.nodes.kill(node)
        longest_s = producer.result().longest_ms / 1000
        system.nodes.restart(node)
        bed.tools.wait_ready(system)
        bed.tools.leaders(system, topic)
        bed.tools.consume(system, [topic], load.records)
        yield Sample(load.title, system.name, "Longest wait, s", longest_s)


def _pairs(bed: Testbed, system: System, topics: list[str], load: Load) -> Cells:
    """Runs a producer and a consumer for each topic. A consumer continues where the last one ended."""
    records = len(topics) * load.records
    cpu_s = system.cpu_s()
    began = time.monotonic()
    consumers = [bed.threads.submit(bed.tools.consume, system, [topic], load.records, topic) for topic in topics]
    produced = list(bed.threads.map(lambda topic: bed.tools.produce(system, topic, load), topics))
    produced_s = time.monotonic() - began
    memory = sum(map(memory_mib, system.nodes.pids()))
    for consumer in consumers:
        consumer.result()
    cells = {
        RATE: records / produced_s,
        "Consumed/s": records / (time.monotonic() - began),
        "Worst producer's p99 ms": max(producer.p99_ms for producer in produced),
        CPU: 1e6 * (system.cpu_s() - cpu_s) / records,
        "Memory, MiB": memory,
        "Disk, MiB": system.disk_bytes() / 2**20,
    }
    bed.check_disk()
    return cells
