"""The exceptions of the client.

An operation that may have taken effect is never reported as failed: it raises :class:`OutcomeUnknown`.
"""

from __future__ import annotations


class Error(Exception):
    """The base class of all errors of the client.

    By the time an error is raised, the client has already made all safe retries that the deadline allows.
    """

    #: Whether the same call can succeed later.
    retryable: bool = False
    #: The machine-readable reason. The server's reasons are listed in docs/errors.
    reason: str = ""
    #: How long the server asks to wait before the next attempt, in seconds.
    retry_after: float | None
    #: The server's error message, or the reason why there was no response.
    message: str

    def __init__(self, message: str, *, reason: str = "", retry_after: float | None = None) -> None:
        super().__init__(message)
        self.message = message
        self.retry_after = retry_after
        if reason:
            self.reason = reason

    def __str__(self) -> str:
        return f"{self.reason}: {self.message}" if self.reason else self.message

    def again(self) -> Error:
        """Returns a copy without the traceback, to be raised to another caller."""
        return type(self)(self.message, reason=self.reason, retry_after=self.retry_after)

    def unknown(self) -> Error:
        """Returns this error as an :class:`OutcomeUnknown`."""
        return self.again() if isinstance(self, OutcomeUnknown) else OutcomeUnknown(str(self))


class OutcomeUnknown(Error):
    """The operation may have taken effect, or may still do so.

    Check the result before you retry, or retry with the same request id. This error is not `retryable`,
    because a retry may apply the operation twice, and only the caller can tell whether that is safe.
    """

    reason = "OUTCOME_UNKNOWN"


class Unavailable(Error):
    """No node could serve the call in time. Nothing was done."""

    retryable = True
    reason = "UNAVAILABLE"


class NotLeader(Error):
    """The node that was called does not lead the queue, or a leader is being elected. Nothing was done."""

    retryable = True
    reason = "NOT_LEADER"


class Overloaded(Error):
    """The server is overloaded. Nothing was done."""

    retryable = True
    reason = "OVERLOADED"


class QueueFull(Error):
    """The queue has reached its limit of messages or bytes. Nothing was appended."""

    retryable = True
    reason = "QUEUE_FULL"


class DedupFull(Error):
    """The queue cannot remember more deduplication or request ids. Nothing was appended."""

    retryable = True
    reason = "DEDUP_FULL"


class BatchRefused(Error):
    """The message shared a batch with one that was rejected.

    Nothing of the batch was appended: send it again.
    """

    retryable = True
    reason = "BATCH_REFUSED"


class ProducerStopped(Error):
    """The producer stopped because an earlier message failed. This message was not sent."""

    reason = "PRODUCER_STOPPED"
    #: The error of the first message that failed.
    first: Error | None

    def __init__(
        self,
        message: str,
        *,
        reason: str = "",
        retry_after: float | None = None,
        first: Error | None = None,
    ) -> None:
        super().__init__(message, reason=reason, retry_after=retry_after)
        self.first = first

    def again(self) -> ProducerStopped:
        """Returns a copy without the traceback, to be raised to another caller."""
        return type(self)(self.message, reason=self.reason, retry_after=self.retry_after, first=self.first)


class TooManyConsumers(Error):
    """The queue has reached its limit of consumers."""

    retryable = True
    reason = "TOO_MANY_CONSUMERS"


class Exclusive(Error):
    """The queue is exclusive, and another consumer uses it."""

    retryable = True
    reason = "QUEUE_EXCLUSIVE"


class Invalid(Error):
    """A field, a message or a batch is malformed or over a limit. Nothing was done."""

    reason = "INVALID_ARGUMENT"


class QueueNotFound(Error):
    """The queue does not exist."""

    reason = "QUEUE_NOT_FOUND"


class QueueGone(Error):
    """The queue was deleted. A queue that was created later under the same name is another queue."""

    reason = "QUEUE_GONE"


class AlreadyExists(Error):
    """The name is taken by a queue with other settings, or by one that is being deleted."""

    reason = "ALREADY_EXISTS"


class Unroutable(Error):
    """A mandatory message matches no subscription of its topic. Nothing of its batch was appended."""

    reason = "UNROUTABLE"


class VersionMismatch(Error):
    """The settings or the record were changed concurrently. Read them again before you retry."""

    reason = "VERSION_MISMATCH"


class Duplicate(Error):
    """The server has already processed this batch, but has discarded the result.

    It was not appended again.
    """

    reason = "DUPLICATE"


class SequenceGap(Error):
    """The server is missing an earlier batch of this producer. Nothing was appended."""

    reason = "SEQUENCE_GAP"


class ProducerForgotten(Error):
    """The server no longer knows this producer, so it cannot tell whether unconfirmed sends were appended."""

    reason = "PRODUCER_FORGOTTEN"


class LeaseOver(Error):
    """The lease had already ended: the settle changed nothing, and the message is redelivered."""

    reason = "LEASE_OVER"


class ConsumerReplaced(Error):
    """A newer consumer with the same id took over."""

    reason = "CONSUMER_REPLACED"


class GroupHeld(Error):
    """Another consumer holds the ordering group, or has messages of it in flight."""

    reason = "GROUP_HELD"


class HoldLost(Error):
    """The consumer holds no ordering group: its hold has expired, or was released."""

    reason = "HOLD_LOST"


class Denied(Error):
    """The access rules do not allow this, or the caller is not authenticated."""

    reason = "PERMISSION_DENIED"


class Closed(Error):
    """The application closed the client, producer or consumer."""

    reason = "CLOSED"


class Other(Error):
    """An error that this version of the client does not know.

    Look up `reason` in docs/errors to find out whether anything was done.
    """

    @property
    def retryable(self) -> bool:  # type: ignore[override]
        """Whether the server specified a retry delay."""
        return self.retry_after is not None
