"""The command line shows and changes what confluent-kafka made on three nodes."""

import json
import time

import pytest
from brokers import Brokers
from calls import produce
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from phalanx_harness import NODES, TIMEOUT_S, wait_until

PARTITIONS = range(3)
#: Of the records in each partition.
AGES_S = [9000, 7200, 1800, 60]
NOW_MS = int(time.time() * 1000)


@pytest.fixture(scope="module")
def nodes(phalanx):
    """A cluster with the topic `clicks`."""
    with Brokers(phalanx, shards=2, keys="consumer_heartbeat_interval_ms = 1000") as cluster:
        cluster.create("clicks", partitions=len(PARTITIONS))
        common = {"key": "ann", "headers": {"page": "/"}}
        records = [
            common | {"value": str(age_s), "partition": partition, "timestamp": NOW_MS - age_s * 1000}
            for partition in PARTITIONS
            for age_s in AGES_S
        ]
        produce(cluster.config | {"compression.type": "gzip"}, "clicks", records)
        yield cluster


def lines(nodes, command):
    done = nodes.run(*command.split())
    assert done.returncode == 0, done
    return [json.loads(line) for line in done.stdout.splitlines()]


def refused(nodes, command, reason):
    done = nodes.run(*command.split())
    assert done.returncode == 1 and reason in done.stderr and "makes it" not in done.stderr, done


@pytest.mark.parametrize("start", ["--since 1h", "--offset 2"])
def test_a_topic_is_read_by_its_name(nodes, start):
    fields = ["partition", "offset", "time_ms", "group", "body", "headers"]
    read = [[record[name] for name in fields] for record in lines(nodes, f"topic read clicks {start}")]
    assert read == [
        [partition, offset, NOW_MS - AGES_S[offset] * 1000, "ann", str(AGES_S[offset]), {"page": "/"}]
        for partition in PARTITIONS
        for offset in [2, 3]
    ]


def test_a_topic_and_each_partition_show_their_records(nodes):
    assert [one["end_offset"] for one in nodes.ask("topic", "offsets", "clicks")] == [4, 4, 4]
    assert nodes.ask("topic", "info", "clicks")["fields"]["records"] == 12
    assert nodes.ask("topic", "info", "clicks~1")["records"] == 4


@pytest.mark.parametrize("command", ["send --lines", "topic create", "topic update", "topic trim --before 1"])
def test_a_command_for_one_partition_refuses_the_name_of_the_topic(nodes, command):
    refused(nodes, f"{command} clicks", "clicks is a Kafka topic with 3 partitions")


def test_subscriptions_and_bindings_cover_all_partitions(nodes):
    nodes.create("orders", partitions=2)
    nodes.ask("queue", "create", "orders")
    lines(nodes, "binding create orders workers --to orders")
    lines(nodes, "subscription create orders audit")
    produce(nodes.config, "orders", [{"value": "a", "partition": 0}, {"value": "b", "partition": 1}])
    for command in ["consume orders --count 2", "subscribe orders --from earliest --count 2"]:
        assert sorted(one["body"] for one in lines(nodes, command)) == ["a", "b"]
    queues = [one["queue"] for one in nodes.ask("subscription", "list", "orders")]
    assert queues == ["orders~0/audit", "orders~1/audit"]
    nodes.ask("topic", "delete", "orders", "--yes")
    assert list(AdminClient(nodes.config).list_topics(timeout=TIMEOUT_S).topics) == ["clicks"]


@pytest.mark.parametrize("group", ["classic", "consumer"])
def test_a_group_shows_its_lag_and_goes_on_where_it_is_reset_to(nodes, group):
    """The group has the name of its protocol."""
    config = nodes.config | {
        "group.id": group,
        "group.protocol": group,
        "client.id": f"{group}-worker",
        "enable.auto.commit": False,
        "auto.offset.reset": "earliest",
        "fetch.wait.max.ms": 20,
    }
    member = Consumer(config)
    member.subscribe(["clicks"])
    member.commit(member.poll(TIMEOUT_S), asynchronous=False)
    for node in NODES:
        shown = nodes.ask("group", "info", group, "--servers", f"127.0.0.1:{nodes.client_ports[node]}")
        assert [shown["fields"][name] for name in ["members", "topics", "lag"]] == [1, "clicks", 11]
        rows = [(row["lag"], row["member"]) for row in shown["tables"][0]["rows"]]
        assert rows == [(lag, member.memberid()) for lag in [4, 4, 3]], shown
    refused(nodes, f"group reset {group} --to 1h --yes", f"1 active member ({group}-worker")
    member.close()
    wait_until("the member has left", lambda: nodes.ask("group", "info", group)["trouble"])
    checked = nodes.run("check", "queues")
    assert checked.returncode != 0 and "lag of 11 records" in checked.stdout, checked
    lines(nodes, f"group reset {group} --to 1h --yes")
    lines(nodes, f"group reset {group} --to -1 --partition 1 --yes")
    lines(nodes, f"group reset {group} --to latest --dry-run")
    member = Consumer(config)
    committed = member.committed([TopicPartition("clicks", index) for index in PARTITIONS], TIMEOUT_S)
    assert [one.offset for one in committed] == [2, 1, 2], committed
    member.close()


def commit_as_outsider(nodes, group):
    with Consumer(nodes.config | {"group.id": group}) as outsider:
        outsider.commit(offsets=[TopicPartition("clicks", 0, 2)], asynchronous=False)


def test_an_open_transaction_keeps_its_group_from_changes(nodes):
    commit_as_outsider(nodes, "busy")
    producer = Producer(nodes.config | {"transactional.id": "t"})
    producer.init_transactions(TIMEOUT_S)
    producer.begin_transaction()
    with Consumer(nodes.config | {"group.id": "busy"}) as outsider:
        metadata = outsider.consumer_group_metadata()
        producer.send_offsets_to_transaction([TopicPartition("clicks", 0, 4)], metadata)
        refused(nodes, "group reset busy --to earliest --yes", "open transaction")
        producer.commit_transaction(TIMEOUT_S)
    nodes.ask("group", "delete", "busy", "--yes")


def test_a_deleted_group_is_no_longer_listed(nodes):
    def groups():
        return sorted(group.group_id for group in admin.list_consumer_groups().result().valid)

    admin = AdminClient(nodes.config)
    commit_as_outsider(nodes, "kept")
    others = groups()
    assert "kept" in others
    commit_as_outsider(nodes, "deleted")
    nodes.ask("group", "delete", "deleted", "--yes")
    assert groups() == others
