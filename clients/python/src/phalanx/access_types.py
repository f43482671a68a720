"""Types for access control: keys, rules, permission checks and the audit log."""

from __future__ import annotations

from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta

from phalanx.v1 import access_pb2 as pb

_EPOCH = datetime.fromtimestamp(0, tz=UTC)
_MICROSECOND = timedelta(microseconds=1)
_ACTIONS = {
    "send": pb.ACCESS_ACTION_SEND,
    "receive": pb.ACCESS_ACTION_RECEIVE,
    "browse": pb.ACCESS_ACTION_BROWSE,
    "manage": pb.ACCESS_ACTION_MANAGE,
    "observe": pb.ACCESS_ACTION_OBSERVE,
    "cluster": pb.ACCESS_ACTION_CLUSTER,
    "subscribe": pb.ACCESS_ACTION_SUBSCRIBE,
}


def unix_us(time: datetime) -> int:
    """Converts a time to microseconds since the Unix epoch, without floating-point rounding.

    A naive datetime is taken as local time.
    """
    return (time.astimezone(UTC) - _EPOCH) // _MICROSECOND


@dataclass(frozen=True)
class AccessKey:
    """An access key for signing requests to a gateway, such as the Amazon SQS gateway."""

    #: The access key id, which is not secret.
    id: str
    secret: str = field(repr=False)


@dataclass(frozen=True)
class AccessRule:
    """A rule of a user or a role."""

    #: Denies the actions, even if other rules allow them.
    deny: bool
    #: The actions that the rule allows or denies. See :attr:`AccessQuestion.action`.
    actions: tuple[str, ...]
    #: The namespace that the rule applies to, or `None` for all namespaces.
    namespace: str | None
    #: The name of a queue or topic, or a name prefix if `is_prefix` is set.
    queue: str
    #: Whether the rule applies to all names that start with `queue`.
    is_prefix: bool

    @classmethod
    def from_wire(cls, rule: pb.AccessRule) -> AccessRule:
        """Creates a rule from its protobuf message. Actions that this version does not know are omitted."""
        actions = tuple(name for name, action in _ACTIONS.items() if action in rule.actions)
        return cls(rule.deny, actions, rule.namespace or None, rule.queue, rule.is_prefix)


@dataclass(frozen=True)
class AccessQuestion:
    """A permission to check: an action on a queue, a topic, a namespace or the cluster."""

    #: The action: ``send``, ``receive``, ``browse``, ``manage``, ``observe``, ``subscribe``, or ``cluster``,
    #: which needs no names.
    action: str
    #: The namespace. Empty means ``default``, regardless of the client's namespace. ``observe`` without a
    #: namespace or queue checks access to the cluster status.
    namespace: str = ""
    #: A queue, a topic, or ``topic/subscription``, which need not exist. Empty means the whole namespace.
    queue: str = ""

    def to_wire(self) -> pb.AccessQuestion:
        """Converts the question to its protobuf message.

        :raises ValueError: there is no such action.
        """
        if self.action not in _ACTIONS:
            raise ValueError(f"action {self.action!r} must be one of {', '.join(_ACTIONS)}")
        return pb.AccessQuestion(action=_ACTIONS[self.action], namespace=self.namespace, queue=self.queue)


@dataclass(frozen=True)
class AccessDecision:
    """The result of checking one :class:`AccessQuestion`."""

    is_allowed: bool
    #: Whether the node configuration makes the caller an administrator, who may do anything that no rule
    #: denies.
    is_administrator: bool
    #: The first rule that allows the action, or the first that denies it. `None` if no rule matches.
    rule: AccessRule | None
    #: The user or role that the rule belongs to.
    entry: str
    #: Whether the action is allowed only by a permission that applies to RabbitMQ clients alone.
    is_by_permission: bool = False
    #: Human-readable notes on cases in which clients will get a different result.
    remarks: tuple[str, ...] = field(default=(), compare=False)

    @classmethod
    def from_wire(cls, decision: pb.AccessDecision) -> AccessDecision:
        """Creates an instance from its protobuf message."""
        rule = AccessRule.from_wire(decision.rule) if decision.HasField("rule") else None
        return cls(
            is_allowed=decision.is_allowed,
            is_administrator=decision.is_administrator,
            rule=rule,
            entry=decision.entry,
            is_by_permission=decision.is_by_permission,
            remarks=tuple(decision.remarks),
        )


@dataclass(frozen=True)
class AccessCheck:
    """The result of ``check_access``."""

    #: The identity that was checked, such as ``user:ann``. Empty if access control is disabled.
    subject: str
    #: Whether access control is enabled. If it is not, everything is allowed.
    is_enforced: bool
    #: One decision per question, in the order of the questions.
    decisions: tuple[AccessDecision, ...]


@dataclass(frozen=True)
class AuditEntry:
    """An entry of the audit log.

    The log records calls that changed something or tried to, rejected calls and, with ``audit.browse``, calls
    that read messages.
    """

    #: When the call ended, by the clock of its node.
    at: datetime
    #: The node that the client called.
    node: int
    #: The caller, such as ``user:ann``. Empty if access control is disabled.
    subject: str
    #: The client's ``host:port``. Empty for a call from the node's own process, such as a gateway's.
    address: str
    #: The name of the RPC, such as ``UpdateQueue``; ``log in``; or an operation of a gateway.
    call: str
    #: The namespace of the call. Empty for a cluster-wide call.
    namespace: str
    #: The queue, topic, ``topic/subscription``, policy or access entry that the call addressed, if any.
    name: str
    #: A human-readable description of the request.
    detail: str
    #: ``ok``, or the error reason.
    outcome: str
    #: The number of calls that this entry covers. The pages of a job share one entry, as do repeated
    #: rejections.
    count: int

    @classmethod
    def from_wire(cls, entry: pb.AuditEntry) -> AuditEntry:
        """Creates an instance from its protobuf message."""
        return cls(
            at=_EPOCH + entry.at_us * _MICROSECOND,
            node=entry.node,
            subject=entry.subject,
            address=entry.address,
            call=entry.call,
            namespace=entry.namespace,
            name=entry.name,
            detail=entry.detail,
            outcome=entry.outcome,
            count=entry.count,
        )


@dataclass(frozen=True)
class AuditPage:
    """A page of the audit log, merged from all nodes."""

    #: The entries, newest first. A forwarded call appears once.
    entries: tuple[AuditEntry, ...]
    #: Nodes whose entries are missing: they did not respond, or run an older version.
    silent_nodes: tuple[int, ...]
    #: Whether there are older entries.
    has_more: bool
