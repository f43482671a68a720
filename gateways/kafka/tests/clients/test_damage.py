"""Bits flip in every kind of file of a leader and a follower while four consumers work.

One consumer is Kafka's; the others are `phalanx consume` of a plain queue, with auto-ack, and of a strict
queue. With `-s`, the test prints the time until three good copies exist again.
"""

import contextlib
import itertools
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

from brokers import Brokers
from confluent_kafka import Consumer, Producer, TopicPartition
from phalanx_harness import NODES, TIMEOUT_S, wait_until

MESSAGES = 6000
BODY_BYTES = 1100
#: Each consumer has so many messages when the bits flip. None reads ahead as far as the damaged one.
TAKEN_BEFORE = 100
VICTIM = 4000
#: Each queue with its options for `queue create` and for `consume`.
QUEUES = {
    "plain": ([], []),
    "auto": ([], ["--auto-ack"]),
    "strict": (["--strict"], []),
}
TOPIC = "clicks"
#: Bodies must come from the disk.
WAL = """[wal]
segment_bytes = 16777216
budget_bytes = 134217728
[limits]
request_bytes = 4194304
payload_memory_bytes = 1048576
"""
#: Where a bit flips in the files that hold no bodies.
OFFSETS = {
    "identity": 10,
    "inventory": 10,
    "conf": 10,
    "db": 100,
    "*.seg": 60,
}
#: The identity, the inventory and the page of the topic. Other damage may be deleted before it is counted.
LASTING_DAMAGES = 3


def label(name, number):
    return f"<{name} {number:06}>".encode()


def bodies(name):
    return [label(name, number).ljust(BODY_BYTES, b".") for number in range(MESSAGES)]


def flip_bit(path, offset):
    with open(path, "r+b") as file:
        file.seek(offset)
        byte = file.read(1)[0]
        file.seek(offset)
        file.write(bytes([byte ^ 1]))


def stored_places(nodes, node, text):
    """Each value file of a node that has this text, and where."""
    places = []
    for file in nodes.home(node).rglob("*.values"):
        # A sweep may have removed it.
        with contextlib.suppress(FileNotFoundError):
            if (offset := file.read_bytes().find(text)) >= 0:
                places.append((file, offset))
    return places


def damage(nodes, node):
    for name in [*QUEUES, TOPIC]:
        text = label(name, VICTIM)
        for file, offset in wait_until("it is stored", lambda: stored_places(nodes, node, text)):
            flip_bit(file, offset + BODY_BYTES // 2)
    for pattern, offset in OFFSETS.items():
        files = list(nodes.home(node).rglob(pattern))
        assert files, f"node {node} has no file {pattern}"
        for file in files:
            flip_bit(file, offset)


def command_line(nodes):
    return [nodes.binary, "--servers", ",".join(nodes.addresses)]


def fill(nodes):
    for queue, (options, _) in QUEUES.items():
        nodes.ask("queue", "create", queue, "--max-deliveries", "1", *options)
        command = [*command_line(nodes), "send", queue, "--lines"]
        subprocess.run(command, input=b"\n".join(bodies(queue)), check=True)
    nodes.create(TOPIC)
    producer = Producer({**nodes.config, "enable.idempotence": True, "batch.size": 8192})
    for body in bodies(TOPIC):
        producer.produce(TOPIC, body)
    assert producer.flush(TIMEOUT_S) == 0


def consumed(nodes, queue, stack):
    """The bodies of a queue. The command waits while its pipe is full."""
    command = [*command_line(nodes), "consume", queue, "--output", "raw", *QUEUES[queue][1]]
    process = stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE))
    stack.callback(process.kill)
    for line in process.stdout:
        yield line.rstrip(b"\n")
    assert process.wait() == 0, f"the consumer of {queue} has failed"


def fetched(nodes, stack):
    options = {
        "group.id": "g",
        "queued.max.messages.kbytes": 256,
        "check.crcs": True,
    }
    consumer = Consumer(nodes.config | options)
    stack.callback(consumer.close)
    consumer.assign([TopicPartition(TOPIC, 0, 0)])
    for number in range(MESSAGES):
        record = consumer.poll(TIMEOUT_S)
        assert record is not None and not record.error(), f"no record {number}: {record and record.error()}"
        yield record.value()


def check_copies_are_good(nodes):
    """A start reads everything, so a node that says nothing then has a good copy."""
    for node in NODES:
        nodes.kill(node)
        nodes.log(node).write_text("")
    for node in NODES:
        nodes.start(node)
    nodes.wait_ready()
    for node in NODES:
        log = nodes.log(node).read_text()
        assert "damaged" not in log and "quarantined" not in log, f"node {node}: {log}"


def test_consumers_get_all_messages_and_the_copies_are_repaired(phalanx):
    with Brokers(phalanx, wal=WAL) as nodes, contextlib.ExitStack() as stack:
        fill(nodes)
        # A node that has followed so far has no bodies in memory.
        leader = nodes.leader("plain") % 3 + 1
        follower = leader % 3 + 1
        wait_until("all is stored", lambda: stored_places(nodes, leader, label(TOPIC, MESSAGES - 50)))
        nodes.ask("cluster", "transfer-leader", "1", str(leader))
        streams = {queue: consumed(nodes, queue, stack) for queue in QUEUES}
        streams[TOPIC] = fetched(nodes, stack)
        got = {name: list(itertools.islice(stream, TAKEN_BEFORE)) for name, stream in streams.items()}

        damage(nodes, leader)
        damage(nodes, follower)
        begin = time.monotonic()
        with ThreadPoolExecutor(len(streams)) as pool:
            for name, rest in zip(streams, pool.map(list, streams.values())):
                got[name] += rest
        consumed_s = time.monotonic() - begin
        for name in streams:
            assert got[name] == bodies(name), f"{name}: {len(got[name])} of {MESSAGES} came"
        for queue in QUEUES:
            assert nodes.ask("queue", "info", queue)["parked"] == 0, f"{queue} has parked messages"

        # Nobody reads the follower's files, so by default they would wait for the next pass.
        report = nodes.ask("cluster", "scrub", "--start", "--wait")
        repaired_s = time.monotonic() - begin
        found = {row["node"]: row["found"] for row in report["nodes"]}
        assert min(found[leader], found[follower]) >= LASTING_DAMAGES, f"not all was found: {report}"
        check_copies_are_good(nodes)
        print(f"four consumers had all messages {consumed_s:.1f} s after the damage, and none is parked")
        print(f"three good copies after {repaired_s:.1f} s; found by each node: {found}")
