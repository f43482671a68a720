from phalanx.v1 import messages_pb2 as _messages_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class QueueCondition(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    QUEUE_CONDITION_WELL: _ClassVar[QueueCondition]
    QUEUE_CONDITION_DEAD_LETTERS: _ClassVar[QueueCondition]
    QUEUE_CONDITION_PARKED: _ClassVar[QueueCondition]
    QUEUE_CONDITION_FALLING_BEHIND: _ClassVar[QueueCondition]
    QUEUE_CONDITION_STALLED: _ClassVar[QueueCondition]
    QUEUE_CONDITION_NO_CONSUMER: _ClassVar[QueueCondition]
    QUEUE_CONDITION_NEARLY_FULL: _ClassVar[QueueCondition]

class QueueFilter(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    QUEUE_FILTER_ALL: _ClassVar[QueueFilter]
    QUEUE_FILTER_IN_TROUBLE: _ClassVar[QueueFilter]
    QUEUE_FILTER_NO_CONSUMER: _ClassVar[QueueFilter]
    QUEUE_FILTER_PARKED: _ClassVar[QueueFilter]
    QUEUE_FILTER_NEARLY_FULL: _ClassVar[QueueFilter]
    QUEUE_FILTER_DEAD_LETTERS: _ClassVar[QueueFilter]
    QUEUE_FILTER_SCHEDULED: _ClassVar[QueueFilter]

class QueueOrder(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    QUEUE_ORDER_NAME: _ClassVar[QueueOrder]
    QUEUE_ORDER_CONDITION: _ClassVar[QueueOrder]
    QUEUE_ORDER_WAITING: _ClassVar[QueueOrder]
    QUEUE_ORDER_OLDEST_AGE: _ClassVar[QueueOrder]
    QUEUE_ORDER_IN_FLIGHT: _ClassVar[QueueOrder]
    QUEUE_ORDER_PARKED: _ClassVar[QueueOrder]
    QUEUE_ORDER_SENT_RATE: _ClassVar[QueueOrder]
    QUEUE_ORDER_ACKED_RATE: _ClassVar[QueueOrder]
    QUEUE_ORDER_CONSUMERS: _ClassVar[QueueOrder]
    QUEUE_ORDER_FULLNESS: _ClassVar[QueueOrder]
QUEUE_CONDITION_WELL: QueueCondition
QUEUE_CONDITION_DEAD_LETTERS: QueueCondition
QUEUE_CONDITION_PARKED: QueueCondition
QUEUE_CONDITION_FALLING_BEHIND: QueueCondition
QUEUE_CONDITION_STALLED: QueueCondition
QUEUE_CONDITION_NO_CONSUMER: QueueCondition
QUEUE_CONDITION_NEARLY_FULL: QueueCondition
QUEUE_FILTER_ALL: QueueFilter
QUEUE_FILTER_IN_TROUBLE: QueueFilter
QUEUE_FILTER_NO_CONSUMER: QueueFilter
QUEUE_FILTER_PARKED: QueueFilter
QUEUE_FILTER_NEARLY_FULL: QueueFilter
QUEUE_FILTER_DEAD_LETTERS: QueueFilter
QUEUE_FILTER_SCHEDULED: QueueFilter
QUEUE_ORDER_NAME: QueueOrder
QUEUE_ORDER_CONDITION: QueueOrder
QUEUE_ORDER_WAITING: QueueOrder
QUEUE_ORDER_OLDEST_AGE: QueueOrder
QUEUE_ORDER_IN_FLIGHT: QueueOrder
QUEUE_ORDER_PARKED: QueueOrder
QUEUE_ORDER_SENT_RATE: QueueOrder
QUEUE_ORDER_ACKED_RATE: QueueOrder
QUEUE_ORDER_CONSUMERS: QueueOrder
QUEUE_ORDER_FULLNESS: QueueOrder

class ListQueueStatsRequest(_message.Message):
    __slots__ = ("namespace", "name", "pattern", "filter", "order", "reverse", "offset", "limit", "hidden_prefix", "internal_prefix")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    PATTERN_FIELD_NUMBER: _ClassVar[int]
    FILTER_FIELD_NUMBER: _ClassVar[int]
    ORDER_FIELD_NUMBER: _ClassVar[int]
    REVERSE_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    HIDDEN_PREFIX_FIELD_NUMBER: _ClassVar[int]
    INTERNAL_PREFIX_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    pattern: str
    filter: QueueFilter
    order: QueueOrder
    reverse: bool
    offset: int
    limit: int
    hidden_prefix: str
    internal_prefix: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., pattern: _Optional[str] = ..., filter: _Optional[_Union[QueueFilter, str]] = ..., order: _Optional[_Union[QueueOrder, str]] = ..., reverse: bool = ..., offset: _Optional[int] = ..., limit: _Optional[int] = ..., hidden_prefix: _Optional[str] = ..., internal_prefix: _Optional[str] = ...) -> None: ...

class ListQueueStatsResponse(_message.Message):
    __slots__ = ("queues", "matching", "totals", "missing_shards")
    QUEUES_FIELD_NUMBER: _ClassVar[int]
    MATCHING_FIELD_NUMBER: _ClassVar[int]
    TOTALS_FIELD_NUMBER: _ClassVar[int]
    MISSING_SHARDS_FIELD_NUMBER: _ClassVar[int]
    queues: _containers.RepeatedCompositeFieldContainer[QueueStats]
    matching: int
    totals: QueueTotals
    missing_shards: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, queues: _Optional[_Iterable[_Union[QueueStats, _Mapping]]] = ..., matching: _Optional[int] = ..., totals: _Optional[_Union[QueueTotals, _Mapping]] = ..., missing_shards: _Optional[_Iterable[int]] = ...) -> None: ...

class QueueTotals(_message.Message):
    __slots__ = ("queues", "in_trouble", "waiting", "in_flight", "parked", "dead_letters", "sent_per_second", "acked_per_second")
    QUEUES_FIELD_NUMBER: _ClassVar[int]
    IN_TROUBLE_FIELD_NUMBER: _ClassVar[int]
    WAITING_FIELD_NUMBER: _ClassVar[int]
    IN_FLIGHT_FIELD_NUMBER: _ClassVar[int]
    PARKED_FIELD_NUMBER: _ClassVar[int]
    DEAD_LETTERS_FIELD_NUMBER: _ClassVar[int]
    SENT_PER_SECOND_FIELD_NUMBER: _ClassVar[int]
    ACKED_PER_SECOND_FIELD_NUMBER: _ClassVar[int]
    queues: int
    in_trouble: int
    waiting: int
    in_flight: int
    parked: int
    dead_letters: int
    sent_per_second: float
    acked_per_second: float
    def __init__(self, queues: _Optional[int] = ..., in_trouble: _Optional[int] = ..., waiting: _Optional[int] = ..., in_flight: _Optional[int] = ..., parked: _Optional[int] = ..., dead_letters: _Optional[int] = ..., sent_per_second: _Optional[float] = ..., acked_per_second: _Optional[float] = ...) -> None: ...

class QueueStats(_message.Message):
    __slots__ = ("name", "uid", "shard", "is_subscription", "waiting", "delayed", "in_flight", "parked", "deferred", "bytes", "oldest_age_ms", "consumers", "sent_per_second", "delivered_per_second", "acked_per_second", "fullness", "schedules", "dead_letter", "is_dead_letter_target", "condition", "trend", "no_consumer_since_ms", "growing_since_ms", "lacks_consumer", "groups", "sent_total", "delivered_total", "acked_total", "read_at_ms", "parts", "body_bytes")
    NAME_FIELD_NUMBER: _ClassVar[int]
    UID_FIELD_NUMBER: _ClassVar[int]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    IS_SUBSCRIPTION_FIELD_NUMBER: _ClassVar[int]
    WAITING_FIELD_NUMBER: _ClassVar[int]
    DELAYED_FIELD_NUMBER: _ClassVar[int]
    IN_FLIGHT_FIELD_NUMBER: _ClassVar[int]
    PARKED_FIELD_NUMBER: _ClassVar[int]
    DEFERRED_FIELD_NUMBER: _ClassVar[int]
    BYTES_FIELD_NUMBER: _ClassVar[int]
    OLDEST_AGE_MS_FIELD_NUMBER: _ClassVar[int]
    CONSUMERS_FIELD_NUMBER: _ClassVar[int]
    SENT_PER_SECOND_FIELD_NUMBER: _ClassVar[int]
    DELIVERED_PER_SECOND_FIELD_NUMBER: _ClassVar[int]
    ACKED_PER_SECOND_FIELD_NUMBER: _ClassVar[int]
    FULLNESS_FIELD_NUMBER: _ClassVar[int]
    SCHEDULES_FIELD_NUMBER: _ClassVar[int]
    DEAD_LETTER_FIELD_NUMBER: _ClassVar[int]
    IS_DEAD_LETTER_TARGET_FIELD_NUMBER: _ClassVar[int]
    CONDITION_FIELD_NUMBER: _ClassVar[int]
    TREND_FIELD_NUMBER: _ClassVar[int]
    NO_CONSUMER_SINCE_MS_FIELD_NUMBER: _ClassVar[int]
    GROWING_SINCE_MS_FIELD_NUMBER: _ClassVar[int]
    LACKS_CONSUMER_FIELD_NUMBER: _ClassVar[int]
    GROUPS_FIELD_NUMBER: _ClassVar[int]
    SENT_TOTAL_FIELD_NUMBER: _ClassVar[int]
    DELIVERED_TOTAL_FIELD_NUMBER: _ClassVar[int]
    ACKED_TOTAL_FIELD_NUMBER: _ClassVar[int]
    READ_AT_MS_FIELD_NUMBER: _ClassVar[int]
    PARTS_FIELD_NUMBER: _ClassVar[int]
    BODY_BYTES_FIELD_NUMBER: _ClassVar[int]
    name: str
    uid: int
    shard: int
    is_subscription: bool
    waiting: int
    delayed: int
    in_flight: int
    parked: int
    deferred: int
    bytes: int
    oldest_age_ms: int
    consumers: int
    sent_per_second: float
    delivered_per_second: float
    acked_per_second: float
    fullness: float
    schedules: int
    dead_letter: str
    is_dead_letter_target: bool
    condition: QueueCondition
    trend: _containers.RepeatedScalarFieldContainer[int]
    no_consumer_since_ms: int
    growing_since_ms: int
    lacks_consumer: bool
    groups: int
    sent_total: int
    delivered_total: int
    acked_total: int
    read_at_ms: int
    parts: int
    body_bytes: int
    def __init__(self, name: _Optional[str] = ..., uid: _Optional[int] = ..., shard: _Optional[int] = ..., is_subscription: bool = ..., waiting: _Optional[int] = ..., delayed: _Optional[int] = ..., in_flight: _Optional[int] = ..., parked: _Optional[int] = ..., deferred: _Optional[int] = ..., bytes: _Optional[int] = ..., oldest_age_ms: _Optional[int] = ..., consumers: _Optional[int] = ..., sent_per_second: _Optional[float] = ..., delivered_per_second: _Optional[float] = ..., acked_per_second: _Optional[float] = ..., fullness: _Optional[float] = ..., schedules: _Optional[int] = ..., dead_letter: _Optional[str] = ..., is_dead_letter_target: bool = ..., condition: _Optional[_Union[QueueCondition, str]] = ..., trend: _Optional[_Iterable[int]] = ..., no_consumer_since_ms: _Optional[int] = ..., growing_since_ms: _Optional[int] = ..., lacks_consumer: bool = ..., groups: _Optional[int] = ..., sent_total: _Optional[int] = ..., delivered_total: _Optional[int] = ..., acked_total: _Optional[int] = ..., read_at_ms: _Optional[int] = ..., parts: _Optional[int] = ..., body_bytes: _Optional[int] = ...) -> None: ...

class GetQueueStatsRequest(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class QueueHistoryRequest(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class ClusterHistoryRequest(_message.Message):
    __slots__ = ("namespace",)
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    def __init__(self, namespace: _Optional[str] = ...) -> None: ...

class History(_message.Message):
    __slots__ = ("samples", "missing_shards")
    SAMPLES_FIELD_NUMBER: _ClassVar[int]
    MISSING_SHARDS_FIELD_NUMBER: _ClassVar[int]
    samples: _containers.RepeatedCompositeFieldContainer[HistorySample]
    missing_shards: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, samples: _Optional[_Iterable[_Union[HistorySample, _Mapping]]] = ..., missing_shards: _Optional[_Iterable[int]] = ...) -> None: ...

class HistorySample(_message.Message):
    __slots__ = ("at_ms", "sent_per_second", "delivered_per_second", "acked_per_second", "waiting", "in_flight", "consumers")
    AT_MS_FIELD_NUMBER: _ClassVar[int]
    SENT_PER_SECOND_FIELD_NUMBER: _ClassVar[int]
    DELIVERED_PER_SECOND_FIELD_NUMBER: _ClassVar[int]
    ACKED_PER_SECOND_FIELD_NUMBER: _ClassVar[int]
    WAITING_FIELD_NUMBER: _ClassVar[int]
    IN_FLIGHT_FIELD_NUMBER: _ClassVar[int]
    CONSUMERS_FIELD_NUMBER: _ClassVar[int]
    at_ms: int
    sent_per_second: float
    delivered_per_second: float
    acked_per_second: float
    waiting: int
    in_flight: int
    consumers: int
    def __init__(self, at_ms: _Optional[int] = ..., sent_per_second: _Optional[float] = ..., delivered_per_second: _Optional[float] = ..., acked_per_second: _Optional[float] = ..., waiting: _Optional[int] = ..., in_flight: _Optional[int] = ..., consumers: _Optional[int] = ...) -> None: ...

class ListNamespacesRequest(_message.Message):
    __slots__ = ("namespace", "page_size", "page_token")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    page_size: int
    page_token: str
    def __init__(self, namespace: _Optional[str] = ..., page_size: _Optional[int] = ..., page_token: _Optional[str] = ...) -> None: ...

class ListNamespacesResponse(_message.Message):
    __slots__ = ("namespaces", "next_page_token")
    NAMESPACES_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    namespaces: _containers.RepeatedScalarFieldContainer[str]
    next_page_token: str
    def __init__(self, namespaces: _Optional[_Iterable[str]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class GetBooksRequest(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class ListBooksRequest(_message.Message):
    __slots__ = ("namespace", "names", "discarded_within_ms", "limit", "with_other_namespaces")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAMES_FIELD_NUMBER: _ClassVar[int]
    DISCARDED_WITHIN_MS_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    WITH_OTHER_NAMESPACES_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    names: _containers.RepeatedScalarFieldContainer[str]
    discarded_within_ms: int
    limit: int
    with_other_namespaces: bool
    def __init__(self, namespace: _Optional[str] = ..., names: _Optional[_Iterable[str]] = ..., discarded_within_ms: _Optional[int] = ..., limit: _Optional[int] = ..., with_other_namespaces: bool = ...) -> None: ...

class ListBooksResponse(_message.Message):
    __slots__ = ("books", "matching", "totals", "missing_shards", "other_namespaces")
    BOOKS_FIELD_NUMBER: _ClassVar[int]
    MATCHING_FIELD_NUMBER: _ClassVar[int]
    TOTALS_FIELD_NUMBER: _ClassVar[int]
    MISSING_SHARDS_FIELD_NUMBER: _ClassVar[int]
    OTHER_NAMESPACES_FIELD_NUMBER: _ClassVar[int]
    books: _containers.RepeatedCompositeFieldContainer[Books]
    matching: int
    totals: Books
    missing_shards: _containers.RepeatedScalarFieldContainer[int]
    other_namespaces: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, books: _Optional[_Iterable[_Union[Books, _Mapping]]] = ..., matching: _Optional[int] = ..., totals: _Optional[_Union[Books, _Mapping]] = ..., missing_shards: _Optional[_Iterable[int]] = ..., other_namespaces: _Optional[_Iterable[str]] = ...) -> None: ...

class Books(_message.Message):
    __slots__ = ("name", "uid", "is_topic", "accepted", "here", "ends", "since_ms", "deleted_ms", "is_upper_bound", "unrouted")
    NAME_FIELD_NUMBER: _ClassVar[int]
    UID_FIELD_NUMBER: _ClassVar[int]
    IS_TOPIC_FIELD_NUMBER: _ClassVar[int]
    ACCEPTED_FIELD_NUMBER: _ClassVar[int]
    HERE_FIELD_NUMBER: _ClassVar[int]
    ENDS_FIELD_NUMBER: _ClassVar[int]
    SINCE_MS_FIELD_NUMBER: _ClassVar[int]
    DELETED_MS_FIELD_NUMBER: _ClassVar[int]
    IS_UPPER_BOUND_FIELD_NUMBER: _ClassVar[int]
    UNROUTED_FIELD_NUMBER: _ClassVar[int]
    name: str
    uid: int
    is_topic: bool
    accepted: int
    here: int
    ends: _containers.RepeatedCompositeFieldContainer[EndCount]
    since_ms: int
    deleted_ms: int
    is_upper_bound: bool
    unrouted: _containers.RepeatedCompositeFieldContainer[UnroutedSource]
    def __init__(self, name: _Optional[str] = ..., uid: _Optional[int] = ..., is_topic: bool = ..., accepted: _Optional[int] = ..., here: _Optional[int] = ..., ends: _Optional[_Iterable[_Union[EndCount, _Mapping]]] = ..., since_ms: _Optional[int] = ..., deleted_ms: _Optional[int] = ..., is_upper_bound: bool = ..., unrouted: _Optional[_Iterable[_Union[UnroutedSource, _Mapping]]] = ...) -> None: ...

class UnroutedSource(_message.Message):
    __slots__ = ("name", "count", "examples")
    NAME_FIELD_NUMBER: _ClassVar[int]
    COUNT_FIELD_NUMBER: _ClassVar[int]
    EXAMPLES_FIELD_NUMBER: _ClassVar[int]
    name: str
    count: int
    examples: _containers.RepeatedCompositeFieldContainer[UnroutedExample]
    def __init__(self, name: _Optional[str] = ..., count: _Optional[int] = ..., examples: _Optional[_Iterable[_Union[UnroutedExample, _Mapping]]] = ...) -> None: ...

class UnroutedExample(_message.Message):
    __slots__ = ("routing_key", "sender", "sent_ms")
    ROUTING_KEY_FIELD_NUMBER: _ClassVar[int]
    SENDER_FIELD_NUMBER: _ClassVar[int]
    SENT_MS_FIELD_NUMBER: _ClassVar[int]
    routing_key: str
    sender: str
    sent_ms: int
    def __init__(self, routing_key: _Optional[str] = ..., sender: _Optional[str] = ..., sent_ms: _Optional[int] = ...) -> None: ...

class EndCount(_message.Message):
    __slots__ = ("reason", "count", "last_ms", "recent", "per_second", "recent_expected")
    REASON_FIELD_NUMBER: _ClassVar[int]
    COUNT_FIELD_NUMBER: _ClassVar[int]
    LAST_MS_FIELD_NUMBER: _ClassVar[int]
    RECENT_FIELD_NUMBER: _ClassVar[int]
    PER_SECOND_FIELD_NUMBER: _ClassVar[int]
    RECENT_EXPECTED_FIELD_NUMBER: _ClassVar[int]
    reason: _messages_pb2.EndReason
    count: int
    last_ms: int
    recent: int
    per_second: float
    recent_expected: int
    def __init__(self, reason: _Optional[_Union[_messages_pb2.EndReason, str]] = ..., count: _Optional[int] = ..., last_ms: _Optional[int] = ..., recent: _Optional[int] = ..., per_second: _Optional[float] = ..., recent_expected: _Optional[int] = ...) -> None: ...
