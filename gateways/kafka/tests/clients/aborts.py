#!/usr/bin/env python3
"""librdkafka aborts with a batch on its way to a paused node, and then commits another: `aborts.py BINARY`.

It gives the new batch the numbers of the aborted one. This needs the client's timeouts, so it is not run in CI.
"""

import os
import signal
import sys

from brokers import Brokers
from confluent_kafka import KafkaException, Producer
from failover import read_all
from phalanx_harness import TIMEOUT_S, wait_until

PRODUCED = "phalanx_kafka_produced_records_total"
#: The abort must come before the retry.
TIMES = {"socket.timeout.ms": 1000, "retry.backoff.ms": 8000, "retry.backoff.max.ms": 8000}


def run(nodes):
    nodes.create("t")
    errors = []
    producer = Producer({**nodes.config, **TIMES, "transactional.id": "x", "error_cb": errors.append})
    producer.init_transactions(TIMEOUT_S)
    producer.begin_transaction()
    producer.produce("t", "1")
    producer.flush(TIMEOUT_S)
    for pid in nodes.pids():
        os.kill(pid, signal.SIGSTOP)
    producer.produce("t", "2")
    wait_until("the request has timed out", lambda: producer.poll(0.1) and errors)
    for pid in nodes.pids():
        os.kill(pid, signal.SIGCONT)
    wait_until("the batch has arrived", lambda: nodes.metric_sum(PRODUCED) >= 2)
    producer.abort_transaction(TIMEOUT_S)
    for _ in range(2):
        producer.begin_transaction()
        producer.produce("t", "3")
        try:
            producer.commit_transaction(TIMEOUT_S)
            break
        except KafkaException as error:
            print("refused:", error)
            assert error.args[0].txn_requires_abort()
            producer.abort_transaction(TIMEOUT_S)
    numbers = [number for number, _, _ in read_all(nodes, "t")]
    assert numbers == [3], f"3 was committed, and the topic has {numbers}"
    print("ok: the topic has what was committed")


if __name__ == "__main__":
    with Brokers(sys.argv[1]) as cluster:
        run(cluster)
