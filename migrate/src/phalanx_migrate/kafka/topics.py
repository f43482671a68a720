"""Reads the source's topics and their settings, and creates or configures them in Phalanx."""

from __future__ import annotations

from dataclasses import dataclass

from confluent_kafka import KafkaError, KafkaException
from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource, NewPartitions, NewTopic

from .cluster import BATCH_BYTES_MAX, Cluster, reason, result

#: Copied even as defaults, because the gateway may have others.
ALWAYS_COPIED = ("cleanup.policy", "retention.ms", "retention.bytes", "max.message.bytes")
AHEAD_MAX = "message.timestamp.after.max.ms"
NO_LIMIT = str(2**63 - 1)
#: The source's values would reject or restamp old records, so they are set at the end.
DURING_COPY = {
    "max.message.bytes": str(BATCH_BYTES_MAX),
    "message.timestamp.type": "CreateTime",
    "message.timestamp.before.max.ms": NO_LIMIT,
    AHEAD_MAX: NO_LIMIT,
    "message.timestamp.difference.max.ms": NO_LIMIT,
}
REFUSALS = (KafkaError.INVALID_CONFIG, KafkaError.POLICY_VIOLATION, KafkaError.INVALID_REQUEST)


@dataclass
class Topic:
    name: str
    source_id: str
    partition_count: int
    settings: dict[str, str]
    #: Settings that Phalanx rejects, each with the reason.
    refused: dict[str, str]

    @property
    def partitions(self) -> list[tuple[str, int]]:
        return [(self.name, number) for number in range(self.partition_count)]


def read(source: Cluster, target: Cluster, name: str, partition_count: int, exists: bool) -> Topic:
    """Reads a topic, and asks Phalanx which of its settings it would reject. Changes nothing."""
    entries = source.settings(name)
    settings = {
        key: entry.value
        for key, entry in entries.items()
        if entry.value is not None and (key in ALWAYS_COPIED or not entry.is_default)
    }
    # The default is one hour in Kafka 4 and Phalanx 0.3.0. Earlier brokers have none, or one for both directions.
    ahead_ms = entries[AHEAD_MAX].value if AHEAD_MAX in entries else NO_LIMIT
    if ahead_ms == NO_LIMIT:
        ahead_ms = settings.get("message.timestamp.difference.max.ms", NO_LIMIT)
    settings.setdefault(AHEAD_MAX, ahead_ms)

    def refusal(some: dict[str, str]) -> str:
        try:
            if exists:
                configure(target, name, some, validate_only=True)
            else:
                topic = NewTopic(name, partition_count, config=some)
                result(target.admin.create_topics([topic], validate_only=True))
        except KafkaException as error:
            if error.args[0].code() not in REFUSALS:
                raise
            return reason(error)
        return ""

    refused = {}
    for key in list(settings) if refusal(settings) else []:
        if why := refusal({key: settings[key]}):
            refused[key] = f"{key}={settings.pop(key)}: {why}"
    return Topic(name, source.topic_id(name), partition_count, settings, refused)


def open_for_copy(target: Cluster, topic: Topic, existing_count: int) -> None:
    settings = {key: DURING_COPY.get(key, value) for key, value in topic.settings.items()}
    if not existing_count:
        result(target.admin.create_topics([NewTopic(topic.name, topic.partition_count, config=settings)]))
        return
    configure(target, topic.name, settings)
    if existing_count < topic.partition_count:
        result(target.admin.create_partitions([NewPartitions(topic.name, topic.partition_count)]))
        # Until it lists the topics again, librdkafka rejects requests for the new partitions locally.
        target.topics()


def configure(target: Cluster, name: str, settings: dict[str, str], validate_only: bool = False) -> None:
    entries = [ConfigEntry(*item, incremental_operation=AlterConfigOpType.SET) for item in settings.items()]
    resource = ConfigResource("topic", name, incremental_configs=entries)
    result(target.admin.incremental_alter_configs([resource], validate_only=validate_only))
