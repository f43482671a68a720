//! The sequences and offsets that a topic has skipped when its cluster [went back](crate::history_gap).
//!
//! Elsewhere a topic's log counts as contiguous from `kept_from` on. Code that counts messages by their
//! sequences, or steps through sequences, must use the functions here.
//!
//! Invariant: the gaps ascend, at least one message was published between two, and none ends after the log.

use std::ops::Range;

use crate::digest;
use crate::history_gap::{MARGIN_MS, OFFSETS_PER_MS};
use crate::ids::{Offset, Sequence, TimestampMs};
use crate::invariants::ensure;
use crate::limits::{COUNTER_END, GATEWAY_PREFIX};
use crate::machine::LoadError;
use crate::queue::Queue;
use crate::rows::GapRow;

/// Maximum gaps of one topic. Each restore or promotion adds at most one, and beyond this it skips nothing.
const GAPS_MAX: usize = 1_024;
/// The offsets that a promotion skips below feature level 11.
const FIXED_OFFSET_COUNT: u64 = MARGIN_MS * OFFSETS_PER_MS;

#[derive(Debug, Default)]
pub(super) struct Gaps(pub(super) Vec<GapRow>);

impl Gaps {
    pub(super) fn of_rows(rows: &[GapRow], next_sequence: Sequence) -> Result<Self, LoadError> {
        let is_inside = |gap: &GapRow| {
            (1..gap.sequence_end).contains(&gap.sequence_start)
                && gap.sequence_end <= next_sequence
                && gap.offset_start < gap.offset_end
        };
        let ascends = rows.is_sorted_by(|one, next| one.sequence_end < next.sequence_start);
        ensure(rows.len() <= GAPS_MAX && ascends && rows.iter().all(is_inside), "a gap outside its log")?;
        Ok(Self(rows.to_vec()))
    }

    /// 0 without gaps, so that older checkpoints keep their digest.
    pub(super) fn hash(&self) -> u64 {
        self.0.iter().fold(0, |hash, gap| {
            digest::words(
                310,
                &[hash, gap.sequence_start, gap.sequence_end, gap.offset_start, gap.offset_end],
            )
        })
    }

    fn add(&mut self, gap: GapRow) {
        match self.0.last_mut().filter(|last| last.sequence_end == gap.sequence_start) {
            Some(last) => (last.sequence_end, last.offset_end) = (gap.sequence_end, gap.offset_end),
            None => self.0.push(gap),
        }
    }
}

impl Queue {
    /// [`Self::skip_numbers`] of a topic. Without it, a reader whose position is in the lost history would
    /// miss new messages.
    pub(in crate::queue) fn skip_positions(
        &mut self,
        sequence_count: u64,
        span_ms: u64,
        now_ms: TimestampMs,
    ) {
        // Gateways count on the offsets of their own topics, and no client sees those.
        if self.full_name().1.starts_with(GATEWAY_PREFIX) {
            return;
        }
        let settings = self.settings();
        let is_retained = settings.retain_ms != 0 || settings.retain_bytes != 0 || self.is_compact();
        let has_readers = is_retained || self.record_log().is_some();
        let offset_start = self.log_bounds().end_offset;
        if span_ms == 0 {
            if has_readers && let Some(log) = self.record_log_mut() {
                log.row.extra_records += FIXED_OFFSET_COUNT;
                log.row.gap_end = offset_start + FIXED_OFFSET_COUNT;
            }
            return;
        }
        if sequence_count == 0 || self.gaps().len() >= GAPS_MAX {
            return;
        }
        let sequence_start = self.messages.next_sequence();
        // Each skipped sequence skips an offset, too.
        self.messages.skip_sequences(sequence_count);
        if has_readers && let Some(log) = self.record_log_mut() {
            let room = (COUNTER_END / 2).saturating_sub(log.row.extra_records);
            log.row.extra_records += (span_ms * OFFSETS_PER_MS - sequence_count).min(room);
        }
        let sequence_end = self.messages.next_sequence();
        let offset_end = self.log_bounds().end_offset;
        if let Some(topic) = self.topic_mut() {
            topic.gaps.add(GapRow { sequence_start, sequence_end, offset_start, offset_end });
        }
        // A topic without retention keeps the start of its retained tail at its end.
        self.retain(now_ms, 0);
    }

    /// How many messages were published with these sequences.
    pub(in crate::queue) fn published_count(&self, sequences: Range<Sequence>) -> u64 {
        let skipped = |gap: &GapRow| {
            gap.sequence_end.min(sequences.end).saturating_sub(gap.sequence_start.max(sequences.start))
        };
        sequences.end.saturating_sub(sequences.start) - self.gaps().iter().map(skipped).sum::<u64>()
    }

    /// How many of these offsets were given to records or markers.
    pub(super) fn used_offset_count(&self, offsets: Range<Offset>) -> u64 {
        let skipped = |gap: &GapRow| {
            gap.offset_end.min(offsets.end).saturating_sub(gap.offset_start.max(offsets.start))
        };
        offsets.end.saturating_sub(offsets.start).saturating_sub(self.gaps().iter().map(skipped).sum())
    }

    /// The end of the gap that has this sequence, or else the sequence itself.
    pub(super) fn past_gap(&self, sequence: Sequence) -> Sequence {
        let gap = self.gaps().iter().find(|gap| (gap.sequence_start..gap.sequence_end).contains(&sequence));
        gap.map_or(sequence, |gap| gap.sequence_end)
    }

    /// The start of the first gap after a message, or else `Sequence::MAX`.
    pub(super) fn next_gap(&self, sequence: Sequence) -> Sequence {
        let mut starts = self.gaps().iter().map(|gap| gap.sequence_start);
        starts.find(|start| *start > sequence).unwrap_or(Sequence::MAX)
    }

    /// The start of the skipped offsets that end at this offset, or else the offset itself.
    pub(super) fn before_gap(&self, offset: Offset) -> Offset {
        let gap = self.gaps().iter().find(|gap| gap.offset_end == offset);
        let offset = gap.map_or(offset, |gap| gap.offset_start);
        if offset == self.log_row().gap_end { offset.saturating_sub(FIXED_OFFSET_COUNT) } else { offset }
    }

    fn gaps(&self) -> &[GapRow] {
        self.topic().map_or(&[], |topic| &topic.gaps.0)
    }
}
