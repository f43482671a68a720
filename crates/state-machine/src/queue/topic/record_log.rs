//! A topic as a log of records: `Append` and `TrimTopic`.
//!
//! The offset of a message is the number of records that were published before it. A topic gets a
//! [`RecordLog`] with the first of these commands that changes it; until then, offset = sequence - 1.

use std::ops::Range;

use super::record_producers::RecordProducers;
use crate::command::{AppendBatch, IfLatest};
use crate::digest;
use crate::feature_level::{IGNORED_LIMITS_LEVEL, KEY_RETENTION_LEVEL};
use crate::ids::{Offset, Sequence, TimestampMs};
use crate::invariants::ensure;
use crate::limits::{BATCH_RECORDS_END, BODY_BYTES_MAX, COUNTER_END, MESSAGE_RECORDS_MAX};
use crate::machine::LoadError;
use crate::promotion::OFFSETS_SKIPPED;
use crate::queue::persist::rows::RowWriter;
use crate::queue::{ApplyContext, Queue};
use crate::reply::{Appended, LogBounds, Rejection};
use crate::rows::{AppendedBatchRow, RecordLogRow, RecordProducerRow, RecordSpan};

/// What a topic knows about its records, beside the spans of its messages.
#[derive(Debug, Default)]
pub(in crate::queue) struct RecordLog {
    pub(super) row: RecordLogRow,
    producers: RecordProducers,
}

impl RecordLog {
    /// The log of a topic whose next message has that sequence.
    pub(super) fn of_row(row: RecordLogRow, next_sequence: Sequence) -> Result<Self, LoadError> {
        ensure(row.extra_records < COUNTER_END, "an offset beyond all bounds")?;
        let is_inside = row.retain_from <= next_sequence
            && row.keys_from <= row.retain_from
            && row.tombstones_from <= next_sequence
            && row.start_offset < next_sequence.saturating_add(row.extra_records);
        ensure(is_inside, "a log begins behind its end")?;
        Ok(Self { row, producers: RecordProducers::default() })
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
        } = self.row;
        digest::words(102, &[extra_records, start_offset, retain_from, self.producers.hash_sum])
            ^ digest::words_if_used(145, &[keys_from, tombstones_from])
            ^ digest::words_if_used(160, &[compacted_from])
            ^ digest::words_if_used(274, &[gap_end])
    }

    /// Writes the rows that changed.
    pub(super) fn take_rows(&mut self, rows: &mut RowWriter<'_>) {
        self.producers.take_rows(rows);
    }

    /// How many rows changed.
    pub(super) fn dirty_rows(&self) -> usize {
        self.producers.dirty_rows()
    }
}

fn invalid<T>(text: impl Into<String>) -> Result<T, Rejection> {
    Err(Rejection::Invalid(text.into()))
}

/// The number of records in a batch that is well-formed.
fn count_records(batch: &AppendBatch) -> Result<u32, Rejection> {
    let send = &batch.send;
    if send.producer.is_some() || (send.request.is_some() && batch.producer.is_some()) {
        return invalid("a batch has a producer that numbers records, or a request id");
    }
    if send.messages.is_empty() || send.messages.len() != batch.contents.len() {
        return invalid("a batch needs at least one message, and the records of each");
    }
    if send.messages.iter().any(|message| message.dedup_hash.is_some()) {
        return invalid(
            "a deduplication id would leave a gap in the offsets: use a producer or a request id",
        );
    }
    if batch.contents.iter().any(|records| !(1..=MESSAGE_RECORDS_MAX).contains(&records.count)) {
        return invalid(format!("a message has 1 to {MESSAGE_RECORDS_MAX} records"));
    }
    let count: u64 = batch.contents.iter().map(|records| u64::from(records.count)).sum();
    if count >= BATCH_RECORDS_END {
        return invalid(format!("a batch of {count} records, fewer than {BATCH_RECORDS_END} are allowed"));
    }
    Ok(count as u32)
}

impl Queue {
    fn record_log(&self) -> Option<&RecordLog> {
        self.topic()?.log.as_deref()
    }

