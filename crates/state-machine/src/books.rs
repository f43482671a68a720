//! The *books*: a ledger of how many messages a queue, topic or subscription has accepted, and how they
//! ended, for example as acknowledged, expired or purged (ADR 0085).
//!
//! All times here are wall-clock times, so a move or a restore does not shift them.

use phalanx_levels::{Trait, Traits};

use crate::command::{QueueKind, QueueSettings};
use crate::ids::{QueueUid, TimestampMs};
use crate::limits::OUTBOX_PREFIX;
use crate::recogniser::traits_of;

/// Recent ends are those of the current period of this length and of the one before it, ms.
pub const RECENT_PERIOD_MS: u64 = 300_000;
/// How long the books of a deleted queue can be read, ms.
pub const DELETED_BOOKS_KEPT_MS: u64 = 86_400_000;
/// The maximum number of deleted queues whose books a shard keeps by name, and also of the sums of the
/// others.
pub const DELETED_BOOKS_MAX: usize = 4_096;
/// The name of a sum of deleted queues.
pub const DELETED_SUM_NAME: &str = "~deleted.others";

/// Why a message has ended. The values are those of `phalanx.v1.EndReason`. Stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum EndReason {
    /// A command leaves the reason to the machine.
    Unspecified = 0,
    /// A consumer acknowledged it.
    Acked = 1,
    /// It arrived in its dead-letter queue or topic.
    DeadLettered = 2,
    /// It was forwarded or moved to another queue or topic.
    Moved = 3,
    /// A topic gave it to its subscriptions, whose books say what became of it.
    Routed = 4,
    /// A topic retained it until its retention ended, or until the log was trimmed or deleted.
    AgedOut = 5,
    /// A seek took it back in order to offer it again, when it is accepted once more.
    Rewound = 6,
    /// Its sender cancelled it before it was due.
    Cancelled = 32,
    /// A newer message with its key replaced it.
    Superseded = 33,
    /// Its transaction was not committed.
    Aborted = 34,
    /// It duplicated a message that was accepted before.
    Duplicate = 35,
    /// Its subscriber had asked not to get such messages.
    Filtered = 36,
    /// Its time to live ended.
    Expired = 64,
    /// It was dropped because a queue was full.
    OverLimit = 65,
    /// A consumer rejected it, and no dead-letter target took it.
    Rejected = 66,
    /// It used up its delivery attempts, and no dead-letter target took it.
    OutOfAttempts = 67,
    /// Its queue was purged.
    Purged = 68,
    /// An operator or a program deleted it.
    Deleted = 69,
    /// It was deleted with its queue, topic or subscription.
    QueueDeleted = 70,
    /// A seek moved its subscription past it.
    Skipped = 71,
    /// Retention or a trim removed it before a consumer group had read it.
    Retention = 72,
    /// It matched no subscription or binding, or its target could not take it.
    NoRoute = 73,
    /// It would have gone round between queues forever.
    Cycle = 74,
    /// Its body was lost or could not be read.
    Damaged = 75,
    /// A filter failed on it, and no dead-letter target took it.
    FilterFailed = 76,
}

/// The books of a queue, topic, subscription or binding. They are stored in this form once it is deleted.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct QueueBooks {
    /// The uid of the queue.
    #[prost(uint64, tag = "1")]
    pub uid: QueueUid,
    /// The namespace of the queue.
    #[prost(string, tag = "2")]
    pub namespace: String,
    /// The name of the queue.
    #[prost(string, tag = "3")]
    pub name: String,
    /// Whether it is a topic, which counts records.
    #[prost(bool, tag = "4")]
    pub is_topic: bool,
    /// Whether it is a part of a partitioned queue.
    #[prost(bool, tag = "5")]
    pub is_part: bool,
    /// The messages that it has taken.
    #[prost(uint64, tag = "6")]
    pub accepted: u64,
    /// The messages that it has now, in any state.
    #[prost(uint64, tag = "7")]
    pub here: u64,
    /// The messages that have ended, by ascending reason.
    #[prost(message, repeated, tag = "8")]
    pub ends: Vec<EndRow>,
    /// Messages that ended before this time without an ack are in no count; 0 = there were none.
    #[prost(uint64, tag = "9")]
    pub since_ms: TimestampMs,
    /// When it was deleted; 0 = it exists.
    #[prost(uint64, tag = "10")]
    pub deleted_ms: TimestampMs,
    /// Whether the records that a consumer group has missed may be overcounted, and `AgedOut` undercounted by
    /// as much.
    #[prost(bool, tag = "11")]
    pub is_upper_bound: bool,
    /// See [`PutQueue::declared_traits`](crate::command::PutQueue::declared_traits).
    #[prost(uint32, optional, tag = "300")]
    pub declared_traits: Option<u32>,
}

