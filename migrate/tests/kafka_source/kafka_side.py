"""What the users of a Kafka, or of Phalanx's gateway, do."""

from confluent_kafka import Consumer, ConsumerGroupTopicPartitions, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from phalanx_harness import wait_until

from phalanx_migrate.kafka.cluster import Cluster, result
from phalanx_migrate.kafka.wire import admin


class Side:
    def __init__(self, listeners, folder=None):
        self.listeners = listeners
        self.folder = folder
        self.servers = listeners["PLAINTEXT"]
        self.wire = Cluster(self.servers, None).wire
        self.config = {"bootstrap.servers": self.servers, "log_level": 0}
        self.admin = AdminClient(self.config)

    def create(self, topic, partitions=1, settings=()):
        result(self.admin.create_topics([NewTopic(topic, partitions, config=dict(settings))]))
        self.wait_for_partitions(topic, partitions)

    def wait_for_partitions(self, topic, count):
        """Kafka's brokers learn of a change after the controller has confirmed it."""

        def listed_count():
            listed = self.admin.list_topics().topics
            return len(listed[topic].partitions) if topic in listed else 0

        wait_until("the broker knows the topic", lambda: listed_count() == count)

    def fill(self, topic, numbers):
        self.create(topic)
        self.send(topic, ({"value": str(number)} for number in numbers))

    def configure_group(self, group, settings):
        admin.configure_group(self.wire, group, settings, validate_only=False)
        wait_until("the broker has the settings", lambda: admin.group_settings(self.wire, group) == settings)

    def send(self, topic, records, codec="none"):
        options = {"enable.idempotence": True, "queue.buffering.max.messages": 0, "compression.type": codec}
        producer = Producer(self.config | options)
        for record in records:
            producer.produce(topic, **record)
        producer.flush()

    def commit(self, group, topic, offset):
        commit = ConsumerGroupTopicPartitions(group, [TopicPartition(topic, 0, offset, "note")])
        result(self.admin.alter_consumer_group_offsets([commit]))

    def read(self, topic, partition=0, group="new", isolation="read_uncommitted"):
        """What the group has not read. The default isolation is that of Java's consumer."""
        options = {"auto.offset.reset": "earliest", "enable.partition.eof": True, "enable.auto.commit": False}
        options |= {"isolation.level": isolation, "check.crcs": True}
        consumer = Consumer(self.config | options | {"group.id": group, "fetch.wait.max.ms": 10})
        consumer.assign([TopicPartition(topic, partition)])
        records = []
        while not (record := consumer.poll(120)).error():
            records.append((record.value(), record.key(), record.headers(), record.timestamp()[1]))
        consumer.close()
        return records
