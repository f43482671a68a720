"""librdkafka aborts with a batch on its way to a paused node, and then commits another.

It gives the new batch the numbers of the aborted one. The test has to wait for the client's timeouts.
"""

import os
import signal

import pytest
from brokers import Brokers
from confluent_kafka import KafkaException, Producer
from phalanx_harness import TIMEOUT_S, wait_until

PRODUCED = "phalanx_kafka_produced_records_total"
#: The abort must come before the retry.
TIMES = {"socket.timeout.ms": 1000, "retry.backoff.ms": 8000, "retry.backoff.max.ms": 8000}


@pytest.fixture
def nodes(phalanx):
    with Brokers(phalanx) as cluster:
        yield cluster


@pytest.mark.slow
@pytest.mark.usefixtures("kcat")
def test_the_topic_has_only_the_committed_batch(nodes):
    nodes.create("t")
    errors = []
    producer = Producer({**nodes.config, **TIMES, "transactional.id": "x", "error_cb": errors.append})
    producer.init_transactions(TIMEOUT_S)
    producer.begin_transaction()
    producer.produce("t", "1")
    producer.flush(TIMEOUT_S)
    for pid in nodes.pids():
        os.kill(pid, signal.SIGSTOP)
        os.waitid(os.P_PID, pid, os.WSTOPPED)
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
            assert error.args[0].txn_requires_abort(), error
            producer.abort_transaction(TIMEOUT_S)
    assert nodes.values("t") == ["3"]
