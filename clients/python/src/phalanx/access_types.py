"""The types of access control."""

from __future__ import annotations

from dataclasses import dataclass, field
from datetime import datetime, timedelta, timezone
from typing import Optional, Tuple

from phalanx.v1 import access_pb2 as pb

_EPOCH = datetime.fromtimestamp(0, tz=timezone.utc)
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
    """Microseconds since 1970, without the rounding of a float. A time without a zone is local."""
    return (time.astimezone(timezone.utc) - _EPOCH) // _MICROSECOND


@dataclass(frozen=True)
class AccessKey:
    """An access key. Programs sign their requests to a gateway with it, such as those of Amazon SQS."""

    #: The id. It is no secret.
    id: str
    secret: str = field(repr=False)


@dataclass(frozen=True)
class AccessRule:
    """A rule of a user or a role."""

    #: Denies the actions, even if other rules allow them.
    deny: bool
    #: See :attr:`AccessQuestion.action`.
    actions: Tuple[str, ...]
    #: `None`: all namespaces.
    namespace: Optional[str]
    #: The name of a queue or topic, or the beginning of names.
    queue: str
    #: Whether the rule is for all names that begin with `queue`.
    is_prefix: bool

    @classmethod
    def from_wire(cls, rule: pb.AccessRule) -> AccessRule:
        """From the protobuf form. Actions that only newer versions know are left out."""
        actions = tuple(name for name, action in _ACTIONS.items() if action in rule.actions)
        return cls(rule.deny, actions, rule.namespace or None, rule.queue, rule.is_prefix)


@dataclass(frozen=True)
class AccessQuestion:
    """Whether an action is allowed somewhere."""

    #: ``send``, ``receive``, ``browse``, ``manage``, ``observe``, ``subscribe``, or ``cluster``, which needs
    #: no names.
    action: str
    #: Empty: ``default``, whatever the client's namespace is. ``observe`` without any name asks about the
    #: status of the cluster.
    namespace: str = ""
    #: A queue, a topic, or ``topic/subscription``; it need not exist. Empty: the namespace as a whole.
    queue: str = ""

    def to_wire(self) -> pb.AccessQuestion:
        """The protobuf form.

        :raises ValueError: there is no such action.
        """
        if self.action not in _ACTIONS:
            raise ValueError(f"action {self.action!r} must be one of {', '.join(_ACTIONS)}")
        return pb.AccessQuestion(action=_ACTIONS[self.action], namespace=self.namespace, queue=self.queue)


@dataclass(frozen=True)
class AccessDecision:
    """The answer to one :class:`AccessQuestion`."""

    is_allowed: bool
    #: The configuration of the nodes allows this caller all that no rule denies.
    is_administrator: bool
    #: The first rule that allows it, or the first that denies it; `None`: there is no such rule.
    rule: Optional[AccessRule]
    #: The user or role that has the rule.
    entry: str
    #: No rule allows it, but a permission that holds only for RabbitMQ's clients does.
    is_by_permission: bool = False
    #: Where clients will meet another answer, as texts for people.
    remarks: Tuple[str, ...] = field(default=(), compare=False)

    @classmethod
    def from_wire(cls, decision: pb.AccessDecision) -> AccessDecision:
        """From the protobuf form."""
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
    """What a caller may do."""

    #: Whom the answer is about, such as ``user:ann``. Empty without access control.
    subject: str
    #: `False`: the cluster has no access control, and everything is allowed.
    is_enforced: bool
    #: One for each question, in their order.
    decisions: Tuple[AccessDecision, ...]


@dataclass(frozen=True)
class AuditEntry:
    """A call that changed something or tried to, that was refused, or that read messages with ``audit.browse``."""

    #: When the call ended, by the clock of its node.
    at: datetime
    #: The node that the client called.
    node: int
    #: Who called, such as ``user:ann``. Empty without access control.
    subject: str
    #: The client's ``host:port``. Empty for a call from the node's own process, such as a gateway's.
    address: str
    #: The name of the RPC, such as ``UpdateQueue``; ``log in``; or an operation of a gateway.
    call: str
    #: Empty: it is about the cluster.
    namespace: str
    #: The queue, topic, ``topic/subscription``, policy or access entry, if it is about one.
    name: str
    #: What was asked for, as a text for people.
    detail: str
    #: ``ok``, or the reason of the error.
    outcome: str
    #: Calls that the entry stands for: the pages of a job and repeated refusals share one.
    count: int

    @classmethod
    def from_wire(cls, entry: pb.AuditEntry) -> AuditEntry:
        """From the protobuf form."""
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
    """Entries of the audit log, from all nodes."""

    #: Newest first. A call that was forwarded is there once.
    entries: Tuple[AuditEntry, ...]
    #: Nodes whose entries are missing: they did not answer, or run an older version.
    silent_nodes: Tuple[int, ...]
    #: Whether there are older entries.
    has_more: bool
