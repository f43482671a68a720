//! The output of applying an entry: a reply to the proposer of each command, and effects.
//!
//! An effect tells the leader's node to do something outside the machine, such as writing a delivery to a
//! consumer's stream.

use std::sync::Arc;

use bytes::Bytes;

use crate::catalog::QueueEntry;
use crate::command::{Credit, HeaderChanges};
use crate::ids::{Id128, Offset, QueueUid, Sequence, TimestampMs, Token};

/// What `apply` returns for one entry.
#[derive(Debug, Default)]
pub struct Applied {
    /// One reply for each command of the batch, in order.
    pub replies: Vec<Reply>,
    /// Hints for the leader's node, in order. They may be lost: only the leases in the machine are
    /// authoritative.
    pub effects: Vec<Effect>,
}

/// The reply to one command.
#[derive(Clone, Debug, PartialEq)]
pub enum Reply {
    /// The command was applied, and has no result.
    Done,
    /// The reply to `Purge`.
    Purged {
        /// The number of messages removed.
        count: u64,
    },
    /// The reply to `DeleteMessages` and `CancelScheduled`. Messages in neither list do not exist, or are not
    /// scheduled.
    Deleted {
        /// The removed messages, in the order of the request.
        removed: Vec<Sequence>,
        /// Messages that stay because they are in flight.
        leased: Vec<Sequence>,
    },
    /// The reply to `MoveMessages`. Messages in neither list do not exist.
    Moved {
        /// Messages on their way to the target, in the order of the request.
        moved: Vec<Sequence>,
        /// Messages that stay because they are in flight.
        leased: Vec<Sequence>,
    },
    /// The reply to `Redrive`.
    Redriven {
        /// Messages that are offered again.
        count: u64,
        /// Messages that are still parked.
        parked_count: u64,
    },
    /// The reply to `Seek` and `Mark`.
    Position {
        /// The first message at or after the position, or the next one that will be published.
        sequence: Sequence,
    },
    /// The reply to `Send`.
    Sent(Sent),
    /// The reply to `Append`: a result for each batch, in order.
    Appended(Vec<Result<Appended, Rejection>>),
    /// The reply to `TrimTopic`: the new bounds of the log.
    Trimmed(LogBounds),
    /// The reply to a `Transaction` that committed.
    Transacted {
        /// One result for each send, in order.
        sent: Vec<Sent>,
        /// Whether the command was a retry, and this is the remembered result of the first attempt.
        repeated: bool,
    },
    /// The reply to a `DropQueue` whose queue stays until its messages have reached their targets.
    Draining,
    /// The reply to `Transfer`.
    Transferred {
        /// The number of the last message that the target has from this source; 0 = none.
        through: Sequence,
    },
    /// The reply to `Receive`.
    Received {
        /// The deliveries, in the order of their tokens. May be empty.
        deliveries: Vec<Delivery>,
        /// Whether the request was a retry. If so, `deliveries` are the first attempt's leases that are still
        /// live, and another retry gets no new ones.
        repeated: bool,
    },
    /// The reply to `Attach`. Deliveries follow as effects.
    Attached {
        /// Tokens that the client named as in flight, and whose leases it has lost, in ascending order.
        lost: Vec<Token>,
    },
    /// The reply to `Settle`: one outcome for each token that the items name. Ranges and `up_to` cover only
    /// the caller's own tokens.
    Settled {
        /// The outcomes, in the order of the items.
        outcomes: Vec<SettleOutcome>,
    },
    /// The reply to `Hold`: the hold after the command. `None` if it was released, or if no group was free.
    Held(Option<Box<HeldGroup>>),
    /// The reply to `CreateQueue`, `UpdateQueue` and `DeleteQueue`: the queue's row after the command.
    Queue(Box<QueueEntry>),
    /// The reply to `BeginRestore`.
    Restoring {
        /// The restored queues get the uids above this one. Later commands identify the restore by this uid.
        uids_above: QueueUid,
    },
    /// The reply to `PutRecord` and `DeleteRecord`.
    RecordVersion {
        /// A reader that has seen all record changes up to this version has seen the effect of the command.
        version: u64,
    },
    /// The reply to `CheckDigest`.
    Digest {
        /// `false` if this replica has diverged from the leader. The node must then raise an alarm.
        agrees: bool,
    },
    /// The command was rejected. Nothing was changed, unless the `Rejection` says otherwise.
    Rejected(Rejection),
}

