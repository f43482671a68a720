//! The checkpoint's rows: key layout and stored structs.
//!
//! A key is a table byte and the id of the row in that table, big-endian, so that rows sort as bytes:
//!
//! ```text
//! 00                                  the machine row
//! 01 uid                              a queue that was dropped here (tombstone)
//! 02                                  how far a backup is restored
//! 03 uid                              a queue that migrated here or elsewhere, or is about to
//! 04 uid                              the books of a queue that was dropped here
//! 10 uid table id…                    a queue's rows, see `Table`; its queue row first
//! 40 …                                the catalog's rows
//! ```
//!
//! Values are protobuf (prost): fields are only ever added. Invariant: the sizes and numbers in a row are
//! checked when it is loaded, never trusted.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::books::BooksRow;
use crate::command::{NewMessage, QueueKind, QueueSettings, Source};
use crate::ids::{QueueUid, Sequence, TimestampMs, Token};

mod consumers;
mod idempotency;
mod logs;
mod messages;
mod revisions;
mod times;

pub use consumers::{ConsumerRow, CreditRow, HoldRow, WaitRow};
pub use idempotency::{
    DuplicateRow, IdWindowItem, IdWindowRow, IdWindowValue, ProducerRow, SendResultRow, SendResultsRow,
    SettleResultsRow,
};
pub use logs::{
    AppendedBatchRow, CopyRow, GapRow, LogTransactionRow, RecordLogRow, RecordProducerRow, RecordSpan,
};
pub use messages::{
    LeaseItem, LeaseRow, LostBody, MessageStateRow, OutboxRow, PageMessage, PageRow, PageStateRow,
    PastDelivery, ScheduleMark, YieldRow,
};
pub use revisions::{EarlierTtlRow, RevisionRow};
pub(crate) use times::shifted;

/// First key byte of the machine row.
pub const MACHINE: u8 = 0x00;
/// First key byte of tombstones.
pub const TOMBSTONE: u8 = 0x01;
/// Key of the row that says how far a backup is restored.
pub const RESTORE: u8 = 0x02;
/// First key byte of the rows about migrations.
pub const MIGRATION: u8 = 0x03;
/// First key byte of the books of deleted queues.
pub const DELETED_BOOKS: u8 = 0x04;
/// First key byte of a queue's rows.
pub const QUEUE: u8 = 0x10;
/// First key byte of the catalog's rows.
pub const CATALOG: u8 = 0x40;
/// Newest format of the rows as a whole; a machine row with a higher one is rejected.
pub const FORMAT: u32 = 1;

/// The machine row. Stored.
#[derive(Clone, PartialEq, prost::Message)]
pub struct MachineRow {
    /// [`FORMAT`].
    #[prost(uint32, tag = "1")]
    pub format: u32,
    /// The Raft group; 0 = the catalog.
    #[prost(uint64, tag = "2")]
    pub group: u64,
    /// Machine time.
    #[prost(uint64, tag = "3")]
    pub now_ms: TimestampMs,
    /// Highest leader term that a `TermStart` named.
    #[prost(uint64, tag = "4")]
    pub term: u64,
    /// Log index of the last entry applied.
    #[prost(uint64, tag = "5")]
    pub applied_index: u64,
    /// The highest feature level that an entry named; 0 = none did.
    #[prost(uint32, tag = "6")]
    pub level: u32,
    /// Wall-clock time minus machine time, ms.
    #[prost(sint64, tag = "7")]
    pub wall_offset_ms: i64,
    /// Machine time at which the wall-clock time was last set; 0: no entry has carried one.
    #[prost(uint64, tag = "8")]
    pub wall_stepped_ms: TimestampMs,
    /// See [`Machine::dependencies`](crate::machine::Machine::dependencies).
    #[prost(btree_map = "uint64, uint64", tag = "9")]
    pub dependencies: BTreeMap<u64, u64>,
}

/// How far a backup or migration is loaded. Without this row there never was one. Stored.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct RestoreRow {
    /// The restore's queues have uids above this one.
    #[prost(uint64, tag = "1")]
    pub uids_above: QueueUid,
    /// The last uid of the restore's queues.
    #[prost(uint64, tag = "2")]
    pub uids_through: QueueUid,
    /// The last step that was taken.
    #[prost(uint64, tag = "3")]
    pub step: u64,
    /// Hash over all rows that were taken, in their order.
    #[prost(fixed64, tag = "4")]
    pub rows_hash: u64,
    /// 1 rows are coming, 2 in use, 3 given up, 4 complete and not in use.
    #[prost(uint32, tag = "5")]
    pub phase: u32,
    /// The queue of which rows are still missing; 0 = none.
    #[prost(uint64, tag = "6")]
    pub incomplete_uid: QueueUid,
    /// Whether its queues change.
    #[prost(enumeration = "CopyState", tag = "7")]
    pub copy_state: i32,
    /// See [`Restore::gap_ms`](crate::command::Restore::gap_ms).
    #[prost(uint64, tag = "310")]
    pub gap_ms: u64,
}

