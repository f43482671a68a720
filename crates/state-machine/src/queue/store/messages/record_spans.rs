//! Maps a topic's messages to Kafka-style offsets. One message can hold a batch of records, and its *span*
//! says which offsets those have.
//!
//! A span is stored in the page of its message, and does not depend on any other message. So offsets stay
//! correct whatever is removed around them. A message without a span is one record at the offset
//! `sequence - 1`, so topics that only get ordinary sends store none.

use super::Messages;
use crate::command::Marker;
use crate::digest;
use crate::ids::{Offset, Sequence, TimestampMs};
use crate::invariants::ensure;
use crate::queue::collections::columns::Row;
use crate::queue::collections::lazy::shared_default;
use crate::queue::collections::seq_map::{Pack, PackedMap, bit_of, chunk_of};
use crate::rows::RecordSpan;
use crate::wall_clock::WallClock;

/// In a packed span, the transaction marker takes this many low bits of the epoch's column.
const MARKER_BITS: u32 = 2;

#[derive(Debug, Default)]
pub(super) struct RecordSpans {
    by_sequence: PackedMap<RecordSpan, ChunkTimes>,
    pub(super) hash_sum: u64,
    /// The number of records in all these messages, minus one for each message.
    extra_sum: u64,
    marker_count: u64,
}

shared_default!(RecordSpans);

/// Lets a search by time skip a chunk. Removals do not lower the bound, so it is not part of the replicated
/// state.
#[derive(Clone, Copy, Debug, Default)]
struct ChunkTimes {
    /// A bit for each message that has a timestamp from its sender.
    timed: u64,
    /// An upper bound on those timestamps.
    highest_ms: TimestampMs,
}

impl RecordSpan {
    /// The offset of the first record. `sequence` is that of the span's message.
    pub(in crate::queue) fn offset(self, sequence: Sequence) -> Offset {
        sequence - 1 + self.extra_before
    }

    /// The offset after the last record.
    pub(in crate::queue) fn end_offset(self, sequence: Sequence) -> Offset {
        self.offset(sequence) + u64::from(self.extra) + 1
    }

    fn hash(self, sequence: Sequence) -> u64 {
        let [extra_before, extra, has_time, time_ms, of_level_10 @ ..] = self.to_row();
        let hash = digest::words(100, &[sequence, extra_before, extra, has_time, time_ms]);
        // Fields added at feature level 10 count only if they are used, so that older checkpoints keep their
        // digest.
        if of_level_10 == [0; 4] { hash } else { digest::words(hash, &of_level_10) }
    }
}

impl Pack for RecordSpan {
    fn to_row(&self) -> Row {
        [
            self.extra_before,
            self.extra.into(),
            self.time_ms.is_some().into(),
            self.time_ms.unwrap_or(0),
            self.extra_retention_ms,
            self.transaction,
            self.producer_id,
            u64::from(self.producer_epoch) << MARKER_BITS | self.marker() as u64,
        ]
    }

    fn from_row(row: Row) -> Self {
        let [extra_before, extra, has_time, time_ms, extra_retention_ms, transaction, producer_id, last] =
            row;
        Self {
            extra_before,
            extra: extra as u32,
            time_ms: (has_time != 0).then_some(time_ms),
            extra_retention_ms,
            transaction,
            producer_id,
            producer_epoch: (last >> MARKER_BITS) as u32,
            marker: (last % (1 << MARKER_BITS)) as i32,
        }
    }
}

impl RecordSpans {
    pub(super) fn is_empty(&self) -> bool {
        self.by_sequence.len() == 0
    }

    pub(super) fn get(&self, sequence: Sequence) -> Option<RecordSpan> {
        self.by_sequence.get(sequence)
    }

    pub(super) fn push(&mut self, sequence: Sequence, span: RecordSpan) {
        self.hash_sum = self.hash_sum.wrapping_add(span.hash(sequence));
        self.extra_sum += u64::from(span.extra);
        self.marker_count += u64::from(span.marker() != Marker::None);
        let times = self.by_sequence.push(sequence, span);
        if let Some(time_ms) = span.time_ms {
            times.timed |= bit_of(sequence);
            times.highest_ms = times.highest_ms.max(time_ms);
        }
    }

