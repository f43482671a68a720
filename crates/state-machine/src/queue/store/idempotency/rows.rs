//! Writes the checkpoint rows of a queue's idempotency state.
//!
//! Results and ids are stored in *runs* of consecutive numbers, one row for each. They are appended and
//! evicted in order, so a checkpoint deletes the oldest runs and writes the newest. It rewrites the runs in
//! between only after `IdWindow::shorten` has changed their times.

use phalanx_canary::Canary;

use super::Idempotency;
use super::id_window::{IDS_PER_ROW, IdWindow};
use super::producers::{Producer, Producers, RESULTS_PER_ROW, RecordedResult};
use super::values::WindowValue;
use crate::ids::Id128;
use crate::queue::persist::rows::RowWriter;
use crate::rows::{IdWindowItem, IdWindowRow, ProducerRow, SendResultsRow, Table};

impl Idempotency {
    /// Writes the rows that changed.
    pub(in crate::queue) fn take_rows(&mut self, rows: &mut RowWriter<'_>) {
        self.producers.take_rows(rows);
        // The canary is a deliberate bug that only test builds can switch on.
        if !Canary::DedupNotInSnapshot.is_planted() {
            self.dedup.take_rows(Table::Dedup, rows);
        }
        self.send_requests.take_rows(Table::SendRequests, rows);
        self.receive_requests.take_rows(Table::ReceiveRequests, rows);
    }

    /// About how many rows changed.
    pub(in crate::queue) fn dirty_rows(&self) -> usize {
        self.producers.dirty.len() * 2
            + self.producers.removed.len()
            + self.dedup.dirty_runs()
            + self.send_requests.dirty_runs()
            + self.receive_requests.dirty_runs()
    }
}

impl Producers {
    fn take_rows(&mut self, rows: &mut RowWriter<'_>) {
        for (id, runs) in std::mem::take(&mut self.removed) {
            rows.delete(Table::Producers, &[&id.to_bytes()]);
            for run in runs {
                delete_results(id, run, rows);
            }
        }
        for id in std::mem::take(&mut self.dirty) {
            if let Some(producer) = self.by_id.get_mut(&id).filter(|producer| producer.in_dirty_list) {
                take_producer(id, producer, rows);
            }
        }
    }
}

fn delete_results(id: Id128, run: u64, rows: &mut RowWriter<'_>) {
    rows.delete(Table::SendResults, &[&id.to_bytes(), &run.to_be_bytes()]);
}

fn take_producer(id: Id128, producer: &mut Producer, rows: &mut RowWriter<'_>) {
    producer.in_dirty_list = false;
    producer.written = true;
    let first_result = producer.first_result();
    let head = ProducerRow { last_sequence: producer.last, first_result, active_ms: producer.active_ms };
    rows.put(Table::Producers, &[&id.to_bytes()], &head);
    let first_run = first_result / RESULTS_PER_ROW;
    let end_run = producer.last / RESULTS_PER_ROW + 1;
    for run in producer.rows.start..first_run.min(producer.rows.end) {
        delete_results(id, run, rows);
    }
    for run in first_run.max(producer.clean_below / RESULTS_PER_ROW)..end_run {
        let first = (run * RESULTS_PER_ROW).max(first_result);
        let last = (run * RESULTS_PER_ROW + RESULTS_PER_ROW - 1).min(producer.last);
        let range = (first - first_result) as usize..(last + 1 - first_result) as usize;
        let results = producer.results.range(range).map(RecordedResult::row).collect();
        let row = SendResultsRow { first, results };
        rows.put(Table::SendResults, &[&id.to_bytes(), &run.to_be_bytes()], &row);
    }
    producer.rows = first_run..end_run;
    producer.clean_below = producer.last + 1;
}

impl<V: WindowValue> IdWindow<V> {
    fn take_rows(&mut self, table: Table, rows: &mut RowWriter<'_>) {
        let first_run = self.first / IDS_PER_ROW;
        let end_run = self.next().div_ceil(IDS_PER_ROW);
        for run in self.rows.start..first_run.min(self.rows.end) {
            rows.delete_numbered(table, run);
        }
        if self.clean_below < self.next() {
            for run in first_run.max(self.clean_below / IDS_PER_ROW)..end_run {
                let first = (run * IDS_PER_ROW).max(self.first);
                let end = (run * IDS_PER_ROW + IDS_PER_ROW).min(self.next());
                let items = self.range(first..end).map(|(_, entry)| IdWindowItem {
                    id: entry.id,
                    expires_ms: entry.expires_ms,
                    value: V::unpack(entry).to_row(),
                });
                let items = items.collect();
                rows.put_numbered(table, run, &IdWindowRow { first, items });
            }
        }
        self.rows = first_run..end_run.max(first_run);
        self.clean_below = self.next();
    }
}
