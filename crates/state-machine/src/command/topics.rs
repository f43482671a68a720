//! Commands about topics: positions in their logs, subscriptions, and transfers to other queues.

use bytes::Bytes;

#[cfg(doc)]
use super::CommandKind;
use crate::ids::{QueueUid, Sequence, TimestampMs};

/// A position in a topic's log.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct TopicPosition {
    /// How the position is given.
    #[prost(oneof = "TopicPositionKind", tags = "1, 2, 3, 4, 5, 6")]
    pub kind: Option<TopicPositionKind>,
}

/// The ways to give a [`TopicPosition`].
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum TopicPositionKind {
    /// The first message that is kept (`true`).
    #[prost(bool, tag = "1")]
    Earliest(bool),
    /// After the last message (`true`).
    #[prost(bool, tag = "2")]
    Latest(bool),
    /// This message, or the next one that is kept. Rejected if messages from there on are gone.
    #[prost(uint64, tag = "3")]
    Sequence(Sequence),
    /// The first message that is kept and was published at this wall-clock time or later, ms.
    #[prost(uint64, tag = "4")]
    Time(TimestampMs),
    /// The position of a [`Mark`] of the subscription. Rejected if messages from there on are gone.
    #[prost(string, tag = "5")]
    Mark(String),
    /// Exactly the messages that a subscription has not settled.
    #[prost(message, tag = "6")]
    Backlog(Backlog),
}

/// See [`TopicPositionKind::Backlog`].
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Backlog {
    /// A subscription of the same topic. It may be the one that is moved.
    #[prost(uint64, tag = "1")]
    pub subscription: QueueUid,
    /// Only messages that were published at this wall-clock time or later, ms; 0 = all.
    #[prost(uint64, tag = "2")]
    pub since_ms: TimestampMs,
    /// Also the settled messages that can still be read in the log.
    #[prost(bool, tag = "3")]
    pub with_settled: bool,
    /// Only in a seek: for the messages so far, the subscription's time to live counts from now.
    #[prost(bool, tag = "4")]
    pub restart_ttl: bool,
}

/// See [`CommandKind::Seek`]. The subscription gives up all messages that are in flight or wait, and goes on
/// with those from the new position on.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Seek {
    /// The subscription.
    #[prost(uint64, tag = "1")]
    pub uid: QueueUid,
    /// The new position.
    #[prost(message, required, tag = "2")]
    pub position: TopicPosition,
}

/// See [`CommandKind::Mark`]. The marked position is that of the first message that the subscription has not
/// settled.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Mark {
    /// The subscription.
    #[prost(uint64, tag = "1")]
    pub uid: QueueUid,
    /// Name of the mark. An existing mark of that name is moved.
    #[prost(string, tag = "2")]
    pub name: String,
    /// Removes the mark instead.
    #[prost(bool, tag = "3")]
    pub remove: bool,
}

/// See [`CommandKind::Replay`]. The leader reads the messages, since the machine may not have their headers
/// in memory. A command that does not begin where the subscription waits, or was made for other conditions,
/// does nothing.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Replay {
    /// The subscription.
    #[prost(uint64, tag = "1")]
    pub uid: QueueUid,
    /// Version of the subscription's settings, which have its conditions.
    #[prost(uint64, tag = "2")]
    pub version: u64,
    /// The first message that was compared.
    #[prost(uint64, tag = "3")]
    pub from: Sequence,
    /// The sequence after the last message that was compared.
    #[prost(uint64, tag = "4")]
    pub end: Sequence,
    /// The messages that match, in ascending order.
    #[prost(message, repeated, tag = "5")]
    pub matches: Vec<ChunkMatches>,
}

/// Matches among 64 consecutive messages.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ChunkMatches {
    /// Sequence / 64.
    #[prost(uint64, tag = "1")]
    pub chunk: u64,
    /// A bit for each sequence of the chunk.
    #[prost(fixed64, tag = "2")]
    pub bits: u64,
}

/// Which messages a subscription or binding takes, and from where.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Source {
    /// The topic.
    #[prost(uint64, tag = "1")]
    pub topic: QueueUid,
    /// Pattern over routing keys; empty = every key.
    #[prost(string, tag = "2")]
    pub pattern: String,
    /// Expression over headers; empty = every message.
    #[prost(string, tag = "3")]
    pub filter: String,
    /// Bindings only: the queue or topic that it feeds; 0 = this is a subscription.
    #[prost(uint64, tag = "4")]
    pub target: QueueUid,
}

/// See [`CommandKind::OpenInbox`] and [`CommandKind::CloseInbox`]. A retry succeeds without effect.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Inbox {
    /// The queue or topic that is fed.
    #[prost(uint64, tag = "1")]
    pub uid: QueueUid,
    /// The binding that feeds it.
    #[prost(uint64, tag = "2")]
    pub binding: QueueUid,
}

