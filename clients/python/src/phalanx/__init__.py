"""The Python client of Phalanx, a replicated message queue.

::

    import phalanx

    with phalanx.Client(["127.0.0.1:7420"]) as client:
        client.admin.create_queue("orders")
        client.send("orders", b"three anvils")
        with client.consumer("orders") as consumer:
            for delivery in consumer:
                print(delivery.body)
                delivery.ack()

:class:`Client` is for programs with threads. :mod:`phalanx.aio` has the same interface for asyncio; this
package runs on it.
"""

from phalanx import aio
from phalanx._core.call import random_id
from phalanx._core.lease import ReturnReason
from phalanx.access_types import AccessCheck, AccessDecision, AccessKey, AccessQuestion, AccessRule, AuditEntry, AuditPage
from phalanx.admin_types import (
    AppliedPolicy,
    Backoff,
    ClusterStatus,
    ConsumerInfo,
    DeletedMessages,
    GroupStatus,
    MessageState,
    NodeResources,
    NodeStatus,
    Policy,
    Queue,
    QueueInfo,
    QueueSettings,
    Schedule,
    ScheduleInfo,
    Selection,
    SelectionProgress,
    Sifted,
    Topology,
)
from phalanx.binding_types import Binding, BindingInfo, Conditions
from phalanx.blocking import Admin, Client, Consumer, Delivery, Producer, Receiver, Records, RecordWatch, TopicLog, Transaction
from phalanx.call_types import ReceivedMessage, SettleItem, SettleOutcome
from phalanx.errors import (
    AlreadyExists,
    BatchRefused,
    Closed,
    ConsumerReplaced,
    DedupFull,
    Denied,
    Duplicate,
    Error,
    Exclusive,
    Invalid,
    LeaseOver,
    NotLeader,
    Other,
    OutcomeUnknown,
    Overloaded,
    ProducerForgotten,
    ProducerStopped,
    QueueFull,
    QueueGone,
    QueueNotFound,
    SequenceGap,
    TooManyConsumers,
    Unavailable,
    Unroutable,
    VersionMismatch,
)
from phalanx.log_types import (
    AppendBatch,
    Appended,
    AppendMessage,
    FetchedMessage,
    FetchPage,
    FoundOffset,
    LogBounds,
    ProducerSequence,
)
from phalanx.message import Message, MessageLike, Sent
from phalanx.peek_types import Holder, OrderingGroup, Peeked, PeekPage
from phalanx.record_types import Record, RecordChange, RecordPage
from phalanx.stats_types import (
    History,
    HistorySample,
    QueueCondition,
    QueueFilter,
    QueueOrder,
    QueueStats,
    QueueStatsPage,
    QueueTotals,
)
from phalanx.topic_types import (
    LogMessage,
    LogPage,
    Place,
    Subscription,
    SubscriptionSettings,
    Topic,
    TopicInfo,
    TopicSettings,
)

__version__ = "0.2.0"

__all__ = [
    "AppendBatch", "Appended", "AppendMessage", "FetchedMessage", "FetchPage", "FoundOffset", "LogBounds", "ProducerSequence", "TopicLog",
    "Holder", "MessageState", "OrderingGroup", "PeekPage", "Peeked",
    "AccessCheck", "AccessDecision", "AccessQuestion", "AccessRule", "AuditEntry", "AuditPage", "NodeResources",
    "AccessKey", "Admin", "AlreadyExists", "AppliedPolicy", "Backoff", "BatchRefused", "Binding", "BindingInfo", "Client", "Closed", "ClusterStatus",
    "Conditions", "Consumer", "ConsumerInfo", "ConsumerReplaced", "DedupFull", "DeletedMessages", "Delivery", "Denied",
    "Duplicate", "Error", "Exclusive", "GroupStatus", "Invalid", "LeaseOver", "LogMessage", "LogPage", "Message", "MessageLike",
    "NodeStatus", "NotLeader", "Other", "OutcomeUnknown", "Overloaded", "Place", "Policy", "Producer", "ProducerForgotten",
    "ProducerStopped", "Queue", "QueueFull", "QueueGone", "QueueInfo", "QueueNotFound", "QueueSettings", "ReceivedMessage", "Receiver", "Record",
    "RecordChange", "RecordPage", "RecordWatch", "Records", "ReturnReason",
    "Schedule", "ScheduleInfo", "Selection", "SelectionProgress", "Sent", "SequenceGap", "SettleItem", "SettleOutcome", "Sifted", "Subscription", "SubscriptionSettings", "TooManyConsumers",
    "Topic", "TopicInfo",
    "TopicSettings", "Topology", "Transaction", "Unavailable", "Unroutable", "VersionMismatch", "aio", "random_id",
    "History", "HistorySample", "QueueCondition", "QueueFilter", "QueueOrder", "QueueStats", "QueueStatsPage", "QueueTotals",
]
