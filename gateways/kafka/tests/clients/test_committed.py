"""The command line, subscriptions, bindings and the console show only what Kafka's producers have committed."""

import json
import re
import urllib.request

import pytest
from brokers import Brokers
from calls import begin, produce
from confluent_kafka import Consumer, TopicPartition
from phalanx_harness import TIMEOUT_S

#: What `fill` makes readable at once, and what is readable after its open transaction has ended in each way.
STABLE = ["is-committed"]
ENDED = {
    "commit": [*STABLE, "is-open", "is-plain"],
    "abort": [*STABLE, "is-plain"],
}


@pytest.fixture(scope="module")
def nodes(phalanx):
    with Brokers(phalanx, shards=2, console="test") as cluster:
        yield cluster


def fill(nodes, topic):
    """Writes an aborted, a committed, an open and a plain record. Returns the calls that end the transaction."""
    producer = begin(nodes.config, topic)
    ends = {"commit": producer.commit_transaction, "abort": producer.abort_transaction}
    for value, end in [("is-aborted", "abort"), ("is-committed", "commit"), ("is-open", None)]:
        producer.produce(topic, value, key=value)
        assert producer.flush(TIMEOUT_S) == 0
        if end:
            ends[end](TIMEOUT_S)
            producer.begin_transaction()
    assert produce(nodes.config, topic, [{"value": "is-plain", "key": "is-plain"}]) == [5]
    return ends


def lines(nodes, command):
    done = nodes.run(*command.split())
    assert done.returncode == 0, done
    return [json.loads(line) for line in done.stdout.splitlines()]


def bodies(nodes, command):
    return [line["body"] for line in lines(nodes, command)]


def in_console(nodes, page):
    with urllib.request.urlopen(f"http://127.0.0.1:{nodes.console_ports[1]}/{page}", timeout=TIMEOUT_S) as response:
        return sorted(set(re.findall(r"is-(?:aborted|committed|open|plain)", response.read().decode())))


@pytest.mark.parametrize("policy", ["delete", "compact"])
@pytest.mark.parametrize("end", ENDED)
def test_a_log_is_shown_up_to_its_open_transaction_and_without_aborted_records(nodes, policy, end):
    topic = f"{policy}-{end}"

    def check(expected):
        for start in [topic, f"{topic} --since 1h", f"{topic}~0 --from 1"]:
            assert bodies(nodes, f"topic read {start}") == expected, start
        assert bodies(nodes, f"subscribe {topic} --from earliest --count {len(expected)}") == expected
        for search in ["", "&body=is-"]:
            assert in_console(nodes, f"topic?name={topic}~0{search}") == expected, search

    nodes.create(topic, **{"cleanup.policy": policy})
    ends = fill(nodes, topic)
    check(STABLE)
    ends[end](TIMEOUT_S)
    check(ENDED[end])


@pytest.mark.parametrize("end", ENDED)
def test_subscriptions_and_bindings_get_committed_records_in_the_order_of_the_partition(nodes, end):
    nodes.create(end)
    nodes.ask("queue", "create", "bound")
    lines(nodes, f"binding create {end} all --to bound")
    lines(nodes, f"subscription create {end} audit")
    ends = fill(nodes, end)

    def check(expected):
        for queue in ["bound", f"{end}~0/audit"]:
            assert bodies(nodes, f"consume {queue} --count {len(expected)}") == expected, queue
            assert nodes.ask("queue", "info", queue)["ready"] == 0, queue

    check(STABLE)
    ends[end](TIMEOUT_S)
    check(ENDED[end][len(STABLE) :])


@pytest.mark.parametrize("end", ENDED)
def test_a_group_that_has_read_all_records_has_no_lag_for_a_marker(nodes, end):
    topic = f"lag-{end}"
    nodes.create(topic)
    fill(nodes, topic)[end](TIMEOUT_S)
    with Consumer(nodes.config | {"group.id": topic}) as consumer:
        for offset, lag in [(5, 1), (6, 0)]:
            consumer.commit(offsets=[TopicPartition(topic, 0, offset)], asynchronous=False)
            assert nodes.ask("group", "info", topic)["fields"]["lag"] == lag
