from phalanx.v1 import messages_pb2 as _messages_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class DeadLetterReason(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    DEAD_LETTER_REASON_UNSPECIFIED: _ClassVar[DeadLetterReason]
    DEAD_LETTER_REASON_REJECTED: _ClassVar[DeadLetterReason]
    DEAD_LETTER_REASON_MAX_DELIVERIES: _ClassVar[DeadLetterReason]
    DEAD_LETTER_REASON_EXPIRED: _ClassVar[DeadLetterReason]
    DEAD_LETTER_REASON_OVERFLOW: _ClassVar[DeadLetterReason]

class Overflow(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    OVERFLOW_REJECT: _ClassVar[Overflow]
    OVERFLOW_DROP_OLDEST: _ClassVar[Overflow]
    OVERFLOW_DEAD_LETTER_OLDEST: _ClassVar[Overflow]

class Growth(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    GROWTH_FIXED: _ClassVar[Growth]
    GROWTH_LINEAR: _ClassVar[Growth]
    GROWTH_EXPONENTIAL: _ClassVar[Growth]

class SiftAction(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    SIFT_ACTION_COUNT: _ClassVar[SiftAction]
    SIFT_ACTION_DELETE: _ClassVar[SiftAction]
    SIFT_ACTION_MOVE: _ClassVar[SiftAction]
    SIFT_ACTION_REDRIVE: _ClassVar[SiftAction]
    SIFT_ACTION_CHECK_MOVE: _ClassVar[SiftAction]
    SIFT_ACTION_END_LEASE: _ClassVar[SiftAction]

class ParkedReason(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    PARKED_REASON_UNSPECIFIED: _ClassVar[ParkedReason]
    PARKED_REASON_MAX_DELIVERIES: _ClassVar[ParkedReason]
    PARKED_REASON_DEFERRED: _ClassVar[ParkedReason]
    PARKED_REASON_TARGET_DELETED: _ClassVar[ParkedReason]
    PARKED_REASON_DEAD_LETTER_CYCLE: _ClassVar[ParkedReason]
    PARKED_REASON_DAMAGED: _ClassVar[ParkedReason]
    PARKED_REASON_FAILED: _ClassVar[ParkedReason]

class PeekedState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    PEEKED_STATE_UNSPECIFIED: _ClassVar[PeekedState]
    PEEKED_STATE_READY: _ClassVar[PeekedState]
    PEEKED_STATE_DELAYED: _ClassVar[PeekedState]
    PEEKED_STATE_LEASED: _ClassVar[PeekedState]
    PEEKED_STATE_PARKED: _ClassVar[PeekedState]
    PEEKED_STATE_LEAVING: _ClassVar[PeekedState]

class GroupOrder(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    GROUP_ORDER_UNSPECIFIED: _ClassVar[GroupOrder]
    GROUP_ORDER_OLDEST: _ClassVar[GroupOrder]

class NodeChange(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    NODE_CHANGE_UNSPECIFIED: _ClassVar[NodeChange]
    NODE_CHANGE_DRAIN: _ClassVar[NodeChange]
    NODE_CHANGE_RESUME: _ClassVar[NodeChange]
    NODE_CHANGE_REPLACE: _ClassVar[NodeChange]
    NODE_CHANGE_REMOVE: _ClassVar[NodeChange]
DEAD_LETTER_REASON_UNSPECIFIED: DeadLetterReason
DEAD_LETTER_REASON_REJECTED: DeadLetterReason
DEAD_LETTER_REASON_MAX_DELIVERIES: DeadLetterReason
DEAD_LETTER_REASON_EXPIRED: DeadLetterReason
DEAD_LETTER_REASON_OVERFLOW: DeadLetterReason
OVERFLOW_REJECT: Overflow
OVERFLOW_DROP_OLDEST: Overflow
OVERFLOW_DEAD_LETTER_OLDEST: Overflow
GROWTH_FIXED: Growth
GROWTH_LINEAR: Growth
GROWTH_EXPONENTIAL: Growth
SIFT_ACTION_COUNT: SiftAction
SIFT_ACTION_DELETE: SiftAction
SIFT_ACTION_MOVE: SiftAction
SIFT_ACTION_REDRIVE: SiftAction
SIFT_ACTION_CHECK_MOVE: SiftAction
SIFT_ACTION_END_LEASE: SiftAction
PARKED_REASON_UNSPECIFIED: ParkedReason
PARKED_REASON_MAX_DELIVERIES: ParkedReason
PARKED_REASON_DEFERRED: ParkedReason
PARKED_REASON_TARGET_DELETED: ParkedReason
PARKED_REASON_DEAD_LETTER_CYCLE: ParkedReason
PARKED_REASON_DAMAGED: ParkedReason
PARKED_REASON_FAILED: ParkedReason
PEEKED_STATE_UNSPECIFIED: PeekedState
PEEKED_STATE_READY: PeekedState
PEEKED_STATE_DELAYED: PeekedState
PEEKED_STATE_LEASED: PeekedState
PEEKED_STATE_PARKED: PeekedState
PEEKED_STATE_LEAVING: PeekedState
GROUP_ORDER_UNSPECIFIED: GroupOrder
GROUP_ORDER_OLDEST: GroupOrder
NODE_CHANGE_UNSPECIFIED: NodeChange
NODE_CHANGE_DRAIN: NodeChange
NODE_CHANGE_RESUME: NodeChange
NODE_CHANGE_REPLACE: NodeChange
NODE_CHANGE_REMOVE: NodeChange

class QueueSettings(_message.Message):
    __slots__ = ("lease_ms", "strict", "length_max", "bytes_max", "dedup_window_ms", "resume_ms", "body_bytes_max", "expires_ms", "exclusive", "auto_delete", "delay_ms", "group_delay_skip", "ttl_ms", "backoff", "max_deliveries", "exhausted_block", "count_all_deliveries", "dead_letter", "dead_letter_on", "overflow", "single_active", "fair_by", "ready_max", "ready_bytes_max", "ready_max_zero", "ready_bytes_max_zero", "evicts_only_ready", "ttl_retroactive", "batch_by_group", "delay_retroactive", "priority_burst", "shared_receives", "backoff_on_expiry", "ignore_groups", "forward_to", "expires_counts_sends", "requires_group", "forward_dedup_by", "parts", "targets_by_name", "forward_paused", "refuses_forwarded")
    LEASE_MS_FIELD_NUMBER: _ClassVar[int]
    STRICT_FIELD_NUMBER: _ClassVar[int]
    LENGTH_MAX_FIELD_NUMBER: _ClassVar[int]
    BYTES_MAX_FIELD_NUMBER: _ClassVar[int]
    DEDUP_WINDOW_MS_FIELD_NUMBER: _ClassVar[int]
    RESUME_MS_FIELD_NUMBER: _ClassVar[int]
    BODY_BYTES_MAX_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_MS_FIELD_NUMBER: _ClassVar[int]
    EXCLUSIVE_FIELD_NUMBER: _ClassVar[int]
    AUTO_DELETE_FIELD_NUMBER: _ClassVar[int]
    DELAY_MS_FIELD_NUMBER: _ClassVar[int]
    GROUP_DELAY_SKIP_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    BACKOFF_FIELD_NUMBER: _ClassVar[int]
    MAX_DELIVERIES_FIELD_NUMBER: _ClassVar[int]
    EXHAUSTED_BLOCK_FIELD_NUMBER: _ClassVar[int]
    COUNT_ALL_DELIVERIES_FIELD_NUMBER: _ClassVar[int]
    DEAD_LETTER_FIELD_NUMBER: _ClassVar[int]
    DEAD_LETTER_ON_FIELD_NUMBER: _ClassVar[int]
    OVERFLOW_FIELD_NUMBER: _ClassVar[int]
    SINGLE_ACTIVE_FIELD_NUMBER: _ClassVar[int]
    FAIR_BY_FIELD_NUMBER: _ClassVar[int]
    READY_MAX_FIELD_NUMBER: _ClassVar[int]
    READY_BYTES_MAX_FIELD_NUMBER: _ClassVar[int]
    READY_MAX_ZERO_FIELD_NUMBER: _ClassVar[int]
    READY_BYTES_MAX_ZERO_FIELD_NUMBER: _ClassVar[int]
    EVICTS_ONLY_READY_FIELD_NUMBER: _ClassVar[int]
    TTL_RETROACTIVE_FIELD_NUMBER: _ClassVar[int]
    BATCH_BY_GROUP_FIELD_NUMBER: _ClassVar[int]
    DELAY_RETROACTIVE_FIELD_NUMBER: _ClassVar[int]
    PRIORITY_BURST_FIELD_NUMBER: _ClassVar[int]
    SHARED_RECEIVES_FIELD_NUMBER: _ClassVar[int]
    BACKOFF_ON_EXPIRY_FIELD_NUMBER: _ClassVar[int]
    IGNORE_GROUPS_FIELD_NUMBER: _ClassVar[int]
    FORWARD_TO_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_COUNTS_SENDS_FIELD_NUMBER: _ClassVar[int]
    REQUIRES_GROUP_FIELD_NUMBER: _ClassVar[int]
    FORWARD_DEDUP_BY_FIELD_NUMBER: _ClassVar[int]
    PARTS_FIELD_NUMBER: _ClassVar[int]
    TARGETS_BY_NAME_FIELD_NUMBER: _ClassVar[int]
    FORWARD_PAUSED_FIELD_NUMBER: _ClassVar[int]
    REFUSES_FORWARDED_FIELD_NUMBER: _ClassVar[int]
    lease_ms: int
    strict: bool
    length_max: int
    bytes_max: int
    dedup_window_ms: int
    resume_ms: int
    body_bytes_max: int
    expires_ms: int
    exclusive: bool
    auto_delete: bool
    delay_ms: int
    group_delay_skip: bool
    ttl_ms: int
    backoff: Backoff
    max_deliveries: int
    exhausted_block: bool
    count_all_deliveries: bool
    dead_letter: str
    dead_letter_on: _containers.RepeatedScalarFieldContainer[DeadLetterReason]
    overflow: Overflow
    single_active: bool
    fair_by: str
    ready_max: int
    ready_bytes_max: int
    ready_max_zero: bool
    ready_bytes_max_zero: bool
    evicts_only_ready: bool
    ttl_retroactive: bool
    batch_by_group: bool
    delay_retroactive: bool
    priority_burst: int
    shared_receives: bool
    backoff_on_expiry: bool
    ignore_groups: bool
    forward_to: str
    expires_counts_sends: bool
    requires_group: bool
    forward_dedup_by: str
    parts: int
    targets_by_name: bool
    forward_paused: bool
    refuses_forwarded: bool
    def __init__(self, lease_ms: _Optional[int] = ..., strict: bool = ..., length_max: _Optional[int] = ..., bytes_max: _Optional[int] = ..., dedup_window_ms: _Optional[int] = ..., resume_ms: _Optional[int] = ..., body_bytes_max: _Optional[int] = ..., expires_ms: _Optional[int] = ..., exclusive: bool = ..., auto_delete: bool = ..., delay_ms: _Optional[int] = ..., group_delay_skip: bool = ..., ttl_ms: _Optional[int] = ..., backoff: _Optional[_Union[Backoff, _Mapping]] = ..., max_deliveries: _Optional[int] = ..., exhausted_block: bool = ..., count_all_deliveries: bool = ..., dead_letter: _Optional[str] = ..., dead_letter_on: _Optional[_Iterable[_Union[DeadLetterReason, str]]] = ..., overflow: _Optional[_Union[Overflow, str]] = ..., single_active: bool = ..., fair_by: _Optional[str] = ..., ready_max: _Optional[int] = ..., ready_bytes_max: _Optional[int] = ..., ready_max_zero: bool = ..., ready_bytes_max_zero: bool = ..., evicts_only_ready: bool = ..., ttl_retroactive: bool = ..., batch_by_group: bool = ..., delay_retroactive: bool = ..., priority_burst: _Optional[int] = ..., shared_receives: bool = ..., backoff_on_expiry: bool = ..., ignore_groups: bool = ..., forward_to: _Optional[str] = ..., expires_counts_sends: bool = ..., requires_group: bool = ..., forward_dedup_by: _Optional[str] = ..., parts: _Optional[int] = ..., targets_by_name: bool = ..., forward_paused: bool = ..., refuses_forwarded: bool = ...) -> None: ...

class Backoff(_message.Message):
    __slots__ = ("delay_ms", "growth", "delay_max_ms", "jitter_percent")
    DELAY_MS_FIELD_NUMBER: _ClassVar[int]
    GROWTH_FIELD_NUMBER: _ClassVar[int]
    DELAY_MAX_MS_FIELD_NUMBER: _ClassVar[int]
    JITTER_PERCENT_FIELD_NUMBER: _ClassVar[int]
    delay_ms: int
    growth: Growth
    delay_max_ms: int
    jitter_percent: int
    def __init__(self, delay_ms: _Optional[int] = ..., growth: _Optional[_Union[Growth, str]] = ..., delay_max_ms: _Optional[int] = ..., jitter_percent: _Optional[int] = ...) -> None: ...

class Declaration(_message.Message):
    __slots__ = ("gateway", "kind", "traits", "is_recognised")
    GATEWAY_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    TRAITS_FIELD_NUMBER: _ClassVar[int]
    IS_RECOGNISED_FIELD_NUMBER: _ClassVar[int]
    gateway: str
    kind: str
    traits: _containers.RepeatedScalarFieldContainer[str]
    is_recognised: bool
    def __init__(self, gateway: _Optional[str] = ..., kind: _Optional[str] = ..., traits: _Optional[_Iterable[str]] = ..., is_recognised: bool = ...) -> None: ...

class Annotations(_message.Message):
    __slots__ = ("entries",)
    class EntriesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: bytes
        def __init__(self, key: _Optional[str] = ..., value: _Optional[bytes] = ...) -> None: ...
    ENTRIES_FIELD_NUMBER: _ClassVar[int]
    entries: _containers.ScalarMap[str, bytes]
    def __init__(self, entries: _Optional[_Mapping[str, bytes]] = ...) -> None: ...

class Queue(_message.Message):
    __slots__ = ("namespace", "name", "uid", "shard", "version", "settings", "created_ms", "state", "policies", "annotations", "updated_ms", "owner", "colocated_with", "declaration")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    UID_FIELD_NUMBER: _ClassVar[int]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    CREATED_MS_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    POLICIES_FIELD_NUMBER: _ClassVar[int]
    ANNOTATIONS_FIELD_NUMBER: _ClassVar[int]
    UPDATED_MS_FIELD_NUMBER: _ClassVar[int]
    OWNER_FIELD_NUMBER: _ClassVar[int]
    COLOCATED_WITH_FIELD_NUMBER: _ClassVar[int]
    DECLARATION_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    uid: int
    shard: int
    version: int
    settings: QueueSettings
    created_ms: int
    state: str
    policies: _containers.RepeatedCompositeFieldContainer[AppliedPolicy]
    annotations: Annotations
    updated_ms: int
    owner: str
    colocated_with: int
    declaration: Declaration
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., uid: _Optional[int] = ..., shard: _Optional[int] = ..., version: _Optional[int] = ..., settings: _Optional[_Union[QueueSettings, _Mapping]] = ..., created_ms: _Optional[int] = ..., state: _Optional[str] = ..., policies: _Optional[_Iterable[_Union[AppliedPolicy, _Mapping]]] = ..., annotations: _Optional[_Union[Annotations, _Mapping]] = ..., updated_ms: _Optional[int] = ..., owner: _Optional[str] = ..., colocated_with: _Optional[int] = ..., declaration: _Optional[_Union[Declaration, _Mapping]] = ...) -> None: ...

class AppliedPolicy(_message.Message):
    __slots__ = ("name", "precedence", "settings")
    NAME_FIELD_NUMBER: _ClassVar[int]
    PRECEDENCE_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    name: str
    precedence: int
    settings: QueueSettings
    def __init__(self, name: _Optional[str] = ..., precedence: _Optional[int] = ..., settings: _Optional[_Union[QueueSettings, _Mapping]] = ...) -> None: ...

class CreateQueueRequest(_message.Message):
    __slots__ = ("namespace", "name", "settings", "colocate_with", "annotations", "owner", "declaration", "redeclared_uid")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    COLOCATE_WITH_FIELD_NUMBER: _ClassVar[int]
    ANNOTATIONS_FIELD_NUMBER: _ClassVar[int]
    OWNER_FIELD_NUMBER: _ClassVar[int]
    DECLARATION_FIELD_NUMBER: _ClassVar[int]
    REDECLARED_UID_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    settings: QueueSettings
    colocate_with: str
    annotations: Annotations
    owner: str
    declaration: Declaration
    redeclared_uid: int
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., settings: _Optional[_Union[QueueSettings, _Mapping]] = ..., colocate_with: _Optional[str] = ..., annotations: _Optional[_Union[Annotations, _Mapping]] = ..., owner: _Optional[str] = ..., declaration: _Optional[_Union[Declaration, _Mapping]] = ..., redeclared_uid: _Optional[int] = ...) -> None: ...

class KnownSettings(_message.Message):
    __slots__ = ("level", "level_max")
    LEVEL_FIELD_NUMBER: _ClassVar[int]
    LEVEL_MAX_FIELD_NUMBER: _ClassVar[int]
    level: int
    level_max: int
    def __init__(self, level: _Optional[int] = ..., level_max: _Optional[int] = ...) -> None: ...

class UpdateQueueRequest(_message.Message):
    __slots__ = ("namespace", "name", "settings", "if_version", "uid", "annotations", "known")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    IF_VERSION_FIELD_NUMBER: _ClassVar[int]
    UID_FIELD_NUMBER: _ClassVar[int]
    ANNOTATIONS_FIELD_NUMBER: _ClassVar[int]
    KNOWN_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    settings: QueueSettings
    if_version: int
    uid: int
    annotations: Annotations
    known: KnownSettings
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., settings: _Optional[_Union[QueueSettings, _Mapping]] = ..., if_version: _Optional[int] = ..., uid: _Optional[int] = ..., annotations: _Optional[_Union[Annotations, _Mapping]] = ..., known: _Optional[_Union[KnownSettings, _Mapping]] = ...) -> None: ...

class DeleteQueueRequest(_message.Message):
    __slots__ = ("namespace", "name", "uid", "if_empty", "if_unused")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    UID_FIELD_NUMBER: _ClassVar[int]
    IF_EMPTY_FIELD_NUMBER: _ClassVar[int]
    IF_UNUSED_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    uid: int
    if_empty: bool
    if_unused: bool
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., uid: _Optional[int] = ..., if_empty: bool = ..., if_unused: bool = ...) -> None: ...

class DeleteQueueResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class LookupRequest(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class LookupResponse(_message.Message):
    __slots__ = ("uid", "version", "kind", "feature_level", "parts", "declaration")
    UID_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    FEATURE_LEVEL_FIELD_NUMBER: _ClassVar[int]
    PARTS_FIELD_NUMBER: _ClassVar[int]
    DECLARATION_FIELD_NUMBER: _ClassVar[int]
    uid: int
    version: int
    kind: str
    feature_level: int
    parts: int
    declaration: Declaration
    def __init__(self, uid: _Optional[int] = ..., version: _Optional[int] = ..., kind: _Optional[str] = ..., feature_level: _Optional[int] = ..., parts: _Optional[int] = ..., declaration: _Optional[_Union[Declaration, _Mapping]] = ...) -> None: ...

class PurgeQueueRequest(_message.Message):
    __slots__ = ("namespace", "name", "uid", "keep_in_flight", "forget_deduplication_ids")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    UID_FIELD_NUMBER: _ClassVar[int]
    KEEP_IN_FLIGHT_FIELD_NUMBER: _ClassVar[int]
    FORGET_DEDUPLICATION_IDS_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    uid: int
    keep_in_flight: bool
    forget_deduplication_ids: bool
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., uid: _Optional[int] = ..., keep_in_flight: bool = ..., forget_deduplication_ids: bool = ...) -> None: ...

class PurgeQueueResponse(_message.Message):
    __slots__ = ("removed",)
    REMOVED_FIELD_NUMBER: _ClassVar[int]
    removed: int
    def __init__(self, removed: _Optional[int] = ...) -> None: ...

class DeleteMessagesRequest(_message.Message):
    __slots__ = ("namespace", "name", "sequences", "uid", "end_reason")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    SEQUENCES_FIELD_NUMBER: _ClassVar[int]
    UID_FIELD_NUMBER: _ClassVar[int]
    END_REASON_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    sequences: _containers.RepeatedScalarFieldContainer[int]
    uid: int
    end_reason: _messages_pb2.EndReason
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., sequences: _Optional[_Iterable[int]] = ..., uid: _Optional[int] = ..., end_reason: _Optional[_Union[_messages_pb2.EndReason, str]] = ...) -> None: ...

class DeleteMessagesResponse(_message.Message):
    __slots__ = ("removed", "leased")
    REMOVED_FIELD_NUMBER: _ClassVar[int]
    LEASED_FIELD_NUMBER: _ClassVar[int]
    removed: _containers.RepeatedScalarFieldContainer[int]
    leased: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, removed: _Optional[_Iterable[int]] = ..., leased: _Optional[_Iterable[int]] = ...) -> None: ...

class RedriveRequest(_message.Message):
    __slots__ = ("namespace", "name", "sequences", "uid")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    SEQUENCES_FIELD_NUMBER: _ClassVar[int]
    UID_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    sequences: _containers.RepeatedScalarFieldContainer[int]
    uid: int
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., sequences: _Optional[_Iterable[int]] = ..., uid: _Optional[int] = ...) -> None: ...

