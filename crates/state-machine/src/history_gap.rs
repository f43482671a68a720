//! What a restore, a forced recovery and a promotion have in common: the cluster goes back in time, and its
//! clients still hold numbers from the history that is lost (ADR 0101).
//!
//! So every counter that clients see skips ahead, further than the lost history can have counted. A skip
//! grows with the time that was lost. That keeps two restores of one backup apart, although the second knows
//! nothing of the first.
//!
//! Invariant: no sequence, offset, token or record version of the lost history is given again.

use crate::ids::TimestampMs;

/// The tokens in one epoch. Going back skips at least one whole epoch in each queue, and a late settle counts
/// only within its epoch.
pub const TOKENS_PER_EPOCH: u64 = 1 << 36;
/// The uids that are skipped. The number does not grow with time: a uid selects a range of tokens, and those
/// ranges repeat.
pub const UIDS_SKIPPED: u64 = 1 << 14;
/// An upper bound on the sequences, tokens or record versions that one counter gives in a millisecond, on
/// average over the lost time.
pub(crate) const NUMBERS_PER_MS: u64 = 1 << 10;
/// The same for the offsets of a topic, whose messages can have many records.
pub(crate) const OFFSETS_PER_MS: u64 = 1 << 14;
/// Added to each gap, because the clocks of the two clusters differ, ms.
pub(crate) const MARGIN_MS: u64 = 1 << 16;
/// The longest gap, about a year. Its skip takes a third of the sequences that a queue has.
pub(crate) const SPAN_MS_MAX: u64 = 1 << 35;
/// For how long new queues and topics skip too, ms. Each may replace one that the lost history had created,
/// and whose readers still know their positions. Kafka keeps a group's offsets for the same time.
const NEW_QUEUES_SKIP_FOR_MS: u64 = 7 * 24 * 3_600_000;

/// The history that a cluster has lost when it last went back in time. Stored.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct HistoryGap {
    /// For how long the lost history may have run, ms.
    #[prost(uint64, tag = "1")]
    pub span_ms: u64,
    /// The sum of this span and those of all earlier gaps, ms.
    #[prost(uint64, tag = "2")]
    pub total_ms: u64,
    /// When the cluster went back, wall-clock time.
    #[prost(uint64, tag = "3")]
    pub ended_ms: TimestampMs,
}

impl HistoryGap {
    /// The gap of a cluster that continues at `now_ms`, wall-clock time, from a copy that is `age_ms` old.
    /// `earlier` is the last gap of the cluster that was copied.
    #[must_use]
    pub fn new(earlier: Option<Self>, age_ms: u64, now_ms: TimestampMs) -> Self {
        let span_ms = age_ms.saturating_add(MARGIN_MS).min(SPAN_MS_MAX);
        let total_ms = earlier.map_or(0, |earlier| earlier.total_ms).saturating_add(span_ms);
        Self { span_ms, total_ms, ended_ms: now_ms }
    }

    /// The span that a queue skips if it is created at `now_ms`, wall-clock time; 0 = none. The queue that it
    /// replaces may itself have begun by skipping the earlier gaps.
    #[must_use]
    pub fn span_of_new_queue(self, now_ms: TimestampMs) -> u64 {
        if now_ms.saturating_sub(self.ended_ms) < NEW_QUEUES_SKIP_FOR_MS { self.total_ms } else { 0 }
    }

    /// How many versions of records the lost history can have given.
    #[must_use]
    pub fn record_versions(self) -> u64 {
        self.span_ms.min(SPAN_MS_MAX) * NUMBERS_PER_MS
    }
}