    pub(super) fn remove(&mut self, sequence: Sequence) {
        if let Some(removed) = self.by_sequence.remove(sequence, |_| ()) {
            self.hash_sum = self.hash_sum.wrapping_sub(removed.value.hash(sequence));
            self.extra_sum -= u64::from(removed.value.extra);
            self.marker_count -= u64::from(removed.value.marker() != Marker::None);
        }
    }

    /// Compresses the spans of one chunk of messages.
    pub(super) fn pack(&mut self, chunk: u64) {
        self.by_sequence.pack(chunk);
    }

    /// Frees a few spans during teardown. Returns `false` if none was left.
    pub(super) fn free_some(&mut self) -> bool {
        self.by_sequence.drop_first_chunk()
    }
}

impl Messages {
    /// The number of records in all live messages, not counting transaction markers.
    pub(in crate::queue) fn record_count(&self) -> u64 {
        (self.len() + self.spans.extra_sum).saturating_sub(self.spans.marker_count)
    }

    /// The span of a live message. The default is a single record.
    pub(in crate::queue) fn span_of(&self, sequence: Sequence) -> RecordSpan {
        self.spans.get(sequence).unwrap_or_default()
    }

    /// Sets the span of a message that this command appends, unless it already has one.
    pub(in crate::queue) fn ensure_span(&mut self, sequence: Sequence, span: RecordSpan) {
        if self.spans.get(sequence).is_none() {
            self.spans.push(sequence, span);
        }
    }

    /// Finds the message that holds the record at `offset`, or else the first later one, by binary search.
    /// Returns the next sequence if there is none.
    pub(in crate::queue) fn sequence_at(&self, offset: Offset) -> Sequence {
        let first_from = |from| self.iter_from(from).next().map(|(sequence, _)| sequence);
        // Each message has at least one record, so the offset of a message is at least `sequence - 1`.
        let mut low = 1;
        let mut high = offset.saturating_add(1).min(self.next_sequence);
        while low < high {
            let middle = low + (high - low) / 2;
            match first_from(middle) {
                Some(found) if self.span_of(found).end_offset(found) <= offset => low = found + 1,
                Some(_) | None => high = middle,
            }
        }
        first_from(low).unwrap_or(self.next_sequence)
    }

    /// For each chunk from that of `from`: an upper bound on the wall-clock times of its messages, and its
    /// number.
    pub(in crate::queue) fn chunk_times(
        &self,
        from: Sequence,
        wall: WallClock,
    ) -> impl Iterator<Item = (TimestampMs, u64)> {
        self.table.slots.chunks_from(chunk_of(from)).map(move |(number, chunk)| {
            let times = self.spans.by_sequence.chunk(number).map(|spans| spans.meta).unwrap_or_default();
            let last_untimed =
                (chunk.live() & !times.timed).checked_ilog2().and_then(|at| chunk.at(at.into()));
            let published_ms = last_untimed.map_or(0, |slot| wall.wall_ms(slot.enqueued_ms));
            (times.highest_ms.max(published_ms), number)
        })
    }

    /// Checks that offsets increase with the sequences, and end within `extra_records`. That is `None` unless
    /// the topic is used as a log of records.
    pub(in crate::queue) fn check_spans(&self, extra_records: Option<u64>) -> Result<(), String> {
        let Some(extra_records) = extra_records else {
            return ensure(self.spans.is_empty(), "records outside of a log");
        };
        self.spans.by_sequence.check()?;
        let mut extra = 0;
        let mut count = 0;
        let mut hash_sum = 0_u64;
        for (sequence, _) in self.iter() {
            let span = self.span_of(sequence);
            ensure(span.extra_before >= extra, "the records of two messages overlap")?;
            extra = span.extra_before.saturating_add(u64::from(span.extra));
            if self.spans.get(sequence).is_some() {
                count += 1;
                hash_sum = hash_sum.wrapping_add(span.hash(sequence));
            }
        }
        ensure(extra <= extra_records, "records behind the end of the log")?;
        ensure((count, hash_sum) == (self.spans.by_sequence.len(), self.spans.hash_sum), "spans are wrong")
    }
}
