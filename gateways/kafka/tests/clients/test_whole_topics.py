"""What the command line makes for a whole topic covers the partitions that Kafka's clients add."""

import json
import signal
import subprocess

import pytest
from brokers import Brokers
from calls import only, produce
from confluent_kafka.admin import AdminClient, NewPartitions
from phalanx_harness import TIMEOUT_S, wait_until


@pytest.fixture(scope="module")
def nodes(phalanx):
    with Brokers(phalanx) as cluster:
        yield cluster


def lines(nodes, command):
    done = nodes.run(*command.split())
    assert done.returncode == 0, done
    return [json.loads(line) for line in done.stdout.splitlines()]


def grow(nodes, topic, count):
    admin = AdminClient(nodes.config)
    only(admin.create_partitions([NewPartitions(topic, count)]))


def delete(nodes, topic):
    admin = AdminClient(nodes.config)
    only(admin.delete_topics([topic]))


def fill(nodes, topic, partition, values="ab"):
    """Produces one batch."""
    produce(nodes.config | {"linger.ms": 100}, topic, [{"value": value, "partition": partition} for value in values])


def consumed(nodes, queue, count=2):
    return "".join(one["body"] for one in lines(nodes, f"consume {queue} --count {count}"))


def bound(nodes, topic, field="name"):
    return [(one["topic"], one[field]) for one in nodes.ask("binding", "list", topic)]


def with_queue(nodes, topic, partitions=1):
    nodes.create(topic, partitions=partitions)
    nodes.ask("queue", "create", f"{topic}-q")


def test_an_added_partition_gets_what_was_made_for_the_whole_and_commands_reach_it(nodes):
    with_queue(nodes, "grown")
    for _ in range(2):
        lines(nodes, "binding create grown b --to grown-q --annotation team=web")
        lines(nodes, "subscription create grown s")
    lines(nodes, "binding create grown~0 own --to grown-q")
    grow(nodes, "grown", 2)
    fill(nodes, "grown", 1)
    assert [consumed(nodes, queue) for queue in ["grown-q", "grown~1/s"]] == ["ab", "ab"]
    assert bound(nodes, "grown") == [("grown~0", "b"), ("grown~0", "own"), ("grown~1", "b")]
    lines(nodes, "binding delete grown~0 own --yes")
    lines(nodes, "binding update grown b --pattern x")
    grow(nodes, "grown", 3)
    assert [pattern for _, pattern in bound(nodes, "grown", "pattern")] == ["x"] * 3
    lines(nodes, "binding delete grown b --yes")
    grow(nodes, "grown", 4)
    assert bound(nodes, "grown") == []


def test_create_widens_a_binding_of_one_partition_to_the_whole(nodes):
    with_queue(nodes, "widened", 2)
    lines(nodes, "binding create widened~0 b --to widened-q")
    lines(nodes, "binding create widened b --to widened-q")
    assert [marks for _, marks in bound(nodes, "widened", "annotations")] == [{"phalanx.covers": "topic"}] * 2


def test_a_binding_waits_visibly_for_its_deleted_topic(nodes):
    with_queue(nodes, "again")
    lines(nodes, "binding create again b --to again-q")
    delete(nodes, "again")
    assert bound(nodes, "again", "state") == [("again", "awaits-topic")]
    nodes.create("again", partitions=2)
    fill(nodes, "again", 1)
    assert consumed(nodes, "again-q") == "ab"
    delete(nodes, "again")
    lines(nodes, "binding delete again b --yes")
    nodes.create("again")
    assert bound(nodes, "again") == []


def test_a_binding_delivers_the_records_of_packed_batches_one_by_one(nodes):
    with_queue(nodes, "earlier", 2)
    fill(nodes, "earlier", 1, "abc")
    for _ in range(2):
        lines(nodes, "binding create earlier b --to earlier-q --from earliest")
    fill(nodes, "earlier", 1, "de")
    assert nodes.ask("queue", "info", "earlier-q")["ready"] >= 3
    assert consumed(nodes, "earlier-q", 5) == "abcde"
    assert bound(nodes, "earlier") == [("earlier~0", "b"), ("earlier~1", "b")]