    /// Creates the log if need be.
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
        // A reader within the gap of a promotion has missed nothing.
        let kept = if kept == row.gap_end { kept.saturating_sub(OFFSETS_SKIPPED) } else { kept };
        LogBounds { first_offset: kept.max(row.start_offset), end_offset }
    }

    /// Leaves out the offsets that the first region may have given unseen. A reader that has got that far
    /// would skip new records.
    pub(crate) fn skip_offsets(&mut self) {
        let settings = self.settings();
        let is_retained = settings.retain_ms != 0 || settings.retain_bytes != 0 || self.is_compact();
        // Gateways count on the offsets of their own topics.
        let is_internal = self.full_name().1.starts_with(crate::limits::GATEWAY_PREFIX);
        if is_internal || !(is_retained || self.record_log().is_some()) {
            return;
        }
        let gap_end = self.log_bounds().end_offset + OFFSETS_SKIPPED;
        if let Some(log) = self.record_log_mut() {
            log.row.extra_records += OFFSETS_SKIPPED;
            log.row.gap_end = gap_end;
        }
    }

    /// Appends a batch to a topic. A refusal changes nothing, except that expired ids may be forgotten.
    pub(crate) fn append_batch(
        &mut self,
        context: &mut ApplyContext<'_>,
        batch: &AppendBatch,
    ) -> Result<Appended, Rejection> {
        let record_count = count_records(batch)?;
        if let Some(repeated) = self.earlier_append(batch, record_count, context.now_ms)? {
            return Ok(repeated);
        }
        let mut plan = if batch.ignores_limits && context.level >= IGNORED_LIMITS_LEVEL {
            self.check_append(batch, record_count, BODY_BYTES_MAX)?;
            self.plan_beyond_limits(&batch.send, context.now())?
        } else {
            self.check_append(batch, record_count, self.settings().body_bytes_max)?;
            self.plan(&batch.send, context.now())?
        };
        let (first_offset, first_sequence) = (self.log_bounds().end_offset, self.messages.next_sequence());
        if context.level >= KEY_RETENTION_LEVEL {
            // A batch has no duplicates, so each of its messages takes the next sequence.
            let contents_of = |sequence: Sequence| batch.contents.get((sequence - first_sequence) as usize);
            plan.routes.tombstones.retain(|sequence| contents_of(*sequence).is_none_or(|one| !one.keeps_key));
        }
        let mut extra_before = self.log_row().extra_records;
        for (sequence, records) in (first_sequence..).zip(&batch.contents) {
            let span = RecordSpan { extra_before, extra: records.count - 1, time_ms: records.time_ms };
            self.messages.ensure_span(sequence, span);
            extra_before += u64::from(span.extra);
        }
        if let Some(log) = self.record_log_mut() {
            log.row.extra_records = extra_before;
            if let Some(producer) = batch.producer {
                let appended = AppendedBatchRow { record_count, first_offset, first_sequence };
                log.producers.record(producer, appended, context.now_ms);
            }
        }
        let sent = self.send_prepared(context, &batch.send, plan);
        if let Some(request) = batch.send.request {
            self.idempotency.remember_appended(request, &sent, first_offset, context.now_ms);
        }
        Ok(Appended { first_offset, first_sequence, new_messages: sent.count })
    }

    /// The first answer, if the batch is a repetition.
    fn earlier_append(
        &self,
        batch: &AppendBatch,
        record_count: u32,
        now_ms: TimestampMs,
    ) -> Result<Option<Appended>, Rejection> {
        match (batch.producer, batch.send.request) {
            (Some(producer), _) => {
                let none = RecordProducers::default();
                let producers = self.record_log().map_or(&none, |log| &log.producers);
                producers.check(producer, record_count, batch.resumes_producer, now_ms)
            }
            (None, Some(request)) => self.idempotency.earlier_append(request, now_ms),
            (None, None) => Ok(None),
        }
    }

    /// Checks what depends on the topic's state, and what a send does not have.
    fn check_append(&self, batch: &AppendBatch, record_count: u32, bytes_max: u64) -> Result<(), Rejection> {
        let bytes = batch.largest_body_bytes;
        if bytes > bytes_max {
            return invalid(format!("a body of {bytes} bytes, at most {bytes_max}"));
        }
        if self.log_bounds().end_offset + u64::from(record_count) >= COUNTER_END {
            return invalid("the topic has used up its offsets");
        }
        let has_subscriptions = self.topic().is_some_and(|topic| !topic.subscriptions.is_empty());
        // Compaction cannot read such a body either, and its sender may not know yet that it has begun.
        if batch.if_no_subscriptions && (has_subscriptions || self.is_compacted_late()) {
            return Err(Rejection::HasSubscriptions);
        }
        if !batch.if_latest.is_empty() && !self.is_compact() {
            return invalid("only a compacted topic knows the newest message of a key");
        }
        for (position, IfLatest { key, offset }) in (0_u32..).zip(&batch.if_latest) {
            if self.may_be_in_head(key) {
                return invalid("a key may have its newest message from before the topic was compacted");
            }
            let actual = self.latest_with_key(key).map(|latest| self.messages.span_of(latest).offset(latest));
            if actual != *offset {
                return Err(Rejection::NotLatest { position, actual });
            }
        }
        Ok(())
    }

    /// Gives offsets to published messages that came without `Append`: each is one record.
    pub(super) fn count_single_records(&mut self, sequences: Range<Sequence>) {
        let extra_before = self.log_row().extra_records;
        if extra_before != 0 {
            let span = RecordSpan { extra_before, extra: 0, time_ms: None };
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
                (log.row.start_offset, log.row.retain_from) = (before, retain_from);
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

    /// Forgets idle producers of records, at most `budget`, which is lowered.
    pub(in crate::queue) fn forget_record_producers(&mut self, now_ms: TimestampMs, budget: &mut usize) {
        if let Some(log) = self.topic_mut().and_then(|topic| topic.log.as_mut()) {
            log.producers.forget(now_ms, budget);
        }
    }

    /// Takes a producer of the checkpoint.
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
        self.record_log().map_or(Ok(()), |log| log.producers.check_indexes())
    }
}
