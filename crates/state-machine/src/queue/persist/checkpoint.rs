//! Collects the rows of a queue that changed since the last checkpoint. Each part of the queue writes its
//! own.

use bytes::Bytes;
use phalanx_levels::Traits;

use crate::machine::Changes;
use crate::queue::Queue;
use crate::queue::persist::rows::RowWriter;
use crate::rows::{QueueRow, Table, numbered_row_key};

impl Queue {
    /// Appends the changed rows. A key may come twice: the last one counts.
    pub(crate) fn take_changes(&mut self, changes: &mut Changes) {
        if !self.is_dirty() {
            return;
        }
        if self.bookkeeping.record_checkpoint(self.messages.start_sequence()) {
            changes.garbage.extend(self.purged_rows());
        }
        let mut rows = RowWriter::new(self.row_uid(), changes);
        rows.put(Table::Queue, &[], &self.row());
        if let Some(schedules) = self.schedules.allocated() {
            schedules.take_rows(&mut rows);
        }
        if let Some(group_states) = self.group_states.allocated() {
            group_states.take_rows(&mut rows);
        }
        self.consumers.take_rows(&mut rows);
        self.messages.take_rows(&mut rows);
        if let Some(idempotency) = self.idempotency.allocated() {
            idempotency.take_rows(&mut rows);
        }
        self.role.take_rows(&mut rows);
    }

    /// Where the rows of purged messages are.
    pub(in crate::queue) fn purged_rows(&self) -> [(Bytes, Bytes); 2] {
        let key = |table, first| numbered_row_key(self.row_uid(), table, first);
        let end = self.messages.start_sequence();
        [Table::Pages, Table::PageStates].map(|table| (key(table, 0), key(table, end)))
    }

    /// About how many rows and bytes the next `take_changes` appends.
    pub(crate) fn dirty_estimate(&self) -> (usize, u64) {
        if !self.is_dirty() {
            return (0, 0);
        }
        let (message_rows, payload_bytes) = self.messages.dirty_estimate();
        let rows = 1
            + message_rows
            + self.consumers.dirty_rows()
            + self.schedules.dirty_rows()
            + self.group_states.dirty_rows()
            + self.role.dirty_rows()
            + self.idempotency.dirty_rows();
        (rows, payload_bytes + rows as u64 * 128)
    }

    pub(crate) fn row(&self) -> QueueRow {
        let (namespace, name) = self.full_name();
        let [dedup_first, send_requests_first, receive_requests_first] = self.idempotency.first_ids();
        let mut row = QueueRow {
            namespace: namespace.to_owned(),
            name: name.to_owned(),
            version: self.version(),
            settings: self.definition.requested_settings().clone(),
            declared_traits: self.definition.declared_traits().map(Traits::bits),
            next_sequence: self.messages.next_sequence(),
            next_token: self.messages.leases().next_token(),
            start_sequence: self.messages.start_sequence(),
            next_consumer: self.consumers.next_number(),
            dedup_first,
            send_requests_first,
            receive_requests_first,
            sent_total: self.totals.sent,
            acked_total: self.totals.acked,
            rejected_total: self.totals.rejected,
            delivered_total: self.totals.delivered,
            redelivered_total: self.totals.redelivered,
            kind: self.kind() as i32,
            used_ms: self.idle_expiry.used_ms(),
            expired: self.has_expired(),
            is_redeclared: self.idle_expiry.is_redeclared(),
            expired_total: self.totals.expired,
            draining_since_ms: self.draining_since_ms().unwrap_or(0),
            inboxes: self.inboxes.to_rows(),
            inbox_epoch: self.inboxes.epoch(),
            last_outbox_number: self.messages.outbox().last_number(),
            dead_letter_total: self.totals.dead,
            dropped_total: self.totals.dropped,
            books: self.books.to_row(),
            rounds: self.messages.reached_rounds(),
            priority_turn: self.priority_turn,
            revisions: self.revisions.to_rows(),
            slow_start: self.consumers.slow_start(),
            uid: if self.row_uid() == self.uid() { 0 } else { self.uid() },
            ..QueueRow::default()
        };
        self.role.fill_row(&mut row);
        row
    }
}
