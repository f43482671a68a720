"""Converts gRPC statuses and in-stream failures to errors.

Invariant: an operation counts as not done only if a Phalanx node says so. A status from elsewhere leaves the
outcome unknown.
"""

from __future__ import annotations

import enum
from dataclasses import dataclass

import grpc
import grpc.aio
from google.protobuf.message import DecodeError

from phalanx import errors, limits
from phalanx._core import status_pb2
from phalanx.v1 import messages_pb2 as pb

#: `ErrorInfo.domain` of the statuses that Phalanx nodes create.
_DOMAIN = "phalanx"
#: The reason with which nodes reject a call about messages that does not name a part.
PARTITIONED = "QUEUE_PARTITIONED"
_DETAILS_KEY = "grpc-status-details-bin"
_ERROR_INFO = "type.googleapis.com/google.rpc.ErrorInfo"
_RETRY_INFO = "type.googleapis.com/google.rpc.RetryInfo"


class ErrorClass(enum.Enum):
    """What a failed attempt means for the next one."""

    #: Nothing was done, and the same call will be rejected again.
    REFUSED = 1
    #: Nothing was done, and the same call can succeed.
    RETRYABLE = 2
    #: It may have been done. The call may be retried only if the server recognises the retry.
    OUTCOME_UNKNOWN = 3


#: The meaning of each reason in docs/errors.
REASONS: dict[str, tuple[ErrorClass, type[errors.Error]]] = {
    "INVALID_ARGUMENT": (ErrorClass.REFUSED, errors.Invalid),
    "INVALID": (ErrorClass.REFUSED, errors.Invalid),
    "QUEUE_NOT_FOUND": (ErrorClass.REFUSED, errors.QueueNotFound),
    "QUEUE_GONE": (ErrorClass.REFUSED, errors.QueueGone),
    "QUEUE_FULL": (ErrorClass.REFUSED, errors.QueueFull),
    "DEDUP_FULL": (ErrorClass.REFUSED, errors.DedupFull),
    "ALREADY_EXISTS": (ErrorClass.REFUSED, errors.AlreadyExists),
    "VERSION_MISMATCH": (ErrorClass.REFUSED, errors.VersionMismatch),
    "CHANGES_FORGOTTEN": (ErrorClass.REFUSED, errors.Other),
    "UNROUTABLE": (ErrorClass.REFUSED, errors.Unroutable),
    "DUPLICATE": (ErrorClass.REFUSED, errors.Duplicate),
    "SEQUENCE_GAP": (ErrorClass.REFUSED, errors.SequenceGap),
    "PRODUCER_FORGOTTEN": (ErrorClass.REFUSED, errors.ProducerForgotten),
    "PRODUCER_FENCED": (ErrorClass.REFUSED, errors.Other),
    "HAS_SUBSCRIPTIONS": (ErrorClass.REFUSED, errors.Other),
    "CONSUMER_REPLACED": (ErrorClass.REFUSED, errors.ConsumerReplaced),
    "TOO_MANY_CONSUMERS": (ErrorClass.REFUSED, errors.TooManyConsumers),
    "LEASE_OVER": (ErrorClass.REFUSED, errors.LeaseOver),
    "QUEUE_EXCLUSIVE": (ErrorClass.REFUSED, errors.Exclusive),
    "QUEUE_PARTITIONED": (ErrorClass.REFUSED, errors.Other),
    "GROUP_HELD": (ErrorClass.REFUSED, errors.GroupHeld),
    "HOLD_LOST": (ErrorClass.REFUSED, errors.HoldLost),
    "QUOTA_EXCEEDED": (ErrorClass.REFUSED, errors.Other),
    "PERMISSION_DENIED": (ErrorClass.REFUSED, errors.Denied),
    "UNAUTHENTICATED": (ErrorClass.REFUSED, errors.Denied),
    "UNSUPPORTED": (ErrorClass.REFUSED, errors.Other),
    "OVERLOADED": (ErrorClass.RETRYABLE, errors.Overloaded),
    "NOT_LEADER": (ErrorClass.RETRYABLE, errors.NotLeader),
    "NO_LEADER": (ErrorClass.RETRYABLE, errors.NotLeader),
    "PEER_UNREACHABLE": (ErrorClass.RETRYABLE, errors.Unavailable),
    "UNAVAILABLE": (ErrorClass.RETRYABLE, errors.Unavailable),
    "QUEUE_NOT_READY": (ErrorClass.RETRYABLE, errors.Unavailable),
    "DEADLINE_EXCEEDED": (ErrorClass.RETRYABLE, errors.Unavailable),
    "NOT_ATTACHED": (ErrorClass.RETRYABLE, errors.Unavailable),
    "OUTCOME_UNKNOWN": (ErrorClass.OUTCOME_UNKNOWN, errors.OutcomeUnknown),
    "INTERNAL": (ErrorClass.OUTCOME_UNKNOWN, errors.OutcomeUnknown),
}