/// An ordering group that a consumer holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeldGroup {
    /// The ordering key.
    pub group: Bytes,
    /// End of the hold and of its leases, machine time, ms, exclusive.
    pub deadline_ms: TimestampMs,
    /// The state of the group; empty = none.
    pub state: Bytes,
}

/// The result of a `Send`. It is stored, so that a retry gets the same result.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sent {
    /// Sequence of the first message that was appended; the others follow without gaps. 0 when none was.
    pub first: Sequence,
    /// The number of messages appended.
    pub count: u32,
    /// Messages suppressed by their deduplication id: (position in the batch, sequence of the original).
    pub duplicates: Vec<(u32, Sequence)>,
    /// The number of (message, subscription) pairs that matched. Only for a topic.
    pub matched: u64,
    /// Whether the send was a retry, and this is the remembered result of the first attempt.
    pub repeated: bool,
}

/// The position at which a batch of records was appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Appended {
    /// Offset of the first record; the others follow without gaps.
    pub first_offset: Offset,
    /// Sequence of the first message.
    pub first_sequence: Sequence,
    /// The number of messages that this command appended; 0 for a retry.
    pub new_messages: u32,
}

impl Appended {
    /// Whether the batch was a retry, and this is the remembered result of the first attempt.
    #[must_use]
    pub fn is_repeated(self) -> bool {
        self.new_messages == 0
    }
}

/// Where the records of a topic begin and end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogBounds {
    /// Records before this offset can no longer be read. In a compacted topic, compaction alone does not
    /// advance it.
    pub first_offset: Offset,
    /// The offset of the next record that is published.
    pub end_offset: Offset,
}

/// The outcome of settling one token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SettleOutcome {
    /// The token of the delivery.
    pub token: Token,
    /// The result. A retry gets the same one.
    pub result: SettleResult,
}

/// What settling a token did to its lease and message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SettleResult {
    /// Acknowledged: the message is gone.
    Acked,
    /// Returned to its position in the queue, or parked.
    Nacked,
    /// Rejected permanently: dead-lettered, or dropped if the queue has no dead-letter target for rejected
    /// messages.
    Rejected,
    /// The lease now ends at this machine time, ms.
    Extended(TimestampMs),
    /// The lease had already ended, so nothing was changed. Causes include its deadline, another delivery,
    /// the return of an earlier message of its group, and a purge.
    LeaseOver,
}

impl SettleResult {
    /// Whether this settle ended the lease. With `LeaseOver` it had already ended, and with `Extended` it
    /// continues.
    #[must_use]
    pub fn ends_lease(self) -> bool {
        matches!(self, Self::Acked | Self::Nacked | Self::Rejected)
    }
}

/// A message that is delivered to a consumer.
#[derive(Clone, Debug, PartialEq)]
pub struct Delivery {
    /// The fencing token that identifies this delivery and its lease.
    pub token: Token,
    /// Position in the queue.
    pub sequence: Sequence,
    /// Number of the attempt, from 1.
    pub attempt: u32,
    /// End of the lease, machine time, ms, exclusive.
    pub deadline_ms: TimestampMs,
    /// When the message was sent, machine time, ms.
    pub enqueued_ms: TimestampMs,
    /// When the message expires, machine time, ms; 0 = never.
    pub expires_ms: TimestampMs,
    /// Why the previous delivery ended; `None` on the first.
    pub redelivery: Option<ReturnReason>,
    /// Ordering key; empty = none.
    pub group: Bytes,
    /// The state that consumers keep with the ordering group. Boxed, because few deliveries have any.
    pub group_state: Option<Box<Bytes>>,
    /// Changes that the reader must apply to the headers in the payload.
    pub header_changes: Option<Arc<HeaderChanges>>,
    /// The payload, or where to read it.
    pub payload: Payload,
}

