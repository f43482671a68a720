"""Kafka's performance tests, and the loads that they make."""

import contextlib
import itertools
import os
import re
import subprocess
import threading
import uuid
from collections.abc import Iterator
from concurrent.futures import Future
from pathlib import Path
from typing import NamedTuple

from kafka_nodes import System
from phalanx_harness import NODES, TIMEOUT_S, cpu_seconds, install, wait_until
from programs import started

#: The locale fixes the form of the numbers that the tools print.
JAVA = ["java", "-Xms1g", "-Xmx4g", "-XX:+UseParallelGC", "-Duser.language=en", "-Duser.country=US"]
UNLIMITED = -1
PRODUCER_TOTALS = re.compile(
    r"(\d+) records sent, (\S+) records/sec \(\S+ MB/sec\), (\S+) ms avg latency, (\S+) ms max latency, .* (\d+) ms 99th"
)


class Load(NamedTuple):
    title: str
    #: The records of a turn. A count in place of a time bounds the disk space.
    records: int = 1_000_000
    record_bytes: int = 256
    partitions: int = 12
    options: str = ""
    per_second: int = UNLIMITED
    is_read_back: bool = False


LOADS = {
    "one": Load("1 partition", partitions=1, is_read_back=True),
    "twelve": Load("12 partitions", is_read_back=True),
    "keys": Load("random keys", options="--key-distribution random --record-key-range 1000000"),
    "large": Load(
        "large batches",
        records=500_000,
        record_bytes=1024,
        options="--command-property batch.size=262144 linger.ms=10",
        is_read_back=True,
    ),
    "transactions": Load("transactions", options="--transaction-duration-ms 100"),
}
PACED = Load("10,000 a second", records=100_000, options="--command-property linger.ms=0", per_second=10_000)


class Produced(NamedTuple):
    per_second: float
    mean_ms: float
    longest_ms: float
    p99_ms: float


class Tools:
    """The JVM of `KafkaTools.java`, which ends with `stack`. Several threads may call it at once."""

    def __init__(self, stack: contextlib.ExitStack) -> None:
        jars = f"{install.original('kafka')}/*"
        source = Path(__file__).resolve().with_name("KafkaTools.java")
        classes = install.kept(
            "classes",
            [jars, source.read_text()],
            lambda installation: installation.run("javac", "-proc:none", "-cp", jars, "-d", ".", source),
        )
        command = [*JAVA, "-cp", f"{classes}:{jars}", source.stem]
        self._process = stack.enter_context(started(*command, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        self._ids = itertools.count()
        self._lock = threading.Lock()
        self._pending: dict[int, Future[list[str]]] = {}
        threading.Thread(target=self._read_replies, daemon=True).start()

    def cpu_s(self) -> float:
        return cpu_seconds([self._process.pid])

    def wait_ready(self, system: System) -> None:
        wait_until(f"{system.name} has all brokers", lambda: int(self._admin(system, "brokers")) == len(NODES))

    @contextlib.contextmanager
    def topics(self, system: System, partitions: int, *settings: str, count: int = 1) -> Iterator[list[str]]:
        """New topics. They stay after a failure, since their nodes are then discarded."""
        names = [f"load-{uuid.uuid4().hex[:12]}" for _ in range(count)]
        self._admin(system, "create", partitions, *names, *settings, *system.topic_settings)
        self.leaders(system, *names)
        # Otherwise this turn would pay for the writes of the one before it.
        os.sync()
        yield names
        self._admin(system, "delete", *names)
        system.wait_quiet()

    def leaders(self, system: System, *topics: str) -> list[int]:
        """The node that leads each partition, once all replicas are in sync."""
        ports = wait_until("all partitions are ready", lambda: self._admin(system, "leaders", *topics).split())
        nodes = {port: node for node, port in system.nodes.gateway_ports.items()}
        return [nodes[int(port)] for port in ports]

    def produce(self, system: System, topic: str, load: Load) -> Produced:
        options = f"--topic {topic} --record-size {load.record_bytes} --throughput {load.per_second} {load.options}"
        text = self._test("ProducerPerformance", system, load.records, options)
        totals = PRODUCER_TOTALS.search(text)
        # The tool also succeeds if sends fail.
        assert totals and int(totals[1]) == load.records, f"not all of {load.records} records were confirmed: {text}"
        return Produced(*map(float, totals.groups()[1:]))

    def consume(self, system: System, topics: list[str], records: int, group: str = "") -> float:
        """Returns the seconds of fetching, without joining the group. By default, the group is new."""
        source = f"--topic {topics[0]}" if len(topics) == 1 else f"--include {'|'.join(topics)}"
        options = f"{source} --group {group or uuid.uuid4()} --timeout {1000 * TIMEOUT_S}"
        text = self._test("ConsumerPerformance", system, records, options)
        lines = text.splitlines()
        totals = dict(zip(lines[-2].split(", "), lines[-1].split(", ")))
        assert totals.get("data.consumed.in.nMsg") == str(records), f"{records} records were expected: {text}"
        return max(1, int(totals["fetch.time.ms"])) / 1000

    def end_to_end(self, system: System, topic: str, load: Load) -> tuple[float, float]:
        """The mean and the p99, milliseconds."""
        options = f"--topic {topic} --producer-acks all --record-size {load.record_bytes}"
        text = self._test("EndToEndLatency", system, load.records, options)
        totals = re.search(r"Avg latency: (\S+) ms.* 99th = (\d+)", text, re.DOTALL)
        assert totals, text
        return float(totals[1]), float(totals[2])

    def _admin(self, system: System, *words: object) -> str:
        return self._run("admin", system.servers, *words)

    def _test(self, tool: str, system: System, records: int, options: str) -> str:
        return self._run(tool, "--bootstrap-server", system.servers, "--num-records", records, *options.split())

    def _run(self, *words: object) -> str:
        reply: Future[list[str]] = Future()
        with self._lock:
            number = next(self._ids)
            self._pending[number] = reply
            print(number, *words, sep="\t", file=self._process.stdin, flush=True)
        status, *lines = reply.result()
        text = "\n".join(lines)
        assert status == "0", f"{words} has ended with status {status}: {text}"
        return text

    def _read_replies(self) -> None:
        assert self._process.stdout
        try:
            for line in self._process.stdout:
                number, *fields = line.rstrip().split("\t")
                self._pending.pop(int(number)).set_result(fields)
        finally:
            with self._lock:
                for reply in self._pending.values():
                    reply.set_exception(AssertionError("the JVM of the tools has ended"))
