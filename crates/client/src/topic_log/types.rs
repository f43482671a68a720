//! The arguments and results of appending to a topic's log and reading it.

use std::time::SystemTime;

use bytes::Bytes;
use phalanx_proto::v1;

use super::transactions::{LogMarker, MessageTransaction};
use crate::admin::system_time;
use crate::error::Error;
use crate::id::Id;
use crate::message::Message;
use crate::router::QueueKey;

/// A batch of messages that is appended atomically and in order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct AppendBatch {
    /// The messages. There must be at least one, and none may have a deduplication id.
    pub messages: Vec<AppendMessage>,
    /// The batch's position in its producer's sequence. It makes the batch idempotent for 7 days, and keeps
    /// the producer's batches in order.
    pub producer: Option<ProducerSequence>,
    /// The idempotency key of a batch without a `producer`: a retry with this id within two minutes does not
    /// append it again. `None` uses a random id.
    pub request_id: Option<Id>,
    /// Preconditions for a compacted topic. The batch fails with [`Error::VersionMismatch`] unless all of
    /// them hold.
    pub if_latest: Vec<IfLatest>,
    /// Rejects the batch if the topic has a subscription or binding; see [`Error::has_subscriptions`]. Use it
    /// for bodies that their consumers could not read.
    pub if_no_subscriptions: bool,
    /// Lets a producer that the topic does not know start with this batch, whatever its first sequence
    /// number. Set it on the oldest batch that failed with [`Error::ProducerForgotten`].
    pub resumes_producer: bool,
    /// Exempts the batch from the topic's limits on length, bytes and body size. Use it for a batch that must
    /// not fail, such as part of a commit that is already decided. Requires permission to manage the topic,
    /// and feature level 9.
    pub ignores_limits: bool,
    /// The number of the producer's transaction to which the batch belongs, or 0 for none. A producer's
    /// transaction numbers must increase.
    ///
    /// From the transaction's first batch until its [marker](Self::marker()), subscriptions and readers of
    /// committed messages receive nothing. Requires permission to manage the topic, and feature level 10. Use
    /// producer ids of 2^63 and above, because the Kafka gateway aborts unknown transactions of lower ids.
    pub transaction: u64,
    /// The marker, if this batch ends `transaction`.
    pub marker: Option<LogMarker>,
    /// Reserves the following offsets for the producer's next batch, so that other appends wait for it, for
    /// at most 5 s. Use it if the records do not fit into one call. Requires feature level 10.
    pub is_continued: bool,
}

impl AppendBatch {
    /// Creates a batch of these messages, without a producer or preconditions.
    #[must_use]
    pub fn new(messages: impl IntoIterator<Item = impl Into<AppendMessage>>) -> Self {
        Self { messages: messages.into_iter().map(Into::into).collect(), ..Self::default() }
    }

    /// Creates the batch that ends a transaction.
    ///
    /// It takes an offset but no sequence number of its producer, and is exempt from the topic's limits. A
    /// retry appends nothing, and its result has no position.
    #[must_use]
    pub fn marker(producer_id: u64, epoch: u32, transaction: u64, marker: LogMarker) -> Self {
        Self {
            producer: Some(ProducerSequence::new(producer_id, epoch, 0)),
            transaction,
            marker: Some(marker),
            ..Self::new([Message::default()])
        }
    }

    /// Converts the batch to protobuf. The messages get checksums if the topic is given in `checksum_for`.
    pub(super) fn into_wire(
        self,
        checksum_for: Option<&QueueKey>,
        random_id: impl FnOnce() -> Id,
    ) -> v1::AppendBatch {
        let message = |one: AppendMessage| v1::AppendMessage {
            message: Some(one.message.encode(checksum_for)),
            records: one.records,
            time_ms: one.time_ms,
            keeps_key: one.keeps_key,
            deletes_key: one.deletes_key,
            extra_retention_ms: one.extra_retention_ms,
        };
        let request_id = self.request_id.or_else(|| self.producer.is_none().then(random_id));
        v1::AppendBatch {
            messages: self.messages.into_iter().map(message).collect(),
            producer: self.producer.map(|ProducerSequence { id, epoch, first }| v1::ProducerSequence {
                id,
                epoch,
                first,
            }),
            request_id: request_id.map(Id::to_bytes).unwrap_or_default(),
            if_latest: self
                .if_latest
                .into_iter()
                .map(|IfLatest { key, offset }| v1::IfLatest { key, offset })
                .collect(),
            if_no_subscriptions: self.if_no_subscriptions,
            resumes_producer: self.resumes_producer,
            ignores_limits: self.ignores_limits,
            transaction: self.transaction,
            marker: self.marker.map_or(v1::LogMarker::None, LogMarker::to_wire).into(),
            is_continued: self.is_continued,
        }
    }
}

/// A message to append, with the sender's description of the records in it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct AppendMessage {
    /// The message. Subscriptions receive it as one message, however many records it holds.
    pub message: Message,
    /// The number of records, and thus offsets, in the message. At most 2^24; 0 means 1.
    pub records: u32,
    /// The highest timestamp of the message's records, in milliseconds since the Unix epoch. With `None`,
    /// searches use the time of publishing.
    pub time_ms: Option<u64>,
    /// Treats an empty body as a value instead of a tombstone. In a compacted topic this requires feature
    /// level 9.
    pub keeps_key: bool,
    /// Makes the message a tombstone in a compacted topic, although it has a body. Requires feature level 10.
    pub deletes_key: bool,
    /// Postpones the start of this message's retention time by this many milliseconds. Later messages are not
    /// removed before it. Requires feature level 10.
    pub extra_retention_ms: u64,
}