def test_a_subscription_that_replays_packed_batches_gets_a_warning(nodes):
    nodes.create("packed", partitions=2)
    fill(nodes, "packed", 1)
    lines(nodes, "subscription create packed late")
    for command in [
        "subscription create packed s --from earliest",
        "subscription create packed~1 s --standalone --from earliest",
        "subscription seek packed late earliest",
    ]:
        done = nodes.run(*command.split())
        assert done.returncode == 0 and "packed Kafka batch at offset 0" in done.stderr, done
    assert nodes.ask("queue", "info", "packed~1/late")["ready"] == 1
    fill(nodes, "packed", 0)
    done = nodes.run(*"subscription create packed~0 first --from earliest".split())
    assert (done.returncode, done.stderr) == (0, ""), done
    assert consumed(nodes, "packed~0/first") == "ab"


@pytest.mark.parametrize("command", ["subscribe {} --from earliest", "topic read {} --follow"])
def test_a_running_reader_finds_an_added_partition(phalanx, nodes, command):
    topic = f"followed-{command.split()[0]}"
    nodes.create(topic)
    fill(nodes, topic, 0, "a")
    words = ["timeout", str(TIMEOUT_S), phalanx, *command.format(topic).split(), "--json", "--count", "2"]
    with subprocess.Popen(words, env=nodes.environment(), stdout=subprocess.PIPE, text=True) as reader:
        first = reader.stdout.readline()
        grow(nodes, topic, 2)
        fill(nodes, topic, 1, "b")
        assert [json.loads(line)["body"] for line in [first, *reader.stdout]] == ["a", "b"]
    assert reader.returncode == 0


def test_a_filter_of_subscribe_sees_packed_records_also_in_an_added_partition(phalanx, nodes):
    def send(partition, values):
        common = {"partition": partition}
        records = [common | {"value": one, "headers": {"is": str(one.islower())}} for one in values]
        produce(nodes.config | {"linger.ms": 100}, "sifted", records)

    def subscribe(topic, count):
        words = [phalanx, "subscribe", topic, "--from", "earliest", "--filter", "is = 'True'", "--json"]
        words += ["--count", str(count)]
        return subprocess.Popen(words, env=nodes.environment(), stdout=subprocess.PIPE, text=True)

    def bodies(reader):
        try:
            lines = reader.communicate(timeout=TIMEOUT_S)[0].splitlines()
            return [json.loads(line)["body"] for line in lines]
        finally:
            reader.kill()

    nodes.create("sifted")
    send(0, "XaYb")
    assert bodies(subscribe("sifted~0", 1)) == ["a"]
    reader = subscribe("sifted", 4)
    wait_until("it has subscribed", lambda: nodes.ask("subscription", "list", "sifted"))
    # While it stands still, the added partition has no subscription, and packs its records.
    reader.send_signal(signal.SIGSTOP)
    grow(nodes, "sifted", 2)
    send(1, "Xc")
    reader.send_signal(signal.SIGCONT)
    send(1, "Yd")
    assert sorted(bodies(reader)) == list("abcd")


def test_a_file_from_before_the_growth_still_describes_the_whole(phalanx, tmp_path):
    def apply(partitions, binding):
        kafka = {"name": "t"} | ({"partitions": partitions} if partitions else {})
        topics = [{"name": "t~0", "external": True, "binding": [binding]}] if binding else []
        file = tmp_path / "file.json"
        file.write_text(json.dumps({"queue": [{"name": "q"}], "topic": topics, "kafka": {"topic": [kafka]}}))
        nodes.ask("apply", "--file", file, "--prune", "--yes")
        return [pattern for _, pattern in bound(nodes, "t", "pattern")]

    with Brokers(phalanx) as nodes:
        plain = {"name": "b", "to": "q"}
        assert apply(2, plain | {"annotations": {"phalanx.covers": "topic"}}) == [""] * 2
        grow(nodes, "t", 3)
        assert apply(None, plain | {"pattern": "x"}) == ["x"] * 3
        assert apply(4, None) == []
