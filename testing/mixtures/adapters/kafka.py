"""Kafka, through confluent-kafka."""

from __future__ import annotations

from typing import Any

from adapter import CALL_S, POLL_S, Fields, Received, Receiver, Settings, Topics
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewPartitions, NewTopic
from node import CommandFailed, Node

from adapters import native

#: Kafka's name for each setting, and its units in one of the judge's. `flush.messages` is only kept.
CONFIGS = {"size": ("max.message.bytes", 1), "retention": ("retention.ms", 1000)}
NOTE = "flush.messages"
NO_REFUSALS = (KafkaError.UNKNOWN, KafkaError.REQUEST_TIMED_OUT)


def config(node: Node) -> dict[str, Any]:
    return {"bootstrap.servers": node.listeners["kafka"], "log_level": 0}


def configs(settings: Settings) -> dict[str, str]:
    found = {key: str(settings[setting] * unit) for setting, (key, unit) in CONFIGS.items() if setting in settings}
    return found | ({NOTE: settings["note"]} if "note" in settings else {})


class KafkaTopics(Topics):
    protocol = "Kafka"
    settings = (*CONFIGS, "note")
    suffix = "~0"
    has_parts = needs_retention = True
    _admin: Any = None
    _producer: Any = None
    _partitions = 1
    _sent = 0

    @property
    def admin(self) -> Any:
        """It is not shared, because the requests of one connection wait for each other."""
        if self._admin is None:
            options = {"socket.timeout.ms": CALL_S * 1000, "allow.auto.create.topics": False}
            self._admin = AdminClient(config(self.node) | options)
            self.cleanup.callback(setattr, self, "_admin", None)
        return self._admin

    def reason(self, error: Exception) -> str | None:
        # Negative codes are the client's own.
        if isinstance(error, KafkaException) and error.args[0].code() > 0 and error.args[0].code() not in NO_REFUSALS:
            return f"{error.args[0].name()}: {error.args[0].str()}"
        return str(error) if isinstance(error, CommandFailed) else None

    def fields(self, body: str) -> Fields:
        return {"key": body[:40].encode(), "headers": [("twice", b"1"), ("twice", b"2"), ("null", None)]}

    def create(self, name: str, settings: Settings) -> None:
        self._call("create_topics", NewTopic(name, 1, config=configs(settings)))

    def change(self, name: str, settings: Settings) -> None:
        entries = [
            ConfigEntry(key, value, incremental_operation=AlterConfigOpType.SET)
            for key, value in configs(settings).items()
        ]
        self._call("incremental_alter_configs", ConfigResource("topic", name, incremental_configs=entries))

    def describe(self, name: str) -> Settings:
        entries = self._call("describe_configs", ConfigResource("topic", name))
        found = {setting: int(entries[key].value) / unit for setting, (key, unit) in CONFIGS.items()}
        return found | {"note": entries[NOTE].value}

    def exists(self, name: str) -> bool:
        return self.admin.list_topics(name, timeout=CALL_S).topics[name].error is None

    def delete(self, name: str) -> None:
        self._call("delete_topics", name)

    def grow(self, name: str) -> None:
        self._partitions += 1
        self._call("create_partitions", NewPartitions(name, self._partitions))
        # A producer looks for new partitions only every few minutes.
        self._producer = None

    def send(self, name: str, body: str, priority: int | None = None) -> None:
        if self._producer is None:
            self._producer = Producer(config(self.node) | {"enable.idempotence": True, "linger.ms": 0})
            self.cleanup.callback(setattr, self, "_producer", None)
        self._sent += 1
        outcomes = []
        options = {"partition": self._sent % self._partitions, "on_delivery": lambda error, _: outcomes.append(error)}
        self._producer.produce(name, body, **self.fields(body), **options)
        assert self._producer.flush(CALL_S) == 0, "the record is neither confirmed nor refused"
        if outcomes[0]:
            raise KafkaException(outcomes[0])

    def receiver(self, name: str) -> Receiver:
        consumer = Consumer(config(self.node) | {"group.id": name, "enable.auto.commit": False})
        self.cleanup.callback(consumer.close)
        consumer.assign([TopicPartition(name, number, OFFSET_BEGINNING) for number in range(self._partitions)])

        def take() -> list[Received]:
            record = consumer.poll(POLL_S)
            if record is None:
                return []
            if record.error():
                raise KafkaException(record.error())
            return [Received(record.value().decode(), {"key": record.key(), "headers": record.headers()})]

        return Receiver(take)

    def feed(self, name: str, queue: str) -> None:
        native.bind(self.node, name, queue)

    def _call(self, method: str, request: Any) -> Any:
        (future,) = getattr(self.admin, method)([request]).values()
        return future.result()


QUEUES = "Kafka has only topics."
TOPICS = KafkaTopics
