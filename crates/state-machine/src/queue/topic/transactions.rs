//! Kafka-style transactions in a topic's log (ADR 0075).
//!
//! A transaction's messages are appended like any others, and their spans identify it by its first message. A
//! commit or abort *marker* ends it. The log is *stable* before the first open transaction.
//!
//! Invariant: a live message whose transaction has no row is committed.

use std::collections::{BTreeMap, BTreeSet};

use crate::command::{AppendBatch, Marker};
use crate::digest;
use crate::ids::{Offset, Sequence};
use crate::invariants::ensure;
use crate::limits::{COUNTER_END, OPEN_TRANSACTIONS_MAX};
use crate::machine::LoadError;
use crate::queue::Queue;
use crate::queue::persist::rows::RowWriter;
use crate::reply::Rejection;
use crate::rows::{LogTransactionRow, RecordSpan, Table};

/// The open and the aborted transactions of a topic, each known by the sequence of its first message.
#[derive(Debug, Default)]
pub(super) struct LogTransactions {
    rows: BTreeMap<Sequence, LogTransactionRow>,
    open: BTreeSet<Sequence>,
    open_by_producer: BTreeMap<u64, Sequence>,
    pub(super) hash_sum: u64,
    /// The rows that changed since the last checkpoint, and whether that checkpoint has them.
    dirty: BTreeMap<Sequence, bool>,
}

fn hash(first: Sequence, row: LogTransactionRow) -> u64 {
    let LogTransactionRow { producer_id, number, first_offset, message_count, is_aborted } = row;
    digest::words(280, &[first, producer_id, number, first_offset, message_count, is_aborted.into()])
}

impl LogTransactions {
    pub(super) fn get(&self, first: Sequence) -> Option<LogTransactionRow> {
        self.rows.get(&first).copied()
    }

    pub(super) fn open_of(&self, producer_id: u64) -> Option<(Sequence, LogTransactionRow)> {
        let first = *self.open_by_producer.get(&producer_id)?;
        Some((first, self.get(first)?))
    }

    /// The open transactions, oldest first.
    pub(super) fn open(&self) -> impl Iterator<Item = (Sequence, LogTransactionRow)> {
        self.open.iter().filter_map(|first| Some((*first, self.get(*first)?)))
    }