/// See [`CommandKind::Transfer`]. Messages that the target has already are skipped. Of the others it takes as
/// many as fit, in order.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Transfer {
    /// The target: a queue or topic.
    #[prost(uint64, tag = "1")]
    pub uid: QueueUid,
    /// The binding, queue or subscription that the messages come from.
    #[prost(uint64, tag = "2")]
    pub source: QueueUid,
    /// The next messages of the source, in order, none left out.
    #[prost(message, repeated, tag = "3")]
    pub messages: Vec<TransferMessage>,
    /// `source` is a queue or subscription that the messages left, and they have the numbers of its outbox.
    /// The target need not know it yet. Otherwise it is a binding.
    #[prost(bool, tag = "40")]
    pub from_queue: bool,
    /// After `QueueFull`, the source makes dead letters of these messages. So the target must also reject an
    /// earlier attempt that arrives late. From feature level 10.
    #[prost(bool, tag = "260")]
    pub refusal_is_final: bool,
    /// With `from_queue`, a target that has no inbox for the source needs its current epoch here, and else
    /// replies `VersionMismatch` with it. The sender must check that the source still exists *after* it has
    /// learned the epoch. That proves that the target has not forgotten the source.
    #[prost(uint64, tag = "290")]
    pub inbox_epoch: u64,
}

/// See [`CommandKind::ForgetSources`]. A retry succeeds without effect.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ForgetSources {
    /// The target: a queue, topic or subscription.
    #[prost(uint64, tag = "1")]
    pub uid: QueueUid,
    /// Queues, subscriptions and bindings that their shards have dropped. At most
    /// [`SOURCES_MAX`](crate::limits::SOURCES_MAX).
    #[prost(uint64, repeated, tag = "2")]
    pub sources: Vec<QueueUid>,
}

/// A message on its way from one queue or topic to another.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct TransferMessage {
    /// Its sequence in the topic. For a message that left a queue, its number in the outbox.
    #[prost(uint64, tag = "1")]
    pub sequence: Sequence,
    /// The payload.
    #[prost(bytes = "bytes", tag = "2")]
    pub payload: Bytes,
    /// The ordering key; empty = none.
    #[prost(bytes = "bytes", tag = "3")]
    pub group: Bytes,
    /// Not to be delivered before this time, ms; 0 = as the target's settings say. `times` names the clock.
    #[prost(uint64, tag = "4")]
    pub deliver_at_ms: TimestampMs,
    /// Expires at this time, ms; 0 = as the target's settings say. `times` names the clock.
    #[prost(uint64, tag = "5")]
    pub expires_ms: TimestampMs,
    /// Messages with a higher priority are delivered first.
    #[prost(uint32, tag = "6")]
    pub priority: u32,
    /// The clock of both times.
    #[prost(enumeration = "TransferTimes", tag = "7")]
    pub times: i32,
    /// For a forwarded message, or one of a transaction: the target drops it if it remembers this id.
    #[prost(message, optional, tag = "8")]
    pub dedup_hash: Option<crate::ids::Id128>,
}

/// The clock of a [`TransferMessage`]'s times. Each shard has a machine time of its own, and all have the
/// same wall-clock time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum TransferTimes {
    /// Machine times of the shard that has the target.
    Machine = 0,
    /// Machine times, converted to wall-clock times for the transfer: a delay, and the end of a time to live.
    Spans = 1,
    /// Wall-clock times: the message waits for one.
    TimeOfDay = 2,
}

/// See [`CommandKind::Transferred`].
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Transferred {
    /// The binding, queue or subscription.
    #[prost(uint64, tag = "1")]
    pub uid: QueueUid,
    /// The target has all messages up to this one.
    #[prost(uint64, tag = "2")]
    pub through: Sequence,
    /// Queues and subscriptions only: where the messages went. 0 = `uid` is a binding.
    #[prost(uint64, tag = "40")]
    pub target: QueueUid,
}

/// See [`CommandKind::ParkUndeliverable`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ParkUndeliverable {
    /// The queue that the messages left.
    #[prost(uint64, tag = "1")]
    pub uid: QueueUid,
    /// The queue or topic that they were for.
    #[prost(uint64, tag = "2")]
    pub target: QueueUid,
    /// Their numbers in the outbox; empty = the first ones, as many as one entry may.
    #[prost(uint64, repeated, tag = "3")]
    pub numbers: Vec<u64>,
    /// These forwarded messages have no ordering key, and the target requires one. Only for a queue with
    /// `targets_by_name`, so only from feature level 10.
    #[prost(bool, tag = "230")]
    pub lacks_group: bool,
    /// The target has rejected these forwarded messages: see [`Transfer::refusal_is_final`].
    #[prost(bool, tag = "260")]
    pub is_full: bool,
}