#: Errors that always have a `retry_after`.
_TIMED = (errors.Overloaded, errors.QueueFull, errors.DedupFull)


@dataclass(frozen=True)
class Failure:
    """A failed attempt."""

    error: errors.Error
    error_class: ErrorClass
    #: Whether the node or the connection failed, not the request.
    transport: bool = False
    #: The retry delay that the server asked for, in seconds.
    retry_after: float | None = None


def stalled(address: str, after: float) -> Failure:
    """The node did not respond in time."""
    return _unanswered(f"no response from {address} for {after:g} s")


def leader_changed(address: str) -> Failure:
    """The node did not respond, and another node leads now."""
    return _unanswered(f"no response from {address}, which is no longer the leader")


def stream_ended(address: str) -> Failure:
    """The stream ended without a status."""
    return _unanswered(f"{address} ended the stream")


def broken_protocol(address: str, what: str) -> Failure:
    """The node violated the protocol."""
    return _unanswered(f"{address} violated the protocol: {what}")


def not_connected(address: str) -> Failure:
    """The connection could not be established, so nothing was sent."""
    return Failure(errors.Unavailable(f"{address} cannot be reached"), ErrorClass.RETRYABLE, transport=True)


def too_many_calls(address: str) -> Failure:
    """All connections to the node are full. Nothing was sent, and the node is not at fault."""
    count = limits.CONNECTIONS_PER_NODE_MAX
    wait = limits.RETRY_AFTER_DEFAULT_S
    message = f"all {count} connections to {address} are full of calls"
    return Failure(errors.Overloaded(message, retry_after=wait), ErrorClass.RETRYABLE, retry_after=wait)


def _unanswered(message: str) -> Failure:
    return Failure(errors.OutcomeUnknown(message), ErrorClass.OUTCOME_UNKNOWN, transport=True)


def from_stream(failure: pb.Failure) -> Failure:
    """The failure of a batch in a `SendStream`."""
    return _from_reason(failure.reason, failure.message, failure.retry_delay_ms / 1000 or None)


def from_rpc(error: grpc.aio.AioRpcError) -> Failure:
    """The failure of a call."""
    message = error.details() or error.code().name
    info, retry_after = _details(error)
    if info is not None and info.domain == _DOMAIN:
        return _from_reason(info.reason, message, retry_after)
    return _from_foreign_status(error.code(), message, retry_after)


def _details(error: grpc.aio.AioRpcError) -> tuple[status_pb2.ErrorInfo | None, float | None]:
    info: status_pb2.ErrorInfo | None = None
    retry_after: float | None = None
    for key, value in error.trailing_metadata() or ():
        if key != _DETAILS_KEY or not isinstance(value, bytes):
            continue
        try:
            for detail in status_pb2.Status.FromString(value).details:
                if detail.type_url == _ERROR_INFO:
                    info = status_pb2.ErrorInfo.FromString(detail.value)
                elif detail.type_url == _RETRY_INFO:
                    delay = status_pb2.RetryInfo.FromString(detail.value).retry_delay
                    retry_after = delay.seconds + delay.nanos / 1e9
        except DecodeError:
            return None, None  # not from a Phalanx node
    return info, retry_after


def _from_reason(reason: str, message: str, retry_after: float | None) -> Failure:
    error_class, made = REASONS.get(reason, (ErrorClass.REFUSED, errors.Other))
    wait = retry_after
    if wait is None and issubclass(made, _TIMED):
        wait = limits.RETRY_AFTER_DEFAULT_S
    return Failure(made(message, reason=reason, retry_after=wait), error_class, retry_after=retry_after)


def _from_foreign_status(code: grpc.StatusCode, message: str, retry_after: float | None) -> Failure:
    """A status from the transport, a proxy, or a server that is not Phalanx."""
    if code in (grpc.StatusCode.INVALID_ARGUMENT, grpc.StatusCode.OUT_OF_RANGE):
        return Failure(errors.Invalid(message), ErrorClass.REFUSED, retry_after=retry_after)
    if code in (grpc.StatusCode.PERMISSION_DENIED, grpc.StatusCode.UNAUTHENTICATED):
        return Failure(errors.Denied(message, reason=code.name), ErrorClass.REFUSED, retry_after=retry_after)
    if code is grpc.StatusCode.RESOURCE_EXHAUSTED:
        wait = limits.RETRY_AFTER_DEFAULT_S if retry_after is None else retry_after
        return Failure(errors.Overloaded(message, retry_after=wait), ErrorClass.RETRYABLE, retry_after=wait)
    if code is grpc.StatusCode.UNIMPLEMENTED:
        return Failure(errors.Other(message, reason=code.name, retry_after=retry_after), ErrorClass.REFUSED)
    return _unanswered(message)
