//! A topic as a Kafka-style log of records: its offsets, and `TrimTopic`.
//!
//! The offset of a message is the number of records that were published before it. A topic gets a
//! [`RecordLog`] with the first append or trim that changes it. Until then, offset = sequence - 1.

use std::ops::Range;

use super::record_producers::RecordProducers;
use super::transactions::LogTransactions;
use crate::digest;
use crate::ids::{Offset, Sequence, TimestampMs};
use crate::invariants::ensure;
use crate::limits::{CONTINUATION_WAIT_MS, COUNTER_END, GATEWAY_PREFIX, PRODUCER_IDLE_MS};
use crate::machine::LoadError;
use crate::queue::Queue;
use crate::queue::persist::rows::RowWriter;
use crate::reply::{LogBounds, Rejection};
use crate::rows::{RecordLogRow, RecordProducerRow, RecordSpan};

/// What a topic knows about its records, in addition to the spans of its messages.
#[derive(Debug, Default)]
pub(in crate::queue) struct RecordLog {
    pub(super) row: RecordLogRow,
    pub(super) producers: RecordProducers,
    pub(super) transactions: LogTransactions,
}

impl RecordLog {
    /// The log of a topic whose next message has that sequence.
    pub(super) fn of_row(row: RecordLogRow, next_sequence: Sequence) -> Result<Self, LoadError> {
        ensure(row.extra_records < COUNTER_END, "an offset beyond all bounds")?;
        let is_inside = row.retain_from <= next_sequence
            && row.keys_from <= row.retain_from
            && row.tombstones_from <= next_sequence
            && row.withheld_from < next_sequence
            && row.transactional_end <= next_sequence
            && row.start_offset < next_sequence.saturating_add(row.extra_records);
        ensure(is_inside, "a log begins behind its end")?;
        Ok(Self { row, ..Self::default() })
    }

    pub(super) fn hash(&self) -> u64 {
        let RecordLogRow {
            extra_records,
            start_offset,
            retain_from,
            keys_from,
            tombstones_from,
            compacted_from,
            gap_end,
            withheld_from,
            transactional_end,
            continued_by,
            level,
            postponed_ms,
            postponed_end,
        } = self.row;
        digest::words(102, &[extra_records, start_offset, retain_from, self.producers.hash_sum])
            ^ digest::words_if_used(145, &[keys_from, tombstones_from])
            ^ digest::words_if_used(160, &[compacted_from])
            ^ digest::words_if_used(274, &[gap_end])
            ^ digest::words_if_used(
                281,
                &[withheld_from, transactional_end, self.transactions.hash_sum, level.into()],
            )
            ^ digest::words_if_used(283, &[postponed_ms, postponed_end])
            ^ continued_by.map_or(0, |id| digest::words(282, &[id]))
    }

    /// Writes the rows that changed.
    pub(super) fn take_rows(&mut self, rows: &mut RowWriter<'_>) {
        self.producers.take_rows(rows);
        self.transactions.take_rows(rows);
    }

    /// How many rows changed.
    pub(super) fn dirty_rows(&self) -> usize {
        self.producers.dirty_rows() + self.transactions.dirty_rows()
    }
}

pub(super) fn invalid<T>(text: impl Into<String>) -> Result<T, Rejection> {
    Err(Rejection::Invalid(text.into()))
}

impl Queue {
    pub(super) fn record_log(&self) -> Option<&RecordLog> {
        self.topic()?.log.as_deref()
    }

    /// The topic's record log, which is created on first use.
    pub(super) fn record_log_mut(&mut self) -> Option<&mut RecordLog> {
        Some(self.topic_mut()?.log.get_or_insert_default())
    }

    pub(super) fn log_row(&self) -> RecordLogRow {
        self.record_log().map(|log| log.row).unwrap_or_default()
    }

    /// Where the records of a topic begin and end.
    pub(crate) fn log_bounds(&self) -> LogBounds {
        let row = self.log_row();
        let end_offset = self.messages.next_sequence() - 1 + row.extra_records;
        if self.is_compact() {
            // A reader that is behind the first message has missed only what later messages replace.
            return LogBounds { first_offset: row.start_offset, end_offset };
        }
        let first = self.messages.iter_from(self.kept_from()).next();
        let kept = first.map_or(end_offset, |(first, _)| self.messages.span_of(first).offset(first));
        // A reader at a skipped offset has missed nothing.
        LogBounds { first_offset: self.before_gap(kept).max(row.start_offset), end_offset }
    }

