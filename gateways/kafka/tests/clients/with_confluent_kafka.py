"""confluent-kafka, for test_failover.py. Its classic groups are in transform.py."""

import os
import sys

from brokers import QUIET
from confluent_kafka import Consumer, Producer

servers, topic, stop = sys.argv[1:]
config = {"bootstrap.servers": servers, **QUIET}
producer = Producer({**config, "enable.idempotence": True, "compression.type": "zstd"})
consumer = Consumer({**config, "group.id": topic, "group.protocol": "consumer", "auto.offset.reset": "earliest"})
consumer.subscribe([topic])


def confirm(error, record):
    assert error is None, error
    print("confirmed", int(record.value()))


count, received = 0, set()
while not os.path.exists(stop) or len(received) < count:
    if not os.path.exists(stop):
        for count in range(count + 1, count + 6):
            producer.produce(topic, str(count - 1), key=str(count), on_delivery=confirm)
    producer.poll(0)
    for record in consumer.consume(1000, 0.05):
        if not record.error():
            received.add(record.value())
            print("received", int(record.value()), record.partition(), record.offset())
producer.flush()
consumer.close()