/// What the row of a queue needs for the books in addition to `sent_total` and `acked_total`. Stored.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct BooksRow {
    /// Accepted messages minus `sent_total`: those that a seek offers, the further records of batches, and
    /// the opening balance.
    #[prost(sint64, tag = "1")]
    pub accepted_beyond_sent: i64,
    /// The part of `acked_total` that `ends` counts under another reason.
    #[prost(uint64, tag = "2")]
    pub relabelled_acks: u64,
    /// All ends but acks, by ascending reason. In a topic, `Retention` is a part of `AgedOut`.
    #[prost(message, repeated, tag = "3")]
    pub ends: Vec<EndRow>,
    /// See [`QueueBooks::since_ms`].
    #[prost(uint64, tag = "4")]
    pub since_ms: TimestampMs,
    /// The records that a topic still has although they have matched no subscription.
    #[prost(uint64, tag = "5")]
    pub unrouted_here: u64,
    /// The offset up to which records of a topic were reported as unread.
    #[prost(uint64, tag = "6")]
    pub reported_end: u64,
    /// The start and the end of each run of offsets that has aged out of a topic, in ascending order.
    /// Markers, and aborted or superseded records, lie between the runs. What lies before `reported_end` is
    /// left out.
    #[prost(uint64, repeated, tag = "7")]
    pub aged_out_runs: Vec<u64>,
    /// Records from this offset up to `reported_end` were still stored when they were reported.
    #[prost(uint64, tag = "8")]
    pub awaited_from: u64,
    /// How many offsets within the first run are gaps whose places were forgotten.
    #[prost(uint64, tag = "9")]
    pub forgotten_offsets: u64,
    /// See [`QueueBooks::is_upper_bound`].
    #[prost(bool, tag = "10")]
    pub is_upper_bound: bool,
    /// The records from this offset on end unread if the topic is deleted.
    #[prost(uint64, optional, tag = "11")]
    pub lagging_from: Option<u64>,
    /// A successor has a copy of its backlog, so its deletion discards nothing.
    #[prost(bool, tag = "12")]
    pub is_handed_over: bool,
    /// Where a topic's messages without a route came from, the most recent source first.
    #[prost(message, repeated, tag = "13")]
    pub unrouted: Vec<UnroutedSourceRow>,
}

/// The messages without a route that were sent to one place. Stored.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct UnroutedSourceRow {
    /// The gateway's object that they were sent to, such as an exchange. Empty: the topic itself.
    #[prost(string, tag = "1")]
    pub name: String,
    /// How many there were since this row was added.
    #[prost(uint64, tag = "2")]
    pub count: u64,
    /// The last ones that differ in key or sender, the newest first.
    #[prost(message, repeated, tag = "3")]
    pub examples: Vec<UnroutedExampleRow>,
}

/// A message without a route. Stored.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct UnroutedExampleRow {
    /// Its routing key.
    #[prost(string, tag = "1")]
    pub routing_key: String,
    /// Who sent it; empty if that is unknown.
    #[prost(string, tag = "2")]
    pub sender: String,
    /// When it was sent.
    #[prost(uint64, tag = "3")]
    pub sent_ms: TimestampMs,
}

/// The messages that have ended for one reason. Those that were settled have only a count. Stored.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct EndRow {
    /// Why they have ended.
    #[prost(enumeration = "EndReason", tag = "1")]
    pub reason: i32,
    /// How many have ended.
    #[prost(uint64, tag = "2")]
    pub count: u64,
    /// When the last one ended.
    #[prost(uint64, tag = "3")]
    pub last_ms: TimestampMs,
    /// How many ended in the period of `last_ms`: see [`RECENT_PERIOD_MS`].
    #[prost(uint64, tag = "4")]
    pub in_last_period: u64,
    /// How many ended in the period before that one.
    #[prost(uint64, tag = "5")]
    pub in_period_before: u64,
}

impl EndReason {
    /// Whether the message was neither acknowledged nor passed on.
    #[must_use]
    pub fn is_unread(self) -> bool {
        self >= Self::Cancelled
    }

