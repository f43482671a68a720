"""Finds the broker for a request, and retries. One thread at a time may use a client."""

from __future__ import annotations

import contextlib
import ssl
import time
from collections.abc import Callable, Iterator
from typing import Any, TypeVar

from confluent_kafka import KafkaError, KafkaException

from .connection import Address, Connection
from .errors import RETRYABLE, check, code_of, failure
from .messages import FIND_COORDINATOR, METADATA, Api

#: A topic and the number of one of its partitions.
Partition = tuple[str, int]
TIMEOUT_S = 60
RETRY_PAUSE_S = 0.2
T = TypeVar("T")


class Client:
    def __init__(self, brokers: list[Address], config: dict[str, str]) -> None:
        """`config` has librdkafka's properties. Connections are opened when they are needed."""
        self._config = config
        #: Requests for any broker go to the first. A broker that fails moves to the end.
        self._brokers = brokers
        self._connections: dict[Address, Connection] = {}
        self._leaders: dict[Partition, Address] = {}

    def require(self, api: Api) -> None:
        """Fails unless this client can authenticate, and the brokers serve the request."""

        def attempt() -> None:
            with self._connection(self._brokers[0]) as connection:
                connection.version(api)

        self.retry(attempt)

    def ask_any(self, api: Api, **fields: Any) -> Any:
        return self.retry(lambda: check(self.send(self._brokers[0], api, **fields)))

    def ask_all(self, api: Api, **fields: Any) -> list[Any]:
        def attempt() -> list[Any]:
            return [check(self.send(_address(one), api, **fields)) for one in self.metadata([])["brokers"]]

        return self.retry(attempt)

    def ask_leader(self, partition: Partition, api: Api, **fields: Any) -> Any:
        return self.retry(lambda: check(self.send(self.leader(partition), api, **fields)))

    def ask_coordinator(self, group: str, api: Api, **fields: Any) -> Any:
        def attempt() -> Any:
            coordinator = self.ask_any(FIND_COORDINATOR, key=group, key_type=0)
            return check(self.send(_address(coordinator), api, **fields))

        return self.retry(attempt)

    def metadata(self, topics: list[str] | None) -> Any:
        """`None` asks for all topics. The caller looks at their errors."""
        fields = {
            "topics": topics,
            "allow_auto_topic_creation": False,
            "include_cluster_authorized_operations": topics is None,
            "include_topic_authorized_operations": False,
        }
        response = self.retry(lambda: self.send(self._brokers[0], METADATA, **fields))
        brokers = {broker["node_id"]: _address(broker) for broker in response["brokers"]}
        self._brokers = list(dict.fromkeys([self._brokers[0], *brokers.values()]))
        for topic in response["topics"]:
            for partition in topic["partitions"]:
                if leader := brokers.get(partition["leader_id"]):
                    self._leaders[topic["name"], partition["partition_index"]] = leader
        return response

    def leader(self, partition: Partition) -> Address:
        if partition not in self._leaders:
            [topic] = self.metadata([partition[0]])["topics"]
            if partition not in self._leaders:
                raise failure(topic["error_code"] or KafkaError.LEADER_NOT_AVAILABLE)
        return self._leaders[partition]

    def send(self, broker: Address, api: Api, **fields: Any) -> Any:
        """One attempt, which does not look at the errors in the response."""
        with self._connection(broker) as connection:
            return connection.call(api, **fields)

    def retry(self, attempt: Callable[[], T]) -> T:
        deadline_s = time.monotonic() + TIMEOUT_S
        while True:
            try:
                return attempt()
            except KafkaException as error:
                self._leaders.clear()
                if code_of(error) not in RETRYABLE or time.monotonic() > deadline_s:
                    raise
            time.sleep(RETRY_PAUSE_S)

    @contextlib.contextmanager
    def _connection(self, broker: Address) -> Iterator[Connection]:
        try:
            if broker not in self._connections:
                self._connections[broker] = Connection(broker, self._config)
            yield self._connections[broker]
        except (OSError, ValueError, KeyError) as error:
            if connection := self._connections.pop(broker, None):
                connection.close()
            self._brokers.sort(key=lambda other: other == broker)
            is_transient = isinstance(error, OSError) and not isinstance(error, ssl.SSLCertVerificationError)
            code = KafkaError._TRANSPORT if is_transient else KafkaError._FAIL
            raise failure(code, f"{broker[0]}:{broker[1]}: {type(error).__name__}: {error}") from None


def by_topic(values: dict[Partition, T]) -> dict[str, dict[int, T]]:
    topics: dict[str, dict[int, T]] = {}
    for (topic, number), value in values.items():
        topics.setdefault(topic, {})[number] = value
    return topics


def _address(broker: dict[str, Any]) -> Address:
    return broker["host"], broker["port"]
