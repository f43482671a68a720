from phalanx.v1 import messages_pb2 as _messages_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class LogIsolation(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    LOG_ISOLATION_COMMITTED: _ClassVar[LogIsolation]
    LOG_ISOLATION_STABLE: _ClassVar[LogIsolation]
    LOG_ISOLATION_UNCOMMITTED: _ClassVar[LogIsolation]

class LogMarker(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    LOG_MARKER_NONE: _ClassVar[LogMarker]
    LOG_MARKER_COMMIT: _ClassVar[LogMarker]
    LOG_MARKER_ABORT: _ClassVar[LogMarker]
LOG_ISOLATION_COMMITTED: LogIsolation
LOG_ISOLATION_STABLE: LogIsolation
LOG_ISOLATION_UNCOMMITTED: LogIsolation
LOG_MARKER_NONE: LogMarker
LOG_MARKER_COMMIT: LogMarker
LOG_MARKER_ABORT: LogMarker

class LogBounds(_message.Message):
    __slots__ = ("first_offset", "end_offset", "stable_offset", "hidden_from")
    FIRST_OFFSET_FIELD_NUMBER: _ClassVar[int]
    END_OFFSET_FIELD_NUMBER: _ClassVar[int]
    STABLE_OFFSET_FIELD_NUMBER: _ClassVar[int]
    HIDDEN_FROM_FIELD_NUMBER: _ClassVar[int]
    first_offset: int
    end_offset: int
    stable_offset: int
    hidden_from: int
    def __init__(self, first_offset: _Optional[int] = ..., end_offset: _Optional[int] = ..., stable_offset: _Optional[int] = ..., hidden_from: _Optional[int] = ...) -> None: ...

class AppendRequest(_message.Message):
    __slots__ = ("namespace", "topic", "batches")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    BATCHES_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    topic: str
    batches: _containers.RepeatedCompositeFieldContainer[AppendBatch]
    def __init__(self, namespace: _Optional[str] = ..., topic: _Optional[str] = ..., batches: _Optional[_Iterable[_Union[AppendBatch, _Mapping]]] = ...) -> None: ...

class AppendBatch(_message.Message):
    __slots__ = ("messages", "producer", "request_id", "if_latest", "if_no_subscriptions", "resumes_producer", "ignores_limits", "transaction", "marker", "is_continued")
    MESSAGES_FIELD_NUMBER: _ClassVar[int]
    PRODUCER_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    IF_LATEST_FIELD_NUMBER: _ClassVar[int]
    IF_NO_SUBSCRIPTIONS_FIELD_NUMBER: _ClassVar[int]
    RESUMES_PRODUCER_FIELD_NUMBER: _ClassVar[int]
    IGNORES_LIMITS_FIELD_NUMBER: _ClassVar[int]
    TRANSACTION_FIELD_NUMBER: _ClassVar[int]
    MARKER_FIELD_NUMBER: _ClassVar[int]
    IS_CONTINUED_FIELD_NUMBER: _ClassVar[int]
    messages: _containers.RepeatedCompositeFieldContainer[AppendMessage]
    producer: ProducerSequence
    request_id: bytes
    if_latest: _containers.RepeatedCompositeFieldContainer[IfLatest]
    if_no_subscriptions: bool
    resumes_producer: bool
    ignores_limits: bool
    transaction: int
    marker: LogMarker
    is_continued: bool
    def __init__(self, messages: _Optional[_Iterable[_Union[AppendMessage, _Mapping]]] = ..., producer: _Optional[_Union[ProducerSequence, _Mapping]] = ..., request_id: _Optional[bytes] = ..., if_latest: _Optional[_Iterable[_Union[IfLatest, _Mapping]]] = ..., if_no_subscriptions: bool = ..., resumes_producer: bool = ..., ignores_limits: bool = ..., transaction: _Optional[int] = ..., marker: _Optional[_Union[LogMarker, str]] = ..., is_continued: bool = ...) -> None: ...

class AppendMessage(_message.Message):
    __slots__ = ("message", "records", "time_ms", "keeps_key", "deletes_key", "extra_retention_ms")
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    TIME_MS_FIELD_NUMBER: _ClassVar[int]
    KEEPS_KEY_FIELD_NUMBER: _ClassVar[int]
    DELETES_KEY_FIELD_NUMBER: _ClassVar[int]
    EXTRA_RETENTION_MS_FIELD_NUMBER: _ClassVar[int]
    message: _messages_pb2.Message
    records: int
    time_ms: int
    keeps_key: bool
    deletes_key: bool
    extra_retention_ms: int
    def __init__(self, message: _Optional[_Union[_messages_pb2.Message, _Mapping]] = ..., records: _Optional[int] = ..., time_ms: _Optional[int] = ..., keeps_key: bool = ..., deletes_key: bool = ..., extra_retention_ms: _Optional[int] = ...) -> None: ...

class ProducerSequence(_message.Message):
    __slots__ = ("id", "epoch", "first")
    ID_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    FIRST_FIELD_NUMBER: _ClassVar[int]
    id: int
    epoch: int
    first: int
    def __init__(self, id: _Optional[int] = ..., epoch: _Optional[int] = ..., first: _Optional[int] = ...) -> None: ...

class IfLatest(_message.Message):
    __slots__ = ("key", "offset")
    KEY_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    key: bytes
    offset: int
    def __init__(self, key: _Optional[bytes] = ..., offset: _Optional[int] = ...) -> None: ...

class AppendResponse(_message.Message):
    __slots__ = ("results",)
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    results: _containers.RepeatedCompositeFieldContainer[AppendResult]
    def __init__(self, results: _Optional[_Iterable[_Union[AppendResult, _Mapping]]] = ...) -> None: ...

class AppendResult(_message.Message):
    __slots__ = ("failure", "first_offset", "first_sequence", "repeated", "log_start_offset")
    FAILURE_FIELD_NUMBER: _ClassVar[int]
    FIRST_OFFSET_FIELD_NUMBER: _ClassVar[int]
    FIRST_SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    REPEATED_FIELD_NUMBER: _ClassVar[int]
    LOG_START_OFFSET_FIELD_NUMBER: _ClassVar[int]
    failure: _messages_pb2.Failure
    first_offset: int
    first_sequence: int
    repeated: bool
    log_start_offset: int
    def __init__(self, failure: _Optional[_Union[_messages_pb2.Failure, _Mapping]] = ..., first_offset: _Optional[int] = ..., first_sequence: _Optional[int] = ..., repeated: bool = ..., log_start_offset: _Optional[int] = ...) -> None: ...

class FetchRequest(_message.Message):
    __slots__ = ("namespace", "topic", "offset", "max_bytes", "isolation")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    MAX_BYTES_FIELD_NUMBER: _ClassVar[int]
    ISOLATION_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    topic: str
    offset: int
    max_bytes: int
    isolation: LogIsolation
    def __init__(self, namespace: _Optional[str] = ..., topic: _Optional[str] = ..., offset: _Optional[int] = ..., max_bytes: _Optional[int] = ..., isolation: _Optional[_Union[LogIsolation, str]] = ...) -> None: ...

class FetchResponse(_message.Message):
    __slots__ = ("messages", "next_offset", "bounds", "topic_uid")
    MESSAGES_FIELD_NUMBER: _ClassVar[int]
    NEXT_OFFSET_FIELD_NUMBER: _ClassVar[int]
    BOUNDS_FIELD_NUMBER: _ClassVar[int]
    TOPIC_UID_FIELD_NUMBER: _ClassVar[int]
    messages: _containers.RepeatedCompositeFieldContainer[FetchedMessage]
    next_offset: int
    bounds: LogBounds
    topic_uid: int
    def __init__(self, messages: _Optional[_Iterable[_Union[FetchedMessage, _Mapping]]] = ..., next_offset: _Optional[int] = ..., bounds: _Optional[_Union[LogBounds, _Mapping]] = ..., topic_uid: _Optional[int] = ...) -> None: ...

class FetchedMessage(_message.Message):
    __slots__ = ("offset", "records", "sequence", "time_ms", "enqueued_ms", "message", "transaction")
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    TIME_MS_FIELD_NUMBER: _ClassVar[int]
    ENQUEUED_MS_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    TRANSACTION_FIELD_NUMBER: _ClassVar[int]
    offset: int
    records: int
    sequence: int
    time_ms: int
    enqueued_ms: int
    message: _messages_pb2.Message
    transaction: MessageTransaction
    def __init__(self, offset: _Optional[int] = ..., records: _Optional[int] = ..., sequence: _Optional[int] = ..., time_ms: _Optional[int] = ..., enqueued_ms: _Optional[int] = ..., message: _Optional[_Union[_messages_pb2.Message, _Mapping]] = ..., transaction: _Optional[_Union[MessageTransaction, _Mapping]] = ...) -> None: ...

class MessageTransaction(_message.Message):
    __slots__ = ("producer_id", "producer_epoch", "marker", "aborted_from")
    PRODUCER_ID_FIELD_NUMBER: _ClassVar[int]
    PRODUCER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    MARKER_FIELD_NUMBER: _ClassVar[int]
    ABORTED_FROM_FIELD_NUMBER: _ClassVar[int]
    producer_id: int
    producer_epoch: int
    marker: LogMarker
    aborted_from: int
    def __init__(self, producer_id: _Optional[int] = ..., producer_epoch: _Optional[int] = ..., marker: _Optional[_Union[LogMarker, str]] = ..., aborted_from: _Optional[int] = ...) -> None: ...

class WaitForRecordsRequest(_message.Message):
    __slots__ = ("namespace", "topic", "offset", "wait_ms", "isolation")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    ISOLATION_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    topic: str
    offset: int
    wait_ms: int
    isolation: LogIsolation
    def __init__(self, namespace: _Optional[str] = ..., topic: _Optional[str] = ..., offset: _Optional[int] = ..., wait_ms: _Optional[int] = ..., isolation: _Optional[_Union[LogIsolation, str]] = ...) -> None: ...

class FindOffsetRequest(_message.Message):
    __slots__ = ("namespace", "topic", "time_ms", "highest_time", "isolation", "from_offset", "with_producers")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    TIME_MS_FIELD_NUMBER: _ClassVar[int]
    HIGHEST_TIME_FIELD_NUMBER: _ClassVar[int]
    ISOLATION_FIELD_NUMBER: _ClassVar[int]
    FROM_OFFSET_FIELD_NUMBER: _ClassVar[int]
    WITH_PRODUCERS_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    topic: str
    time_ms: int
    highest_time: bool
    isolation: LogIsolation
    from_offset: int
    with_producers: bool
    def __init__(self, namespace: _Optional[str] = ..., topic: _Optional[str] = ..., time_ms: _Optional[int] = ..., highest_time: bool = ..., isolation: _Optional[_Union[LogIsolation, str]] = ..., from_offset: _Optional[int] = ..., with_producers: bool = ...) -> None: ...

class FindOffsetResponse(_message.Message):
    __slots__ = ("bounds", "found", "is_full", "producers")
    BOUNDS_FIELD_NUMBER: _ClassVar[int]
    FOUND_FIELD_NUMBER: _ClassVar[int]
    IS_FULL_FIELD_NUMBER: _ClassVar[int]
    PRODUCERS_FIELD_NUMBER: _ClassVar[int]
    bounds: LogBounds
    found: FoundOffset
    is_full: bool
    producers: _containers.RepeatedCompositeFieldContainer[LogProducer]
    def __init__(self, bounds: _Optional[_Union[LogBounds, _Mapping]] = ..., found: _Optional[_Union[FoundOffset, _Mapping]] = ..., is_full: bool = ..., producers: _Optional[_Iterable[_Union[LogProducer, _Mapping]]] = ...) -> None: ...

class LogProducer(_message.Message):
    __slots__ = ("id", "epoch", "next_number", "active_ms", "transaction", "transaction_offset")
    ID_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    NEXT_NUMBER_FIELD_NUMBER: _ClassVar[int]
    ACTIVE_MS_FIELD_NUMBER: _ClassVar[int]
    TRANSACTION_FIELD_NUMBER: _ClassVar[int]
    TRANSACTION_OFFSET_FIELD_NUMBER: _ClassVar[int]
    id: int
    epoch: int
    next_number: int
    active_ms: int
    transaction: int
    transaction_offset: int
    def __init__(self, id: _Optional[int] = ..., epoch: _Optional[int] = ..., next_number: _Optional[int] = ..., active_ms: _Optional[int] = ..., transaction: _Optional[int] = ..., transaction_offset: _Optional[int] = ...) -> None: ...

class FoundOffset(_message.Message):
    __slots__ = ("offset", "records", "sequence", "time_ms")
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    TIME_MS_FIELD_NUMBER: _ClassVar[int]
    offset: int
    records: int
    sequence: int
    time_ms: int
    def __init__(self, offset: _Optional[int] = ..., records: _Optional[int] = ..., sequence: _Optional[int] = ..., time_ms: _Optional[int] = ...) -> None: ...

class ReadLatestRequest(_message.Message):
    __slots__ = ("namespace", "topic", "keys")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    KEYS_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    topic: str
    keys: _containers.RepeatedScalarFieldContainer[bytes]
    def __init__(self, namespace: _Optional[str] = ..., topic: _Optional[str] = ..., keys: _Optional[_Iterable[bytes]] = ...) -> None: ...

class ReadLatestResponse(_message.Message):
    __slots__ = ("results",)
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    results: _containers.RepeatedCompositeFieldContainer[LatestMessage]
    def __init__(self, results: _Optional[_Iterable[_Union[LatestMessage, _Mapping]]] = ...) -> None: ...

class LatestMessage(_message.Message):
    __slots__ = ("message",)
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    message: FetchedMessage
    def __init__(self, message: _Optional[_Union[FetchedMessage, _Mapping]] = ...) -> None: ...

class TrimTopicRequest(_message.Message):
    __slots__ = ("namespace", "topic", "before_offset", "unread_from_offset", "unread_end_offset")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    BEFORE_OFFSET_FIELD_NUMBER: _ClassVar[int]
    UNREAD_FROM_OFFSET_FIELD_NUMBER: _ClassVar[int]
    UNREAD_END_OFFSET_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    topic: str
    before_offset: int
    unread_from_offset: int
    unread_end_offset: int
    def __init__(self, namespace: _Optional[str] = ..., topic: _Optional[str] = ..., before_offset: _Optional[int] = ..., unread_from_offset: _Optional[int] = ..., unread_end_offset: _Optional[int] = ...) -> None: ...