    /// Checks that a producer can append to the transaction with this number, or end it.
    pub(super) fn check(&self, producer_id: u64, batch: &AppendBatch) -> Result<(), Rejection> {
        let is_marker = batch.marker() != Marker::None;
        match self.open_of(producer_id) {
            Some((_, open)) if open.number > batch.transaction => {
                Err(Rejection::Invalid("the producer has begun a later transaction".into()))
            }
            Some((_, open)) if open.number < batch.transaction && !is_marker => {
                Err(Rejection::QueueFull("an earlier transaction of the producer is still open".into()))
            }
            None if self.open.len() >= OPEN_TRANSACTIONS_MAX && !is_marker => {
                Err(Rejection::QueueFull(format!("{OPEN_TRANSACTIONS_MAX} transactions are open")))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Adds `message_count` messages from `(sequence, offset)` on to the transaction of a batch. Returns what
    /// their spans say of it.
    pub(super) fn record(
        &mut self,
        batch: &AppendBatch,
        (sequence, offset): (Sequence, Offset),
        message_count: u64,
    ) -> RecordSpan {
        let producer = batch.producer.unwrap_or_default();
        let begun = LogTransactionRow {
            producer_id: producer.id,
            number: batch.transaction,
            first_offset: offset,
            ..LogTransactionRow::default()
        };
        let (first, mut row) = self.open_of(producer.id).unwrap_or((sequence, begun));
        // A recovery has lost the marker of an earlier transaction, and this commit does not speak for it.
        let marker = if row.number < batch.transaction { Marker::Abort } else { batch.marker() };
        row.message_count += message_count;
        row.is_aborted = marker == Marker::Abort;
        self.set(first, (marker != Marker::Commit).then_some(row));
        RecordSpan {
            transaction: first,
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            marker: marker.into(),
            ..RecordSpan::default()
        }
    }

    /// Aborts the oldest open transactions without a marker.
    pub(super) fn abort_open(&mut self, count_max: usize) {
        for (first, row) in self.open().take(count_max).collect::<Vec<_>>() {
            self.set(first, Some(LogTransactionRow { is_aborted: true, ..row }));
        }
    }

    /// Records that a message of this transaction has left the log.
    pub(super) fn remove_message(&mut self, first: Sequence) {
        let Some(mut row) = self.get(first) else { return };
        row.message_count -= 1;
        self.set(first, (row.message_count > 0).then_some(row));
    }

    fn set(&mut self, first: Sequence, row: Option<LogTransactionRow>) {
        let before = self.rows.remove(&first);
        if let Some(before) = before {
            self.hash_sum = self.hash_sum.wrapping_sub(hash(first, before));
            if self.open.remove(&first) {
                self.open_by_producer.remove(&before.producer_id);
            }
        }
        let is_stored = *self.dirty.entry(first).or_insert(before.is_some());
        match row {
            Some(row) => self.insert(first, row),
            None if is_stored => {}
            // Most transactions begin and commit between two checkpoints.
            None => _ = self.dirty.remove(&first),
        }
    }

    fn insert(&mut self, first: Sequence, row: LogTransactionRow) {
        self.hash_sum = self.hash_sum.wrapping_add(hash(first, row));
        self.rows.insert(first, row);
        if !row.is_aborted {
            self.open.insert(first);
            self.open_by_producer.insert(row.producer_id, first);
        }
    }

    /// Writes the rows that changed.
    pub(super) fn take_rows(&mut self, rows: &mut RowWriter<'_>) {
        for first in std::mem::take(&mut self.dirty).into_keys() {
            match self.rows.get(&first) {
                Some(row) => rows.put_numbered(Table::LogTransactions, first, row),
                None => rows.delete_numbered(Table::LogTransactions, first),
            }
        }
    }

    /// How many rows changed.
    pub(super) fn dirty_rows(&self) -> usize {
        self.dirty.len()
    }
}

impl Queue {
    /// The first message of the oldest open transaction, or else the next sequence.
    pub(crate) fn stable_sequence(&self) -> Sequence {
        let first_open = self.record_log().and_then(|log| log.transactions.open.first());
        first_open.copied().unwrap_or(self.messages.next_sequence())
    }

    /// Whether a message may belong to a transaction.
    pub(crate) fn may_be_transactional(&self, sequence: Sequence) -> bool {
        self.record_log().is_some_and(|log| sequence < log.row.transactional_end)
    }

    /// Whether a live message is a marker, or belongs to an aborted transaction.
    pub(crate) fn is_void(&self, sequence: Sequence) -> bool {
        let Some(log) = self.record_log().filter(|log| sequence < log.row.transactional_end) else {
            return false;
        };
        let span = self.messages.span_of(sequence);
        span.marker() != Marker::None
            || log.transactions.get(span.transaction).is_some_and(|row| row.is_aborted)
    }

    /// Loads a transaction from the checkpoint.
    pub(in crate::queue) fn load_transaction(
        &mut self,
        first: Sequence,
        row: LogTransactionRow,
    ) -> Result<(), LoadError> {
        let log = self.topic_mut().and_then(|topic| topic.log.as_mut());
        let log = log.ok_or("a transaction outside of a log")?;
        ensure((1..log.row.transactional_end).contains(&first), "a transaction behind the last one")?;
        ensure((1..COUNTER_END).contains(&row.message_count), "a transaction beyond all bounds")?;
        log.transactions.insert(first, row);
        Ok(())
    }

    /// Checks the open transactions, after a load and for [`crate::invariants::check`].
    pub(super) fn check_transactions(&self, transactions: &LogTransactions) -> Result<(), String> {
        ensure(self.kept_from() <= self.released_end(), "withheld messages were trimmed")?;
        ensure(self.released_end() <= self.stable_sequence(), "an open transaction was released")?;
        ensure(transactions.open.len() == transactions.open_by_producer.len(), "two are open at a producer")
    }

    /// See [`crate::invariants::check`]. A load does not ask this: the replacement of a lost page names no
    /// transactions, and a count that is too high only keeps a row.
    pub(super) fn check_transaction_sizes(&self) -> Result<(), String> {
        let Some(transactions) = self.record_log().map(|log| &log.transactions) else { return Ok(()) };
        let Some(oldest) = transactions.rows.keys().next() else { return Ok(()) };
        let mut counts = BTreeMap::<Sequence, u64>::new();
        for (sequence, _) in self.messages.iter_from(*oldest) {
            let first = self.messages.span_of(sequence).transaction;
            if transactions.rows.contains_key(&first) {
                *counts.entry(first).or_default() += 1;
            }
        }
        let counted = transactions.rows.iter().map(|(first, row)| (*first, row.message_count));
        ensure(counted.eq(counts), "the messages of a transaction are miscounted")
    }
}
