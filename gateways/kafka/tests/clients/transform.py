"""Copies `input` to `output` in transactions of confluent-kafka until it is killed, for test_failover.py."""

import itertools
import sys
import time

from brokers import QUIET
from calls import retry
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaException, Producer

config = {"bootstrap.servers": sys.argv[1], **QUIET}
producer = Producer({**config, "transactional.id": "worker", "compression.type": "lz4"})
member = {"group.id": "worker", "group.instance.id": "worker", "auto.offset.reset": "earliest"}
consumer = Consumer({**config, **member, "enable.auto.commit": False})


def abort():
    retry(producer.abort_transaction)
    for position in retry(consumer.committed, consumer.assignment()):
        position.offset = position.offset if position.offset >= 0 else OFFSET_BEGINNING
        consumer.seek(position)


retry(producer.init_transactions)
consumer.subscribe(["input"])
for number in itertools.count():
    records = [record for record in consumer.consume(100, 0.1) if not record.error()]
    if not records:
        continue
    try:
        producer.begin_transaction()
        for record in records:
            producer.produce("output", record.value(), partition=record.partition())
        positions = consumer.position(consumer.assignment())
        retry(producer.send_offsets_to_transaction, positions, consumer.consumer_group_metadata())
        producer.flush()
        # A kill is most likely to come here, where records and offsets are uncommitted.
        print("open", number)
        time.sleep(0.1)
        if number % 5 == 4:
            abort()
        else:
            retry(producer.commit_transaction)
    except KafkaException as error:
        if not error.args[0].txn_requires_abort():
            raise
        abort()