/// A payload, in memory or in the checkpoint.
#[derive(Clone, Debug, PartialEq)]
pub enum Payload {
    /// The payload is in memory.
    Resident(Bytes),
    /// Only in the checkpoint, where it is found by uid and sequence. The value is its size in bytes.
    Spilled(u32),
}

impl Payload {
    /// The payload's size, bytes.
    #[must_use]
    pub fn len(&self) -> u64 {
        match self {
            Self::Resident(bytes) => bytes.len() as u64,
            Self::Spilled(bytes) => u64::from(*bytes),
        }
    }

    /// Whether the payload has to be read from the checkpoint.
    #[must_use]
    pub fn is_spilled(&self) -> bool {
        matches!(self, Self::Spilled(_))
    }

    /// Whether the payload has no bytes.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// Why a lease ended without being acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum ReturnReason {
    /// Not set.
    Unspecified = 0,
    /// The consumer returned the message.
    Nacked = 1,
    /// The deadline passed.
    Expired = 2,
    /// The consumer's stream broke, and it did not reconnect in time.
    ConsumerLost = 3,
    /// An earlier message of its group was returned. The attempt is not counted.
    GroupReturned = 4,
    /// The consumer released the message, or closed its stream with it in flight. The attempt is not counted.
    ConsumerClosed = 5,
}

impl ReturnReason {
    /// Whether the delivery counts as an attempt.
    #[must_use]
    pub fn is_attempt(self) -> bool {
        !matches!(self, Self::GroupReturned | Self::ConsumerClosed)
    }
}

/// Why a message left its queue for another one. Stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum LeaveReason {
    /// Not set.
    Unspecified = 0,
    /// Its consumer rejected it.
    Rejected = 1,
    /// It used up its delivery attempts.
    MaxDeliveries = 2,
    /// It expired.
    Expired = 3,
    /// The queue was full or, with `targets_by_name`, the queue that it forwards to was full.
    Overflow = 4,
    /// A user moved it.
    Moved = 5,
    /// A transaction on this shard sent it to the target.
    Sent = 6,
    /// Its queue has `forward_to`.
    Forwarded = 7,
    /// It was forwarded too often, or its target was deleted while it was on its way.
    NotForwarded = 8,
    /// It has no ordering key, and its queue has `requires_group`.
    NoGroup = 9,
    /// No queue or topic with the name in `forward_to` accepts it, and its queue has `targets_by_name`.
    NoTarget = 12,
    /// Evaluating its subscription's filter on it failed.
    FilterFailed = 17,
}

impl LeaveReason {
    /// The reasons that the setting `dead_letter_on` can name.
    pub const OF_DEAD_LETTERS: [Self; 4] =
        [Self::Rejected, Self::MaxDeliveries, Self::Expired, Self::Overflow];

    /// The bit that stands for the reason in `dead_letter_on`.
    #[must_use]
    pub const fn bit(self) -> u32 {
        1 << self as u32
    }

    /// Whether a message that leaves for this reason is a dead letter.
    #[must_use]
    pub fn is_dead_letter(self) -> bool {
        !matches!(self, Self::Moved | Self::Sent | Self::Forwarded)
    }

    /// The reason as users see it.
    #[must_use]
    pub fn text(self) -> &'static str {
        match self {
            Self::Unspecified => "unknown",
            Self::Rejected => "rejected",
            Self::MaxDeliveries => "max-deliveries",
            Self::Expired => "expired",
            Self::Overflow => "overflow",
            Self::Moved => "moved",
            Self::Sent => "sent",
            Self::Forwarded => "forwarded",
            Self::NotForwarded => "not-forwarded",
            Self::NoGroup => "no-group",
            Self::NoTarget => "no-target",
            Self::FilterFailed => "filter-failed",
        }
    }
}

