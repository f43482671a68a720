//! `Append`: publishes a batch of records, or the marker of a transaction.

use phalanx_levels::Feature;

use super::record_log::{RecordLog, invalid};
use crate::command::{AppendBatch, IfLatest, Marker, MessageRecords};
use crate::ids::{Sequence, TimestampMs};
use crate::limits::{
    BATCH_RECORDS_END, BODY_BYTES_MAX, CONTINUATION_WAIT_MS, COUNTER_END, MESSAGE_RECORDS_MAX,
};
use crate::queue::{ApplyContext, Queue, Routes};
use crate::reply::{Appended, Rejection};
use crate::rows::{AppendedBatchRow, RecordSpan};
use crate::wall_clock::ApplyTime;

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
    if (batch.transaction != 0 || batch.is_continued) && batch.producer.is_none() {
        return invalid("a transaction, or a batch that is continued, needs a producer");
    }
    let is_bare = count == 1 && send.messages[0].group.is_empty() && send.messages[0].options.is_none();
    if batch.marker != 0 && (batch.marker() == Marker::None || batch.transaction == 0 || !is_bare) {
        return invalid("a marker names a transaction, and is one record without a key or options");
    }
    Ok(count as u32)
}

impl Queue {
    /// Appends a batch to a topic. A rejection changes nothing, except that expired ids may be forgotten.
    pub(crate) fn append_batch(
        &mut self,
        context: &mut ApplyContext<'_>,
        batch: &AppendBatch,
    ) -> Result<Appended, Rejection> {
        let record_count = count_records(batch)?;
        if let Some(repeated) = self.earlier_append(batch, record_count, context.now())? {
            return Ok(repeated);
        }
        let is_marker = batch.marker() != Marker::None;
        let mut plan = if is_marker || batch.ignores_limits {
            self.check_append(batch, record_count, BODY_BYTES_MAX)?;
            self.plan_ignoring_limits(&batch.send, context.now())?
        } else {
            self.check_append(batch, record_count, self.settings().body_bytes_max)?;
            self.plan(&batch.send, context.now())?
        };
        // What entered later would be outside the batch's offsets and transaction, so copies wait in place.
        if std::mem::take(&mut plan.routes.scheduled).iter().any(|at| plan.routes.sequences.contains(at)) {
            return invalid("a record gets its offset now, so it cannot be enqueued when it is due");
        }
        if is_marker {
            plan.routes = Routes { sequences: plan.routes.sequences, ..Routes::default() };
        }
        if Feature::KeyRetention.is_in(context.level) && self.is_compact() {
            plan.routes.tombstones = self.tombstones_of(batch, &plan.routes.tombstones);
        }
        let first_offset = self.log_bounds().end_offset;
        let first_sequence = self.messages.next_sequence();
        let appended = AppendedBatchRow { record_count, first_offset, first_sequence };
        self.record_batch(batch, appended, plan.routes.copies.messages.len(), context.now_ms);
        let sent = self.send_prepared(context, &batch.send, plan);
        // The send has counted messages, but the books count records.
        self.count_accepted(i64::from(record_count) - i64::from(is_marker) - i64::from(sent.count));
        if let Some(request) = batch.send.request {
            self.idempotency.remember_appended(request, &sent, first_offset, context.now_ms);
        }
        Ok(Appended { first_offset, first_sequence, new_messages: sent.count })
    }

    /// The producer that has announced the next part of a batch, and still has time for it.
    pub(crate) fn awaited_producer(&self, now_ms: TimestampMs) -> Option<u64> {
        let log = self.record_log()?;
        let id = log.row.continued_by?;
        (now_ms.saturating_sub(log.producers.get(id)?.active_ms) < CONTINUATION_WAIT_MS).then_some(id)
    }

