#!/usr/bin/env python3
"""Kafka Streams counts, counts in windows and joins, each record exactly once: `streams.py BINARY`.

One instance is paused just before a commit, and commits after it has lost its tasks. The next is killed just before
a commit, together with the coordinator. Java's class path must have `kafka-streams` and what that needs.
"""

import os
import signal
import sys
import time
from contextlib import ExitStack
from pathlib import Path

from brokers import JAVA, Brokers
from confluent_kafka.admin import AdminClient
from features import only, produce
from phalanx_harness import Program, wait_until

#: Record N is N seconds after this, at which a window begins.
START_MS = int(time.time()) // 10 * 10_000
#: Time that a new owner gets to restore its state too early, seconds.
RESTORE_S = 20
#: Time limit for an instance to start and restore, seconds.
START_S_MAX = 300


def feed(nodes, topic, numbers):
    records = [{"key": "k", "value": str(number), "timestamp": START_MS + 1000 * number} for number in numbers]
    produce(nodes.config, topic, records)


def check(nodes, count, what):
    expected = {
        "counts": [str(number + 1) for number in range(count)],
        "windows": [str(number % 10 + 1) for number in range(count)],
        "joined": [f"{number}+{number}" for number in range(count)],
    }
    for topic, values in expected.items():
        wait_until(f"{topic} has {count} records", lambda: len(nodes.values(topic)) >= count, START_S_MAX)
        assert (found := nodes.values(topic)) == values, (topic, found)
    print("ok:", what)


def run(nodes, stack):
    def start(name, timeout_ms):
        command = [*JAVA, "WithStreams.java", nodes.servers, nodes.directory / name, str(timeout_ms)]
        return stack.enter_context(Program(name, command, Path(__file__).parent))

    def hold(instance, numbers):
        (nodes.directory / f"{instance.name}.gate").touch()
        feed(nodes, "in", numbers)
        instance.wait_for("holding", 1)
        return instance.numbers("holding")[0]

    def members():
        return {member.member_id for member in only(admin.describe_consumer_groups(["app"])).members}

    admin = AdminClient(nodes.config)
    nodes.create("in", "other", "counts", "windows", "joined")
    feed(nodes, "other", range(30))
    feed(nodes, "in", range(5))
    first = start("first", 1000 * START_S_MAX)
    check(nodes, 5, "counts, windows and a join")

    pid, earlier = hold(first, range(5, 15)), members()
    os.kill(pid, signal.SIGSTOP)
    second = start("second", 20_000)
    wait_until("the second instance has joined", lambda: members() - earlier, START_S_MAX)
    time.sleep(RESTORE_S)
    (nodes.directory / "first.gate").unlink()
    os.kill(pid, signal.SIGCONT)
    wait_until("the late commit is done", lambda: len(nodes.values("counts")) > 5)
    first.kill()
    feed(nodes, "in", [15])
    check(nodes, 16, "a paused instance commits after it has lost its tasks")

    hold(second, range(16, 25))
    second.kill()
    nodes.kill(nodes.coordinator())
    start("third", 20_000)
    feed(nodes, "in", range(25, 30))
    check(nodes, 30, "an instance and the coordinator are killed within a transaction")


if __name__ == "__main__":
    with Brokers(sys.argv[1], shards=2) as cluster, ExitStack() as programs:
        run(cluster, programs)