class RedriveResponse(_message.Message):
    __slots__ = ("redriven", "left")
    REDRIVEN_FIELD_NUMBER: _ClassVar[int]
    LEFT_FIELD_NUMBER: _ClassVar[int]
    redriven: int
    left: int
    def __init__(self, redriven: _Optional[int] = ..., left: _Optional[int] = ...) -> None: ...

class Selection(_message.Message):
    __slots__ = ("sequences", "filter", "body_prefix", "sent_from_ms", "sent_until_ms", "body_contains", "state")
    SEQUENCES_FIELD_NUMBER: _ClassVar[int]
    FILTER_FIELD_NUMBER: _ClassVar[int]
    BODY_PREFIX_FIELD_NUMBER: _ClassVar[int]
    SENT_FROM_MS_FIELD_NUMBER: _ClassVar[int]
    SENT_UNTIL_MS_FIELD_NUMBER: _ClassVar[int]
    BODY_CONTAINS_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    sequences: _containers.RepeatedScalarFieldContainer[int]
    filter: str
    body_prefix: bytes
    sent_from_ms: int
    sent_until_ms: int
    body_contains: bytes
    state: PeekedState
    def __init__(self, sequences: _Optional[_Iterable[int]] = ..., filter: _Optional[str] = ..., body_prefix: _Optional[bytes] = ..., sent_from_ms: _Optional[int] = ..., sent_until_ms: _Optional[int] = ..., body_contains: _Optional[bytes] = ..., state: _Optional[_Union[PeekedState, str]] = ...) -> None: ...

class SiftRequest(_message.Message):
    __slots__ = ("namespace", "name", "uid", "action", "target", "from_sequence", "end_sequence", "group", "parked", "selection", "max_messages", "end_token")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    UID_FIELD_NUMBER: _ClassVar[int]
    ACTION_FIELD_NUMBER: _ClassVar[int]
    TARGET_FIELD_NUMBER: _ClassVar[int]
    FROM_SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    END_SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PARKED_FIELD_NUMBER: _ClassVar[int]
    SELECTION_FIELD_NUMBER: _ClassVar[int]
    MAX_MESSAGES_FIELD_NUMBER: _ClassVar[int]
    END_TOKEN_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    uid: int
    action: SiftAction
    target: str
    from_sequence: int
    end_sequence: int
    group: bytes
    parked: bool
    selection: Selection
    max_messages: int
    end_token: int
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., uid: _Optional[int] = ..., action: _Optional[_Union[SiftAction, str]] = ..., target: _Optional[str] = ..., from_sequence: _Optional[int] = ..., end_sequence: _Optional[int] = ..., group: _Optional[bytes] = ..., parked: bool = ..., selection: _Optional[_Union[Selection, _Mapping]] = ..., max_messages: _Optional[int] = ..., end_token: _Optional[int] = ...) -> None: ...