/// Why a message is parked. Stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum ParkReason {
    /// The message is not parked, or an older version parked it.
    Unspecified = 0,
    /// It used up its delivery attempts.
    MaxDeliveries = 1,
    /// A consumer deferred it. This value is stored only below feature level 10, where gateways also defer
    /// failed messages.
    Deferred = 2,
    /// Its target queue was deleted while it was on its way there.
    TargetDeleted = 3,
    /// It was dead-lettered too often in a row without anybody handling it.
    DeadLetterCycle = 4,
    /// No replica could read its body.
    Damaged = 5,
    /// A consumer could not process it, and has kept it for an operator.
    Failed = 6,
    /// A consumer deferred it at feature level 10 or higher, so it is known not to have failed. Peeks show
    /// this as `Deferred`.
    Awaited = 7,
}

/// Why a command was rejected.
///
/// Some rejections *consume the producer's sequence*: they are remembered like a result, so a retry gets the
/// same rejection, and the producer continues with its next sequence.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Rejection {
    /// No queue has this uid here: it was deleted.
    #[error("queue is gone")]
    QueueGone,
    /// The queue is on another shard now, or is about to be. Nothing was changed.
    #[error("the queue moves to another shard: look it up again")]
    Moved,
    /// A message, batch or field is over a limit, or malformed. Consumes the producer's sequence.
    #[error("{0}")]
    Invalid(String),
    /// The queue is at `length_max` or `bytes_max`. Consumes the producer's sequence.
    #[error("queue is full: {0}")]
    QueueFull(String),
    /// A mandatory message matches no subscription of the topic. Consumes the producer's sequence.
    #[error("{0}")]
    Unroutable(String),
    /// The send was already applied, but its result is no longer remembered: only the last 1,024 are.
    #[error("duplicate: producer sequence is older than the remembered results")]
    Duplicate,
    /// A lease that a transaction was to settle has ended. Nothing was changed. Consumes the producer's
    /// sequence.
    #[error("the lease of delivery {token} is over: nothing of the transaction was done")]
    LeaseOver {
        /// The token of the delivery.
        token: Token,
    },
    /// An earlier send of this producer is missing.
    #[error("gap in the producer's sequence: expected {expected}")]
    SequenceGap {
        /// The only producer sequence that would be accepted.
        expected: u64,
    },
    /// The producer's state was evicted, because it was idle or there were too many producers. The outcome of
    /// its earlier sends is unknown.
    #[error("producer was forgotten")]
    ProducerForgotten,
    /// The producer has appended with a higher epoch.
    #[error("the producer was replaced by one with epoch {epoch}")]
    ProducerFenced {
        /// The producer's highest epoch.
        epoch: u32,
    },
    /// A conditional append failed: the newest message of a key is not the one that the batch expects.
    #[error("the key of condition {position} has {}", describe_latest(*.actual))]
    NotLatest {
        /// Position among the conditions of the batch, from 0.
        position: u32,
        /// Offset of the key's newest message, if it has one.
        actual: Option<Offset>,
    },
    /// The batch requires a topic without subscriptions and bindings.
    #[error("the topic has subscriptions or bindings")]
    HasSubscriptions,
    /// The queue has reached its limit of remembered deduplication ids, requests or producers, and none of
    /// them can be evicted yet.
    #[error("too many remembered ids: {0}")]
    DedupFull(String),
    /// Like `DedupFull`, for the first send of a producer. The producer is not remembered, so its sequence is
    /// not consumed.
    #[error("too many remembered ids: {0}")]
    TooManyProducers(String),
    /// A newer stream of the same consumer is attached.
    #[error("another stream of this consumer is attached")]
    ConsumerReplaced,
    /// The consumer has no attached stream.
    #[error("consumer is not attached")]
    NotAttached,
    /// The queue has another consumer, and the queue or one of the two consumers is exclusive.
    #[error("the queue has another consumer, and its use is exclusive")]
    Exclusive,
    /// Another consumer holds the group, or has messages of it in flight.
    #[error("another consumer holds the group")]
    GroupHeld,
    /// The consumer holds no group. In a transaction, this consumes the producer's sequence.
    #[error("the hold on the group has expired or was released")]
    HoldLost,
    /// The queue has reached its limit of consumers.
    #[error("too many consumers")]
    TooManyConsumers,
    /// Catalog: the name is taken, by a queue with other settings or by one that is being deleted.
    #[error("{0}")]
    AlreadyExists(String),
    /// Catalog: the namespace would exceed its quota.
    #[error("{0}")]
    OverQuota(String),
    /// Catalog: no such queue.
    #[error("no such queue")]
    NotFound,
    /// Catalog: `if_version` did not match.
    #[error("the present version is {actual}")]
    VersionMismatch {
        /// The current version.
        actual: u64,
    },
    /// This version does not know the command, or the command is for another kind of Raft group.
    #[error("command is not supported by this group")]
    Unsupported,
}