    /// The messages of a batch that delete their key. `empty` are those with a key and without a body.
    fn tombstones_of(&self, batch: &AppendBatch, empty: &[Sequence]) -> Vec<Sequence> {
        // A batch has no duplicates, so each of its messages takes the next sequence.
        let all = (self.messages.next_sequence()..).zip(batch.contents.iter().zip(&batch.send.messages));
        let deleting = all.filter(|(sequence, (records, message))| {
            (records.deletes_key && !message.group.is_empty())
                || (!records.keeps_key && empty.binary_search(sequence).is_ok())
        });
        deleting.map(|(sequence, _)| sequence).collect()
    }

    /// Notes the producer, the transaction and the spans of a batch that is about to be published.
    fn record_batch(
        &mut self,
        batch: &AppendBatch,
        appended: AppendedBatchRow,
        copy_count: usize,
        now_ms: TimestampMs,
    ) {
        let AppendedBatchRow { record_count, first_offset, first_sequence } = appended;
        let withheld_from = self.released_end();
        let Some(log) = self.record_log_mut() else { return };
        let mut span = RecordSpan::default();
        let mut span_count = batch.contents.len();
        if batch.transaction != 0 {
            // The copies that subscriptions make share the outcome of their originals.
            span_count += copy_count;
            span = log.transactions.record(batch, (first_sequence, first_offset), span_count as u64);
            log.row.transactional_end = first_sequence + span_count as u64;
            log.row.withheld_from = withheld_from;
        }
        match (batch.producer, batch.marker()) {
            (Some(producer), Marker::None) => log.producers.record(producer, appended, now_ms),
            (Some(producer), _) => log.producers.record_marker(producer, batch.transaction, now_ms),
            (None, _) => {}
        }
        if batch.needs_transactions_level() {
            log.row.level = Feature::LogTransactions.level();
        }
        log.row.continued_by = batch.producer.filter(|_| batch.is_continued).map(|producer| producer.id);
        span.extra_before = log.row.extra_records;
        log.row.extra_records += u64::from(record_count) - batch.contents.len() as u64;
        let copies = std::iter::repeat(MessageRecords { count: 1, ..MessageRecords::default() });
        let contents = batch.contents.iter().copied().chain(copies).take(span_count);
        for (sequence, records) in (first_sequence..).zip(contents) {
            span.extra = records.count - 1;
            span.time_ms = records.time_ms;
            span.extra_retention_ms = records.extra_retention_ms;
            self.messages.ensure_span(sequence, span);
            span.extra_before += u64::from(span.extra);
        }
    }

    /// The result of the first attempt, if the batch is a retry. The result of a marker is not remembered,
    /// and has no position.
    fn earlier_append(
        &self,
        batch: &AppendBatch,
        record_count: u32,
        now: ApplyTime,
    ) -> Result<Option<Appended>, Rejection> {
        let Some(producer) = batch.producer else {
            return batch.send.request.map_or(Ok(None), |id| self.idempotency.earlier_append(id, now.ms));
        };
        let empty = RecordLog::default();
        let log = self.record_log().unwrap_or(&empty);
        if batch.transaction != 0 {
            let ended =
                log.producers.get(producer.id).filter(|known| known.ended_transaction >= batch.transaction);
            match (ended, batch.marker()) {
                (Some(known), Marker::None) => return Err(Rejection::ProducerFenced { epoch: known.epoch }),
                (Some(_), _) => {
                    return Ok(Some(Appended { first_offset: 0, first_sequence: 0, new_messages: 0 }));
                }
                (None, Marker::None) => log.transactions.check(producer.id, batch)?,
                (None, _) => return log.transactions.check(producer.id, batch).map(|()| None),
            }
        }
        log.producers.check(producer, record_count, batch.resumes_producer, now)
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
            if self.may_be_withheld(key) {
                return Err(Rejection::QueueFull("a key has a message behind an open transaction".into()));
            }
            let actual = self.latest_with_key(key).map(|latest| self.messages.span_of(latest).offset(latest));
            if actual != *offset {
                return Err(Rejection::NotLatest { position, actual });
            }
        }
        Ok(())
    }
}
