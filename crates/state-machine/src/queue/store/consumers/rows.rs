//! Writes the checkpoint rows of the consumers that changed, and of their remembered settle results.

use super::settle_results::SettleResults;
use super::{Consumer, ConsumerPhase, Consumers};
use crate::queue::persist::rows::RowWriter;
use crate::rows::{ConsumerRow, SettleResultsRow, Table};

impl Consumers {
    /// Writes the rows that changed.
    pub(in crate::queue) fn take_rows(&mut self, rows: &mut RowWriter<'_>) {
        for (number, segments) in std::mem::take(&mut self.removed).iter().cloned() {
            rows.delete_numbered(Table::Consumers, number);
            segments.for_each(|segment| delete_results(number, segment, rows));
        }
        for number in std::mem::take(&mut self.dirty) {
            let Some(consumer) = self.by_number.get_mut(&number) else { continue };
            consumer.dirty = false;
            consumer.written = true;
            rows.put_numbered(Table::Consumers, number, &consumer.to_row());
            consumer.settle_results.take_rows(number, rows);
        }
    }

    /// Frees the indexes if the queue has no consumer. Keeps what the next checkpoint must write.
    pub(in crate::queue) fn shrink(&mut self) {
        if self.by_number.is_empty() {
            self.by_number = Default::default();
            self.by_id = Default::default();
            self.open = Default::default();
            self.reserved_heads = Default::default();
            self.attached = Default::default();
            self.due = Default::default();
            self.trials = Default::default();
            self.results_expiries = Default::default();
            [&mut self.to_wake, &mut self.stale, &mut self.touched].into_iter().for_each(Vec::shrink_to_fit);
        }
    }

    /// About how many rows changed.
    pub(in crate::queue) fn dirty_rows(&self) -> usize {
        self.dirty.len() * 2 + self.removed.len()
    }
}

impl Consumer {
    fn to_row(&self) -> ConsumerRow {
        let (phase, until_ms) = match self.phase {
            ConsumerPhase::Attached => (1, 0),
            ConsumerPhase::Detached(until_ms) => (2, until_ms),
            ConsumerPhase::Unary(until_ms) => (3, until_ms),
        };
        ConsumerRow {
            id: self.id,
            name: self.name.clone(),
            incarnation: self.incarnation,
            phase,
            until_ms,
            window_messages: self.window_messages,
            window_bytes: self.window_bytes,
            lease_ms: self.lease_ms,
            last_token: self.last_token,
            settle_results_first: self.settle_results.first_segment,
            results_expiring_below: self.settle_results.expiring_below,
            results_expire_ms: self.settle_results.expires_ms,
            priority: self.priority,
            join_order: self.join_order,
            auto_ack: self.auto_ack,
            in_flight_max: if self.is_on_trial() { self.in_flight_max } else { 0 },
            trial_until_ms: self.trial_until_ms,
            lost_through: self.lost_through,
            exclusive: self.options.exclusive,
            keep_leases: self.options.keep_leases,
            prioritized: self.options.prioritized,
            negative_priority: self.options.negative_priority,
            retired: self.options.retired,
            selective: self.options.selective,
            group_window: self.options.group_window,
            resume_min_ms: self.options.resume_min_ms,
            confirmed_through: self.confirmed_through,
            group_mode: self.group_mode.into(),
            returns_last: self.returns_last,
            owned_groups: self.owned_groups.key_hashes.iter().copied().collect(),
            hold: self.hold.clone(),
            credit: self.credit.clone(),
            wait: self.wait.clone(),
        }
    }
}

fn delete_results(number: u64, segment: u64, rows: &mut RowWriter<'_>) {
    rows.delete(Table::SettleResults, &[&number.to_be_bytes(), &segment.to_be_bytes()]);
}

impl SettleResults {
    /// Deletes the rows of evicted segments, and writes the segments that changed.
    fn take_rows(&mut self, number: u64, rows: &mut RowWriter<'_>) {
        for segment in self.rows.start..self.first_segment.min(self.rows.end) {
            delete_results(number, segment, rows);
        }
        let end = self.first_segment + self.segments.len() as u64;
        for (segment, words) in (self.first_segment..).zip(&self.segments) {
            if segment < self.clean_below {
                continue;
            }
            // A segment is sorted, so the differences are small, and protobuf encodes them in few bytes.
            let mut before = 0;
            let deltas = words.iter().map(|word| word - std::mem::replace(&mut before, *word)).collect();
            let row = SettleResultsRow { words: deltas };
            rows.put(Table::SettleResults, &[&number.to_be_bytes(), &segment.to_be_bytes()], &row);
        }
        self.rows = self.first_segment..end;
        self.clean_below = end;
    }
}
