//! Replies to the proposer, and effects for the consumers' streams on the leader's node.

use std::sync::Arc;

use bytes::Bytes;

use crate::catalog::QueueEntry;
use crate::command::{Credit, HeaderChanges};
use crate::ids::{Id128, Offset, QueueUid, Sequence, TimestampMs, Token};

/// What `apply` returns for one entry.
#[derive(Debug, Default)]
pub struct Applied {
    /// One for each command of the batch, in order.
    pub replies: Vec<Reply>,
    /// Hints for the leader's node, in order. Only the leases in the machine are binding.
    pub effects: Vec<Effect>,
}

/// The answer to one command.
#[derive(Clone, Debug, PartialEq)]
pub enum Reply {
    /// Applied; there is nothing to add.
    Done,
    /// `Purge`.
    Purged {
        /// Messages removed.
        count: u64,
    },
    /// `DeleteMessages`, `CancelScheduled`. Messages in neither list do not exist, or are not scheduled.
    Deleted {
        /// In the order asked for.
        removed: Vec<Sequence>,
        /// Messages in flight: they stay.
        leased: Vec<Sequence>,
    },
    /// `MoveMessages`. Messages in neither list do not exist.
    Moved {
        /// Messages on their way to the target, in the order asked for.
        moved: Vec<Sequence>,
        /// Messages in flight: they stay.
        leased: Vec<Sequence>,
    },
    /// `Redrive`.
    Redriven {
        /// Messages that are offered again.
        count: u64,
        /// Messages that are still parked.
        parked_count: u64,
    },
    /// `Seek`, `Mark`: the position.
    Position {
        /// The first message from there on, or the next one that will be published.
        sequence: Sequence,
    },
    /// `Send`.
    Sent(Sent),
    /// `Append`: a result for each batch, in order.
    Appended(Vec<Result<Appended, Rejection>>),
    /// `TrimTopic`: where the log begins and ends now.
    Trimmed(LogBounds),
    /// `Transaction`: everything was settled and sent.
    Transacted {
        /// One for each send, in order.
        sent: Vec<Sent>,
        /// A repetition: this is the remembered result of the first time.
        repeated: bool,
    },
    /// `Transfer`.
    Transferred {
        /// The last message that the target has of the source; 0 = none.
        through: Sequence,
    },
    /// `Receive`: may be empty.
    Received {
        /// In sequence order.
        deliveries: Vec<Delivery>,
        /// A repeated request: these are its leases that are still live. Another repetition brings no more.
        repeated: bool,
    },
    /// `Attach`: leases that the client named and does not have any more. The others follow as effects.
    Attached {
        /// In rising order.
        lost: Vec<Token>,
    },
    /// `Settle`: one outcome for each token that the items name. Of ranges and `up_to` these are the caller's
    /// own.
    Settled {
        /// In the order of the items.
        outcomes: Vec<SettleOutcome>,
    },
    /// `Hold`: the hold after the command. `None`: it was released, or no group was free.
    Held(Option<Box<HeldGroup>>),
    /// `CreateQueue`, `UpdateQueue`, `DeleteQueue`: the queue's row after the command.
    Queue(Box<QueueEntry>),
    /// `BeginRestore`.
    Restoring {
        /// The restore's queues get the uids above this one. Its other commands name it by this uid.
        uids_above: QueueUid,
    },
    /// `PutRecord`, `DeleteRecord`.
    RecordVersion {
        /// Whoever has all changes of records up to this version knows what the command has done.
        version: u64,
    },
    /// `CheckDigest`.
    Digest {
        /// `false` = this replica has another state than the leader had: raise an alarm.
        agrees: bool,
    },
    /// Nothing was changed, except what `Rejection` says.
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

/// Result of a `Send`. Stored for idempotent producers and requests.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sent {
    /// Sequence of the first message that was appended; the others follow without gaps. 0 when none was.
    pub first: Sequence,
    /// Messages appended.
    pub count: u32,
    /// Messages suppressed by their deduplication id: (position in the batch, sequence of the original).
    pub duplicates: Vec<(u32, Sequence)>,
    /// To a topic: (message, subscription) pairs that matched.
    pub matched: u64,
    /// A repetition: this is the remembered result of the first time.
    pub repeated: bool,
}

/// Where the records of a batch are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Appended {
    /// Offset of the first record; the others follow without gaps.
    pub first_offset: Offset,
    /// Sequence of the first message.
    pub first_sequence: Sequence,
    /// Messages that this command has appended; 0 for a repetition.
    pub new_messages: u32,
}