impl AppendMessage {
    /// Creates a message that holds `records` records, whose highest timestamp is `time_ms`.
    #[must_use]
    pub fn new(message: Message, records: u32, time_ms: Option<u64>) -> Self {
        Self { message, records, time_ms, keeps_key: false, deletes_key: false, extra_retention_ms: 0 }
    }
}

impl From<Message> for AppendMessage {
    fn from(message: Message) -> Self {
        Self::new(message, 1, None)
    }
}

/// The position of a batch in an idempotent producer's sequence.
///
/// A producer numbers its records for each topic, starting at 0. A rejected batch uses up no numbers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ProducerSequence {
    /// The producer id: any number that no other producer of the topic uses.
    pub id: u64,
    /// The producer epoch. A higher epoch restarts the sequence at 0 and fences all lower epochs; see
    /// [`Error::is_producer_fenced`].
    pub epoch: u32,
    /// The sequence number of the batch's first record. It wraps to 0 after 2^31 - 1.
    pub first: u32,
}

impl ProducerSequence {
    /// Creates the position of a batch whose first record has the sequence number `first`.
    #[must_use]
    pub fn new(id: u64, epoch: u32, first: u32) -> Self {
        Self { id, epoch, first }
    }
}

/// A precondition on the latest message of a key, for compare-and-swap in a compacted topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct IfLatest {
    /// The ordering key to check. The batch need not contain a message with this key.
    pub key: Bytes,
    /// The expected offset of the key's latest message. `None` expects that the key has no message or was
    /// deleted.
    pub offset: Option<u64>,
}

impl IfLatest {
    /// Creates a precondition that holds if the latest message of `key` has this offset.
    #[must_use]
    pub fn new(key: impl Into<Bytes>, offset: Option<u64>) -> Self {
        Self { key: key.into(), offset }
    }
}

/// The position at which a batch was appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Appended {
    /// The offset of the first record. The other records follow without gaps.
    pub first_offset: u64,
    /// The sequence of the first message.
    pub first_sequence: u64,
    /// Whether an earlier call, or an earlier attempt of this call, had already appended the batch.
    pub repeated: bool,
    /// The first offset of the log at the time of the response, if the node reported it.
    pub log_start_offset: Option<u64>,
}

/// The offsets at which a topic's log begins and ends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct LogBounds {
    /// The offset at which the log begins. Retention or a trim has removed earlier records. Compaction does
    /// not advance it.
    pub first_offset: u64,
    /// The offset that the next published record will get. For a reader of committed messages, the log ends
    /// at the first open transaction.
    pub end_offset: u64,
    /// The offset of the first open transaction, or `end_offset` if there is none.
    pub stable_offset: u64,
    /// The offset from which the log holds only markers, aborted messages and skipped offsets. Only
    /// [`TopicLog::bounds`](crate::TopicLog::bounds) sets it, and only if the log ends with these.
    pub hidden_from: Option<u64>,
}

impl LogBounds {
    pub(super) fn from_wire(
        v1::LogBounds { first_offset, end_offset, stable_offset, hidden_from }: v1::LogBounds,
    ) -> Self {
        Self { first_offset, end_offset, stable_offset: stable_offset.unwrap_or(end_offset), hidden_from }
    }
}

/// The result of [`TopicLog::fetch`](crate::TopicLog::fetch).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FetchPage {
    /// The messages, in order. Because of compaction or transactions, the page may be empty although more
    /// messages follow.
    pub messages: Vec<FetchedMessage>,
    /// The offset at which the next fetch should start.
    pub next_offset: u64,
    /// The bounds of the log. The end may be stale just after a leader change, but an end below the requested
    /// offset is linearizable.
    pub bounds: LogBounds,
    /// The [uid](crate::Topic::uid) of the topic that was read, if the node has named it. It tells a reader
    /// that a later topic has taken the name.
    pub topic_uid: Option<u64>,
}

/// A fetched message with its position in the log.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FetchedMessage {
    /// The offset of the message's first record.
    pub offset: u64,
    /// The number of records in the message.
    pub records: u32,
    /// The message's position among the topic's messages.
    pub sequence: u64,
    /// The sender's timestamp, if it gave one. See [`AppendMessage::time_ms`].
    pub time_ms: Option<u64>,
    /// When the message was published, by the cluster's clock.
    pub published: SystemTime,
    /// The message.
    pub message: Message,
    /// The message's transaction, or `None` if it was published outside a transaction.
    pub transaction: Option<MessageTransaction>,
}

impl FetchedMessage {
    pub(super) fn from_wire(wire: v1::FetchedMessage) -> Result<Self, Error> {
        let v1::FetchedMessage { offset, records, sequence, time_ms, enqueued_ms, message, transaction } =
            wire;
        let transaction = transaction.map(MessageTransaction::from_wire);
        let damaged =
            || Error::Unavailable { message: format!("the message at offset {offset} arrived damaged") };
        let message = Message::decode(message.unwrap_or_default()).ok().flatten().ok_or_else(damaged)?;
        Ok(Self {
            offset,
            records,
            sequence,
            time_ms,
            published: system_time(enqueued_ms),
            message,
            transaction,
        })
    }
}

/// The position of a message that was found by its timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FoundOffset {
    /// The offset of the message's first record.
    pub offset: u64,
    /// The number of records in the message.
    pub records: u32,
    /// The message's position among the topic's messages.
    pub sequence: u64,
    /// The sender's timestamp, or else the time of publishing, in milliseconds since the Unix epoch.
    pub time_ms: u64,
}

impl FoundOffset {
    pub(super) fn from_wire(v1::FoundOffset { offset, records, sequence, time_ms }: v1::FoundOffset) -> Self {
        Self { offset, records, sequence, time_ms }
    }
}