class SiftResponse(_message.Message):
    __slots__ = ("looked_at", "chosen", "done", "leased", "homeless", "next_sequence", "end_token")
    LOOKED_AT_FIELD_NUMBER: _ClassVar[int]
    CHOSEN_FIELD_NUMBER: _ClassVar[int]
    DONE_FIELD_NUMBER: _ClassVar[int]
    LEASED_FIELD_NUMBER: _ClassVar[int]
    HOMELESS_FIELD_NUMBER: _ClassVar[int]
    NEXT_SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    END_TOKEN_FIELD_NUMBER: _ClassVar[int]
    looked_at: int
    chosen: int
    done: int
    leased: int
    homeless: int
    next_sequence: int
    end_token: int
    def __init__(self, looked_at: _Optional[int] = ..., chosen: _Optional[int] = ..., done: _Optional[int] = ..., leased: _Optional[int] = ..., homeless: _Optional[int] = ..., next_sequence: _Optional[int] = ..., end_token: _Optional[int] = ...) -> None: ...

class Schedule(_message.Message):
    __slots__ = ("name", "cron", "time_zone", "message", "paused", "next_ms", "last_ms", "fired_total", "skipped_total")
    NAME_FIELD_NUMBER: _ClassVar[int]
    CRON_FIELD_NUMBER: _ClassVar[int]
    TIME_ZONE_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    PAUSED_FIELD_NUMBER: _ClassVar[int]
    NEXT_MS_FIELD_NUMBER: _ClassVar[int]
    LAST_MS_FIELD_NUMBER: _ClassVar[int]
    FIRED_TOTAL_FIELD_NUMBER: _ClassVar[int]
    SKIPPED_TOTAL_FIELD_NUMBER: _ClassVar[int]
    name: str
    cron: str
    time_zone: str
    message: _messages_pb2.Message
    paused: bool
    next_ms: int
    last_ms: int
    fired_total: int
    skipped_total: int
    def __init__(self, name: _Optional[str] = ..., cron: _Optional[str] = ..., time_zone: _Optional[str] = ..., message: _Optional[_Union[_messages_pb2.Message, _Mapping]] = ..., paused: bool = ..., next_ms: _Optional[int] = ..., last_ms: _Optional[int] = ..., fired_total: _Optional[int] = ..., skipped_total: _Optional[int] = ...) -> None: ...

class PutScheduleRequest(_message.Message):
    __slots__ = ("namespace", "queue", "schedule")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    SCHEDULE_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    queue: str
    schedule: Schedule
    def __init__(self, namespace: _Optional[str] = ..., queue: _Optional[str] = ..., schedule: _Optional[_Union[Schedule, _Mapping]] = ...) -> None: ...

class PutScheduleResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class PauseScheduleRequest(_message.Message):
    __slots__ = ("namespace", "queue", "name", "paused")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    PAUSED_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    queue: str
    name: str
    paused: bool
    def __init__(self, namespace: _Optional[str] = ..., queue: _Optional[str] = ..., name: _Optional[str] = ..., paused: bool = ...) -> None: ...

class PauseScheduleResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class DeleteScheduleRequest(_message.Message):
    __slots__ = ("namespace", "queue", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    queue: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., queue: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class DeleteScheduleResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListSchedulesRequest(_message.Message):
    __slots__ = ("namespace", "queue")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    queue: str
    def __init__(self, namespace: _Optional[str] = ..., queue: _Optional[str] = ...) -> None: ...

class ListSchedulesResponse(_message.Message):
    __slots__ = ("schedules",)
    SCHEDULES_FIELD_NUMBER: _ClassVar[int]
    schedules: _containers.RepeatedCompositeFieldContainer[Schedule]
    def __init__(self, schedules: _Optional[_Iterable[_Union[Schedule, _Mapping]]] = ...) -> None: ...

class Policy(_message.Message):
    __slots__ = ("name", "pattern", "precedence", "settings")
    NAME_FIELD_NUMBER: _ClassVar[int]
    PATTERN_FIELD_NUMBER: _ClassVar[int]
    PRECEDENCE_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    name: str
    pattern: str
    precedence: int
    settings: QueueSettings
    def __init__(self, name: _Optional[str] = ..., pattern: _Optional[str] = ..., precedence: _Optional[int] = ..., settings: _Optional[_Union[QueueSettings, _Mapping]] = ...) -> None: ...

class PutPolicyRequest(_message.Message):
    __slots__ = ("namespace", "policy", "known")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    POLICY_FIELD_NUMBER: _ClassVar[int]
    KNOWN_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    policy: Policy
    known: KnownSettings
    def __init__(self, namespace: _Optional[str] = ..., policy: _Optional[_Union[Policy, _Mapping]] = ..., known: _Optional[_Union[KnownSettings, _Mapping]] = ...) -> None: ...

class PutPolicyResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class DeletePolicyRequest(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class DeletePolicyResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListPoliciesRequest(_message.Message):
    __slots__ = ("namespace",)
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    def __init__(self, namespace: _Optional[str] = ...) -> None: ...

class ListPoliciesResponse(_message.Message):
    __slots__ = ("policies",)
    POLICIES_FIELD_NUMBER: _ClassVar[int]
    policies: _containers.RepeatedCompositeFieldContainer[Policy]
    def __init__(self, policies: _Optional[_Iterable[_Union[Policy, _Mapping]]] = ...) -> None: ...

class GetQueueRequest(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class QueueInfo(_message.Message):
    __slots__ = ("queue", "ready", "leased", "delayed", "bytes", "groups", "oldest_age_ms", "next_sequence", "producers", "sent_total", "acked_total", "delivered_total", "redelivered_total", "consumers", "leader_node", "unseen", "marks", "expired_total", "parked", "leaving", "dead_lettered_total", "priorities", "dropped_total", "last_consumer", "last_consumer_left_ms", "parts", "is_ending", "body_bytes")
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    READY_FIELD_NUMBER: _ClassVar[int]
    LEASED_FIELD_NUMBER: _ClassVar[int]
    DELAYED_FIELD_NUMBER: _ClassVar[int]
    BYTES_FIELD_NUMBER: _ClassVar[int]
    GROUPS_FIELD_NUMBER: _ClassVar[int]
    OLDEST_AGE_MS_FIELD_NUMBER: _ClassVar[int]
    NEXT_SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    PRODUCERS_FIELD_NUMBER: _ClassVar[int]
    SENT_TOTAL_FIELD_NUMBER: _ClassVar[int]
    ACKED_TOTAL_FIELD_NUMBER: _ClassVar[int]
    DELIVERED_TOTAL_FIELD_NUMBER: _ClassVar[int]
    REDELIVERED_TOTAL_FIELD_NUMBER: _ClassVar[int]
    CONSUMERS_FIELD_NUMBER: _ClassVar[int]
    LEADER_NODE_FIELD_NUMBER: _ClassVar[int]
    UNSEEN_FIELD_NUMBER: _ClassVar[int]
    MARKS_FIELD_NUMBER: _ClassVar[int]
    EXPIRED_TOTAL_FIELD_NUMBER: _ClassVar[int]
    PARKED_FIELD_NUMBER: _ClassVar[int]
    LEAVING_FIELD_NUMBER: _ClassVar[int]
    DEAD_LETTERED_TOTAL_FIELD_NUMBER: _ClassVar[int]
    PRIORITIES_FIELD_NUMBER: _ClassVar[int]
    DROPPED_TOTAL_FIELD_NUMBER: _ClassVar[int]
    LAST_CONSUMER_FIELD_NUMBER: _ClassVar[int]
    LAST_CONSUMER_LEFT_MS_FIELD_NUMBER: _ClassVar[int]
    PARTS_FIELD_NUMBER: _ClassVar[int]
    IS_ENDING_FIELD_NUMBER: _ClassVar[int]
    BODY_BYTES_FIELD_NUMBER: _ClassVar[int]
    queue: Queue
    ready: int
    leased: int
    delayed: int
    bytes: int
    groups: int
    oldest_age_ms: int
    next_sequence: int
    producers: int
    sent_total: int
    acked_total: int
    delivered_total: int
    redelivered_total: int
    consumers: _containers.RepeatedCompositeFieldContainer[ConsumerInfo]
    leader_node: int
    unseen: int
    marks: _containers.RepeatedCompositeFieldContainer[Mark]
    expired_total: int
    parked: int
    leaving: int
    dead_lettered_total: int
    priorities: _containers.RepeatedCompositeFieldContainer[PriorityInfo]
    dropped_total: int
    last_consumer: ConsumerInfo
    last_consumer_left_ms: int
    parts: _containers.RepeatedCompositeFieldContainer[PartInfo]
    is_ending: bool
    body_bytes: int
    def __init__(self, queue: _Optional[_Union[Queue, _Mapping]] = ..., ready: _Optional[int] = ..., leased: _Optional[int] = ..., delayed: _Optional[int] = ..., bytes: _Optional[int] = ..., groups: _Optional[int] = ..., oldest_age_ms: _Optional[int] = ..., next_sequence: _Optional[int] = ..., producers: _Optional[int] = ..., sent_total: _Optional[int] = ..., acked_total: _Optional[int] = ..., delivered_total: _Optional[int] = ..., redelivered_total: _Optional[int] = ..., consumers: _Optional[_Iterable[_Union[ConsumerInfo, _Mapping]]] = ..., leader_node: _Optional[int] = ..., unseen: _Optional[int] = ..., marks: _Optional[_Iterable[_Union[Mark, _Mapping]]] = ..., expired_total: _Optional[int] = ..., parked: _Optional[int] = ..., leaving: _Optional[int] = ..., dead_lettered_total: _Optional[int] = ..., priorities: _Optional[_Iterable[_Union[PriorityInfo, _Mapping]]] = ..., dropped_total: _Optional[int] = ..., last_consumer: _Optional[_Union[ConsumerInfo, _Mapping]] = ..., last_consumer_left_ms: _Optional[int] = ..., parts: _Optional[_Iterable[_Union[PartInfo, _Mapping]]] = ..., is_ending: bool = ..., body_bytes: _Optional[int] = ...) -> None: ...

class PartInfo(_message.Message):
    __slots__ = ("name", "uid", "shard", "leader_node", "ready", "leased", "sent_total", "next_sequence")
    NAME_FIELD_NUMBER: _ClassVar[int]
    UID_FIELD_NUMBER: _ClassVar[int]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    LEADER_NODE_FIELD_NUMBER: _ClassVar[int]
    READY_FIELD_NUMBER: _ClassVar[int]
    LEASED_FIELD_NUMBER: _ClassVar[int]
    SENT_TOTAL_FIELD_NUMBER: _ClassVar[int]
    NEXT_SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    name: str
    uid: int
    shard: int
    leader_node: int
    ready: int
    leased: int
    sent_total: int
    next_sequence: int
    def __init__(self, name: _Optional[str] = ..., uid: _Optional[int] = ..., shard: _Optional[int] = ..., leader_node: _Optional[int] = ..., ready: _Optional[int] = ..., leased: _Optional[int] = ..., sent_total: _Optional[int] = ..., next_sequence: _Optional[int] = ...) -> None: ...

class PriorityInfo(_message.Message):
    __slots__ = ("priority", "oldest_age_ms")
    PRIORITY_FIELD_NUMBER: _ClassVar[int]
    OLDEST_AGE_MS_FIELD_NUMBER: _ClassVar[int]
    priority: int
    oldest_age_ms: int
    def __init__(self, priority: _Optional[int] = ..., oldest_age_ms: _Optional[int] = ...) -> None: ...

class ConsumerInfo(_message.Message):
    __slots__ = ("consumer_id", "name", "attached", "in_hand", "window_messages", "priority", "stands_by", "user", "address", "since_ms", "acked_total")
    CONSUMER_ID_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    ATTACHED_FIELD_NUMBER: _ClassVar[int]
    IN_HAND_FIELD_NUMBER: _ClassVar[int]
    WINDOW_MESSAGES_FIELD_NUMBER: _ClassVar[int]
    PRIORITY_FIELD_NUMBER: _ClassVar[int]
    STANDS_BY_FIELD_NUMBER: _ClassVar[int]
    USER_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    SINCE_MS_FIELD_NUMBER: _ClassVar[int]
    ACKED_TOTAL_FIELD_NUMBER: _ClassVar[int]
    consumer_id: bytes
    name: str
    attached: bool
    in_hand: int
    window_messages: int
    priority: int
    stands_by: bool
    user: str
    address: str
    since_ms: int
    acked_total: int
    def __init__(self, consumer_id: _Optional[bytes] = ..., name: _Optional[str] = ..., attached: bool = ..., in_hand: _Optional[int] = ..., window_messages: _Optional[int] = ..., priority: _Optional[int] = ..., stands_by: bool = ..., user: _Optional[str] = ..., address: _Optional[str] = ..., since_ms: _Optional[int] = ..., acked_total: _Optional[int] = ...) -> None: ...

class ListQueuesRequest(_message.Message):
    __slots__ = ("namespace", "page_size", "page_token")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    page_size: int
    page_token: str
    def __init__(self, namespace: _Optional[str] = ..., page_size: _Optional[int] = ..., page_token: _Optional[str] = ...) -> None: ...

class ListQueuesResponse(_message.Message):
    __slots__ = ("queues", "next_page_token")
    QUEUES_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    queues: _containers.RepeatedCompositeFieldContainer[Queue]
    next_page_token: str
    def __init__(self, queues: _Optional[_Iterable[_Union[Queue, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class PeekRequest(_message.Message):
    __slots__ = ("namespace", "name", "from_sequence", "max_messages", "group", "delayed", "page_token", "parked", "selection", "body_bytes_max", "newest_first")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    FROM_SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    MAX_MESSAGES_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    DELAYED_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    PARKED_FIELD_NUMBER: _ClassVar[int]
    SELECTION_FIELD_NUMBER: _ClassVar[int]
    BODY_BYTES_MAX_FIELD_NUMBER: _ClassVar[int]
    NEWEST_FIRST_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    from_sequence: int
    max_messages: int
    group: bytes
    delayed: bool
    page_token: str
    parked: bool
    selection: Selection
    body_bytes_max: int
    newest_first: bool
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., from_sequence: _Optional[int] = ..., max_messages: _Optional[int] = ..., group: _Optional[bytes] = ..., delayed: bool = ..., page_token: _Optional[str] = ..., parked: bool = ..., selection: _Optional[_Union[Selection, _Mapping]] = ..., body_bytes_max: _Optional[int] = ..., newest_first: bool = ...) -> None: ...

class PeekResponse(_message.Message):
    __slots__ = ("messages", "next_sequence", "next_page_token", "looked_at")
    MESSAGES_FIELD_NUMBER: _ClassVar[int]
    NEXT_SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    LOOKED_AT_FIELD_NUMBER: _ClassVar[int]
    messages: _containers.RepeatedCompositeFieldContainer[PeekedMessage]
    next_sequence: int
    next_page_token: str
    looked_at: int
    def __init__(self, messages: _Optional[_Iterable[_Union[PeekedMessage, _Mapping]]] = ..., next_sequence: _Optional[int] = ..., next_page_token: _Optional[str] = ..., looked_at: _Optional[int] = ...) -> None: ...

class PeekedMessage(_message.Message):
    __slots__ = ("sequence", "enqueued_ms", "state", "attempts", "returned", "until_ms", "left_ms", "token", "holder", "message", "ttl_left_ms", "expires_ms", "past", "parked_reason", "unproven_attempts", "body_bytes", "delivered_ms")
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    ENQUEUED_MS_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    ATTEMPTS_FIELD_NUMBER: _ClassVar[int]
    RETURNED_FIELD_NUMBER: _ClassVar[int]
    UNTIL_MS_FIELD_NUMBER: _ClassVar[int]
    LEFT_MS_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    HOLDER_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    TTL_LEFT_MS_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_MS_FIELD_NUMBER: _ClassVar[int]
    PAST_FIELD_NUMBER: _ClassVar[int]
    PARKED_REASON_FIELD_NUMBER: _ClassVar[int]
    UNPROVEN_ATTEMPTS_FIELD_NUMBER: _ClassVar[int]
    BODY_BYTES_FIELD_NUMBER: _ClassVar[int]
    DELIVERED_MS_FIELD_NUMBER: _ClassVar[int]
    sequence: int
    enqueued_ms: int
    state: PeekedState
    attempts: int
    returned: _messages_pb2.ReturnReason
    until_ms: int
    left_ms: int
    token: int
    holder: Holder
    message: _messages_pb2.Message
    ttl_left_ms: int
    expires_ms: int
    past: _containers.RepeatedCompositeFieldContainer[PastDelivery]
    parked_reason: ParkedReason
    unproven_attempts: int
    body_bytes: int
    delivered_ms: int
    def __init__(self, sequence: _Optional[int] = ..., enqueued_ms: _Optional[int] = ..., state: _Optional[_Union[PeekedState, str]] = ..., attempts: _Optional[int] = ..., returned: _Optional[_Union[_messages_pb2.ReturnReason, str]] = ..., until_ms: _Optional[int] = ..., left_ms: _Optional[int] = ..., token: _Optional[int] = ..., holder: _Optional[_Union[Holder, _Mapping]] = ..., message: _Optional[_Union[_messages_pb2.Message, _Mapping]] = ..., ttl_left_ms: _Optional[int] = ..., expires_ms: _Optional[int] = ..., past: _Optional[_Iterable[_Union[PastDelivery, _Mapping]]] = ..., parked_reason: _Optional[_Union[ParkedReason, str]] = ..., unproven_attempts: _Optional[int] = ..., body_bytes: _Optional[int] = ..., delivered_ms: _Optional[int] = ...) -> None: ...

class PastDelivery(_message.Message):
    __slots__ = ("holder", "delivered_ms", "ended_ms", "returned")
    HOLDER_FIELD_NUMBER: _ClassVar[int]
    DELIVERED_MS_FIELD_NUMBER: _ClassVar[int]
    ENDED_MS_FIELD_NUMBER: _ClassVar[int]
    RETURNED_FIELD_NUMBER: _ClassVar[int]
    holder: Holder
    delivered_ms: int
    ended_ms: int
    returned: _messages_pb2.ReturnReason
    def __init__(self, holder: _Optional[_Union[Holder, _Mapping]] = ..., delivered_ms: _Optional[int] = ..., ended_ms: _Optional[int] = ..., returned: _Optional[_Union[_messages_pb2.ReturnReason, str]] = ...) -> None: ...

class Holder(_message.Message):
    __slots__ = ("consumer_id", "name")
    CONSUMER_ID_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    consumer_id: bytes
    name: str
    def __init__(self, consumer_id: _Optional[bytes] = ..., name: _Optional[str] = ...) -> None: ...

class ListGroupsRequest(_message.Message):
    __slots__ = ("namespace", "name", "page_size", "page_token", "order_by")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    ORDER_BY_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    page_size: int
    page_token: str
    order_by: GroupOrder
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., page_size: _Optional[int] = ..., page_token: _Optional[str] = ..., order_by: _Optional[_Union[GroupOrder, str]] = ...) -> None: ...

class ListGroupsResponse(_message.Message):
    __slots__ = ("groups", "next_page_token")
    GROUPS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    groups: _containers.RepeatedCompositeFieldContainer[QueueGroup]
    next_page_token: str
    def __init__(self, groups: _Optional[_Iterable[_Union[QueueGroup, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class QueueGroup(_message.Message):
    __slots__ = ("key", "messages", "leased", "oldest_age_ms", "holder", "first_sequence")
    KEY_FIELD_NUMBER: _ClassVar[int]
    MESSAGES_FIELD_NUMBER: _ClassVar[int]
    LEASED_FIELD_NUMBER: _ClassVar[int]
    OLDEST_AGE_MS_FIELD_NUMBER: _ClassVar[int]
    HOLDER_FIELD_NUMBER: _ClassVar[int]
    FIRST_SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    key: bytes
    messages: int
    leased: int
    oldest_age_ms: int
    holder: Holder
    first_sequence: int
    def __init__(self, key: _Optional[bytes] = ..., messages: _Optional[int] = ..., leased: _Optional[int] = ..., oldest_age_ms: _Optional[int] = ..., holder: _Optional[_Union[Holder, _Mapping]] = ..., first_sequence: _Optional[int] = ...) -> None: ...

class TopicSettings(_message.Message):
    __slots__ = ("length_max", "bytes_max", "dedup_window_ms", "body_bytes_max", "retain_ms", "retain_bytes", "compact", "tombstone_ms", "key_ttl_ms", "compacted_bytes", "keep_scheduled", "expires_ms", "forward_dedup_by", "message_ttl_ms", "refuses_forwarded")
    LENGTH_MAX_FIELD_NUMBER: _ClassVar[int]
    BYTES_MAX_FIELD_NUMBER: _ClassVar[int]
    DEDUP_WINDOW_MS_FIELD_NUMBER: _ClassVar[int]
    BODY_BYTES_MAX_FIELD_NUMBER: _ClassVar[int]
    RETAIN_MS_FIELD_NUMBER: _ClassVar[int]
    RETAIN_BYTES_FIELD_NUMBER: _ClassVar[int]
    COMPACT_FIELD_NUMBER: _ClassVar[int]
    TOMBSTONE_MS_FIELD_NUMBER: _ClassVar[int]
    KEY_TTL_MS_FIELD_NUMBER: _ClassVar[int]
    COMPACTED_BYTES_FIELD_NUMBER: _ClassVar[int]
    KEEP_SCHEDULED_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_MS_FIELD_NUMBER: _ClassVar[int]
    FORWARD_DEDUP_BY_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_TTL_MS_FIELD_NUMBER: _ClassVar[int]
    REFUSES_FORWARDED_FIELD_NUMBER: _ClassVar[int]
    length_max: int
    bytes_max: int
    dedup_window_ms: int
    body_bytes_max: int
    retain_ms: int
    retain_bytes: int
    compact: bool
    tombstone_ms: int
    key_ttl_ms: int
    compacted_bytes: int
    keep_scheduled: bool
    expires_ms: int
    forward_dedup_by: str
    message_ttl_ms: int
    refuses_forwarded: bool
    def __init__(self, length_max: _Optional[int] = ..., bytes_max: _Optional[int] = ..., dedup_window_ms: _Optional[int] = ..., body_bytes_max: _Optional[int] = ..., retain_ms: _Optional[int] = ..., retain_bytes: _Optional[int] = ..., compact: bool = ..., tombstone_ms: _Optional[int] = ..., key_ttl_ms: _Optional[int] = ..., compacted_bytes: _Optional[int] = ..., keep_scheduled: bool = ..., expires_ms: _Optional[int] = ..., forward_dedup_by: _Optional[str] = ..., message_ttl_ms: _Optional[int] = ..., refuses_forwarded: bool = ...) -> None: ...

class Place(_message.Message):
    __slots__ = ("earliest", "latest", "sequence", "time_ms", "mark", "backlog")
    EARLIEST_FIELD_NUMBER: _ClassVar[int]
    LATEST_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    TIME_MS_FIELD_NUMBER: _ClassVar[int]
    MARK_FIELD_NUMBER: _ClassVar[int]
    BACKLOG_FIELD_NUMBER: _ClassVar[int]
    earliest: bool
    latest: bool
    sequence: int
    time_ms: int
    mark: str
    backlog: Backlog
    def __init__(self, earliest: bool = ..., latest: bool = ..., sequence: _Optional[int] = ..., time_ms: _Optional[int] = ..., mark: _Optional[str] = ..., backlog: _Optional[_Union[Backlog, _Mapping]] = ...) -> None: ...

class Backlog(_message.Message):
    __slots__ = ("subscription", "since_ms", "with_settled", "restart_ttl")
    SUBSCRIPTION_FIELD_NUMBER: _ClassVar[int]
    SINCE_MS_FIELD_NUMBER: _ClassVar[int]
    WITH_SETTLED_FIELD_NUMBER: _ClassVar[int]
    RESTART_TTL_FIELD_NUMBER: _ClassVar[int]
    subscription: str
    since_ms: int
    with_settled: bool
    restart_ttl: bool
    def __init__(self, subscription: _Optional[str] = ..., since_ms: _Optional[int] = ..., with_settled: bool = ..., restart_ttl: bool = ...) -> None: ...

class Mark(_message.Message):
    __slots__ = ("name", "sequence")
    NAME_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    name: str
    sequence: int
    def __init__(self, name: _Optional[str] = ..., sequence: _Optional[int] = ...) -> None: ...

class SeekSubscriptionRequest(_message.Message):
    __slots__ = ("namespace", "topic", "name", "place")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    PLACE_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    topic: str
    name: str
    place: Place
    def __init__(self, namespace: _Optional[str] = ..., topic: _Optional[str] = ..., name: _Optional[str] = ..., place: _Optional[_Union[Place, _Mapping]] = ...) -> None: ...

class SeekSubscriptionResponse(_message.Message):
    __slots__ = ("sequence",)
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    sequence: int
    def __init__(self, sequence: _Optional[int] = ...) -> None: ...

class MarkSubscriptionRequest(_message.Message):
    __slots__ = ("namespace", "topic", "name", "mark", "remove")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    MARK_FIELD_NUMBER: _ClassVar[int]
    REMOVE_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    topic: str
    name: str
    mark: str
    remove: bool
    def __init__(self, namespace: _Optional[str] = ..., topic: _Optional[str] = ..., name: _Optional[str] = ..., mark: _Optional[str] = ..., remove: bool = ...) -> None: ...

class MarkSubscriptionResponse(_message.Message):
    __slots__ = ("sequence",)
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    sequence: int
    def __init__(self, sequence: _Optional[int] = ...) -> None: ...

class ReadLogRequest(_message.Message):
    __slots__ = ("namespace", "name", "from_sequence", "max_messages")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    FROM_SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    MAX_MESSAGES_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    from_sequence: int
    max_messages: int
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., from_sequence: _Optional[int] = ..., max_messages: _Optional[int] = ...) -> None: ...

class ReadLogResponse(_message.Message):
    __slots__ = ("messages", "next_sequence", "first_sequence", "more")
    MESSAGES_FIELD_NUMBER: _ClassVar[int]
    NEXT_SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    FIRST_SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    messages: _containers.RepeatedCompositeFieldContainer[LogMessage]
    next_sequence: int
    first_sequence: int
    more: bool
    def __init__(self, messages: _Optional[_Iterable[_Union[LogMessage, _Mapping]]] = ..., next_sequence: _Optional[int] = ..., first_sequence: _Optional[int] = ..., more: bool = ...) -> None: ...

class LogMessage(_message.Message):
    __slots__ = ("sequence", "enqueued_ms", "message")
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    ENQUEUED_MS_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    sequence: int
    enqueued_ms: int
    message: _messages_pb2.Message
    def __init__(self, sequence: _Optional[int] = ..., enqueued_ms: _Optional[int] = ..., message: _Optional[_Union[_messages_pb2.Message, _Mapping]] = ...) -> None: ...

class Topic(_message.Message):
    __slots__ = ("namespace", "name", "uid", "shard", "version", "settings", "created_ms", "state", "annotations", "updated_ms", "colocated_with", "declaration")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    UID_FIELD_NUMBER: _ClassVar[int]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    CREATED_MS_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    ANNOTATIONS_FIELD_NUMBER: _ClassVar[int]
    UPDATED_MS_FIELD_NUMBER: _ClassVar[int]
    COLOCATED_WITH_FIELD_NUMBER: _ClassVar[int]
    DECLARATION_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    uid: int
    shard: int
    version: int
    settings: TopicSettings
    created_ms: int
    state: str
    annotations: Annotations
    updated_ms: int
    colocated_with: int
    declaration: Declaration
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., uid: _Optional[int] = ..., shard: _Optional[int] = ..., version: _Optional[int] = ..., settings: _Optional[_Union[TopicSettings, _Mapping]] = ..., created_ms: _Optional[int] = ..., state: _Optional[str] = ..., annotations: _Optional[_Union[Annotations, _Mapping]] = ..., updated_ms: _Optional[int] = ..., colocated_with: _Optional[int] = ..., declaration: _Optional[_Union[Declaration, _Mapping]] = ...) -> None: ...

class CreateTopicRequest(_message.Message):
    __slots__ = ("namespace", "name", "settings", "colocate_with", "annotations", "declaration")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    COLOCATE_WITH_FIELD_NUMBER: _ClassVar[int]
    ANNOTATIONS_FIELD_NUMBER: _ClassVar[int]
    DECLARATION_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    settings: TopicSettings
    colocate_with: str
    annotations: Annotations
    declaration: Declaration
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., settings: _Optional[_Union[TopicSettings, _Mapping]] = ..., colocate_with: _Optional[str] = ..., annotations: _Optional[_Union[Annotations, _Mapping]] = ..., declaration: _Optional[_Union[Declaration, _Mapping]] = ...) -> None: ...

class UpdateTopicRequest(_message.Message):
    __slots__ = ("namespace", "name", "settings", "if_version", "uid", "annotations", "known")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    IF_VERSION_FIELD_NUMBER: _ClassVar[int]
    UID_FIELD_NUMBER: _ClassVar[int]
    ANNOTATIONS_FIELD_NUMBER: _ClassVar[int]
    KNOWN_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    settings: TopicSettings
    if_version: int
    uid: int
    annotations: Annotations
    known: KnownSettings
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., settings: _Optional[_Union[TopicSettings, _Mapping]] = ..., if_version: _Optional[int] = ..., uid: _Optional[int] = ..., annotations: _Optional[_Union[Annotations, _Mapping]] = ..., known: _Optional[_Union[KnownSettings, _Mapping]] = ...) -> None: ...

class DeleteTopicRequest(_message.Message):
    __slots__ = ("namespace", "name", "uid")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    UID_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    uid: int
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., uid: _Optional[int] = ...) -> None: ...

class DeleteTopicResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class GetTopicRequest(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class TopicInfo(_message.Message):
    __slots__ = ("topic", "stored", "bytes", "oldest_age_ms", "subscriptions", "next_sequence", "producers", "published_total", "leader_node", "first_sequence", "scheduled")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    STORED_FIELD_NUMBER: _ClassVar[int]
    BYTES_FIELD_NUMBER: _ClassVar[int]
    OLDEST_AGE_MS_FIELD_NUMBER: _ClassVar[int]
    SUBSCRIPTIONS_FIELD_NUMBER: _ClassVar[int]
    NEXT_SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    PRODUCERS_FIELD_NUMBER: _ClassVar[int]
    PUBLISHED_TOTAL_FIELD_NUMBER: _ClassVar[int]
    LEADER_NODE_FIELD_NUMBER: _ClassVar[int]
    FIRST_SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    SCHEDULED_FIELD_NUMBER: _ClassVar[int]
    topic: Topic
    stored: int
    bytes: int
    oldest_age_ms: int
    subscriptions: int
    next_sequence: int
    producers: int
    published_total: int
    leader_node: int
    first_sequence: int
    scheduled: int
    def __init__(self, topic: _Optional[_Union[Topic, _Mapping]] = ..., stored: _Optional[int] = ..., bytes: _Optional[int] = ..., oldest_age_ms: _Optional[int] = ..., subscriptions: _Optional[int] = ..., next_sequence: _Optional[int] = ..., producers: _Optional[int] = ..., published_total: _Optional[int] = ..., leader_node: _Optional[int] = ..., first_sequence: _Optional[int] = ..., scheduled: _Optional[int] = ...) -> None: ...

class ListTopicsRequest(_message.Message):
    __slots__ = ("namespace", "page_size", "page_token")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    page_size: int
    page_token: str
    def __init__(self, namespace: _Optional[str] = ..., page_size: _Optional[int] = ..., page_token: _Optional[str] = ...) -> None: ...

class ListTopicsResponse(_message.Message):
    __slots__ = ("topics", "next_page_token")
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    topics: _containers.RepeatedCompositeFieldContainer[Topic]
    next_page_token: str
    def __init__(self, topics: _Optional[_Iterable[_Union[Topic, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class SubscriptionSettings(_message.Message):
    __slots__ = ("lease_ms", "strict", "resume_ms", "latest_only", "expires_ms", "exclusive", "auto_delete", "delay_ms", "group_delay_skip", "ttl_ms", "backoff", "max_deliveries", "exhausted_block", "count_all_deliveries", "dead_letter", "dead_letter_on", "single_active", "ttl_retroactive", "backoff_on_expiry", "ignore_groups", "forward_to", "requires_group", "targets_by_name", "forward_paused")
    LEASE_MS_FIELD_NUMBER: _ClassVar[int]
    STRICT_FIELD_NUMBER: _ClassVar[int]
    RESUME_MS_FIELD_NUMBER: _ClassVar[int]
    LATEST_ONLY_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_MS_FIELD_NUMBER: _ClassVar[int]
    EXCLUSIVE_FIELD_NUMBER: _ClassVar[int]
    AUTO_DELETE_FIELD_NUMBER: _ClassVar[int]
    DELAY_MS_FIELD_NUMBER: _ClassVar[int]
    GROUP_DELAY_SKIP_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    BACKOFF_FIELD_NUMBER: _ClassVar[int]
    MAX_DELIVERIES_FIELD_NUMBER: _ClassVar[int]
    EXHAUSTED_BLOCK_FIELD_NUMBER: _ClassVar[int]
    COUNT_ALL_DELIVERIES_FIELD_NUMBER: _ClassVar[int]
    DEAD_LETTER_FIELD_NUMBER: _ClassVar[int]
    DEAD_LETTER_ON_FIELD_NUMBER: _ClassVar[int]
    SINGLE_ACTIVE_FIELD_NUMBER: _ClassVar[int]
    TTL_RETROACTIVE_FIELD_NUMBER: _ClassVar[int]
    BACKOFF_ON_EXPIRY_FIELD_NUMBER: _ClassVar[int]
    IGNORE_GROUPS_FIELD_NUMBER: _ClassVar[int]
    FORWARD_TO_FIELD_NUMBER: _ClassVar[int]
    REQUIRES_GROUP_FIELD_NUMBER: _ClassVar[int]
    TARGETS_BY_NAME_FIELD_NUMBER: _ClassVar[int]
    FORWARD_PAUSED_FIELD_NUMBER: _ClassVar[int]
    lease_ms: int
    strict: bool
    resume_ms: int
    latest_only: bool
    expires_ms: int
    exclusive: bool
    auto_delete: bool
    delay_ms: int
    group_delay_skip: bool
    ttl_ms: int
    backoff: Backoff
    max_deliveries: int
    exhausted_block: bool
    count_all_deliveries: bool
    dead_letter: str
    dead_letter_on: _containers.RepeatedScalarFieldContainer[DeadLetterReason]
    single_active: bool
    ttl_retroactive: bool
    backoff_on_expiry: bool
    ignore_groups: bool
    forward_to: str
    requires_group: bool
    targets_by_name: bool
    forward_paused: bool
    def __init__(self, lease_ms: _Optional[int] = ..., strict: bool = ..., resume_ms: _Optional[int] = ..., latest_only: bool = ..., expires_ms: _Optional[int] = ..., exclusive: bool = ..., auto_delete: bool = ..., delay_ms: _Optional[int] = ..., group_delay_skip: bool = ..., ttl_ms: _Optional[int] = ..., backoff: _Optional[_Union[Backoff, _Mapping]] = ..., max_deliveries: _Optional[int] = ..., exhausted_block: bool = ..., count_all_deliveries: bool = ..., dead_letter: _Optional[str] = ..., dead_letter_on: _Optional[_Iterable[_Union[DeadLetterReason, str]]] = ..., single_active: bool = ..., ttl_retroactive: bool = ..., backoff_on_expiry: bool = ..., ignore_groups: bool = ..., forward_to: _Optional[str] = ..., requires_group: bool = ..., targets_by_name: bool = ..., forward_paused: bool = ...) -> None: ...

class TopicName(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class Subscription(_message.Message):
    __slots__ = ("namespace", "topic", "name", "queue", "uid", "shard", "version", "settings", "pattern", "filter", "created_ms", "state", "annotations", "updated_ms", "source", "topic_uid", "declaration")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    UID_FIELD_NUMBER: _ClassVar[int]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    PATTERN_FIELD_NUMBER: _ClassVar[int]
    FILTER_FIELD_NUMBER: _ClassVar[int]
    CREATED_MS_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    ANNOTATIONS_FIELD_NUMBER: _ClassVar[int]
    UPDATED_MS_FIELD_NUMBER: _ClassVar[int]
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    TOPIC_UID_FIELD_NUMBER: _ClassVar[int]
    DECLARATION_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    topic: str
    name: str
    queue: str
    uid: int
    shard: int
    version: int
    settings: SubscriptionSettings
    pattern: str
    filter: str
    created_ms: int
    state: str
    annotations: Annotations
    updated_ms: int
    source: TopicName
    topic_uid: int
    declaration: Declaration
    def __init__(self, namespace: _Optional[str] = ..., topic: _Optional[str] = ..., name: _Optional[str] = ..., queue: _Optional[str] = ..., uid: _Optional[int] = ..., shard: _Optional[int] = ..., version: _Optional[int] = ..., settings: _Optional[_Union[SubscriptionSettings, _Mapping]] = ..., pattern: _Optional[str] = ..., filter: _Optional[str] = ..., created_ms: _Optional[int] = ..., state: _Optional[str] = ..., annotations: _Optional[_Union[Annotations, _Mapping]] = ..., updated_ms: _Optional[int] = ..., source: _Optional[_Union[TopicName, _Mapping]] = ..., topic_uid: _Optional[int] = ..., declaration: _Optional[_Union[Declaration, _Mapping]] = ...) -> None: ...

class GetSubscriptionRequest(_message.Message):
    __slots__ = ("namespace", "topic", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    topic: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., topic: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class CreateSubscriptionRequest(_message.Message):
    __slots__ = ("namespace", "topic", "name", "settings", "pattern", "filter", "start", "annotations", "source", "declaration")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    PATTERN_FIELD_NUMBER: _ClassVar[int]
    FILTER_FIELD_NUMBER: _ClassVar[int]
    START_FIELD_NUMBER: _ClassVar[int]
    ANNOTATIONS_FIELD_NUMBER: _ClassVar[int]
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    DECLARATION_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    topic: str
    name: str
    settings: SubscriptionSettings
    pattern: str
    filter: str
    start: Place
    annotations: Annotations
    source: TopicName
    declaration: Declaration
    def __init__(self, namespace: _Optional[str] = ..., topic: _Optional[str] = ..., name: _Optional[str] = ..., settings: _Optional[_Union[SubscriptionSettings, _Mapping]] = ..., pattern: _Optional[str] = ..., filter: _Optional[str] = ..., start: _Optional[_Union[Place, _Mapping]] = ..., annotations: _Optional[_Union[Annotations, _Mapping]] = ..., source: _Optional[_Union[TopicName, _Mapping]] = ..., declaration: _Optional[_Union[Declaration, _Mapping]] = ...) -> None: ...

class UpdateSubscriptionRequest(_message.Message):
    __slots__ = ("namespace", "topic", "name", "settings", "pattern", "filter", "if_version", "uid", "annotations", "known")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    PATTERN_FIELD_NUMBER: _ClassVar[int]
    FILTER_FIELD_NUMBER: _ClassVar[int]
    IF_VERSION_FIELD_NUMBER: _ClassVar[int]
    UID_FIELD_NUMBER: _ClassVar[int]
    ANNOTATIONS_FIELD_NUMBER: _ClassVar[int]
    KNOWN_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    topic: str
    name: str
    settings: SubscriptionSettings
    pattern: str
    filter: str
    if_version: int
    uid: int
    annotations: Annotations
    known: KnownSettings
    def __init__(self, namespace: _Optional[str] = ..., topic: _Optional[str] = ..., name: _Optional[str] = ..., settings: _Optional[_Union[SubscriptionSettings, _Mapping]] = ..., pattern: _Optional[str] = ..., filter: _Optional[str] = ..., if_version: _Optional[int] = ..., uid: _Optional[int] = ..., annotations: _Optional[_Union[Annotations, _Mapping]] = ..., known: _Optional[_Union[KnownSettings, _Mapping]] = ...) -> None: ...

class DeleteSubscriptionRequest(_message.Message):
    __slots__ = ("namespace", "topic", "name", "uid")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    UID_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    topic: str
    name: str
    uid: int
    def __init__(self, namespace: _Optional[str] = ..., topic: _Optional[str] = ..., name: _Optional[str] = ..., uid: _Optional[int] = ...) -> None: ...

class DeleteSubscriptionResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListSubscriptionsRequest(_message.Message):
    __slots__ = ("namespace", "topic", "page_size", "page_token", "standalone")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    STANDALONE_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    topic: str
    page_size: int
    page_token: str
    standalone: bool
    def __init__(self, namespace: _Optional[str] = ..., topic: _Optional[str] = ..., page_size: _Optional[int] = ..., page_token: _Optional[str] = ..., standalone: bool = ...) -> None: ...

class ListSubscriptionsResponse(_message.Message):
    __slots__ = ("subscriptions", "next_page_token")
    SUBSCRIPTIONS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    subscriptions: _containers.RepeatedCompositeFieldContainer[Subscription]
    next_page_token: str
    def __init__(self, subscriptions: _Optional[_Iterable[_Union[Subscription, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class Binding(_message.Message):
    __slots__ = ("namespace", "topic", "name", "target", "uid", "shard", "version", "pattern", "filter", "created_ms", "state", "annotations", "updated_ms")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    TARGET_FIELD_NUMBER: _ClassVar[int]
    UID_FIELD_NUMBER: _ClassVar[int]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    PATTERN_FIELD_NUMBER: _ClassVar[int]
    FILTER_FIELD_NUMBER: _ClassVar[int]
    CREATED_MS_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    ANNOTATIONS_FIELD_NUMBER: _ClassVar[int]
    UPDATED_MS_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    topic: str
    name: str
    target: str
    uid: int
    shard: int
    version: int
    pattern: str
    filter: str
    created_ms: int
    state: str
    annotations: Annotations
    updated_ms: int
    def __init__(self, namespace: _Optional[str] = ..., topic: _Optional[str] = ..., name: _Optional[str] = ..., target: _Optional[str] = ..., uid: _Optional[int] = ..., shard: _Optional[int] = ..., version: _Optional[int] = ..., pattern: _Optional[str] = ..., filter: _Optional[str] = ..., created_ms: _Optional[int] = ..., state: _Optional[str] = ..., annotations: _Optional[_Union[Annotations, _Mapping]] = ..., updated_ms: _Optional[int] = ...) -> None: ...

class BindingInfo(_message.Message):
    __slots__ = ("binding", "waiting", "waiting_bytes", "oldest_age_ms", "carried_total", "unseen", "target_gone")
    BINDING_FIELD_NUMBER: _ClassVar[int]
    WAITING_FIELD_NUMBER: _ClassVar[int]
    WAITING_BYTES_FIELD_NUMBER: _ClassVar[int]
    OLDEST_AGE_MS_FIELD_NUMBER: _ClassVar[int]
    CARRIED_TOTAL_FIELD_NUMBER: _ClassVar[int]
    UNSEEN_FIELD_NUMBER: _ClassVar[int]
    TARGET_GONE_FIELD_NUMBER: _ClassVar[int]
    binding: Binding
    waiting: int
    waiting_bytes: int
    oldest_age_ms: int
    carried_total: int
    unseen: int
    target_gone: bool
    def __init__(self, binding: _Optional[_Union[Binding, _Mapping]] = ..., waiting: _Optional[int] = ..., waiting_bytes: _Optional[int] = ..., oldest_age_ms: _Optional[int] = ..., carried_total: _Optional[int] = ..., unseen: _Optional[int] = ..., target_gone: bool = ...) -> None: ...

class CreateBindingRequest(_message.Message):
    __slots__ = ("namespace", "topic", "name", "target", "pattern", "filter", "start", "annotations")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    TARGET_FIELD_NUMBER: _ClassVar[int]
    PATTERN_FIELD_NUMBER: _ClassVar[int]
    FILTER_FIELD_NUMBER: _ClassVar[int]
    START_FIELD_NUMBER: _ClassVar[int]
    ANNOTATIONS_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    topic: str
    name: str
    target: str
    pattern: str
    filter: str
    start: Place
    annotations: Annotations
    def __init__(self, namespace: _Optional[str] = ..., topic: _Optional[str] = ..., name: _Optional[str] = ..., target: _Optional[str] = ..., pattern: _Optional[str] = ..., filter: _Optional[str] = ..., start: _Optional[_Union[Place, _Mapping]] = ..., annotations: _Optional[_Union[Annotations, _Mapping]] = ...) -> None: ...

class UpdateBindingRequest(_message.Message):
    __slots__ = ("namespace", "topic", "name", "pattern", "filter", "if_version", "uid", "annotations")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    PATTERN_FIELD_NUMBER: _ClassVar[int]
    FILTER_FIELD_NUMBER: _ClassVar[int]
    IF_VERSION_FIELD_NUMBER: _ClassVar[int]
    UID_FIELD_NUMBER: _ClassVar[int]
    ANNOTATIONS_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    topic: str
    name: str
    pattern: str
    filter: str
    if_version: int
    uid: int
    annotations: Annotations
    def __init__(self, namespace: _Optional[str] = ..., topic: _Optional[str] = ..., name: _Optional[str] = ..., pattern: _Optional[str] = ..., filter: _Optional[str] = ..., if_version: _Optional[int] = ..., uid: _Optional[int] = ..., annotations: _Optional[_Union[Annotations, _Mapping]] = ...) -> None: ...

class DeleteBindingRequest(_message.Message):
    __slots__ = ("namespace", "topic", "name", "uid")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    UID_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    topic: str
    name: str
    uid: int
    def __init__(self, namespace: _Optional[str] = ..., topic: _Optional[str] = ..., name: _Optional[str] = ..., uid: _Optional[int] = ...) -> None: ...

class DeleteBindingResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class GetBindingRequest(_message.Message):
    __slots__ = ("namespace", "topic", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    topic: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., topic: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class ListBindingsRequest(_message.Message):
    __slots__ = ("namespace", "topic", "page_size", "page_token")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    topic: str
    page_size: int
    page_token: str
    def __init__(self, namespace: _Optional[str] = ..., topic: _Optional[str] = ..., page_size: _Optional[int] = ..., page_token: _Optional[str] = ...) -> None: ...

class ListBindingsResponse(_message.Message):
    __slots__ = ("bindings", "next_page_token")
    BINDINGS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    bindings: _containers.RepeatedCompositeFieldContainer[Binding]
    next_page_token: str
    def __init__(self, bindings: _Optional[_Iterable[_Union[Binding, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class StatusRequest(_message.Message):
    __slots__ = ("node",)
    NODE_FIELD_NUMBER: _ClassVar[int]
    node: int
    def __init__(self, node: _Optional[int] = ...) -> None: ...

class StatusResponse(_message.Message):
    __slots__ = ("cluster_id", "node", "version", "nodes", "groups", "placements", "rebalancing", "feature_level", "clock", "resources", "health", "scrub", "critical_domains", "sleeping_groups", "queue_balance", "newest_level")
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    NODES_FIELD_NUMBER: _ClassVar[int]
    GROUPS_FIELD_NUMBER: _ClassVar[int]
    PLACEMENTS_FIELD_NUMBER: _ClassVar[int]
    REBALANCING_FIELD_NUMBER: _ClassVar[int]
    FEATURE_LEVEL_FIELD_NUMBER: _ClassVar[int]
    CLOCK_FIELD_NUMBER: _ClassVar[int]
    RESOURCES_FIELD_NUMBER: _ClassVar[int]
    HEALTH_FIELD_NUMBER: _ClassVar[int]
    SCRUB_FIELD_NUMBER: _ClassVar[int]
    CRITICAL_DOMAINS_FIELD_NUMBER: _ClassVar[int]
    SLEEPING_GROUPS_FIELD_NUMBER: _ClassVar[int]
    QUEUE_BALANCE_FIELD_NUMBER: _ClassVar[int]
    NEWEST_LEVEL_FIELD_NUMBER: _ClassVar[int]
    cluster_id: bytes
    node: int
    version: str
    nodes: _containers.RepeatedCompositeFieldContainer[NodeStatus]
    groups: _containers.RepeatedCompositeFieldContainer[GroupStatus]
    placements: _containers.RepeatedCompositeFieldContainer[Placement]
    rebalancing: bool
    feature_level: int
    clock: ClockStatus
    resources: NodeResources
    health: NodeHealth
    scrub: ScrubStatus
    critical_domains: _containers.RepeatedCompositeFieldContainer[CriticalDomain]
    sleeping_groups: _containers.RepeatedScalarFieldContainer[int]
    queue_balance: QueueBalance
    newest_level: int
    def __init__(self, cluster_id: _Optional[bytes] = ..., node: _Optional[int] = ..., version: _Optional[str] = ..., nodes: _Optional[_Iterable[_Union[NodeStatus, _Mapping]]] = ..., groups: _Optional[_Iterable[_Union[GroupStatus, _Mapping]]] = ..., placements: _Optional[_Iterable[_Union[Placement, _Mapping]]] = ..., rebalancing: bool = ..., feature_level: _Optional[int] = ..., clock: _Optional[_Union[ClockStatus, _Mapping]] = ..., resources: _Optional[_Union[NodeResources, _Mapping]] = ..., health: _Optional[_Union[NodeHealth, _Mapping]] = ..., scrub: _Optional[_Union[ScrubStatus, _Mapping]] = ..., critical_domains: _Optional[_Iterable[_Union[CriticalDomain, _Mapping]]] = ..., sleeping_groups: _Optional[_Iterable[int]] = ..., queue_balance: _Optional[_Union[QueueBalance, _Mapping]] = ..., newest_level: _Optional[int] = ...) -> None: ...

class CriticalDomain(_message.Message):
    __slots__ = ("kind", "name", "groups")
    KIND_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    GROUPS_FIELD_NUMBER: _ClassVar[int]
    kind: str
    name: str
    groups: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, kind: _Optional[str] = ..., name: _Optional[str] = ..., groups: _Optional[_Iterable[int]] = ...) -> None: ...

class NodeHealth(_message.Message):
    __slots__ = ("conditions",)
    CONDITIONS_FIELD_NUMBER: _ClassVar[int]
    conditions: _containers.RepeatedCompositeFieldContainer[HealthCondition]
    def __init__(self, conditions: _Optional[_Iterable[_Union[HealthCondition, _Mapping]]] = ...) -> None: ...

class HealthCondition(_message.Message):
    __slots__ = ("kind", "is_critical", "group", "text")
    KIND_FIELD_NUMBER: _ClassVar[int]
    IS_CRITICAL_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    TEXT_FIELD_NUMBER: _ClassVar[int]
    kind: str
    is_critical: bool
    group: int
    text: str
    def __init__(self, kind: _Optional[str] = ..., is_critical: bool = ..., group: _Optional[int] = ..., text: _Optional[str] = ...) -> None: ...

class NodeResources(_message.Message):
    __slots__ = ("disk_free_bytes", "disk_bytes", "is_disk_nearly_full", "log_bytes", "log_bytes_max", "memory_bytes", "connections", "commit_p99_us", "fsync_p99_us", "started_ms", "disk_free_bytes_min", "memory_bytes_max", "process")
    DISK_FREE_BYTES_FIELD_NUMBER: _ClassVar[int]
    DISK_BYTES_FIELD_NUMBER: _ClassVar[int]
    IS_DISK_NEARLY_FULL_FIELD_NUMBER: _ClassVar[int]
    LOG_BYTES_FIELD_NUMBER: _ClassVar[int]
    LOG_BYTES_MAX_FIELD_NUMBER: _ClassVar[int]
    MEMORY_BYTES_FIELD_NUMBER: _ClassVar[int]
    CONNECTIONS_FIELD_NUMBER: _ClassVar[int]
    COMMIT_P99_US_FIELD_NUMBER: _ClassVar[int]
    FSYNC_P99_US_FIELD_NUMBER: _ClassVar[int]
    STARTED_MS_FIELD_NUMBER: _ClassVar[int]
    DISK_FREE_BYTES_MIN_FIELD_NUMBER: _ClassVar[int]
    MEMORY_BYTES_MAX_FIELD_NUMBER: _ClassVar[int]
    PROCESS_FIELD_NUMBER: _ClassVar[int]
    disk_free_bytes: int
    disk_bytes: int
    is_disk_nearly_full: bool
    log_bytes: int
    log_bytes_max: int
    memory_bytes: int
    connections: int
    commit_p99_us: int
    fsync_p99_us: int
    started_ms: int
    disk_free_bytes_min: int
    memory_bytes_max: int
    process: NodeProcess
    def __init__(self, disk_free_bytes: _Optional[int] = ..., disk_bytes: _Optional[int] = ..., is_disk_nearly_full: bool = ..., log_bytes: _Optional[int] = ..., log_bytes_max: _Optional[int] = ..., memory_bytes: _Optional[int] = ..., connections: _Optional[int] = ..., commit_p99_us: _Optional[int] = ..., fsync_p99_us: _Optional[int] = ..., started_ms: _Optional[int] = ..., disk_free_bytes_min: _Optional[int] = ..., memory_bytes_max: _Optional[int] = ..., process: _Optional[_Union[NodeProcess, _Mapping]] = ...) -> None: ...

class NodeProcess(_message.Message):
    __slots__ = ("pid", "processors", "open_files", "open_files_max")
    PID_FIELD_NUMBER: _ClassVar[int]
    PROCESSORS_FIELD_NUMBER: _ClassVar[int]
    OPEN_FILES_FIELD_NUMBER: _ClassVar[int]
    OPEN_FILES_MAX_FIELD_NUMBER: _ClassVar[int]
    pid: int
    processors: int
    open_files: int
    open_files_max: int
    def __init__(self, pid: _Optional[int] = ..., processors: _Optional[int] = ..., open_files: _Optional[int] = ..., open_files_max: _Optional[int] = ...) -> None: ...

class ClockStatus(_message.Message):
    __slots__ = ("ahead_ms", "stepped_ms", "step_ms")
    AHEAD_MS_FIELD_NUMBER: _ClassVar[int]
    STEPPED_MS_FIELD_NUMBER: _ClassVar[int]
    STEP_MS_FIELD_NUMBER: _ClassVar[int]
    ahead_ms: int
    stepped_ms: int
    step_ms: int
    def __init__(self, ahead_ms: _Optional[int] = ..., stepped_ms: _Optional[int] = ..., step_ms: _Optional[int] = ...) -> None: ...

class NodeStatus(_message.Message):
    __slots__ = ("node", "client_address", "peer_address", "zone", "reachable", "state", "replicas", "disk", "version", "silent_since_ms", "repair_at_ms", "machine")
    NODE_FIELD_NUMBER: _ClassVar[int]
    CLIENT_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    PEER_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    ZONE_FIELD_NUMBER: _ClassVar[int]
    REACHABLE_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    DISK_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    SILENT_SINCE_MS_FIELD_NUMBER: _ClassVar[int]
    REPAIR_AT_MS_FIELD_NUMBER: _ClassVar[int]
    MACHINE_FIELD_NUMBER: _ClassVar[int]
    node: int
    client_address: str
    peer_address: str
    zone: str
    reachable: bool
    state: str
    replicas: int
    disk: bytes
    version: str
    silent_since_ms: int
    repair_at_ms: int
    machine: str
    def __init__(self, node: _Optional[int] = ..., client_address: _Optional[str] = ..., peer_address: _Optional[str] = ..., zone: _Optional[str] = ..., reachable: bool = ..., state: _Optional[str] = ..., replicas: _Optional[int] = ..., disk: _Optional[bytes] = ..., version: _Optional[str] = ..., silent_since_ms: _Optional[int] = ..., repair_at_ms: _Optional[int] = ..., machine: _Optional[str] = ...) -> None: ...

class Placement(_message.Message):
    __slots__ = ("group", "nodes", "learner_nodes", "leaving_nodes", "leader_node", "missing", "doing")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    NODES_FIELD_NUMBER: _ClassVar[int]
    LEARNER_NODES_FIELD_NUMBER: _ClassVar[int]
    LEAVING_NODES_FIELD_NUMBER: _ClassVar[int]
    LEADER_NODE_FIELD_NUMBER: _ClassVar[int]
    MISSING_FIELD_NUMBER: _ClassVar[int]
    DOING_FIELD_NUMBER: _ClassVar[int]
    group: int
    nodes: _containers.RepeatedScalarFieldContainer[int]
    learner_nodes: _containers.RepeatedScalarFieldContainer[int]
    leaving_nodes: _containers.RepeatedScalarFieldContainer[int]
    leader_node: int
    missing: int
    doing: str
    def __init__(self, group: _Optional[int] = ..., nodes: _Optional[_Iterable[int]] = ..., learner_nodes: _Optional[_Iterable[int]] = ..., leaving_nodes: _Optional[_Iterable[int]] = ..., leader_node: _Optional[int] = ..., missing: _Optional[int] = ..., doing: _Optional[str] = ...) -> None: ...

class ChangeNodeRequest(_message.Message):
    __slots__ = ("node", "change", "disk")
    NODE_FIELD_NUMBER: _ClassVar[int]
    CHANGE_FIELD_NUMBER: _ClassVar[int]
    DISK_FIELD_NUMBER: _ClassVar[int]
    node: int
    change: NodeChange
    disk: bytes
    def __init__(self, node: _Optional[int] = ..., change: _Optional[_Union[NodeChange, str]] = ..., disk: _Optional[bytes] = ...) -> None: ...

class ChangeNodeResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class TransferLeaderRequest(_message.Message):
    __slots__ = ("group", "node")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    group: int
    node: int
    def __init__(self, group: _Optional[int] = ..., node: _Optional[int] = ...) -> None: ...

class TransferLeaderResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class RebalanceRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class RebalanceResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class AddShardsRequest(_message.Message):
    __slots__ = ("total",)
    TOTAL_FIELD_NUMBER: _ClassVar[int]
    total: int
    def __init__(self, total: _Optional[int] = ...) -> None: ...

class AddShardsResponse(_message.Message):
    __slots__ = ("total", "founding")
    TOTAL_FIELD_NUMBER: _ClassVar[int]
    FOUNDING_FIELD_NUMBER: _ClassVar[int]
    total: int
    founding: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, total: _Optional[int] = ..., founding: _Optional[_Iterable[int]] = ...) -> None: ...

class BalanceQueuesRequest(_message.Message):
    __slots__ = ("namespace", "name", "enabled")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    ENABLED_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    enabled: bool
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., enabled: bool = ...) -> None: ...

class BalanceQueuesResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class QueueBalance(_message.Message):
    __slots__ = ("enabled", "loads", "current_move")
    ENABLED_FIELD_NUMBER: _ClassVar[int]
    LOADS_FIELD_NUMBER: _ClassVar[int]
    CURRENT_MOVE_FIELD_NUMBER: _ClassVar[int]
    enabled: bool
    loads: _containers.RepeatedCompositeFieldContainer[ShardLoad]
    current_move: QueueMove
    def __init__(self, enabled: bool = ..., loads: _Optional[_Iterable[_Union[ShardLoad, _Mapping]]] = ..., current_move: _Optional[_Union[QueueMove, _Mapping]] = ...) -> None: ...

class ShardLoad(_message.Message):
    __slots__ = ("shard", "load")
    SHARD_FIELD_NUMBER: _ClassVar[int]
    LOAD_FIELD_NUMBER: _ClassVar[int]
    shard: int
    load: int
    def __init__(self, shard: _Optional[int] = ..., load: _Optional[int] = ...) -> None: ...

class QueueMove(_message.Message):
    __slots__ = ("namespace", "name", "from_shard", "to_shard", "copied_bytes", "automatic", "switched")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    FROM_SHARD_FIELD_NUMBER: _ClassVar[int]
    TO_SHARD_FIELD_NUMBER: _ClassVar[int]
    COPIED_BYTES_FIELD_NUMBER: _ClassVar[int]
    AUTOMATIC_FIELD_NUMBER: _ClassVar[int]
    SWITCHED_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    from_shard: int
    to_shard: int
    copied_bytes: int
    automatic: bool
    switched: bool
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., from_shard: _Optional[int] = ..., to_shard: _Optional[int] = ..., copied_bytes: _Optional[int] = ..., automatic: bool = ..., switched: bool = ...) -> None: ...

class MoveQueueRequest(_message.Message):
    __slots__ = ("namespace", "name", "shard")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    shard: int
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., shard: _Optional[int] = ...) -> None: ...

class MoveQueueResponse(_message.Message):
    __slots__ = ("shard", "moving", "failure")
    SHARD_FIELD_NUMBER: _ClassVar[int]
    MOVING_FIELD_NUMBER: _ClassVar[int]
    FAILURE_FIELD_NUMBER: _ClassVar[int]
    shard: int
    moving: bool
    failure: str
    def __init__(self, shard: _Optional[int] = ..., moving: bool = ..., failure: _Optional[str] = ...) -> None: ...

class UpgradeRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class UpgradeResponse(_message.Message):
    __slots__ = ("feature_level", "newest_level", "older_nodes")
    FEATURE_LEVEL_FIELD_NUMBER: _ClassVar[int]
    NEWEST_LEVEL_FIELD_NUMBER: _ClassVar[int]
    OLDER_NODES_FIELD_NUMBER: _ClassVar[int]
    feature_level: int
    newest_level: int
    older_nodes: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, feature_level: _Optional[int] = ..., newest_level: _Optional[int] = ..., older_nodes: _Optional[_Iterable[int]] = ...) -> None: ...

class GroupStatus(_message.Message):
    __slots__ = ("group", "leader_node", "term", "voter_nodes", "applied_index", "last_index", "digest", "state")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    LEADER_NODE_FIELD_NUMBER: _ClassVar[int]
    TERM_FIELD_NUMBER: _ClassVar[int]
    VOTER_NODES_FIELD_NUMBER: _ClassVar[int]
    APPLIED_INDEX_FIELD_NUMBER: _ClassVar[int]
    LAST_INDEX_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    group: int
    leader_node: int
    term: int
    voter_nodes: _containers.RepeatedScalarFieldContainer[int]
    applied_index: int
    last_index: int
    digest: int
    state: str
    def __init__(self, group: _Optional[int] = ..., leader_node: _Optional[int] = ..., term: _Optional[int] = ..., voter_nodes: _Optional[_Iterable[int]] = ..., applied_index: _Optional[int] = ..., last_index: _Optional[int] = ..., digest: _Optional[int] = ..., state: _Optional[str] = ...) -> None: ...

class TopologyRequest(_message.Message):
    __slots__ = ("namespace", "queue")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    queue: str
    def __init__(self, namespace: _Optional[str] = ..., queue: _Optional[str] = ...) -> None: ...

class TopologyResponse(_message.Message):
    __slots__ = ("nodes", "leader_node", "leader_term", "feature_level")
    NODES_FIELD_NUMBER: _ClassVar[int]
    LEADER_NODE_FIELD_NUMBER: _ClassVar[int]
    LEADER_TERM_FIELD_NUMBER: _ClassVar[int]
    FEATURE_LEVEL_FIELD_NUMBER: _ClassVar[int]
    nodes: _containers.RepeatedCompositeFieldContainer[NodeAddress]
    leader_node: int
    leader_term: int
    feature_level: int
    def __init__(self, nodes: _Optional[_Iterable[_Union[NodeAddress, _Mapping]]] = ..., leader_node: _Optional[int] = ..., leader_term: _Optional[int] = ..., feature_level: _Optional[int] = ...) -> None: ...

class NodeAddress(_message.Message):
    __slots__ = ("node", "client_address")
    NODE_FIELD_NUMBER: _ClassVar[int]
    CLIENT_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    node: int
    client_address: str
    def __init__(self, node: _Optional[int] = ..., client_address: _Optional[str] = ...) -> None: ...

class StartScrubRequest(_message.Message):
    __slots__ = ("node",)
    NODE_FIELD_NUMBER: _ClassVar[int]
    node: int
    def __init__(self, node: _Optional[int] = ...) -> None: ...

class StartScrubResponse(_message.Message):
    __slots__ = ("pass_number",)
    PASS_NUMBER_FIELD_NUMBER: _ClassVar[int]
    pass_number: int
    def __init__(self, pass_number: _Optional[int] = ...) -> None: ...

class ScrubStatus(_message.Message):
    __slots__ = ("passes", "is_running", "read_bytes", "total_bytes", "finished_ms", "found", "repaired", "pending", "findings", "unreadable_count", "unreadable")
    PASSES_FIELD_NUMBER: _ClassVar[int]
    IS_RUNNING_FIELD_NUMBER: _ClassVar[int]
    READ_BYTES_FIELD_NUMBER: _ClassVar[int]
    TOTAL_BYTES_FIELD_NUMBER: _ClassVar[int]
    FINISHED_MS_FIELD_NUMBER: _ClassVar[int]
    FOUND_FIELD_NUMBER: _ClassVar[int]
    REPAIRED_FIELD_NUMBER: _ClassVar[int]
    PENDING_FIELD_NUMBER: _ClassVar[int]
    FINDINGS_FIELD_NUMBER: _ClassVar[int]
    UNREADABLE_COUNT_FIELD_NUMBER: _ClassVar[int]
    UNREADABLE_FIELD_NUMBER: _ClassVar[int]
    passes: int
    is_running: bool
    read_bytes: int
    total_bytes: int
    finished_ms: int
    found: int
    repaired: int
    pending: int
    findings: _containers.RepeatedCompositeFieldContainer[ScrubFinding]
    unreadable_count: int
    unreadable: _containers.RepeatedCompositeFieldContainer[UnreadableMessage]
    def __init__(self, passes: _Optional[int] = ..., is_running: bool = ..., read_bytes: _Optional[int] = ..., total_bytes: _Optional[int] = ..., finished_ms: _Optional[int] = ..., found: _Optional[int] = ..., repaired: _Optional[int] = ..., pending: _Optional[int] = ..., findings: _Optional[_Iterable[_Union[ScrubFinding, _Mapping]]] = ..., unreadable_count: _Optional[int] = ..., unreadable: _Optional[_Iterable[_Union[UnreadableMessage, _Mapping]]] = ...) -> None: ...

class ScrubFinding(_message.Message):
    __slots__ = ("time_ms", "group", "text")
    TIME_MS_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    TEXT_FIELD_NUMBER: _ClassVar[int]
    time_ms: int
    group: int
    text: str
    def __init__(self, time_ms: _Optional[int] = ..., group: _Optional[int] = ..., text: _Optional[str] = ...) -> None: ...

class UnreadableMessage(_message.Message):
    __slots__ = ("namespace", "queue", "sequence", "is_lost")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    IS_LOST_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    queue: str
    sequence: int
    is_lost: bool
    def __init__(self, namespace: _Optional[str] = ..., queue: _Optional[str] = ..., sequence: _Optional[int] = ..., is_lost: bool = ...) -> None: ...

class GetStandbysRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class GetStandbysResponse(_message.Message):
    __slots__ = ("cluster_id", "is_standby", "nodes", "problems")
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    IS_STANDBY_FIELD_NUMBER: _ClassVar[int]
    NODES_FIELD_NUMBER: _ClassVar[int]
    PROBLEMS_FIELD_NUMBER: _ClassVar[int]
    cluster_id: bytes
    is_standby: bool
    nodes: _containers.RepeatedCompositeFieldContainer[StandbyNode]
    problems: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, cluster_id: _Optional[bytes] = ..., is_standby: bool = ..., nodes: _Optional[_Iterable[_Union[StandbyNode, _Mapping]]] = ..., problems: _Optional[_Iterable[str]] = ...) -> None: ...

class StandbyNode(_message.Message):
    __slots__ = ("node", "peer_address", "lag_ms")
    NODE_FIELD_NUMBER: _ClassVar[int]
    PEER_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    LAG_MS_FIELD_NUMBER: _ClassVar[int]
    node: int
    peer_address: str
    lag_ms: int
    def __init__(self, node: _Optional[int] = ..., peer_address: _Optional[str] = ..., lag_ms: _Optional[int] = ...) -> None: ...

class PromoteRequest(_message.Message):
    __slots__ = ("dry_run", "force", "stop_first_region", "rehearsal")
    DRY_RUN_FIELD_NUMBER: _ClassVar[int]
    FORCE_FIELD_NUMBER: _ClassVar[int]
    STOP_FIRST_REGION_FIELD_NUMBER: _ClassVar[int]
    REHEARSAL_FIELD_NUMBER: _ClassVar[int]
    dry_run: bool
    force: bool
    stop_first_region: bool
    rehearsal: bool
    def __init__(self, dry_run: bool = ..., force: bool = ..., stop_first_region: bool = ..., rehearsal: bool = ...) -> None: ...

class PromoteResponse(_message.Message):
    __slots__ = ("waits_for", "cluster_id", "former_cluster_id", "groups", "absent_nodes", "objections", "is_rehearsal", "needs_consent")
    WAITS_FOR_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    FORMER_CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    GROUPS_FIELD_NUMBER: _ClassVar[int]
    ABSENT_NODES_FIELD_NUMBER: _ClassVar[int]
    OBJECTIONS_FIELD_NUMBER: _ClassVar[int]
    IS_REHEARSAL_FIELD_NUMBER: _ClassVar[int]
    NEEDS_CONSENT_FIELD_NUMBER: _ClassVar[int]
    waits_for: str
    cluster_id: bytes
    former_cluster_id: bytes
    groups: _containers.RepeatedCompositeFieldContainer[PromotedGroup]
    absent_nodes: _containers.RepeatedScalarFieldContainer[int]
    objections: _containers.RepeatedScalarFieldContainer[str]
    is_rehearsal: bool
    needs_consent: bool
    def __init__(self, waits_for: _Optional[str] = ..., cluster_id: _Optional[bytes] = ..., former_cluster_id: _Optional[bytes] = ..., groups: _Optional[_Iterable[_Union[PromotedGroup, _Mapping]]] = ..., absent_nodes: _Optional[_Iterable[int]] = ..., objections: _Optional[_Iterable[str]] = ..., is_rehearsal: bool = ..., needs_consent: bool = ...) -> None: ...

class PromotedGroup(_message.Message):
    __slots__ = ("group", "complete_until_ms", "dropped_queues", "dropped_count", "emptied_queues", "emptied_count")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    COMPLETE_UNTIL_MS_FIELD_NUMBER: _ClassVar[int]
    DROPPED_QUEUES_FIELD_NUMBER: _ClassVar[int]
    DROPPED_COUNT_FIELD_NUMBER: _ClassVar[int]
    EMPTIED_QUEUES_FIELD_NUMBER: _ClassVar[int]
    EMPTIED_COUNT_FIELD_NUMBER: _ClassVar[int]
    group: int
    complete_until_ms: int
    dropped_queues: _containers.RepeatedScalarFieldContainer[str]
    dropped_count: int
    emptied_queues: _containers.RepeatedScalarFieldContainer[str]
    emptied_count: int
    def __init__(self, group: _Optional[int] = ..., complete_until_ms: _Optional[int] = ..., dropped_queues: _Optional[_Iterable[str]] = ..., dropped_count: _Optional[int] = ..., emptied_queues: _Optional[_Iterable[str]] = ..., emptied_count: _Optional[int] = ...) -> None: ...
