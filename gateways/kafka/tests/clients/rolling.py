#!/usr/bin/env python3
"""One node after another gets the external listener, and groups of both networks work: `rolling.py BINARY [OLD]`.

With the binary of an earlier release, the nodes begin with that, and what needs feature level 9 must wait for it.
"""

import sys
from pathlib import Path

from brokers import Brokers
from confluent_kafka import Consumer, KafkaError, KafkaException, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource
from features import only, produce, refusal
from phalanx_harness import NODES, TIMEOUT_S, wait_until

#: Its time is older than the topic `timed` allows.
OLD_RECORD = {"value": "old", "timestamp": 1000}


def use_group(nodes, port):
    config = nodes.config | {"bootstrap.servers": f"127.0.0.1:{port}"}
    [offset] = produce(config, "t", [{"value": "v"}])
    consumer = Consumer(config | {"group.id": "g"})
    [committed] = consumer.committed([TopicPartition("t", 0)], TIMEOUT_S)
    assert max(committed.offset, 0) == offset
    consumer.commit(offsets=[TopicPartition("t", 0, offset + 1)], asynchronous=False)
    consumer.close()


def roll(nodes, binary, external_ports):
    nodes.create("t")
    nodes.create("timed", **{"message.timestamp.difference.max.ms": "1000"})
    coordinator = nodes.coordinator()
    nodes.binary = binary
    for node in sorted(NODES, key=lambda node: node == coordinator):
        with nodes.killed(node):
            nodes.external_ports[node] = external_ports[node]
        use_group(nodes, external_ports[node])
        use_group(nodes, nodes.gateway_ports[coordinator])
    print("ok: groups work through each listener at each step")


def raise_level(nodes):
    admin = AdminClient(nodes.config)

    def compact():
        policy = ConfigEntry("cleanup.policy", "compact", incremental_operation=AlterConfigOpType.SET)
        only(admin.incremental_alter_configs([ConfigResource("topic", "t", incremental_configs=[policy])]))

    def produce_old():
        return produce(nodes.config, "timed", [OLD_RECORD])

    assert produce_old() == [0]
    assert refusal(compact) == KafkaError.INVALID_CONFIG
    nodes.ask("cluster", "upgrade")
    wait_until("compaction can be added", lambda: error_of(compact) is None)
    wait_until("old records are refused", lambda: error_of(produce_old) == KafkaError.INVALID_TIMESTAMP)
    assert nodes.values("t") == ["v"] * 2 * len(NODES)
    print("ok: limits for timestamps and a new policy hold from feature level 9")


def error_of(call):
    try:
        call()
    except KafkaException as error:
        return error.args[0].code()
    return None


if __name__ == "__main__":
    cluster = Brokers(sys.argv[-1])
    ports = cluster.external_ports
    cluster.external_ports = {}
    with cluster:
        roll(cluster, Path(sys.argv[1]).resolve(), ports)
        if len(sys.argv) > 2:
            raise_level(cluster)
