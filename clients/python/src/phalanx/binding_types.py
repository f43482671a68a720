"""The types of the administration API for bindings, and their conversions to and from protobuf."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime

from phalanx.admin_types import _seconds, time_of
from phalanx.annotation_types import annotations_from_wire
from phalanx.v1 import admin_pb2 as pb


@dataclass(frozen=True)
class Conditions:
    """Which messages of a topic a binding forwards. Default: all."""

    #: The routing key pattern: dot-separated words, where ``*`` matches one word and ``#`` any number of
    #: words. Empty matches any key.
    pattern: str = ""
    #: A filter expression over headers, such as ``region = 'eu' and amount >= 10.5``. Empty matches any
    #: message.
    filter: str = ""


@dataclass(frozen=True)
class Binding:
    """The definition of a binding, as stored in the catalog."""

    #: The namespace of the binding.
    namespace: str
    #: The source topic.
    topic: str
    #: The name of the binding, unique among the topic's subscriptions and bindings.
    name: str
    #: The target queue or topic.
    target: str
    #: The unique id. A binding that is recreated under the same name gets a new one.
    uid: int
    #: Shard that holds the binding: that of its topic.
    shard: int
    #: Increases with each change of conditions or annotations.
    version: int
    #: The conditions that select the messages to forward.
    conditions: Conditions
    #: When the binding was created, by the cluster's clock.
    created: datetime
    #: ``creating``, ``live``, ``deleting``, or ``target-deleted``. The last one comes only from
    #: ``list_bindings`` and ``binding_info``.
    state: str
    #: Application-defined metadata, which Phalanx stores but does not interpret.
    annotations: Mapping[str, bytes] = field(default_factory=dict, hash=False)
    #: The time of the last update, or of the creation if there was none, by the cluster's clock.
    updated: datetime = time_of(0)

    @classmethod
    def from_wire(cls, one: pb.Binding) -> Binding:
        """Creates an instance from its protobuf message."""
        return cls(
            one.namespace,
            one.topic,
            one.name,
            one.target,
            one.uid,
            one.shard,
            one.version,
            Conditions(one.pattern, one.filter),
            time_of(one.created_ms),
            one.state,
            annotations=annotations_from_wire(one.annotations),
            updated=time_of(one.updated_ms or one.created_ms),
        )


@dataclass(frozen=True)
class BindingInfo:
    """A binding and its backlog."""

    #: The binding.
    binding: Binding
    #: Messages that have not been forwarded yet. They count towards the topic's limits.
    waiting: int
    #: Payload bytes of these messages.
    waiting_bytes: int
    #: The age of the oldest of these messages, in seconds; `None` when there is none.
    oldest_age: float | None
    #: Messages forwarded since the binding was created.
    carried_total: int
    #: Older messages that have not been matched against the conditions yet.
    unseen: int
    #: Whether the target was deleted. The backlog then stays until the binding is deleted.
    target_gone: bool

    @classmethod
    def from_wire(cls, info: pb.BindingInfo) -> BindingInfo:
        """Creates an instance from its protobuf message."""
        return cls(
            Binding.from_wire(info.binding),
            info.waiting,
            info.waiting_bytes,
            _seconds(info.oldest_age_ms),
            info.carried_total,
            info.unseen,
            info.target_gone,
        )