/// How staged queues relate to their source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum CopyState {
    /// The staged queues are as their rows arrived, and do not change.
    Frozen = 0,
    /// The source still serves the queues, and the staged ones replay its changes.
    Following = 1,
    /// The staged queues are proved equal to the state in which the source closed them.
    Proved = 2,
}

/// A queue that migrated here or elsewhere, or is about to. Stored.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct MigrationRow {
    /// The newest migration that this shard has heard of.
    #[prost(uint64, tag = "1")]
    pub migration_id: u64,
    /// 1 closed here, 2 gone to another shard, 3 served here, 4 served here and being copied.
    #[prost(uint32, tag = "2")]
    pub phase: u32,
}

/// A queue that was dropped here. Stored.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct TombstoneRow {
    /// Machine time of the drop.
    #[prost(uint64, tag = "1")]
    pub dropped_ms: TimestampMs,
}

impl TombstoneRow {
    /// What is stored instead below [`Feature::Forgetting`](phalanx_levels::Feature::Forgetting). It is not
    /// protobuf.
    pub const WITHOUT_TIME: &[u8] = &[1];
}

/// Key of the machine row.
#[must_use]
pub fn machine_key() -> Bytes {
    Bytes::from_static(&[MACHINE])
}

/// Key of a dropped queue's tombstone.
#[must_use]
pub fn tombstone_key(uid: QueueUid) -> Bytes {
    uid_key(TOMBSTONE, uid)
}

/// Key of a queue's [`MigrationRow`].
#[must_use]
pub fn migration_key(uid: QueueUid) -> Bytes {
    uid_key(MIGRATION, uid)
}

pub(crate) fn deleted_books_key(uid: QueueUid) -> Bytes {
    uid_key(DELETED_BOOKS, uid)
}

fn uid_key(table: u8, uid: QueueUid) -> Bytes {
    let mut key = Vec::with_capacity(9);
    key.push(table);
    key.extend_from_slice(&uid.to_be_bytes());
    Bytes::from(key)
}

/// The tables of a queue, in the order in which they are loaded: those that others refer to come first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Table {
    /// [`QueueRow`], one.
    Queue = 1,
    /// [`ConsumerRow`] by number.
    Consumers = 2,
    /// [`PageRow`] by the sequence the page begins with.
    Pages = 3,
    /// [`PageStateRow`] of the page with the same first sequence.
    PageStates = 4,
    /// [`LeaseRow`] by token / 64.
    Leases = 5,
    /// [`SettleResultsRow`] by consumer number and segment.
    SettleResults = 6,
    /// [`ProducerRow`] by id.
    Producers = 7,
    /// [`SendResultsRow`] by producer id and sequence / 64.
    SendResults = 8,
    /// [`IdWindowRow`] by ordinal / 256: deduplication ids.
    Dedup = 9,
    /// [`IdWindowRow`] by ordinal / 256: request ids of sends.
    SendRequests = 10,
    /// [`IdWindowRow`] by ordinal / 256: request ids of receives.
    ReceiveRequests = 11,
    /// [`MatchRow`] by sequence / 64.
    Matches = 12,
    /// [`ScheduleRow`] by name.
    Schedules = 13,
    /// [`GroupStateRow`] by ordering key.
    GroupStates = 14,
    /// [`RecordProducerRow`] by id.
    RecordProducers = 15,
    /// [`CopyRow`] by the sequence of the copy.
    Copies = 20,
    /// [`LogTransactionRow`] by the sequence of its first message.
    LogTransactions = 21,
}

impl Table {
    /// The table of a key byte.
    #[must_use]
    pub fn from_byte(byte: u8) -> Option<Self> {
        use Table::{
            Consumers, Dedup, GroupStates, Leases, Matches, PageStates, Pages, Producers, Queue,
            ReceiveRequests, RecordProducers, Schedules, SendRequests, SendResults, SettleResults,
        };
        let all = [
            Queue,
            Consumers,
            Pages,
            PageStates,
            Leases,
            SettleResults,
            Producers,
            SendResults,
            Dedup,
            SendRequests,
            ReceiveRequests,
            Matches,
            Schedules,
            GroupStates,
            RecordProducers,
            Self::Copies,
            Self::LogTransactions,
        ];
        all.into_iter().find(|table| *table as u8 == byte)
    }
}

