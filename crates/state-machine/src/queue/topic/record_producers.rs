//! Kafka-style idempotent producers, which number their records and have epochs.
//!
//! Only the record after the last one is accepted, and a rejection changes nothing. The last batches are
//! remembered, so a retry gets its original result. An evicted producer gets an error, unless it starts with
//! record 0 or asks to be resumed. No producer is evicted to make room while it may still retry its first
//! batch.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message as _;

use crate::command::ProducerSequence;
use crate::digest;
use crate::ids::TimestampMs;
use crate::invariants::ensure;
use crate::limits::{
    BATCH_RECORDS_END, COUNTER_END, PRODUCER_BATCHES_MAX, PRODUCER_BYTES, PRODUCER_IDLE_MS,
    PRODUCER_RESULT_BYTES, PRODUCERS_PER_QUEUE_MAX, RECORD_NUMBERS,
};
use crate::machine::LoadError;
use crate::queue::persist::rows::RowWriter;
use crate::queue::producers::ProducerUsage;
use crate::reply::{Appended, Rejection};
use crate::rows::{AppendedBatchRow, RecordProducerRow, Table};
use crate::wall_clock::ApplyTime;

#[derive(Debug, Default)]
pub(super) struct RecordProducers {
    by_id: BTreeMap<u64, RecordProducerRow>,
    /// The producers, by the time of their last batch.
    idle: BTreeSet<(TimestampMs, u64)>,
    /// The memory that all producers count.
    bytes: u64,
    pub(super) hash_sum: u64,
    /// Those that changed or were forgotten since the last checkpoint.
    dirty: BTreeSet<u64>,
}

fn hash(id: u64, producer: &RecordProducerRow) -> u64 {
    digest::words(101, &[id, digest::bytes(&producer.encode_to_vec())])
}

impl RecordProducerRow {
    fn bytes(&self) -> u64 {
        PRODUCER_BYTES + PRODUCER_RESULT_BYTES * self.batches.len() as u64
    }

    /// The number that its next record must have.
    pub(super) fn next_number(&self) -> u32 {
        ((u64::from(self.first_number) + self.record_count) % RECORD_NUMBERS) as u32
    }

    /// Whether only markers have told of this epoch, so that the topic does not know its numbers.
    pub(super) fn has_no_records(&self) -> bool {
        self.record_count == 0
    }

    /// Like [`RecordProducers::check`], for a batch of this epoch.
    fn check(&self, first: u64, record_count: u32) -> Result<Option<Appended>, Rejection> {
        let expected = u64::from(self.next_number());
        let behind = (expected + RECORD_NUMBERS - first) % RECORD_NUMBERS;
        if behind == 0 {
            return Ok(None);
        }
        let mut remembered = 0;
        for batch in self.batches.iter().rev() {
            remembered += u64::from(batch.record_count);
            if (remembered, batch.record_count) == (behind, record_count) {
                let AppendedBatchRow { first_offset, first_sequence, .. } = *batch;
                return Ok(Some(Appended { first_offset, first_sequence, new_messages: 0 }));
            }
        }
        // Numbers wrap, so one that is more than half of them behind counts as ahead.
        let was_appended = behind <= self.record_count.min(RECORD_NUMBERS / 2);
        if was_appended && behind >= remembered + u64::from(record_count) {
            return Err(Rejection::Duplicate);
        }
        Err(Rejection::SequenceGap { expected })
    }
}

