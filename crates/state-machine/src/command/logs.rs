//! Commands that use a topic as a Kafka-style log of records with offsets. They need
//! [`Feature::Offsets`](phalanx_levels::Feature::Offsets).

use bytes::Bytes;

#[cfg(doc)]
use super::CommandKind;
use super::Send;
use crate::ids::{Offset, QueueUid, TimestampMs};

/// See [`CommandKind::Append`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct Append {
    /// The topic.
    #[prost(uint64, tag = "1")]
    pub uid: QueueUid,
    /// The batches. Each succeeds or fails independently, in order.
    #[prost(message, repeated, tag = "2")]
    pub batches: Vec<AppendBatch>,
}

/// Messages that are appended all, in order, or not at all.
#[derive(Clone, PartialEq, prost::Message)]
pub struct AppendBatch {
    /// The messages, which have no deduplication ids, and the request id if there is no `producer`.
    #[prost(message, required, tag = "1")]
    pub send: Send,
    /// The records in each message, one item for each message.
    #[prost(message, repeated, tag = "2")]
    pub contents: Vec<MessageRecords>,
    /// The idempotent producer, if any.
    #[prost(message, optional, tag = "3")]
    pub producer: Option<ProducerSequence>,
    /// Conditions on the newest messages of keys. All of them must hold.
    #[prost(message, repeated, tag = "4")]
    pub if_latest: Vec<IfLatest>,
    /// Rejected if the topic has a subscription or binding.
    #[prost(bool, tag = "5")]
    pub if_no_subscriptions: bool,
    /// Size of the largest body, bytes. The machine compares it with the topic's limit, so that a retry gets
    /// its original result even if the limit was lowered since.
    #[prost(uint64, tag = "6")]
    pub largest_body_bytes: u64,
    /// An unknown producer may begin with this batch, whatever its first number is.
    #[prost(bool, tag = "7")]
    pub resumes_producer: bool,
    /// The topic's limits of length, bytes and bodies do not reject it. From
    /// [`Feature::IgnoredLimits`](phalanx_levels::Feature::IgnoredLimits) on.
    #[prost(bool, tag = "8")]
    pub ignores_limits: bool,
    /// The number of the producer's transaction that the batch belongs to; 0 = none. Numbers rise.
    #[prost(uint64, tag = "9")]
    pub transaction: u64,
    /// Set if the batch is the one message that ends `transaction`.
    #[prost(enumeration = "Marker", tag = "10")]
    pub marker: i32,
    /// The producer's next batch must get the next offsets, so other appends wait for it.
    #[prost(bool, tag = "11")]
    pub is_continued: bool,
}

impl AppendBatch {
    /// Whether it needs [`Feature::LogTransactions`](phalanx_levels::Feature::LogTransactions).
    #[must_use]
    pub fn needs_transactions_level(&self) -> bool {
        self.transaction != 0
            || self.marker != 0
            || self.is_continued
            || self.contents.iter().any(|one| one.deletes_key || one.extra_retention_ms != 0)
    }
}

/// How a message ends a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub enum Marker {
    /// The message is no marker.
    None = 0,
    /// The messages of the transaction become visible.
    Commit = 1,
    /// The messages of the transaction stay hidden.
    Abort = 2,
}

/// What the sender says about the records in a message.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct MessageRecords {
    /// The number of records: 1 to [`MESSAGE_RECORDS_MAX`](crate::limits::MESSAGE_RECORDS_MAX).
    #[prost(uint32, tag = "1")]
    pub count: u32,
    /// Their highest time, by the sender's clock.
    #[prost(uint64, optional, tag = "2")]
    pub time_ms: Option<TimestampMs>,
    /// The message is no tombstone, even if its body is empty. From
    /// [`Feature::KeyRetention`](phalanx_levels::Feature::KeyRetention) on.
    #[prost(bool, tag = "3")]
    pub keeps_key: bool,
    /// The message is a tombstone, even if it has a body.
    #[prost(bool, tag = "4")]
    pub deletes_key: bool,
    /// Retention by time begins so much later for this message, and so ends no sooner for those behind it.
    #[prost(uint64, tag = "5")]
    pub extra_retention_ms: u64,
}

/// The position of a batch among the records of its producer.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ProducerSequence {
    /// The producer.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// The producer's epoch. A higher one starts with record 0, and fences the lower ones.
    #[prost(uint32, tag = "2")]
    pub epoch: u32,
    /// Number of the first record, modulo [`RECORD_NUMBERS`](crate::limits::RECORD_NUMBERS).
    #[prost(uint32, tag = "3")]
    pub first: u32,
}

/// A condition on the newest message of a key.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct IfLatest {
    /// The ordering key.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// The offset of that message; absent = the key has none, or was deleted.
    #[prost(uint64, optional, tag = "2")]
    pub offset: Option<Offset>,
}

/// See [`CommandKind::TrimTopic`].
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct TrimTopic {
    /// The topic.
    #[prost(uint64, tag = "1")]
    pub uid: QueueUid,
    /// The log begins with this record, unless it begins later already.
    #[prost(uint64, tag = "2")]
    pub before: Offset,
    /// A consumer group has not read the records from here up to `unread_end`.
    #[prost(uint64, tag = "3")]
    pub unread_from: Offset,
    /// The end of the unread records; 0 = nothing is reported as unread. The largest offset also covers the
    /// records that a deletion of the topic ends.
    #[prost(uint64, tag = "4")]
    pub unread_end: Offset,
}