/// Key of a queue's row.
#[must_use]
pub fn queue_row_key(row_uid: QueueUid, table: Table, suffix: &[&[u8]]) -> Bytes {
    let mut key = Vec::with_capacity(10 + suffix.iter().map(|part| part.len()).sum::<usize>());
    key.push(QUEUE);
    key.extend_from_slice(&row_uid.to_be_bytes());
    key.push(table as u8);
    for part in suffix {
        key.extend_from_slice(part);
    }
    Bytes::from(key)
}

/// Key of a queue's row whose id is a number.
#[must_use]
pub fn numbered_row_key(uid: QueueUid, table: Table, number: u64) -> Bytes {
    queue_row_key(uid, table, &[&number.to_be_bytes()])
}

/// Key of the page that begins with `first`.
#[must_use]
pub fn page_key(uid: QueueUid, first: Sequence) -> Bytes {
    numbered_row_key(uid, Table::Pages, first)
}

/// The reverse of [`page_key`]; `None` for any other key.
#[must_use]
pub fn parse_page_key(key: &[u8]) -> Option<(QueueUid, Sequence)> {
    let first = key.get(9..)?.strip_prefix(&[Table::Pages as u8])?;
    Some((row_uid_of(key)?, Sequence::from_be_bytes(first.try_into().ok()?)))
}

/// Whether two rows are of one table and of one queue.
#[must_use]
pub fn is_same_table(key: &[u8], other: &[u8]) -> bool {
    let table = |key: &[u8]| key.first_chunk::<10>().copied();
    table(key).is_some() && table(key) == table(other)
}

/// For the key of a page: a key above those of all pages of its queue, and below its next table.
#[must_use]
pub fn key_behind_pages(key: &[u8]) -> Option<Bytes> {
    parse_page_key(key).map(|(uid, _)| page_key(uid, Sequence::MAX))
}

/// The uid in the key of a queue's row; `None` for any other key. It is the queue's own unless
/// [`QueueRow::uid`] names another.
#[must_use]
pub fn row_uid_of(key: &[u8]) -> Option<QueueUid> {
    let uid = key.strip_prefix(&[QUEUE])?.first_chunk()?;
    Some(QueueUid::from_be_bytes(*uid))
}

/// First and end key of all rows of a queue.
#[must_use]
pub fn queue_row_range(uid: QueueUid) -> (Bytes, Bytes) {
    let start = queue_row_key(uid, Table::Queue, &[]).slice(..9);
    let end = match uid.checked_add(1) {
        Some(next) => queue_row_key(next, Table::Queue, &[]).slice(..9),
        None => Bytes::from_static(&[QUEUE + 1]),
    };
    (start, end)
}

