"""kafka-python, for test_failover.py."""

import os
import sys
import time

from kafka import KafkaConsumer, KafkaProducer

servers, topic, stop = sys.argv[1].split(","), *sys.argv[2:]
producer = KafkaProducer(bootstrap_servers=servers, enable_idempotence=True, compression_type="gzip")
consumer = KafkaConsumer(topic, bootstrap_servers=servers, group_id=topic, auto_offset_reset="earliest")
# Without the topic's metadata, kafka-python 3.0.13 assigns nothing and joins again. If the time of a poll ends
# between that JoinGroup and its SyncGroup, it never takes the assignment.
consumer.partitions_for_topic(topic)
sends, received = [], set()
while not os.path.exists(stop) or len(received) < len(sends):
    if not os.path.exists(stop):
        for number in range(len(sends), len(sends) + 5):
            sends.append(producer.send(topic, b"%d" % number, key=b"%d" % number))
    for records in consumer.poll(100).values():
        for record in records:
            received.add(record.value)
            print("received", int(record.value), record.partition, record.offset)
    time.sleep(0.05)
for number, send in enumerate(sends):
    send.get()
    print("confirmed", number)
consumer.commit()
consumer.close()
producer.close()