fn describe_latest(offset: Option<Offset>) -> String {
    offset.map_or("no message".into(), |offset| format!("its newest message at offset {offset}"))
}

/// Something that the leader's node should do after an entry. Effects are hints, and are not replicated.
#[derive(Clone, Debug, PartialEq)]
pub enum Effect {
    /// Write a delivery to the consumer's stream, if that stream is on this node and has this incarnation.
    Deliver {
        /// The queue.
        uid: QueueUid,
        /// The consumer.
        consumer: Id128,
        /// The incarnation of the consumer's stream, which increases with each attach.
        incarnation: u64,
        /// The message.
        delivery: Delivery,
    },
    /// A lease ended without being settled. Tell the consumer to stop working on the message.
    LeaseEnded {
        /// The queue.
        uid: QueueUid,
        /// The consumer that held the lease.
        consumer: Id128,
        /// The token of the lease.
        token: Token,
        /// Why the lease ended.
        reason: ReturnReason,
    },
    /// Close a stream: a newer incarnation replaced it, or a new term began.
    Detached {
        /// The queue.
        uid: QueueUid,
        /// The consumer.
        consumer: Id128,
        /// All streams up to this incarnation are to be closed.
        incarnation: u64,
    },
    /// A consumer's hold on a group has ended. End its stream and its waiting receives.
    HoldEnded {
        /// The queue.
        uid: QueueUid,
        /// The consumer that held the group.
        consumer: Id128,
    },
    /// A drain is complete: all its deliveries precede this effect, and the stream has no credit left.
    Drained {
        /// The queue.
        uid: QueueUid,
        /// The consumer.
        consumer: Id128,
        /// The incarnation of the consumer's stream.
        incarnation: u64,
        /// The credit that the stream has used since it attached.
        used: Credit,
    },
    /// A message is ready, and no attached consumer has capacity for it. Wake a waiting receive of any
    /// consumer.
    Ready {
        /// The queue.
        uid: QueueUid,
    },
    /// The next message of a group is ready, and the consumer that holds the group has no stream. Wake that
    /// consumer's waiting receive: no other consumer may get the message.
    GroupReady {
        /// The queue.
        uid: QueueUid,
        /// The consumer that holds the group.
        consumer: Id128,
    },
    /// A queue has changed in which a stream with a selector has capacity. Search for matching messages.
    Selecting {
        /// The queue.
        uid: QueueUid,
    },
    /// A topic has new messages. Wake the readers that wait at the end of its log.
    Published {
        /// The topic.
        uid: QueueUid,
    },
    /// The queue is migrating. End its streams and waiting calls, so that their clients look it up again.
    QueueMoved {
        /// The queue.
        uid: QueueUid,
    },
    /// The queue was dropped. End its streams and waiting calls.
    QueueGone {
        /// The queue.
        uid: QueueUid,
    },
}
