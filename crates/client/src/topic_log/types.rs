//! What goes into a topic's log of records, and what comes out.

use std::time::SystemTime;

use bytes::Bytes;
use phalanx_proto::v1;

use super::transactions::{LogMarker, MessageTransaction};
use crate::admin::system_time;
use crate::error::Error;
use crate::id::Id;
use crate::message::Message;
use crate::router::QueueKey;

/// Messages that are appended all, in order, or not at all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct AppendBatch {
    /// At least one. None may have a deduplication id.
    pub messages: Vec<AppendMessage>,
    /// Makes the batch idempotent for 7 days, and keeps the batches of a producer in order.
    pub producer: Option<ProducerSequence>,
    /// Without a producer: a repetition with this id, within two minutes, does not append again. `None`: a
    /// random one.
    pub request_id: Option<Id>,
    /// For compacted topics: the batch is refused with [`Error::VersionMismatch`] unless all of these hold.
    pub if_latest: Vec<IfLatest>,
    /// The batch is refused if the topic has a subscription or binding: see [`Error::has_subscriptions`]. For
    /// bodies that their consumers could not read.
    pub if_no_subscriptions: bool,
    /// A producer that the topic does not know may begin with this batch, whatever its first number is. For
    /// the oldest batch that was refused with [`Error::ProducerForgotten`].
    pub resumes_producer: bool,
    /// The topic's limits of length, bytes and bodies do not refuse the batch. For one that was promised,
    /// such as a part of a commit that is decided. Needs the permission to manage the topic, and feature
    /// level 9.
    pub ignores_limits: bool,
    /// The number of the producer's transaction that the batch belongs to; 0: none. Numbers must rise. Until
    /// its [marker](Self::marker()), subscriptions and readers of committed messages get nothing from its
    /// first batch on. Needs the permission to manage the topic, and feature level 10. Use producer ids from
    /// 2^63 on: the gateway for Kafka aborts unknown transactions of lower ones.
    pub transaction: u64,
    /// Set if the batch ends `transaction`.
    pub marker: Option<LogMarker>,
    /// The producer's next batch must get the next offsets, so other appends wait for it, for at most 5 s.
    /// For records that are too many for one call. Needs feature level 10.
    pub is_continued: bool,
}

impl AppendBatch {
    /// A batch of these messages, without a producer and without conditions.
    #[must_use]
    pub fn new(messages: impl IntoIterator<Item = impl Into<AppendMessage>>) -> Self {
        Self { messages: messages.into_iter().map(Into::into).collect(), ..Self::default() }
    }

    /// The batch that ends a transaction. It takes an offset, but no number of its producer, and passes the
    /// topic's limits. A repetition appends nothing, and its result has no position.
    #[must_use]
    pub fn marker(producer_id: u64, epoch: u32, transaction: u64, marker: LogMarker) -> Self {
        Self {
            producer: Some(ProducerSequence::new(producer_id, epoch, 0)),
            transaction,
            marker: Some(marker),
            ..Self::new([Message::default()])
        }
    }

    /// `checksum_for`: the topic, if the messages get checksums.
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

/// A message, and what its sender says about the records in it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct AppendMessage {
    /// The message. Subscriptions get it as one, however many records it holds.
    pub message: Message,
    /// How many offsets it takes, at most 2^24. 0 means 1.
    pub records: u32,
    /// The highest time of its records, ms since 1970. `None`: it is found by when it was published.
    pub time_ms: Option<u64>,
    /// An empty body is a value, and does not delete its key. In a compacted topic this needs feature
    /// level 9.
    pub keeps_key: bool,
    /// In a compacted topic, the message deletes its key although it has a body. Needs feature level 10.
    pub deletes_key: bool,
    /// Retention by time begins so much later for this message, and ends no sooner for those behind it. Needs
    /// feature level 10.
    pub extra_retention_ms: u64,
}

impl AppendMessage {
    /// A message that holds so many records, of which `time_ms` is the highest time.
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

/// The position of a batch among the records of its producer. A producer numbers them for each topic, from 0.
/// A refused batch uses up no numbers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ProducerSequence {
    /// Any number that no other producer of the topic uses.
    pub id: u64,
    /// A higher epoch begins with record 0 again. From then on lower ones are refused: see
    /// [`Error::is_producer_fenced`].
    pub epoch: u32,
    /// The number of the batch's first record. After 2^31 - 1 comes 0.
    pub first: u32,
}

impl ProducerSequence {
    /// The position of a batch whose first record has the number `first`.
    #[must_use]
    pub fn new(id: u64, epoch: u32, first: u32) -> Self {
        Self { id, epoch, first }
    }
}

/// A condition on the newest message of a key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct IfLatest {
    /// An ordering key. The batch need not have a message with it.
    pub key: Bytes,
    /// The offset of its newest message. `None`: it has none, or was deleted.
    pub offset: Option<u64>,
}

impl IfLatest {
    /// Holds if the newest message of `key` has this offset.
    #[must_use]
    pub fn new(key: impl Into<Bytes>, offset: Option<u64>) -> Self {
        Self { key: key.into(), offset }
    }
}

/// Where the records of a batch are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Appended {
    /// Offset of the first record. The others follow without gaps.
    pub first_offset: u64,
    /// Sequence of the first message.
    pub first_sequence: u64,
    /// An earlier call, or an earlier attempt of this one, has appended the batch.
    pub repeated: bool,
    /// Where the log began when the call was answered. `None`: the node did not say.
    pub log_start_offset: Option<u64>,
}

/// Where the records of a topic begin and end.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct LogBounds {
    /// Records before this one were removed by retention or a trim. Compaction does not raise it.
    pub first_offset: u64,
    /// The offset of the next record that is published. For a reader of committed messages, the log ends at
    /// its first open transaction.
    pub end_offset: u64,
    /// The offset of the first open transaction, or else `end_offset`.
    pub stable_offset: u64,
    /// From here on the log has only markers and aborted messages. Set by
    /// [`TopicLog::bounds`](crate::TopicLog::bounds), if the log ends with such.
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
    /// In order. There may be none although more follow, after compaction or transactions.
    pub messages: Vec<FetchedMessage>,
    /// Where to go on.
    pub next_offset: u64,
    /// Just after a change of leader the end may lag. An end below the requested offset is linearizable.
    pub bounds: LogBounds,
}

/// A message with its place among the records.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FetchedMessage {
    /// Offset of its first record.
    pub offset: u64,
    /// How many records it holds.
    pub records: u32,
    /// Its position among the messages.
    pub sequence: u64,
    /// See [`AppendMessage::time_ms`].
    pub time_ms: Option<u64>,
    /// When it was published, by the cluster's clock.
    pub published: SystemTime,
    /// The message.
    pub message: Message,
    /// `None`: it was published outside of a transaction.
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

/// A message that was found by its time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FoundOffset {
    /// Offset of its first record.
    pub offset: u64,
    /// How many records it holds.
    pub records: u32,
    /// Its position among the messages.
    pub sequence: u64,
    /// The sender's time, or else when it was published, ms since 1970.
    pub time_ms: u64,
}

impl FoundOffset {
    pub(super) fn from_wire(v1::FoundOffset { offset, records, sequence, time_ms }: v1::FoundOffset) -> Self {
        Self { offset, records, sequence, time_ms }
    }
}
