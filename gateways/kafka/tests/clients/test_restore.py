"""Records and committed offsets outlast `apply --prune`, and a restore into three running nodes."""

import pytest
from brokers import Brokers
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from phalanx_harness import TIMEOUT_S, wait_until

PARTITIONS = 3
RECORDS = 10
COMMITTED = 4


def positions(offset: int = -1) -> list[TopicPartition]:
    return [TopicPartition("clicks", partition, offset) for partition in range(PARTITIONS)]


def produce(nodes: Brokers, numbers: range) -> None:
    producer = Producer({**nodes.config, "transactional.id": "writer"})
    producer.init_transactions(TIMEOUT_S)
    producer.begin_transaction()
    for number in numbers:
        for partition in range(PARTITIONS):
            producer.produce("clicks", str(number), partition=partition)
    producer.commit_transaction(TIMEOUT_S)


def check_group_resumes(nodes: Brokers, end: int) -> None:
    """The group gets the records from its committed offsets to `end`, and no earlier ones."""
    consumer = Consumer({**nodes.config, "group.id": "g", "enable.auto.commit": False, "auto.offset.reset": "earliest"})
    consumer.subscribe(["clicks"])
    received = []
    while len(received) < PARTITIONS * (end - COMMITTED):
        record = consumer.poll(TIMEOUT_S)
        assert record is not None and not record.error(), f"only {received} arrived"
        received.append(int(record.value() or -1))
    consumer.close()
    assert sorted(received) == sorted([*range(COMMITTED, end)] * PARTITIONS), received


def has_journal(nodes: Brokers) -> bool:
    """Asks for the groups, as monitoring does. The coordinator then begins its journal."""
    admin = AdminClient(nodes.config)
    try:
        admin.list_consumer_groups().result(TIMEOUT_S)
    except KafkaException:
        return False
    return bool(nodes.ask("topic", "list", "--internal"))


@pytest.fixture(scope="module")
def pruned(phalanx):
    """A cluster with records and committed offsets, after a file that names neither was applied."""
    with Brokers(phalanx, shards=3) as nodes:
        nodes.create("clicks", partitions=PARTITIONS)
        produce(nodes, range(RECORDS))
        with Consumer({**nodes.config, "group.id": "g"}) as consumer:
            consumer.commit(offsets=positions(COMMITTED), asynchronous=False)
        declared = nodes.directory / "declared.toml"
        declared.write_text("[[queue]]\nname = 'mine'\n")
        nodes.ask("apply", "--file", declared, "--prune", "--yes")
        yield nodes


def test_pruning_leaves_partitions_and_offsets(pruned):
    check_group_resumes(pruned, RECORDS)


def test_a_restore_brings_back_partitions_and_offsets(phalanx, pruned):
    backup = pruned.directory / "backup.phx"
    pruned.ask("backup", "create", backup)
    with Brokers(phalanx, shards=2) as new:
        wait_until("the new cluster has a journal of its own", lambda: has_journal(new))
        new.ask("backup", "restore", backup)
        produce(new, range(RECORDS, RECORDS + 1))
        check_group_resumes(new, RECORDS + 1)
        wait_until("all nodes are brokers", lambda: len(AdminClient(new.config).list_topics().brokers) == 3)