impl Appended {
    /// Whether this is the remembered result of the first time.
    #[must_use]
    pub fn is_repeated(self) -> bool {
        self.new_messages == 0
    }
}

/// Where the records of a topic begin and end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogBounds {
    /// Records before this one cannot be read any more. Always 0 in a compacted topic.
    pub first_offset: Offset,
    /// The offset of the next record that is published.
    pub end_offset: Offset,
}

/// The outcome for one token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SettleOutcome {
    /// The token.
    pub token: Token,
    /// The result; the same when asked again.
    pub result: SettleResult,
}

/// See [`SettleOutcome`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SettleResult {
    /// Acknowledged: the message is gone.
    Acked,
    /// Returned to its position.
    Nacked,
    /// Rejected for good.
    Rejected,
    /// The lease now ends at this machine time, ms.
    Extended(TimestampMs),
    /// The lease had ended before (deadline, another delivery, returned group, purge): nothing was changed.
    LeaseOver,
}

impl SettleResult {
    /// Whether this settle ended the lease. `LeaseOver` means that it had ended before, `Extended` that it
    /// goes on.
    #[must_use]
    pub fn ends_lease(self) -> bool {
        matches!(self, Self::Acked | Self::Nacked | Self::Rejected)
    }
}

/// A message that is delivered to a consumer.
#[derive(Clone, Debug, PartialEq)]
pub struct Delivery {
    /// Fencing token.
    pub token: Token,
    /// Position in the queue.
    pub sequence: Sequence,
    /// Number of the attempt, from 1.
    pub attempt: u32,
    /// End of the lease, machine time, ms, exclusive.
    pub deadline_ms: TimestampMs,
    /// When it was sent, machine time, ms.
    pub enqueued_ms: TimestampMs,
    /// When the message expires, machine time, ms; 0 = never.
    pub expires_ms: TimestampMs,
    /// Why the attempt before this one ended; `None` on the first.
    pub redelivery: Option<ReturnReason>,
    /// Ordering key; empty = none.
    pub group: Bytes,
    /// State that consumers keep with the group. Boxed, since few deliveries have any.
    pub group_state: Option<Box<Bytes>>,
    /// To be applied to the headers in the payload.
    pub header_changes: Option<Arc<HeaderChanges>>,
    /// The payload, or where to read it.
    pub payload: Payload,
}

/// A payload, in memory or in the checkpoint.
#[derive(Clone, Debug, PartialEq)]
pub enum Payload {
    /// In memory.
    Resident(Bytes),
    /// In the checkpoint, under uid and sequence. Size in bytes.
    Spilled(u32),
}

impl Payload {
    /// Its size, bytes.
    #[must_use]
    pub fn len(&self) -> u64 {
        match self {
            Self::Resident(bytes) => bytes.len() as u64,
            Self::Spilled(bytes) => u64::from(*bytes),
        }
    }

    /// Whether it has to be read from the checkpoint.
    #[must_use]
    pub fn is_spilled(&self) -> bool {
        matches!(self, Self::Spilled(_))
    }

    /// Whether there is nothing in it.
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
    /// The consumer returned it.
    Nacked = 1,
    /// The deadline passed.
    Expired = 2,
    /// The consumer went away and did not resume.
    ConsumerLost = 3,
    /// An earlier message of its group was returned. The attempt is not counted.
    GroupReturned = 4,
    /// The consumer closed its stream with the message in flight. The attempt is not counted.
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
    /// It has had all its attempts.
    MaxDeliveries = 2,
    /// It expired.
    Expired = 3,
    /// The queue was full, or with `targets_by_name` the one that it forwards to.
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
    /// Nothing takes it under the name of `forward_to`, and its queue has `targets_by_name`.
    NoTarget = 12,
    /// The filter of its subscription has failed on it.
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

    /// Whether it becomes a dead letter.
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
    /// It is not parked, or an older version parked it.
    Unspecified = 0,
    /// It has had all its attempts.
    MaxDeliveries = 1,
    /// A consumer deferred it. It is stored only below feature level 10, where gateways also defer failures.
    Deferred = 2,
    /// It was to go to another queue, which was deleted.
    TargetDeleted = 3,
    /// It has become a dead letter too often, without anybody deciding about it.
    DeadLetterCycle = 4,
    /// No replica could read its body.
    Damaged = 5,
    /// A consumer could not process it, and has kept it for an operator.
    Failed = 6,
    /// It was deferred from feature level 10 on, and so has not failed. Peeks show it as `Deferred`.
    Awaited = 7,
}