/// A queue. Stored.
#[derive(Clone, PartialEq, prost::Message)]
pub struct QueueRow {
    /// Namespace of the queue.
    #[prost(string, tag = "1")]
    pub namespace: String,
    /// Name of the queue.
    #[prost(string, tag = "2")]
    pub name: String,
    /// Version of the settings.
    #[prost(uint64, tag = "3")]
    pub version: u64,
    /// The settings, without defaults filled in.
    #[prost(message, required, tag = "4")]
    pub settings: QueueSettings,
    /// Sequence of the next message.
    #[prost(uint64, tag = "5")]
    pub next_sequence: Sequence,
    /// Token of the next delivery.
    #[prost(uint64, tag = "6")]
    pub next_token: Token,
    /// The queue begins with this sequence: rows of earlier messages are garbage.
    #[prost(uint64, tag = "7")]
    pub start_sequence: Sequence,
    /// Number of the next consumer.
    #[prost(uint64, tag = "8")]
    pub next_consumer: u64,
    /// Ordinal of the first deduplication id that still counts.
    #[prost(uint64, tag = "9")]
    pub dedup_first: u64,
    /// Ordinal of the first send request that still counts.
    #[prost(uint64, tag = "10")]
    pub send_requests_first: u64,
    /// Ordinal of the first receive request that still counts.
    #[prost(uint64, tag = "11")]
    pub receive_requests_first: u64,
    /// Messages ever appended.
    #[prost(uint64, tag = "12")]
    pub sent_total: u64,
    /// Messages ever acknowledged.
    #[prost(uint64, tag = "13")]
    pub acked_total: u64,
    /// Messages ever rejected by a consumer.
    #[prost(uint64, tag = "14")]
    pub rejected_total: u64,
    /// Deliveries ever made.
    #[prost(uint64, tag = "15")]
    pub delivered_total: u64,
    /// How many of `delivered_total` were redeliveries.
    #[prost(uint64, tag = "16")]
    pub redelivered_total: u64,
    /// Queue, topic, subscription or binding.
    #[prost(enumeration = "QueueKind", tag = "17")]
    pub kind: i32,
    /// Subscriptions and bindings only: which messages it takes, and from where.
    #[prost(message, optional, tag = "18")]
    pub source: Option<Source>,
    /// Subscriptions only: its [`MatchRow`]s say which messages wait for it. Otherwise all messages of its
    /// topic from `next_sequence` on do.
    #[prost(bool, tag = "19")]
    pub has_match_rows: bool,
    /// Topics only: messages below this one are kept only for the subscriptions that still need them.
    #[prost(uint64, tag = "20")]
    pub trimmed_to: Sequence,
    /// Subscriptions only: it has more messages to take from its topic than one command may.
    #[prost(bool, tag = "21")]
    pub needs_pull: bool,
    /// Topics only: messages from here on are retained, even if all subscriptions have settled them; at most
    /// `next_sequence`. 0 = `next_sequence`.
    #[prost(uint64, tag = "22")]
    pub retained_from: Sequence,
    /// Subscriptions only: messages from here to `replay_end` are yet to be compared with its conditions. 0 =
    /// none are.
    #[prost(uint64, tag = "23")]
    pub replay_at: Sequence,
    /// The exclusive end of the range that starts at `replay_at`.
    #[prost(uint64, tag = "24")]
    pub replay_end: Sequence,
    /// Subscriptions only: that replay removes the matches that fail its conditions, and adds none.
    #[prost(bool, tag = "61")]
    pub replay_narrows: bool,
    /// Subscriptions only: its marks.
    #[prost(message, repeated, tag = "25")]
    pub marks: Vec<MarkRow>,
    /// Topics only: from here on no message is missing. 0 = from `trimmed_to` on.
    #[prost(uint64, tag = "26")]
    pub kept_from: Sequence,
    /// When it was last used, machine time, if it expires by disuse.
    #[prost(uint64, tag = "27")]
    pub used_ms: TimestampMs,
    /// Whether the queue has expired, and is to be deleted.
    #[prost(bool, tag = "28")]
    pub expired: bool,
    /// The bindings and queues that messages came from, by uid.
    #[prost(message, repeated, tag = "29")]
    pub inboxes: Vec<InboxRow>,
    /// Messages that expired, ever.
    #[prost(uint64, tag = "30")]
    pub expired_total: u64,
    /// Number of the last message that left for another queue; 0 = none.
    #[prost(uint64, tag = "40")]
    pub last_outbox_number: u64,
    /// Messages that became dead letters of another queue, ever.
    #[prost(uint64, tag = "41")]
    pub dead_letter_total: u64,
    /// Topics only: the sequence after the last message that had a priority; 0 = none had. After a
    /// negative one, it is `Sequence::MAX`.
    #[prost(uint64, tag = "31")]
    pub priority_end: Sequence,
    /// Topics only: the sequence after the last message that was delayed, or expired before an earlier one;
    /// 0 = none. Written from feature level 11 on.
    #[prost(uint64, tag = "340")]
    pub timed_end: Sequence,
    /// Messages that were dropped to make room, ever.
    #[prost(uint64, tag = "32")]
    pub dropped_total: u64,
    /// Fair queues only: the last round that a message was delivered of, by priority, in ascending order.
    #[prost(message, repeated, tag = "33")]
    pub rounds: Vec<RoundRow>,
    /// How many messages a consumer may have in flight while it tries a suspect: see
    /// `queue/delivery/suspects.rs`.
    #[prost(uint32, tag = "50")]
    pub slow_start: u32,
    /// Uid of the queue, if it came from another shard: the uid in its row keys is then one that no queue
    /// has. 0 = the uid in the keys.
    #[prost(uint64, tag = "42")]
    pub uid: QueueUid,
    /// The state for offsets. Only for a topic that has had an `Append` or was trimmed.
    #[prost(message, optional, tag = "60")]
    pub record_log: Option<RecordLogRow>,
    /// With `priority_burst`: the messages that have left since the oldest one had its turn.
    #[prost(uint64, tag = "55")]
    pub priority_turn: u64,
    /// Changes of settings that have not reached all messages yet, oldest first.
    #[prost(message, repeated, tag = "81")]
    pub revisions: Vec<RevisionRow>,
    /// Subscriptions only: the times to live under which its backlog was published, oldest first.
    #[prost(message, repeated, tag = "82")]
    pub earlier_ttls: Vec<EarlierTtlRow>,
    /// Subscriptions only: its time to live counts at the earliest from this machine time.
    #[prost(uint64, tag = "83")]
    pub ttl_start_ms: TimestampMs,
    /// The queue's books; absent until they are open.
    #[prost(message, optional, tag = "85")]
    pub books: Option<BooksRow>,
    /// The wall-clock time of its deletion, if it stays for messages that are on their way out; else 0.
    #[prost(uint64, tag = "290")]
    pub draining_since_ms: TimestampMs,
    /// How often it has forgotten sources: see [`Transfer::inbox_epoch`](crate::command::Transfer).
    #[prost(uint64, tag = "291")]
    pub inbox_epoch: u64,
    /// With `auto_delete`: it stays until it has had another consumer. From feature level 11.
    #[prost(bool, tag = "320")]
    pub is_redeclared: bool,
    /// See [`PutQueue::declared_traits`](crate::command::PutQueue::declared_traits).
    #[prost(uint32, optional, tag = "300")]
    pub declared_traits: Option<u32>,
    /// Topics only: what it has skipped, oldest first.
    #[prost(message, repeated, tag = "310")]
    pub gaps: Vec<GapRow>,
}

