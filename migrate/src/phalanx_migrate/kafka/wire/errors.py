"""Errors have the type of librdkafka's, so that callers handle both clients alike."""

from __future__ import annotations

from typing import Any

from confluent_kafka import KafkaError, KafkaException

UNSUPPORTED = KafkaError._UNSUPPORTED_FEATURE
#: The same request may succeed later, or at another broker.
RETRYABLE = (
    KafkaError._TRANSPORT,
    KafkaError.LEADER_NOT_AVAILABLE,
    KafkaError.NOT_LEADER_FOR_PARTITION,
    KafkaError.REQUEST_TIMED_OUT,
    KafkaError.NETWORK_EXCEPTION,
    KafkaError.COORDINATOR_LOAD_IN_PROGRESS,
    KafkaError.COORDINATOR_NOT_AVAILABLE,
    KafkaError.NOT_COORDINATOR,
    KafkaError.NOT_ENOUGH_REPLICAS,
    KafkaError.NOT_ENOUGH_REPLICAS_AFTER_APPEND,
    KafkaError.KAFKA_STORAGE_ERROR,
    KafkaError.OFFSET_NOT_AVAILABLE,
    KafkaError.UNSTABLE_OFFSET_COMMIT,
)


def failure(code: int, message: str | None = None) -> Exception:
    error: Exception = KafkaException(KafkaError(code, message) if message else KafkaError(code))
    return error


def code_of(error: Exception) -> int:
    return int(error.args[0].code())


def check(response: Any) -> Any:
    """Raises the first error at any depth of a response, or returns the response."""
    if isinstance(response, dict):
        if response.get("error_code"):
            raise failure(response["error_code"], response.get("error_message"))
        check(list(response.values()))
    elif isinstance(response, list):
        for part in response:
            check(part)
    return response