/// Why a command was not carried out.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Rejection {
    /// The uid names no queue here: it was deleted.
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
    /// Already sent, and the result is no longer remembered (older than the last 1,024).
    #[error("duplicate: producer sequence is older than the remembered results")]
    Duplicate,
    /// A lease that a transaction was to settle is over. Nothing was done. Consumes the producer's sequence.
    #[error("the lease of delivery {token} is over: nothing of the transaction was done")]
    LeaseOver {
        /// Of the delivery.
        token: Token,
    },
    /// A send of this producer is missing before this one.
    #[error("gap in the producer's sequence: expected {expected}")]
    SequenceGap {
        /// The only one that would be accepted.
        expected: u64,
    },
    /// The producer's state was dropped, since it was idle or there were too many producers: the outcome of
    /// earlier sends is unknown.
    #[error("producer was forgotten")]
    ProducerForgotten,
    /// The producer has appended with a higher epoch.
    #[error("the producer was replaced by one with epoch {epoch}")]
    ProducerFenced {
        /// Its highest epoch.
        epoch: u32,
    },
    /// The newest message of a key is not the one that a batch names.
    #[error("the key of condition {position} has {}", describe_latest(*.actual))]
    NotLatest {
        /// Position among the conditions of the batch, from 0.
        position: u32,
        /// Offset of the key's newest message, if it has one.
        actual: Option<Offset>,
    },
    /// A batch was only for a topic without subscriptions and bindings.
    #[error("the topic has subscriptions or bindings")]
    HasSubscriptions,
    /// The queue remembers as many deduplication ids, requests or producers as it may, and all of them are in
    /// use.
    #[error("too many remembered ids: {0}")]
    DedupFull(String),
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
    /// The queue has as many consumers as it may.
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
        /// The version it has.
        actual: u64,
    },
    /// A command this version does not know, or one for another kind of group.
    #[error("command is not supported by this group")]
    Unsupported,
}

fn describe_latest(offset: Option<Offset>) -> String {
    offset.map_or("no message".into(), |offset| format!("its newest message at offset {offset}"))
}

/// A hint for the leader's node.
#[derive(Clone, Debug, PartialEq)]
pub enum Effect {
    /// Send this to the consumer's stream, if it is attached here with this incarnation.
    Deliver {
        /// The queue.
        uid: QueueUid,
        /// The consumer.
        consumer: Id128,
        /// Incarnation of its stream.
        incarnation: u64,
        /// The message.
        delivery: Delivery,
    },
    /// The lease ended without the consumer's doing: it should stop working on the message.
    LeaseEnded {
        /// The queue.
        uid: QueueUid,
        /// The consumer that had it.
        consumer: Id128,
        /// The token.
        token: Token,
        /// Why it ended.
        reason: ReturnReason,
    },
    /// The stream was replaced by a newer incarnation, or detached since a new term began: close it.
    Detached {
        /// The queue.
        uid: QueueUid,
        /// The consumer.
        consumer: Id128,
        /// Streams up to this incarnation are over.
        incarnation: u64,
    },
    /// The hold of a consumer is over, and so is its stream: end that and its waiting receives.
    HoldEnded {
        /// The queue.
        uid: QueueUid,
        /// The consumer that held the group.
        consumer: Id128,
    },
    /// A drain is complete: all its deliveries came before this, and the stream has no credit left.
    Drained {
        /// The queue.
        uid: QueueUid,
        /// The consumer.
        consumer: Id128,
        /// Incarnation of its stream.
        incarnation: u64,
        /// What the stream was sent since its attach.
        used: Credit,
    },
    /// A message can be received, and no attached consumer has room for it: wake a waiting receive of any
    /// consumer.
    Ready {
        /// The queue.
        uid: QueueUid,
    },
    /// The next message of a group can be received, and the consumer that holds the group has no stream: wake
    /// its waiting receive. No other consumer may get the message.
    GroupReady {
        /// The queue.
        uid: QueueUid,
        /// The holder.
        consumer: Id128,
    },
    /// A queue has changed in which a stream with a selector has room: look for its messages.
    Selecting {
        /// The queue.
        uid: QueueUid,
    },
    /// A topic has new messages: wake those who wait at the end of its log.
    Published {
        /// The topic.
        uid: QueueUid,
    },
    /// The queue migrates: end its streams and waits, so that their callers look it up again.
    QueueMoved {
        /// The queue.
        uid: QueueUid,
    },
    /// The queue was dropped: end its streams and waits.
    QueueGone {
        /// The queue.
        uid: QueueUid,
    },
}