impl RecordProducers {
    pub(super) fn get(&self, id: u64) -> Option<&RecordProducerRow> {
        self.by_id.get(&id)
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = u64> {
        self.by_id.keys().copied()
    }

    pub(super) fn usage(&self) -> ProducerUsage {
        let idle_since_ms = self.idle.first().map(|(active_ms, _)| *active_ms);
        ProducerUsage { count: self.by_id.len(), bytes: self.bytes, idle_since_ms }
    }

    /// Checks a batch against its producer. Returns `None` if it is the next one, and the original result if
    /// it is a retry.
    ///
    /// # Errors
    /// If the batch is neither.
    pub(super) fn check(
        &self,
        batch: ProducerSequence,
        record_count: u32,
        resumes: bool,
        now: ApplyTime,
    ) -> Result<Option<Appended>, Rejection> {
        let first = u64::from(batch.first);
        if first >= RECORD_NUMBERS {
            return Err(Rejection::Invalid(format!("numbers of records are below {RECORD_NUMBERS}")));
        }
        match self.by_id.get(&batch.id).filter(|known| is_remembered(known, now.ms)) {
            Some(known) if batch.epoch < known.epoch => Err(Rejection::ProducerFenced { epoch: known.epoch }),
            Some(known) if batch.epoch == known.epoch && known.has_no_records() => {
                if first == 0 || resumes {
                    Ok(None)
                } else {
                    Err(Rejection::ProducerForgotten)
                }
            }
            Some(known) if batch.epoch == known.epoch => known.check(first, record_count),
            Some(_) if first == 0 => Ok(None),
            Some(_) => Err(Rejection::SequenceGap { expected: 0 }),
            None if first != 0 && !resumes => Err(Rejection::ProducerForgotten),
            None => self.usage().check_room(now).map(|()| None).map_err(Rejection::TooManyProducers),
        }
    }

    /// Remembers a batch that [`Self::check`] let pass, and that was appended.
    pub(super) fn record(
        &mut self,
        batch: ProducerSequence,
        appended: AppendedBatchRow,
        now_ms: TimestampMs,
    ) {
        let mut producer = self.take_for_change(batch.id, batch.epoch, now_ms);
        if producer.has_no_records() {
            producer.first_number = batch.first;
        }
        producer.record_count += u64::from(appended.record_count);
        if producer.batches.len() >= PRODUCER_BATCHES_MAX {
            producer.batches.remove(0);
        }
        producer.batches.push(appended);
        self.insert(batch.id, producer);
        self.dirty.insert(batch.id);
    }

    /// Remembers that a transaction has ended, so that its late batches are rejected. Its batches are
    /// forgotten: librdkafka gives the numbers of aborted records to new ones, which must not count as
    /// retries.
    pub(super) fn record_marker(&mut self, marker: ProducerSequence, transaction: u64, now_ms: TimestampMs) {
        if !self.by_id.contains_key(&marker.id) && self.usage().is_at_limit(now_ms) {
            return;
        }
        let epoch = self.get(marker.id).map_or(0, |known| known.epoch).max(marker.epoch);
        let mut producer = self.take_for_change(marker.id, epoch, now_ms);
        producer.batches.clear();
        producer.ended_transaction = transaction;
        self.insert(marker.id, producer);
        self.dirty.insert(marker.id);
    }

    /// Takes out the row of a producer that is active in this epoch, and leaves room to put it back.
    fn take_for_change(&mut self, id: u64, epoch: u32, now_ms: TimestampMs) -> RecordProducerRow {
        let known = self.remove(id);
        if self.by_id.len() >= PRODUCERS_PER_QUEUE_MAX
            && let Some((_, oldest)) = self.idle.first().copied()
        {
            self.remove(oldest);
        }
        let ended_transaction = known.as_ref().map_or(0, |known| known.ended_transaction);
        let continued = known.filter(|known| known.epoch == epoch && is_remembered(known, now_ms));
        RecordProducerRow { epoch, active_ms: now_ms, ended_transaction, ..continued.unwrap_or_default() }
    }

    fn insert(&mut self, id: u64, producer: RecordProducerRow) {
        self.hash_sum = self.hash_sum.wrapping_add(hash(id, &producer));
        self.bytes += producer.bytes();
        self.idle.insert((producer.active_ms, id));
        self.by_id.insert(id, producer);
    }

    fn remove(&mut self, id: u64) -> Option<RecordProducerRow> {
        let producer = self.by_id.remove(&id)?;
        self.hash_sum = self.hash_sum.wrapping_sub(hash(id, &producer));
        self.bytes -= producer.bytes();
        self.idle.remove(&(producer.active_ms, id));
        self.dirty.insert(id);
        Some(producer)
    }

    /// When the first producer may be forgotten.
    pub(super) fn due_ms(&self) -> Option<TimestampMs> {
        self.idle.first().map(|(active_ms, _)| active_ms.saturating_add(PRODUCER_IDLE_MS))
    }

    /// Forgets producers that have been idle for `idle_ms`, at most `budget`, and decrements it for each. One
    /// that `is_busy` counts as active instead.
    pub(super) fn forget(
        &mut self,
        now_ms: TimestampMs,
        idle_ms: u64,
        budget: &mut usize,
        mut is_busy: impl FnMut(u64) -> bool,
    ) {
        while *budget > 0
            && let Some((active_ms, id)) = self.idle.first().copied()
            && active_ms.saturating_add(idle_ms) <= now_ms
        {
            *budget -= 1;
            if let Some(producer) = self.remove(id).filter(|_| is_busy(id)) {
                self.insert(id, RecordProducerRow { active_ms: now_ms, ..producer });
            }
        }
    }

    /// How many rows changed.
    pub(super) fn dirty_rows(&self) -> usize {
        self.dirty.len()
    }

    /// Writes the rows that changed.
    pub(super) fn take_rows(&mut self, rows: &mut RowWriter<'_>) {
        for id in std::mem::take(&mut self.dirty) {
            match self.by_id.get(&id) {
                Some(producer) => rows.put_numbered(Table::RecordProducers, id, producer),
                None => rows.delete_numbered(Table::RecordProducers, id),
            }
        }
    }

    /// Loads a producer from the checkpoint.
    pub(super) fn load_row(&mut self, id: u64, row: RecordProducerRow) -> Result<(), LoadError> {
        let is_batch = |batch: &AppendedBatchRow| (1..BATCH_RECORDS_END).contains(&batch.record_count.into());
        let is_bounded = row.batches.len() <= PRODUCER_BATCHES_MAX
            && (!row.batches.is_empty() || row.ended_transaction != 0)
            && row.batches.iter().all(is_batch)
            && row.record_count < COUNTER_END;
        ensure(is_bounded, "a producer beyond all bounds")?;
        ensure(self.by_id.len() < PRODUCERS_PER_QUEUE_MAX, "too many producers")?;
        ensure(!self.by_id.contains_key(&id), "a producer with two rows")?;
        self.insert(id, row);
        Ok(())
    }

    /// Checks the invariants of this part: see [`crate::invariants::check`].
    pub(super) fn check_indexes(&self) -> Result<(), String> {
        let mut expected = Self::default();
        self.by_id.iter().for_each(|(id, producer)| expected.insert(*id, producer.clone()));
        ensure(
            (&expected.idle, expected.bytes, expected.hash_sum) == (&self.idle, self.bytes, self.hash_sum),
            "record producers are wrong",
        )
    }
}

fn is_remembered(producer: &RecordProducerRow, now_ms: TimestampMs) -> bool {
    now_ms.saturating_sub(producer.active_ms) < PRODUCER_IDLE_MS
}