/// The last round that a fair queue has reached in one priority. Stored.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct RoundRow {
    /// The priority of the messages.
    #[prost(uint32, tag = "1")]
    pub priority: u32,
    /// The round, from 1.
    #[prost(uint64, tag = "2")]
    pub round: u64,
}

/// What a queue or topic has taken from one source. Stored.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct InboxRow {
    /// The binding, or the queue that messages left for this one.
    #[prost(uint64, tag = "1")]
    pub source: QueueUid,
    /// The last message that was taken; 0 = none.
    #[prost(uint64, tag = "2")]
    pub through: Sequence,
    /// The last message after that one which was rejected permanently; 0 = none.
    #[prost(uint64, tag = "260")]
    pub refused: Sequence,
}

/// A mark of a subscription. Stored.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct MarkRow {
    /// Its name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The marked position.
    #[prost(uint64, tag = "2")]
    pub sequence: Sequence,
}

/// Messages of a topic that wait for a subscription with a filter. Stored.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct MatchRow {
    /// A bit for each sequence of the chunk.
    #[prost(fixed64, tag = "1")]
    pub bits: u64,
    /// Those of `bits` on which the filter has failed. They become dead letters.
    #[prost(fixed64, tag = "2")]
    pub failed: u64,
}

/// A recurring schedule. Stored.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ScheduleRow {
    /// Its name, unique in the queue.
    #[prost(string, tag = "1")]
    pub name: String,
    /// When it fires: a cron expression, which the machine does not read.
    #[prost(string, tag = "2")]
    pub cron: String,
    /// The time zone of `cron`: an IANA name, which the machine does not read.
    #[prost(string, tag = "3")]
    pub time_zone: String,
    /// The message that it sends.
    #[prost(message, required, tag = "4")]
    pub message: NewMessage,
    /// The next firing, wall-clock time, ms; 0 = the leader has not worked it out yet.
    #[prost(uint64, tag = "5")]
    pub next_ms: TimestampMs,
    /// The next firing is the first one after this wall-clock time, ms.
    #[prost(uint64, tag = "6")]
    pub after_ms: TimestampMs,
    /// The schedule is paused.
    #[prost(bool, tag = "7")]
    pub paused: bool,
    /// When it last fired, wall-clock time, ms; 0 = never.
    #[prost(uint64, tag = "8")]
    pub last_ms: TimestampMs,
    /// Messages that it sent, ever.
    #[prost(uint64, tag = "9")]
    pub fired_total: u64,
    /// Firings that sent nothing since the queue was full, ever.
    #[prost(uint64, tag = "10")]
    pub skipped_total: u64,
    /// If the clock was set back: the wall-clock time up to which it had fired before, ms; 0 = it never was.
    #[prost(uint64, tag = "11")]
    pub fired_until_ms: TimestampMs,
}

/// The state that consumers keep with an ordering group. Stored.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct GroupStateRow {
    /// The state; never empty.
    #[prost(bytes = "bytes", tag = "1")]
    pub state: Bytes,
    /// When a holder of the group set it, wall-clock time, ms; 0 = it was set with a delivery.
    #[prost(uint64, tag = "2")]
    pub updated_ms: TimestampMs,
}