    /// Gives offsets to published messages that came without `Append`: each is one record.
    pub(super) fn count_single_records(&mut self, sequences: Range<Sequence>) {
        let extra_before = self.log_row().extra_records;
        if extra_before != 0 {
            let span = RecordSpan { extra_before, ..RecordSpan::default() };
            sequences.for_each(|sequence| self.messages.ensure_span(sequence, span));
        }
    }

    /// Lets the log of a topic begin at an offset. Later entries remove the messages, if they are many.
    pub(crate) fn trim_log(&mut self, before: Offset, now_ms: TimestampMs) -> Result<LogBounds, Rejection> {
        if self.is_compact() && !self.has_expiring_keys() {
            return invalid("a compacted topic cannot be trimmed: delete keys with empty messages");
        }
        let LogBounds { first_offset, end_offset } = self.log_bounds();
        if before > end_offset {
            return invalid(format!("offset {before} is behind the end of the log, which is {end_offset}"));
        }
        if before > first_offset {
            let retain_from = self.messages.sequence_at(before);
            if let Some(log) = self.record_log_mut() {
                log.row.start_offset = before;
                log.row.retain_from = retain_from;
            }
            self.retain(now_ms, 0);
            self.trim(0);
        }
        Ok(self.log_bounds())
    }

    /// When a producer of records may be forgotten.
    pub(in crate::queue) fn record_producers_due_ms(&self) -> Option<TimestampMs> {
        self.record_log()?.producers.due_ms()
    }

    /// Forgets idle producers of records, at most `budget`, and decrements it for each.
    pub(in crate::queue) fn forget_record_producers(&mut self, now_ms: TimestampMs, budget: &mut usize) {
        if let Some(log) = self.topic_mut().and_then(|topic| topic.log.as_mut()) {
            log.producers.forget(now_ms, PRODUCER_IDLE_MS, budget, |_| false);
        }
    }

    pub(in crate::queue) fn record_producer_bytes(&self) -> u64 {
        self.record_log().map_or(0, |log| log.producers.usage().bytes)
    }

    /// When the longest idle producer of records last sent; `None` if none can be forgotten early. Kafka's
    /// coordinator numbers its writes to detect a restore, and would take a forgotten producer for one.
    pub(in crate::queue) fn record_producers_idle_since_ms(&self) -> Option<TimestampMs> {
        let since_ms = self.record_log()?.producers.usage().idle_since_ms?;
        (!self.full_name().1.starts_with(GATEWAY_PREFIX)).then_some(since_ms)
    }

    /// Like [`Self::forget_record_producers`], for a shorter idle time. A transaction may be open for longer
    /// than that, and its producer must still be fenced, and have its retries recognised.
    pub(in crate::queue) fn forget_record_producers_early(
        &mut self,
        now_ms: TimestampMs,
        idle_ms: u64,
        budget: &mut usize,
    ) {
        if self.record_producers_idle_since_ms().is_none() {
            return;
        }
        let awaited = self.awaited_producer(now_ms);
        let Some(RecordLog { row, producers, transactions }) = self.record_log_mut() else { return };
        // The wait for the next part of a batch counts from its producer's activity. It must be neither cut
        // short nor begun again.
        row.continued_by = awaited;
        let idle_ms = if awaited.is_some() { idle_ms.max(CONTINUATION_WAIT_MS) } else { idle_ms };
        producers.forget(now_ms, idle_ms, budget, |id| transactions.open_of(id).is_some());
    }

    /// Loads a producer from the checkpoint.
    pub(in crate::queue) fn load_record_producer(
        &mut self,
        id: u64,
        row: RecordProducerRow,
    ) -> Result<(), LoadError> {
        let log = self.topic_mut().and_then(|topic| topic.log.as_mut());
        log.ok_or("a producer of records outside of a log")?.producers.load_row(id, row)
    }

    /// Checks offsets and producers, after a load and for [`crate::invariants::check`].
    pub(in crate::queue) fn check_record_log(&self) -> Result<(), String> {
        self.messages.check_spans(self.record_log().map(|log| log.row.extra_records))?;
        let Some(log) = self.record_log() else { return Ok(()) };
        self.check_transactions(&log.transactions)?;
        log.producers.check_indexes()
    }
}
