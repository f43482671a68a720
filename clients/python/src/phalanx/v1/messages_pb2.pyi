from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class ReturnReason(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    RETURN_REASON_UNSPECIFIED: _ClassVar[ReturnReason]
    RETURN_REASON_NACKED: _ClassVar[ReturnReason]
    RETURN_REASON_EXPIRED: _ClassVar[ReturnReason]
    RETURN_REASON_CONSUMER_LOST: _ClassVar[ReturnReason]
    RETURN_REASON_GROUP_RETURNED: _ClassVar[ReturnReason]
    RETURN_REASON_CONSUMER_CLOSED: _ClassVar[ReturnReason]

class GroupMode(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    GROUP_MODE_UNSPECIFIED: _ClassVar[GroupMode]
    GROUP_MODE_KEEP_LEASES: _ClassVar[GroupMode]
    GROUP_MODE_STICKY: _ClassVar[GroupMode]
    GROUP_MODE_LABELS: _ClassVar[GroupMode]

class SettleAction(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    SETTLE_ACTION_UNSPECIFIED: _ClassVar[SettleAction]
    SETTLE_ACTION_ACK: _ClassVar[SettleAction]
    SETTLE_ACTION_NACK: _ClassVar[SettleAction]
    SETTLE_ACTION_REJECT: _ClassVar[SettleAction]
    SETTLE_ACTION_EXTEND: _ClassVar[SettleAction]
    SETTLE_ACTION_RELEASE: _ClassVar[SettleAction]
    SETTLE_ACTION_DEFER: _ClassVar[SettleAction]

class AckOrder(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ACK_ORDER_UNSPECIFIED: _ClassVar[AckOrder]
    ACK_ORDER_WAIT: _ClassVar[AckOrder]
    ACK_ORDER_REFUSE: _ClassVar[AckOrder]

class EndReason(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    END_REASON_UNSPECIFIED: _ClassVar[EndReason]
    END_REASON_ACKED: _ClassVar[EndReason]
    END_REASON_DEAD_LETTERED: _ClassVar[EndReason]
    END_REASON_MOVED: _ClassVar[EndReason]
    END_REASON_ROUTED: _ClassVar[EndReason]
    END_REASON_AGED_OUT: _ClassVar[EndReason]
    END_REASON_REWOUND: _ClassVar[EndReason]
    END_REASON_CANCELLED: _ClassVar[EndReason]
    END_REASON_SUPERSEDED: _ClassVar[EndReason]
    END_REASON_ABORTED: _ClassVar[EndReason]
    END_REASON_DUPLICATE: _ClassVar[EndReason]
    END_REASON_FILTERED: _ClassVar[EndReason]
    END_REASON_EXPIRED: _ClassVar[EndReason]
    END_REASON_OVER_LIMIT: _ClassVar[EndReason]
    END_REASON_REJECTED: _ClassVar[EndReason]
    END_REASON_OUT_OF_ATTEMPTS: _ClassVar[EndReason]
    END_REASON_PURGED: _ClassVar[EndReason]
    END_REASON_DELETED: _ClassVar[EndReason]
    END_REASON_QUEUE_DELETED: _ClassVar[EndReason]
    END_REASON_SKIPPED: _ClassVar[EndReason]
    END_REASON_RETENTION: _ClassVar[EndReason]
    END_REASON_NO_ROUTE: _ClassVar[EndReason]
    END_REASON_CYCLE: _ClassVar[EndReason]
    END_REASON_DAMAGED: _ClassVar[EndReason]
    END_REASON_FILTER_FAILED: _ClassVar[EndReason]

class SettleResult(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    SETTLE_RESULT_UNSPECIFIED: _ClassVar[SettleResult]
    SETTLE_RESULT_ACKED: _ClassVar[SettleResult]
    SETTLE_RESULT_NACKED: _ClassVar[SettleResult]
    SETTLE_RESULT_REJECTED: _ClassVar[SettleResult]
    SETTLE_RESULT_EXTENDED: _ClassVar[SettleResult]
    SETTLE_RESULT_LEASE_OVER: _ClassVar[SettleResult]
RETURN_REASON_UNSPECIFIED: ReturnReason
RETURN_REASON_NACKED: ReturnReason
RETURN_REASON_EXPIRED: ReturnReason
RETURN_REASON_CONSUMER_LOST: ReturnReason
RETURN_REASON_GROUP_RETURNED: ReturnReason
RETURN_REASON_CONSUMER_CLOSED: ReturnReason
GROUP_MODE_UNSPECIFIED: GroupMode
GROUP_MODE_KEEP_LEASES: GroupMode
GROUP_MODE_STICKY: GroupMode
GROUP_MODE_LABELS: GroupMode
SETTLE_ACTION_UNSPECIFIED: SettleAction
SETTLE_ACTION_ACK: SettleAction
SETTLE_ACTION_NACK: SettleAction
SETTLE_ACTION_REJECT: SettleAction
SETTLE_ACTION_EXTEND: SettleAction
SETTLE_ACTION_RELEASE: SettleAction
SETTLE_ACTION_DEFER: SettleAction
ACK_ORDER_UNSPECIFIED: AckOrder
ACK_ORDER_WAIT: AckOrder
ACK_ORDER_REFUSE: AckOrder
END_REASON_UNSPECIFIED: EndReason
END_REASON_ACKED: EndReason
END_REASON_DEAD_LETTERED: EndReason
END_REASON_MOVED: EndReason
END_REASON_ROUTED: EndReason
END_REASON_AGED_OUT: EndReason
END_REASON_REWOUND: EndReason
END_REASON_CANCELLED: EndReason
END_REASON_SUPERSEDED: EndReason
END_REASON_ABORTED: EndReason
END_REASON_DUPLICATE: EndReason
END_REASON_FILTERED: EndReason
END_REASON_EXPIRED: EndReason
END_REASON_OVER_LIMIT: EndReason
END_REASON_REJECTED: EndReason
END_REASON_OUT_OF_ATTEMPTS: EndReason
END_REASON_PURGED: EndReason
END_REASON_DELETED: EndReason
END_REASON_QUEUE_DELETED: EndReason
END_REASON_SKIPPED: EndReason
END_REASON_RETENTION: EndReason
END_REASON_NO_ROUTE: EndReason
END_REASON_CYCLE: EndReason
END_REASON_DAMAGED: EndReason
END_REASON_FILTER_FAILED: EndReason
SETTLE_RESULT_UNSPECIFIED: SettleResult
SETTLE_RESULT_ACKED: SettleResult
SETTLE_RESULT_NACKED: SettleResult
SETTLE_RESULT_REJECTED: SettleResult
SETTLE_RESULT_EXTENDED: SettleResult
SETTLE_RESULT_LEASE_OVER: SettleResult

class Message(_message.Message):
    __slots__ = ("body", "headers", "content_type", "group", "deduplication_id", "correlation_id", "reply_to", "traceparent", "routing_key", "delay_ms", "deliver_at_ms", "ttl_ms", "priority", "checksum", "sent_to")
    class HeadersEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: bytes
        def __init__(self, key: _Optional[str] = ..., value: _Optional[bytes] = ...) -> None: ...
    BODY_FIELD_NUMBER: _ClassVar[int]
    HEADERS_FIELD_NUMBER: _ClassVar[int]
    CONTENT_TYPE_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    DEDUPLICATION_ID_FIELD_NUMBER: _ClassVar[int]
    CORRELATION_ID_FIELD_NUMBER: _ClassVar[int]
    REPLY_TO_FIELD_NUMBER: _ClassVar[int]
    TRACEPARENT_FIELD_NUMBER: _ClassVar[int]
    ROUTING_KEY_FIELD_NUMBER: _ClassVar[int]
    DELAY_MS_FIELD_NUMBER: _ClassVar[int]
    DELIVER_AT_MS_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    PRIORITY_FIELD_NUMBER: _ClassVar[int]
    CHECKSUM_FIELD_NUMBER: _ClassVar[int]
    SENT_TO_FIELD_NUMBER: _ClassVar[int]
    body: bytes
    headers: _containers.ScalarMap[str, bytes]
    content_type: str
    group: bytes
    deduplication_id: str
    correlation_id: str
    reply_to: str
    traceparent: str
    routing_key: str
    delay_ms: int
    deliver_at_ms: int
    ttl_ms: int
    priority: int
    checksum: int
    sent_to: str
    def __init__(self, body: _Optional[bytes] = ..., headers: _Optional[_Mapping[str, bytes]] = ..., content_type: _Optional[str] = ..., group: _Optional[bytes] = ..., deduplication_id: _Optional[str] = ..., correlation_id: _Optional[str] = ..., reply_to: _Optional[str] = ..., traceparent: _Optional[str] = ..., routing_key: _Optional[str] = ..., delay_ms: _Optional[int] = ..., deliver_at_ms: _Optional[int] = ..., ttl_ms: _Optional[int] = ..., priority: _Optional[int] = ..., checksum: _Optional[int] = ..., sent_to: _Optional[str] = ...) -> None: ...

class SendRequest(_message.Message):
    __slots__ = ("namespace", "queue", "messages", "request_id", "mandatory", "queue_uid")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    MESSAGES_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    MANDATORY_FIELD_NUMBER: _ClassVar[int]
    QUEUE_UID_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    queue: str
    messages: _containers.RepeatedCompositeFieldContainer[Message]
    request_id: bytes
    mandatory: bool
    queue_uid: int
    def __init__(self, namespace: _Optional[str] = ..., queue: _Optional[str] = ..., messages: _Optional[_Iterable[_Union[Message, _Mapping]]] = ..., request_id: _Optional[bytes] = ..., mandatory: bool = ..., queue_uid: _Optional[int] = ...) -> None: ...

class SendResponse(_message.Message):
    __slots__ = ("first_sequence", "count", "duplicates", "repeated", "matched", "queue_uid", "later_queue_uid")
    FIRST_SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    COUNT_FIELD_NUMBER: _ClassVar[int]
    DUPLICATES_FIELD_NUMBER: _ClassVar[int]
    REPEATED_FIELD_NUMBER: _ClassVar[int]
    MATCHED_FIELD_NUMBER: _ClassVar[int]
    QUEUE_UID_FIELD_NUMBER: _ClassVar[int]
    LATER_QUEUE_UID_FIELD_NUMBER: _ClassVar[int]
    first_sequence: int
    count: int
    duplicates: _containers.RepeatedCompositeFieldContainer[Duplicate]
    repeated: bool
    matched: int
    queue_uid: int
    later_queue_uid: int
    def __init__(self, first_sequence: _Optional[int] = ..., count: _Optional[int] = ..., duplicates: _Optional[_Iterable[_Union[Duplicate, _Mapping]]] = ..., repeated: bool = ..., matched: _Optional[int] = ..., queue_uid: _Optional[int] = ..., later_queue_uid: _Optional[int] = ...) -> None: ...

class SendEachRequest(_message.Message):
    __slots__ = ("namespace", "queue", "sends")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    SENDS_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    queue: str
    sends: _containers.RepeatedCompositeFieldContainer[SingleSend]
    def __init__(self, namespace: _Optional[str] = ..., queue: _Optional[str] = ..., sends: _Optional[_Iterable[_Union[SingleSend, _Mapping]]] = ...) -> None: ...

class SingleSend(_message.Message):
    __slots__ = ("messages", "request_id")
    MESSAGES_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    messages: _containers.RepeatedCompositeFieldContainer[Message]
    request_id: bytes
    def __init__(self, messages: _Optional[_Iterable[_Union[Message, _Mapping]]] = ..., request_id: _Optional[bytes] = ...) -> None: ...

class SendEachResponse(_message.Message):
    __slots__ = ("confirmations",)
    CONFIRMATIONS_FIELD_NUMBER: _ClassVar[int]
    confirmations: _containers.RepeatedCompositeFieldContainer[Confirmation]
    def __init__(self, confirmations: _Optional[_Iterable[_Union[Confirmation, _Mapping]]] = ...) -> None: ...

class Duplicate(_message.Message):
    __slots__ = ("position", "original_sequence")
    POSITION_FIELD_NUMBER: _ClassVar[int]
    ORIGINAL_SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    position: int
    original_sequence: int
    def __init__(self, position: _Optional[int] = ..., original_sequence: _Optional[int] = ...) -> None: ...

class SendStreamRequest(_message.Message):
    __slots__ = ("open", "batches")
    OPEN_FIELD_NUMBER: _ClassVar[int]
    BATCHES_FIELD_NUMBER: _ClassVar[int]
    open: ProducerOpen
    batches: _containers.RepeatedCompositeFieldContainer[ProducerBatch]
    def __init__(self, open: _Optional[_Union[ProducerOpen, _Mapping]] = ..., batches: _Optional[_Iterable[_Union[ProducerBatch, _Mapping]]] = ...) -> None: ...

class ProducerOpen(_message.Message):
    __slots__ = ("namespace", "queue", "producer_id")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    PRODUCER_ID_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    queue: str
    producer_id: bytes
    def __init__(self, namespace: _Optional[str] = ..., queue: _Optional[str] = ..., producer_id: _Optional[bytes] = ...) -> None: ...

class ProducerBatch(_message.Message):
    __slots__ = ("number", "messages", "mandatory")
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    MESSAGES_FIELD_NUMBER: _ClassVar[int]
    MANDATORY_FIELD_NUMBER: _ClassVar[int]
    number: int
    messages: _containers.RepeatedCompositeFieldContainer[Message]
    mandatory: bool
    def __init__(self, number: _Optional[int] = ..., messages: _Optional[_Iterable[_Union[Message, _Mapping]]] = ..., mandatory: bool = ...) -> None: ...

class SendStreamResponse(_message.Message):
    __slots__ = ("confirmations",)
    CONFIRMATIONS_FIELD_NUMBER: _ClassVar[int]
    confirmations: _containers.RepeatedCompositeFieldContainer[Confirmation]
    def __init__(self, confirmations: _Optional[_Iterable[_Union[Confirmation, _Mapping]]] = ...) -> None: ...

class Confirmation(_message.Message):
    __slots__ = ("number", "sent", "failure")
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    SENT_FIELD_NUMBER: _ClassVar[int]
    FAILURE_FIELD_NUMBER: _ClassVar[int]
    number: int
    sent: SendResponse
    failure: Failure
    def __init__(self, number: _Optional[int] = ..., sent: _Optional[_Union[SendResponse, _Mapping]] = ..., failure: _Optional[_Union[Failure, _Mapping]] = ...) -> None: ...

class Failure(_message.Message):
    __slots__ = ("reason", "message", "consumed", "retry_delay_ms")
    REASON_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    CONSUMED_FIELD_NUMBER: _ClassVar[int]
    RETRY_DELAY_MS_FIELD_NUMBER: _ClassVar[int]
    reason: str
    message: str
    consumed: bool
    retry_delay_ms: int
    def __init__(self, reason: _Optional[str] = ..., message: _Optional[str] = ..., consumed: bool = ..., retry_delay_ms: _Optional[int] = ...) -> None: ...

class ReceiveRequest(_message.Message):
    __slots__ = ("namespace", "queue", "consumer_id", "request_id", "max_messages", "wait_ms", "lease_ms", "repeated", "auto_ack", "sequences", "remember_ms", "held_group", "keep_parked", "include_ready", "selector", "probe", "dead_letter_at_receive", "renew_on_repeat", "expire_deferred", "reject_used_id", "group_mode", "returns_last")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    CONSUMER_ID_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    MAX_MESSAGES_FIELD_NUMBER: _ClassVar[int]
    WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    LEASE_MS_FIELD_NUMBER: _ClassVar[int]
    REPEATED_FIELD_NUMBER: _ClassVar[int]
    AUTO_ACK_FIELD_NUMBER: _ClassVar[int]
    SEQUENCES_FIELD_NUMBER: _ClassVar[int]
    REMEMBER_MS_FIELD_NUMBER: _ClassVar[int]
    HELD_GROUP_FIELD_NUMBER: _ClassVar[int]
    KEEP_PARKED_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_READY_FIELD_NUMBER: _ClassVar[int]
    SELECTOR_FIELD_NUMBER: _ClassVar[int]
    PROBE_FIELD_NUMBER: _ClassVar[int]
    DEAD_LETTER_AT_RECEIVE_FIELD_NUMBER: _ClassVar[int]
    RENEW_ON_REPEAT_FIELD_NUMBER: _ClassVar[int]
    EXPIRE_DEFERRED_FIELD_NUMBER: _ClassVar[int]
    REJECT_USED_ID_FIELD_NUMBER: _ClassVar[int]
    GROUP_MODE_FIELD_NUMBER: _ClassVar[int]
    RETURNS_LAST_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    queue: str
    consumer_id: bytes
    request_id: bytes
    max_messages: int
    wait_ms: int
    lease_ms: int
    repeated: bool
    auto_ack: bool
    sequences: _containers.RepeatedScalarFieldContainer[int]
    remember_ms: int
    held_group: bool
    keep_parked: bool
    include_ready: bool
    selector: str
    probe: bool
    dead_letter_at_receive: bool
    renew_on_repeat: bool
    expire_deferred: bool
    reject_used_id: bool
    group_mode: GroupMode
    returns_last: bool
    def __init__(self, namespace: _Optional[str] = ..., queue: _Optional[str] = ..., consumer_id: _Optional[bytes] = ..., request_id: _Optional[bytes] = ..., max_messages: _Optional[int] = ..., wait_ms: _Optional[int] = ..., lease_ms: _Optional[int] = ..., repeated: bool = ..., auto_ack: bool = ..., sequences: _Optional[_Iterable[int]] = ..., remember_ms: _Optional[int] = ..., held_group: bool = ..., keep_parked: bool = ..., include_ready: bool = ..., selector: _Optional[str] = ..., probe: bool = ..., dead_letter_at_receive: bool = ..., renew_on_repeat: bool = ..., expire_deferred: bool = ..., reject_used_id: bool = ..., group_mode: _Optional[_Union[GroupMode, str]] = ..., returns_last: bool = ...) -> None: ...

class ReceiveResponse(_message.Message):
    __slots__ = ("deliveries", "ready", "queue_uid", "first_delivered_ms", "available", "remembered")
    DELIVERIES_FIELD_NUMBER: _ClassVar[int]
    READY_FIELD_NUMBER: _ClassVar[int]
    QUEUE_UID_FIELD_NUMBER: _ClassVar[int]
    FIRST_DELIVERED_MS_FIELD_NUMBER: _ClassVar[int]
    AVAILABLE_FIELD_NUMBER: _ClassVar[int]
    REMEMBERED_FIELD_NUMBER: _ClassVar[int]
    deliveries: _containers.RepeatedCompositeFieldContainer[Delivery]
    ready: int
    queue_uid: int
    first_delivered_ms: _containers.RepeatedScalarFieldContainer[int]
    available: bool
    remembered: bool
    def __init__(self, deliveries: _Optional[_Iterable[_Union[Delivery, _Mapping]]] = ..., ready: _Optional[int] = ..., queue_uid: _Optional[int] = ..., first_delivered_ms: _Optional[_Iterable[int]] = ..., available: bool = ..., remembered: bool = ...) -> None: ...

class Delivery(_message.Message):
    __slots__ = ("token", "sequence", "attempt", "deadline_ms", "enqueued_ms", "expires_ms", "redelivery", "message", "lease_left_ms", "group_state")
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    ATTEMPT_FIELD_NUMBER: _ClassVar[int]
    DEADLINE_MS_FIELD_NUMBER: _ClassVar[int]
    ENQUEUED_MS_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_MS_FIELD_NUMBER: _ClassVar[int]
    REDELIVERY_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    LEASE_LEFT_MS_FIELD_NUMBER: _ClassVar[int]
    GROUP_STATE_FIELD_NUMBER: _ClassVar[int]
    token: int
    sequence: int
    attempt: int
    deadline_ms: int
    enqueued_ms: int
    expires_ms: int
    redelivery: ReturnReason
    message: Message
    lease_left_ms: int
    group_state: bytes
    def __init__(self, token: _Optional[int] = ..., sequence: _Optional[int] = ..., attempt: _Optional[int] = ..., deadline_ms: _Optional[int] = ..., enqueued_ms: _Optional[int] = ..., expires_ms: _Optional[int] = ..., redelivery: _Optional[_Union[ReturnReason, str]] = ..., message: _Optional[_Union[Message, _Mapping]] = ..., lease_left_ms: _Optional[int] = ..., group_state: _Optional[bytes] = ...) -> None: ...

class ConsumeRequest(_message.Message):
    __slots__ = ("attach", "settle", "window", "close", "credit", "grant", "retire", "relay_stops")
    ATTACH_FIELD_NUMBER: _ClassVar[int]
    SETTLE_FIELD_NUMBER: _ClassVar[int]
    WINDOW_FIELD_NUMBER: _ClassVar[int]
    CLOSE_FIELD_NUMBER: _ClassVar[int]
    CREDIT_FIELD_NUMBER: _ClassVar[int]
    GRANT_FIELD_NUMBER: _ClassVar[int]
    RETIRE_FIELD_NUMBER: _ClassVar[int]
    RELAY_STOPS_FIELD_NUMBER: _ClassVar[int]
    attach: ConsumerAttach
    settle: _containers.RepeatedCompositeFieldContainer[SettleItem]
    window: Window
    close: bool
    credit: Credit
    grant: Grant
    retire: bool
    relay_stops: bool
    def __init__(self, attach: _Optional[_Union[ConsumerAttach, _Mapping]] = ..., settle: _Optional[_Iterable[_Union[SettleItem, _Mapping]]] = ..., window: _Optional[_Union[Window, _Mapping]] = ..., close: bool = ..., credit: _Optional[_Union[Credit, _Mapping]] = ..., grant: _Optional[_Union[Grant, _Mapping]] = ..., retire: bool = ..., relay_stops: bool = ...) -> None: ...

class Grant(_message.Message):
    __slots__ = ("bytes", "revoke", "release")
    BYTES_FIELD_NUMBER: _ClassVar[int]
    REVOKE_FIELD_NUMBER: _ClassVar[int]
    RELEASE_FIELD_NUMBER: _ClassVar[int]
    bytes: int
    revoke: bool
    release: bool
    def __init__(self, bytes: _Optional[int] = ..., revoke: bool = ..., release: bool = ...) -> None: ...

class GrantStatus(_message.Message):
    __slots__ = ("returned_bytes", "next_bytes", "waiting_bytes")
    RETURNED_BYTES_FIELD_NUMBER: _ClassVar[int]
    NEXT_BYTES_FIELD_NUMBER: _ClassVar[int]
    WAITING_BYTES_FIELD_NUMBER: _ClassVar[int]
    returned_bytes: int
    next_bytes: int
    waiting_bytes: int
    def __init__(self, returned_bytes: _Optional[int] = ..., next_bytes: _Optional[int] = ..., waiting_bytes: _Optional[int] = ...) -> None: ...

class Credit(_message.Message):
    __slots__ = ("until", "drain")
    UNTIL_FIELD_NUMBER: _ClassVar[int]
    DRAIN_FIELD_NUMBER: _ClassVar[int]
    until: int
    drain: bool
    def __init__(self, until: _Optional[int] = ..., drain: bool = ...) -> None: ...

class ConsumerAttach(_message.Message):
    __slots__ = ("namespace", "queue", "consumer_id", "incarnation", "name", "window", "lease_ms", "held", "priority", "auto_ack", "exclusive", "keep_leases", "held_group", "with_credit", "received_up_to", "selector", "client_address", "progress", "grant_wait_ms", "group_window", "receipts", "resume_min_ms", "retired", "negative_priority", "queue_uid", "group_mode", "returns_last")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    CONSUMER_ID_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    WINDOW_FIELD_NUMBER: _ClassVar[int]
    LEASE_MS_FIELD_NUMBER: _ClassVar[int]
    HELD_FIELD_NUMBER: _ClassVar[int]
    PRIORITY_FIELD_NUMBER: _ClassVar[int]
    AUTO_ACK_FIELD_NUMBER: _ClassVar[int]
    EXCLUSIVE_FIELD_NUMBER: _ClassVar[int]
    KEEP_LEASES_FIELD_NUMBER: _ClassVar[int]
    HELD_GROUP_FIELD_NUMBER: _ClassVar[int]
    WITH_CREDIT_FIELD_NUMBER: _ClassVar[int]
    RECEIVED_UP_TO_FIELD_NUMBER: _ClassVar[int]
    SELECTOR_FIELD_NUMBER: _ClassVar[int]
    CLIENT_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    PROGRESS_FIELD_NUMBER: _ClassVar[int]
    GRANT_WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    GROUP_WINDOW_FIELD_NUMBER: _ClassVar[int]
    RECEIPTS_FIELD_NUMBER: _ClassVar[int]
    RESUME_MIN_MS_FIELD_NUMBER: _ClassVar[int]
    RETIRED_FIELD_NUMBER: _ClassVar[int]
    NEGATIVE_PRIORITY_FIELD_NUMBER: _ClassVar[int]
    QUEUE_UID_FIELD_NUMBER: _ClassVar[int]
    GROUP_MODE_FIELD_NUMBER: _ClassVar[int]
    RETURNS_LAST_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    queue: str
    consumer_id: bytes
    incarnation: int
    name: str
    window: Window
    lease_ms: int
    held: _containers.RepeatedCompositeFieldContainer[TokenRange]
    priority: int
    auto_ack: bool
    exclusive: bool
    keep_leases: bool
    held_group: bool
    with_credit: bool
    received_up_to: int
    selector: str
    client_address: str
    progress: ConsumerProgress
    grant_wait_ms: int
    group_window: int
    receipts: bool
    resume_min_ms: int
    retired: bool
    negative_priority: int
    queue_uid: int
    group_mode: GroupMode
    returns_last: bool
    def __init__(self, namespace: _Optional[str] = ..., queue: _Optional[str] = ..., consumer_id: _Optional[bytes] = ..., incarnation: _Optional[int] = ..., name: _Optional[str] = ..., window: _Optional[_Union[Window, _Mapping]] = ..., lease_ms: _Optional[int] = ..., held: _Optional[_Iterable[_Union[TokenRange, _Mapping]]] = ..., priority: _Optional[int] = ..., auto_ack: bool = ..., exclusive: bool = ..., keep_leases: bool = ..., held_group: bool = ..., with_credit: bool = ..., received_up_to: _Optional[int] = ..., selector: _Optional[str] = ..., client_address: _Optional[str] = ..., progress: _Optional[_Union[ConsumerProgress, _Mapping]] = ..., grant_wait_ms: _Optional[int] = ..., group_window: _Optional[int] = ..., receipts: bool = ..., resume_min_ms: _Optional[int] = ..., retired: bool = ..., negative_priority: _Optional[int] = ..., queue_uid: _Optional[int] = ..., group_mode: _Optional[_Union[GroupMode, str]] = ..., returns_last: bool = ...) -> None: ...

class ConsumerProgress(_message.Message):
    __slots__ = ("first_incarnation", "last_token")
    FIRST_INCARNATION_FIELD_NUMBER: _ClassVar[int]
    LAST_TOKEN_FIELD_NUMBER: _ClassVar[int]
    first_incarnation: int
    last_token: int
    def __init__(self, first_incarnation: _Optional[int] = ..., last_token: _Optional[int] = ...) -> None: ...

class Window(_message.Message):
    __slots__ = ("messages", "bytes")
    MESSAGES_FIELD_NUMBER: _ClassVar[int]
    BYTES_FIELD_NUMBER: _ClassVar[int]
    messages: int
    bytes: int
    def __init__(self, messages: _Optional[int] = ..., bytes: _Optional[int] = ...) -> None: ...

class ConsumeResponse(_message.Message):
    __slots__ = ("attached", "deliveries", "settled", "ended", "drained", "grant", "drain_incomplete")
    ATTACHED_FIELD_NUMBER: _ClassVar[int]
    DELIVERIES_FIELD_NUMBER: _ClassVar[int]
    SETTLED_FIELD_NUMBER: _ClassVar[int]
    ENDED_FIELD_NUMBER: _ClassVar[int]
    DRAINED_FIELD_NUMBER: _ClassVar[int]
    GRANT_FIELD_NUMBER: _ClassVar[int]
    DRAIN_INCOMPLETE_FIELD_NUMBER: _ClassVar[int]
    attached: ConsumerAttached
    deliveries: _containers.RepeatedCompositeFieldContainer[Delivery]
    settled: _containers.RepeatedCompositeFieldContainer[SettleOutcome]
    ended: _containers.RepeatedCompositeFieldContainer[LeaseEnded]
    drained: bool
    grant: GrantStatus
    drain_incomplete: bool
    def __init__(self, attached: _Optional[_Union[ConsumerAttached, _Mapping]] = ..., deliveries: _Optional[_Iterable[_Union[Delivery, _Mapping]]] = ..., settled: _Optional[_Iterable[_Union[SettleOutcome, _Mapping]]] = ..., ended: _Optional[_Iterable[_Union[LeaseEnded, _Mapping]]] = ..., drained: bool = ..., grant: _Optional[_Union[GrantStatus, _Mapping]] = ..., drain_incomplete: bool = ...) -> None: ...

class ConsumerAttached(_message.Message):
    __slots__ = ("lost", "lease_ms", "strict", "queue_uid", "grants")
    LOST_FIELD_NUMBER: _ClassVar[int]
    LEASE_MS_FIELD_NUMBER: _ClassVar[int]
    STRICT_FIELD_NUMBER: _ClassVar[int]
    QUEUE_UID_FIELD_NUMBER: _ClassVar[int]
    GRANTS_FIELD_NUMBER: _ClassVar[int]
    lost: _containers.RepeatedScalarFieldContainer[int]
    lease_ms: int
    strict: bool
    queue_uid: int
    grants: bool
    def __init__(self, lost: _Optional[_Iterable[int]] = ..., lease_ms: _Optional[int] = ..., strict: bool = ..., queue_uid: _Optional[int] = ..., grants: bool = ...) -> None: ...

class LeaseEnded(_message.Message):
    __slots__ = ("token", "reason")
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    token: int
    reason: ReturnReason
    def __init__(self, token: _Optional[int] = ..., reason: _Optional[_Union[ReturnReason, str]] = ...) -> None: ...

class TokenRange(_message.Message):
    __slots__ = ("first", "last")
    FIRST_FIELD_NUMBER: _ClassVar[int]
    LAST_FIELD_NUMBER: _ClassVar[int]
    first: int
    last: int
    def __init__(self, first: _Optional[int] = ..., last: _Optional[int] = ...) -> None: ...

class SettleItem(_message.Message):
    __slots__ = ("action", "tokens", "up_to", "delay_ms", "lease_ms", "late", "details", "headers", "failed", "seen", "ack_order", "end_reason", "expired")
    ACTION_FIELD_NUMBER: _ClassVar[int]
    TOKENS_FIELD_NUMBER: _ClassVar[int]
    UP_TO_FIELD_NUMBER: _ClassVar[int]
    DELAY_MS_FIELD_NUMBER: _ClassVar[int]
    LEASE_MS_FIELD_NUMBER: _ClassVar[int]
    LATE_FIELD_NUMBER: _ClassVar[int]
    DETAILS_FIELD_NUMBER: _ClassVar[int]
    HEADERS_FIELD_NUMBER: _ClassVar[int]
    FAILED_FIELD_NUMBER: _ClassVar[int]
    SEEN_FIELD_NUMBER: _ClassVar[int]
    ACK_ORDER_FIELD_NUMBER: _ClassVar[int]
    END_REASON_FIELD_NUMBER: _ClassVar[int]
    EXPIRED_FIELD_NUMBER: _ClassVar[int]
    action: SettleAction
    tokens: _containers.RepeatedCompositeFieldContainer[TokenRange]
    up_to: int
    delay_ms: int
    lease_ms: int
    late: LateAck
    details: RejectDetails
    headers: HeaderChanges
    failed: bool
    seen: bool
    ack_order: AckOrder
    end_reason: EndReason
    expired: bool
    def __init__(self, action: _Optional[_Union[SettleAction, str]] = ..., tokens: _Optional[_Iterable[_Union[TokenRange, _Mapping]]] = ..., up_to: _Optional[int] = ..., delay_ms: _Optional[int] = ..., lease_ms: _Optional[int] = ..., late: _Optional[_Union[LateAck, _Mapping]] = ..., details: _Optional[_Union[RejectDetails, _Mapping]] = ..., headers: _Optional[_Union[HeaderChanges, _Mapping]] = ..., failed: bool = ..., seen: bool = ..., ack_order: _Optional[_Union[AckOrder, str]] = ..., end_reason: _Optional[_Union[EndReason, str]] = ..., expired: bool = ...) -> None: ...

class HeaderChanges(_message.Message):
    __slots__ = ("set", "remove")
    class SetEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: bytes
        def __init__(self, key: _Optional[str] = ..., value: _Optional[bytes] = ...) -> None: ...
    SET_FIELD_NUMBER: _ClassVar[int]
    REMOVE_FIELD_NUMBER: _ClassVar[int]
    set: _containers.ScalarMap[str, bytes]
    remove: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, set: _Optional[_Mapping[str, bytes]] = ..., remove: _Optional[_Iterable[str]] = ...) -> None: ...

class LateAck(_message.Message):
    __slots__ = ("sequence", "attempt")
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    ATTEMPT_FIELD_NUMBER: _ClassVar[int]
    sequence: int
    attempt: int
    def __init__(self, sequence: _Optional[int] = ..., attempt: _Optional[int] = ...) -> None: ...

class RejectDetails(_message.Message):
    __slots__ = ("cause", "headers")
    class HeadersEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: bytes
        def __init__(self, key: _Optional[str] = ..., value: _Optional[bytes] = ...) -> None: ...
    CAUSE_FIELD_NUMBER: _ClassVar[int]
    HEADERS_FIELD_NUMBER: _ClassVar[int]
    cause: str
    headers: _containers.ScalarMap[str, bytes]
    def __init__(self, cause: _Optional[str] = ..., headers: _Optional[_Mapping[str, bytes]] = ...) -> None: ...

class SettleRequest(_message.Message):
    __slots__ = ("namespace", "queue", "consumer_id", "items", "relayed_to")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    CONSUMER_ID_FIELD_NUMBER: _ClassVar[int]
    ITEMS_FIELD_NUMBER: _ClassVar[int]
    RELAYED_TO_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    queue: str
    consumer_id: bytes
    items: _containers.RepeatedCompositeFieldContainer[SettleItem]
    relayed_to: RelayTarget
    def __init__(self, namespace: _Optional[str] = ..., queue: _Optional[str] = ..., consumer_id: _Optional[bytes] = ..., items: _Optional[_Iterable[_Union[SettleItem, _Mapping]]] = ..., relayed_to: _Optional[_Union[RelayTarget, _Mapping]] = ...) -> None: ...

class RelayTarget(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class SettleResponse(_message.Message):
    __slots__ = ("outcomes", "relay_unrecorded")
    OUTCOMES_FIELD_NUMBER: _ClassVar[int]
    RELAY_UNRECORDED_FIELD_NUMBER: _ClassVar[int]
    outcomes: _containers.RepeatedCompositeFieldContainer[SettleOutcome]
    relay_unrecorded: bool
    def __init__(self, outcomes: _Optional[_Iterable[_Union[SettleOutcome, _Mapping]]] = ..., relay_unrecorded: bool = ...) -> None: ...

class SettleOutcome(_message.Message):
    __slots__ = ("tokens", "result", "deadline_ms")
    TOKENS_FIELD_NUMBER: _ClassVar[int]
    RESULT_FIELD_NUMBER: _ClassVar[int]
    DEADLINE_MS_FIELD_NUMBER: _ClassVar[int]
    tokens: TokenRange
    result: SettleResult
    deadline_ms: int
    def __init__(self, tokens: _Optional[_Union[TokenRange, _Mapping]] = ..., result: _Optional[_Union[SettleResult, str]] = ..., deadline_ms: _Optional[int] = ...) -> None: ...

class TransactRequest(_message.Message):
    __slots__ = ("namespace", "request_id", "producer_id", "number", "settles", "sends", "cancels", "await_arrival", "stage", "arriving", "home_uid")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    PRODUCER_ID_FIELD_NUMBER: _ClassVar[int]
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    SETTLES_FIELD_NUMBER: _ClassVar[int]
    SENDS_FIELD_NUMBER: _ClassVar[int]
    CANCELS_FIELD_NUMBER: _ClassVar[int]
    AWAIT_ARRIVAL_FIELD_NUMBER: _ClassVar[int]
    STAGE_FIELD_NUMBER: _ClassVar[int]
    ARRIVING_FIELD_NUMBER: _ClassVar[int]
    HOME_UID_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    request_id: bytes
    producer_id: bytes
    number: int
    settles: _containers.RepeatedCompositeFieldContainer[TransactSettle]
    sends: _containers.RepeatedCompositeFieldContainer[TransactSend]
    cancels: _containers.RepeatedCompositeFieldContainer[TransactCancel]
    await_arrival: bool
    stage: bool
    arriving: PendingArrival
    home_uid: int
    def __init__(self, namespace: _Optional[str] = ..., request_id: _Optional[bytes] = ..., producer_id: _Optional[bytes] = ..., number: _Optional[int] = ..., settles: _Optional[_Iterable[_Union[TransactSettle, _Mapping]]] = ..., sends: _Optional[_Iterable[_Union[TransactSend, _Mapping]]] = ..., cancels: _Optional[_Iterable[_Union[TransactCancel, _Mapping]]] = ..., await_arrival: bool = ..., stage: bool = ..., arriving: _Optional[_Union[PendingArrival, _Mapping]] = ..., home_uid: _Optional[int] = ...) -> None: ...

class TransactCancel(_message.Message):
    __slots__ = ("queue", "sequences")
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    SEQUENCES_FIELD_NUMBER: _ClassVar[int]
    queue: str
    sequences: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, queue: _Optional[str] = ..., sequences: _Optional[_Iterable[int]] = ...) -> None: ...

class TransactSettle(_message.Message):
    __slots__ = ("queue", "consumer_id", "acked", "rejected", "kept", "taken", "uid", "items", "held_group_state")
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    CONSUMER_ID_FIELD_NUMBER: _ClassVar[int]
    ACKED_FIELD_NUMBER: _ClassVar[int]
    REJECTED_FIELD_NUMBER: _ClassVar[int]
    KEPT_FIELD_NUMBER: _ClassVar[int]
    TAKEN_FIELD_NUMBER: _ClassVar[int]
    UID_FIELD_NUMBER: _ClassVar[int]
    ITEMS_FIELD_NUMBER: _ClassVar[int]
    HELD_GROUP_STATE_FIELD_NUMBER: _ClassVar[int]
    queue: str
    consumer_id: bytes
    acked: _containers.RepeatedScalarFieldContainer[int]
    rejected: _containers.RepeatedScalarFieldContainer[int]
    kept: _containers.RepeatedCompositeFieldContainer[KeptState]
    taken: _containers.RepeatedScalarFieldContainer[int]
    uid: int
    items: _containers.RepeatedCompositeFieldContainer[SettleItem]
    held_group_state: bytes
    def __init__(self, queue: _Optional[str] = ..., consumer_id: _Optional[bytes] = ..., acked: _Optional[_Iterable[int]] = ..., rejected: _Optional[_Iterable[int]] = ..., kept: _Optional[_Iterable[_Union[KeptState, _Mapping]]] = ..., taken: _Optional[_Iterable[int]] = ..., uid: _Optional[int] = ..., items: _Optional[_Iterable[_Union[SettleItem, _Mapping]]] = ..., held_group_state: _Optional[bytes] = ...) -> None: ...

class KeptState(_message.Message):
    __slots__ = ("token", "state")
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    token: int
    state: bytes
    def __init__(self, token: _Optional[int] = ..., state: _Optional[bytes] = ...) -> None: ...

class TransactSend(_message.Message):
    __slots__ = ("queue", "messages", "mandatory", "staged", "moved")
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    MESSAGES_FIELD_NUMBER: _ClassVar[int]
    MANDATORY_FIELD_NUMBER: _ClassVar[int]
    STAGED_FIELD_NUMBER: _ClassVar[int]
    MOVED_FIELD_NUMBER: _ClassVar[int]
    queue: str
    messages: _containers.RepeatedCompositeFieldContainer[Message]
    mandatory: bool
    staged: _containers.RepeatedScalarFieldContainer[bytes]
    moved: bool
    def __init__(self, queue: _Optional[str] = ..., messages: _Optional[_Iterable[_Union[Message, _Mapping]]] = ..., mandatory: bool = ..., staged: _Optional[_Iterable[bytes]] = ..., moved: bool = ...) -> None: ...

class TransactResponse(_message.Message):
    __slots__ = ("sent", "repeated", "arriving", "later_home_uid")
    SENT_FIELD_NUMBER: _ClassVar[int]
    REPEATED_FIELD_NUMBER: _ClassVar[int]
    ARRIVING_FIELD_NUMBER: _ClassVar[int]
    LATER_HOME_UID_FIELD_NUMBER: _ClassVar[int]
    sent: _containers.RepeatedCompositeFieldContainer[SendResponse]
    repeated: bool
    arriving: PendingArrival
    later_home_uid: int
    def __init__(self, sent: _Optional[_Iterable[_Union[SendResponse, _Mapping]]] = ..., repeated: bool = ..., arriving: _Optional[_Union[PendingArrival, _Mapping]] = ..., later_home_uid: _Optional[int] = ...) -> None: ...

class PendingArrival(_message.Message):
    __slots__ = ("outbox_uid", "target_uids", "committed_ms")
    OUTBOX_UID_FIELD_NUMBER: _ClassVar[int]
    TARGET_UIDS_FIELD_NUMBER: _ClassVar[int]
    COMMITTED_MS_FIELD_NUMBER: _ClassVar[int]
    outbox_uid: int
    target_uids: _containers.RepeatedScalarFieldContainer[int]
    committed_ms: int
    def __init__(self, outbox_uid: _Optional[int] = ..., target_uids: _Optional[_Iterable[int]] = ..., committed_ms: _Optional[int] = ...) -> None: ...

class CancelScheduledRequest(_message.Message):
    __slots__ = ("namespace", "queue", "sequences", "uid")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    SEQUENCES_FIELD_NUMBER: _ClassVar[int]
    UID_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    queue: str
    sequences: _containers.RepeatedScalarFieldContainer[int]
    uid: int
    def __init__(self, namespace: _Optional[str] = ..., queue: _Optional[str] = ..., sequences: _Optional[_Iterable[int]] = ..., uid: _Optional[int] = ...) -> None: ...

class CancelScheduledResponse(_message.Message):
    __slots__ = ("cancelled",)
    CANCELLED_FIELD_NUMBER: _ClassVar[int]
    cancelled: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, cancelled: _Optional[_Iterable[int]] = ...) -> None: ...

class HoldGroupRequest(_message.Message):
    __slots__ = ("namespace", "queue", "consumer_id", "group", "lease_ms", "wait_ms")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    CONSUMER_ID_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    LEASE_MS_FIELD_NUMBER: _ClassVar[int]
    WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    queue: str
    consumer_id: bytes
    group: bytes
    lease_ms: int
    wait_ms: int
    def __init__(self, namespace: _Optional[str] = ..., queue: _Optional[str] = ..., consumer_id: _Optional[bytes] = ..., group: _Optional[bytes] = ..., lease_ms: _Optional[int] = ..., wait_ms: _Optional[int] = ...) -> None: ...

class HoldGroupResponse(_message.Message):
    __slots__ = ("hold",)
    HOLD_FIELD_NUMBER: _ClassVar[int]
    hold: GroupHold
    def __init__(self, hold: _Optional[_Union[GroupHold, _Mapping]] = ...) -> None: ...

class HoldRequest(_message.Message):
    __slots__ = ("namespace", "queue", "consumer_id")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    CONSUMER_ID_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    queue: str
    consumer_id: bytes
    def __init__(self, namespace: _Optional[str] = ..., queue: _Optional[str] = ..., consumer_id: _Optional[bytes] = ...) -> None: ...

class GroupHold(_message.Message):
    __slots__ = ("group", "deadline_ms", "lease_left_ms", "state")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    DEADLINE_MS_FIELD_NUMBER: _ClassVar[int]
    LEASE_LEFT_MS_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    group: bytes
    deadline_ms: int
    lease_left_ms: int
    state: bytes
    def __init__(self, group: _Optional[bytes] = ..., deadline_ms: _Optional[int] = ..., lease_left_ms: _Optional[int] = ..., state: _Optional[bytes] = ...) -> None: ...

class ReleaseHoldResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class GetGroupStateRequest(_message.Message):
    __slots__ = ("namespace", "queue", "group")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    queue: str
    group: bytes
    def __init__(self, namespace: _Optional[str] = ..., queue: _Optional[str] = ..., group: _Optional[bytes] = ...) -> None: ...

class GroupState(_message.Message):
    __slots__ = ("state", "holder")
    STATE_FIELD_NUMBER: _ClassVar[int]
    HOLDER_FIELD_NUMBER: _ClassVar[int]
    state: bytes
    holder: bytes
    def __init__(self, state: _Optional[bytes] = ..., holder: _Optional[bytes] = ...) -> None: ...

class ListGroupKeysRequest(_message.Message):
    __slots__ = ("namespace", "queue", "page_size", "page_token", "state_updated_after_ms")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    STATE_UPDATED_AFTER_MS_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    queue: str
    page_size: int
    page_token: bytes
    state_updated_after_ms: int
    def __init__(self, namespace: _Optional[str] = ..., queue: _Optional[str] = ..., page_size: _Optional[int] = ..., page_token: _Optional[bytes] = ..., state_updated_after_ms: _Optional[int] = ...) -> None: ...

class ListGroupKeysResponse(_message.Message):
    __slots__ = ("keys", "next_page_token")
    KEYS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    keys: _containers.RepeatedScalarFieldContainer[bytes]
    next_page_token: bytes
    def __init__(self, keys: _Optional[_Iterable[bytes]] = ..., next_page_token: _Optional[bytes] = ...) -> None: ...