    /// Whether it ended unread although neither its sender nor its subscriber had withdrawn it.
    #[must_use]
    pub fn is_discard(self) -> bool {
        self >= Self::Expired
    }

    /// This reason if a command has named one, or else the command's `usual` reason.
    pub(crate) fn or(self, usual: Self) -> Self {
        if self == Self::Unspecified { usual } else { self }
    }
}

impl QueueBooks {
    /// How many messages have ended for this reason.
    #[must_use]
    pub fn count(&self, reason: EndReason) -> u64 {
        self.ends.iter().find(|end| end.reason() == reason).map_or(0, |end| end.count)
    }

    /// Accepted messages that are neither here nor have ended. It is 0 unless the machine has a defect.
    #[must_use]
    pub fn unaccounted(&self) -> i64 {
        let accounted = self.ends.iter().map(|end| end.count).fold(self.here, u64::wrapping_add);
        self.accepted.wrapping_sub(accounted).cast_signed()
    }

    /// Counts as withdrawn what an internal queue has discarded although no user has lost a message.
    pub fn relabel_housekeeping(&mut self) {
        // The books outlast their queue, and keep none of its settings.
        let kind = if self.is_topic { QueueKind::Topic } else { QueueKind::Queue };
        let declared = self.declared_traits.map(Traits::from_bits);
        let is_housekeeping =
            traits_of(declared, kind, &self.name, &QueueSettings::default()).has(Trait::Housekeeping);
        if !is_housekeeping && !self.name.starts_with(OUTBOX_PREFIX) {
            return;
        }
        for end in std::mem::take(&mut self.ends) {
            let reason = match end.reason() {
                reason if is_housekeeping && reason.is_discard() => EndReason::Superseded,
                // It was staged in an outbox for a transaction that never committed.
                EndReason::Expired => EndReason::Aborted,
                reason => reason,
            };
            EndRow::of(&mut self.ends, reason).add_row(&end);
        }
    }

    /// Adds the books of another deleted queue.
    pub(crate) fn add_deleted(&mut self, other: &Self) {
        self.accepted = self.accepted.saturating_add(other.accepted);
        self.since_ms = self.since_ms.max(other.since_ms);
        self.deleted_ms = self.deleted_ms.max(other.deleted_ms);
        self.is_upper_bound |= other.is_upper_bound;
        for end in &other.ends {
            EndRow::of(&mut self.ends, end.reason()).add_row(end);
        }
    }
}

impl EndRow {
    /// How many ended in the period of this time and in the one before it.
    #[must_use]
    pub fn recent(&self, wall_ms: TimestampMs) -> u64 {
        let (present, before) = self.periods_at(wall_ms);
        present.saturating_add(before)
    }

    /// The row of a reason, which is added if it is missing.
    pub(crate) fn of(ends: &mut Vec<Self>, reason: EndReason) -> &mut Self {
        let reason = i32::from(reason);
        let position = ends.partition_point(|end| end.reason < reason);
        if ends.get(position).is_none_or(|end| end.reason != reason) {
            // Most queues never have a second reason.
            ends.reserve_exact(1);
            ends.insert(position, Self { reason, ..Self::default() });
        }
        &mut ends[position]
    }

    /// Counts messages that have ended unread at this time.
    pub(crate) fn add_at(&mut self, count: u64, wall_ms: TimestampMs) {
        let (present, before) = self.periods_at(wall_ms);
        self.count += count;
        self.last_ms = wall_ms;
        self.in_last_period = present.saturating_add(count);
        self.in_period_before = before;
    }

    fn add_row(&mut self, other: &Self) {
        let last_ms = self.last_ms.max(other.last_ms);
        let (present, before) = self.periods_at(last_ms);
        let (other_present, other_before) = other.periods_at(last_ms);
        self.count = self.count.saturating_add(other.count);
        self.last_ms = last_ms;
        self.in_last_period = present.saturating_add(other_present);
        self.in_period_before = before.saturating_add(other_before);
    }

    fn periods_at(&self, wall_ms: TimestampMs) -> (u64, u64) {
        match (wall_ms / RECENT_PERIOD_MS).cast_signed() - (self.last_ms / RECENT_PERIOD_MS).cast_signed() {
            // The clock of a reader or of a new leader may be slightly behind.
            -1 | 0 => (self.in_last_period, self.in_period_before),
            1 => (0, self.in_last_period),
            _ => (0, 0),
        }
    }
}
