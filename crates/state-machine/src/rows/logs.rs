//! The checkpoint rows of a topic that is used as a Kafka-style log of records.

use crate::command::Marker;
use crate::ids::{Offset, QueueUid, Sequence, TimestampMs};

/// What the row of a topic says about its records. Stored.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct RecordLogRow {
    /// Records ever published, minus messages ever published.
    #[prost(uint64, tag = "1")]
    pub extra_records: u64,
    /// Records before this one were trimmed.
    #[prost(uint64, tag = "2")]
    pub start_offset: Offset,
    /// Messages before this one hold only trimmed records, and are not retained.
    #[prost(uint64, tag = "3")]
    pub retain_from: Sequence,
    /// Compaction holds no message before this one. At most `retain_from`.
    #[prost(uint64, tag = "4")]
    pub keys_from: Sequence,
    /// Tombstones from here on are kept beyond their retention; 0 = the topic has never kept any.
    #[prost(uint64, tag = "5")]
    pub tombstones_from: Sequence,
    /// The first message that is compacted; 0 = compaction was not turned on after the creation.
    #[prost(uint64, tag = "6")]
    pub compacted_from: Sequence,
    /// The offset after those that the last promotion below feature level 11 has skipped; 0: there was none.
    #[prost(uint64, tag = "7")]
    pub gap_end: u64,
    /// Subscriptions and compaction have not been given the messages from here on; 0 = they have all.
    #[prost(uint64, tag = "8")]
    pub withheld_from: Sequence,
    /// The sequence after the last message of any transaction; 0 = there was none.
    #[prost(uint64, tag = "9")]
    pub transactional_end: Sequence,
    /// The producer whose last batch is to be continued.
    #[prost(uint64, optional, tag = "10")]
    pub continued_by: Option<u64>,
    /// The feature level that the topic's messages need, if that is 10 or higher. A restore checks it.
    #[prost(uint32, tag = "11")]
    pub level: u32,
    /// Compaction comes so much later for the messages before `postponed_end`, since some were withheld.
    #[prost(uint64, tag = "12")]
    pub postponed_ms: u64,
    /// The sequence after the last message that was withheld for long.
    #[prost(uint64, tag = "13")]
    pub postponed_end: Sequence,
}

/// The sequences and offsets that a topic has skipped for a [gap](crate::history_gap). Stored.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct GapRow {
    /// The first skipped sequence.
    #[prost(uint64, tag = "1")]
    pub sequence_start: Sequence,
    /// The sequence after the skipped ones.
    #[prost(uint64, tag = "2")]
    pub sequence_end: Sequence,
    /// The first skipped offset.
    #[prost(uint64, tag = "3")]
    pub offset_start: Offset,
    /// The offset after the skipped ones.
    #[prost(uint64, tag = "4")]
    pub offset_end: Offset,
}

/// The records of a message. Without this, a message is one record at the offset `sequence - 1`. Stored.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct RecordSpan {
    /// The offset of the message's first record, minus `sequence - 1`.
    #[prost(uint64, tag = "1")]
    pub extra_before: u64,
    /// The number of records in the message, minus 1.
    #[prost(uint32, tag = "2")]
    pub extra: u32,
    /// Their highest time by the sender's clock. It is no machine time, so it is never shifted.
    #[prost(uint64, optional, tag = "3")]
    pub time_ms: Option<TimestampMs>,
    /// Retention by time begins so much after the message was published.
    #[prost(uint64, tag = "4")]
    pub extra_retention_ms: u64,
    /// The first message of the transaction that it belongs to; 0 = none.
    #[prost(uint64, tag = "5")]
    pub transaction: Sequence,
    /// The producer of that transaction.
    #[prost(uint64, tag = "6")]
    pub producer_id: u64,
    /// The epoch of that producer.
    #[prost(uint32, tag = "7")]
    pub producer_epoch: u32,
    /// Set if the message ends that transaction.
    #[prost(enumeration = "Marker", tag = "8")]
    pub marker: i32,
}

/// A transaction that is open, or that was aborted and still has messages in the log. Stored.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct LogTransactionRow {
    /// Its producer.
    #[prost(uint64, tag = "1")]
    pub producer_id: u64,
    /// The number that its producer has given it.
    #[prost(uint64, tag = "2")]
    pub number: u64,
    /// The offset of its first record.
    #[prost(uint64, tag = "3")]
    pub first_offset: Offset,
    /// Its messages that are still there, with the marker.
    #[prost(uint64, tag = "4")]
    pub message_count: u64,
    /// Whether the transaction was aborted. Otherwise it is open.
    #[prost(bool, tag = "5")]
    pub is_aborted: bool,
}

/// A producer that numbers its records. Stored.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RecordProducerRow {
    /// Its highest epoch.
    #[prost(uint32, tag = "1")]
    pub epoch: u32,
    /// Records that were appended in this epoch.
    #[prost(uint64, tag = "2")]
    pub record_count: u64,
    /// When it last appended, machine time.
    #[prost(uint64, tag = "3")]
    pub active_ms: TimestampMs,
    /// Its last batches, oldest first. A marker clears them.
    #[prost(message, repeated, tag = "4")]
    pub batches: Vec<AppendedBatchRow>,
    /// The number of the first of its `record_count` records: 0, unless it was resumed.
    #[prost(uint32, tag = "5")]
    pub first_number: u32,
    /// The number of its last transaction that a marker has ended; 0 = none.
    #[prost(uint64, tag = "6")]
    pub ended_transaction: u64,
}

/// A batch that was appended. Stored.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct AppendedBatchRow {
    /// Its records.
    #[prost(uint32, tag = "1")]
    pub record_count: u32,
    /// Offset of the first of them.
    #[prost(uint64, tag = "2")]
    pub first_offset: Offset,
    /// Sequence of its first message.
    #[prost(uint64, tag = "3")]
    pub first_sequence: Sequence,
}

/// Says that a message of a topic is a copy for one subscription, or is scheduled. Stored.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct CopyRow {
    /// The message that it was made of; 0: it was moved here, or scheduled.
    #[prost(uint64, tag = "1")]
    pub original: Sequence,
    /// The subscription that gets a scheduled copy when it is due; otherwise 0.
    #[prost(uint64, tag = "2")]
    pub recipient: QueueUid,
}
