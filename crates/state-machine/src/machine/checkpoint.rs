//! Writes a machine to the rows of a checkpoint, and drops payloads that a checkpoint holds.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message as _;

use super::restore::RestoreState;
use super::{Changes, LoadError, Machine, MachineKind, RowChange, queue_mut};
use crate::catalog::Catalog;
use crate::ids::{QueueUid, Sequence};
use crate::rows::{self, MachineRow, PageRow};

impl Machine {
    /// The rows that changed since the last call. They must become durable as one batch, or the process must
    /// stop: the machine does not report them again.
    pub fn take_changes(&mut self) -> Changes {
        let mut changes = std::mem::take(&mut self.pending_changes);
        self.restored_unconfirmed |= std::mem::take(&mut self.restored_bytes) > 0;
        changes.rows.extend(self.restoring.as_mut().and_then(RestoreState::take_change));
        for uid in std::mem::take(&mut self.dirty) {
            if let Some(queue) = queue_mut(&mut self.queues, &mut self.topics, uid) {
                queue.take_changes(&mut changes);
                self.unconfirmed.push(uid);
            }
            self.recount(uid);
        }
        if self.kind == MachineKind::Catalog {
            self.catalog.take_changes(&mut changes.rows);
        }
        if self.applied_index != self.checkpoint_index || !changes.rows.is_empty() {
            self.checkpoint_index = self.applied_index;
            let value = Some(Bytes::from(self.to_row().encode_to_vec()));
            changes.rows.push(RowChange { key: rows::machine_key(), value });
        }
        // A key that was deleted and written again comes twice. The later change counts.
        let rows: BTreeMap<Bytes, Option<Bytes>> =
            changes.rows.into_iter().map(|row| (row.key, row.value)).collect();
        changes.rows = rows.into_iter().map(|(key, value)| RowChange { key, value }).collect();
        changes
    }

    /// The changes last taken are durable: their payloads may be dropped from memory, and are now if `spill`
    /// is set.
    pub fn checkpoint_done(&mut self, spill: bool) {
        self.restored_unconfirmed = false;
        for uid in std::mem::take(&mut self.unconfirmed) {
            if let Some(queue) = queue_mut(&mut self.queues, &mut self.topics, uid) {
                queue.checkpoint_done(spill);
            }
            if spill {
                self.spill(uid, Sequence::MAX);
            }
        }
    }

    /// About how many rows and bytes [`Self::take_changes`] would return.
    #[must_use]
    pub fn dirty_estimate(&self) -> (usize, u64) {
        let (rows, bytes) = self.catalog_state().map_or((0, 0), Catalog::dirty_estimate);
        let pending = self.pending_changes.rows.len();
        (
            rows + self.dirty_rows + pending,
            bytes + self.dirty_bytes + self.restored_bytes + pending as u64 * 32,
        )
    }

    /// Drops payloads up to `through` from memory if a durable checkpoint holds them. Returns the bytes
    /// freed.
    pub fn spill(&mut self, uid: QueueUid, through: Sequence) -> u64 {
        let freed =
            queue_mut(&mut self.queues, &mut self.topics, uid).map_or(0, |queue| queue.spill(through));
        self.recount(uid);
        freed
    }

    /// Drops payloads that a durable checkpoint holds, queue by queue, until at most `bytes_max` are in
    /// memory.
    pub fn spill_down_to(&mut self, bytes_max: u64) {
        let mut first = 0;
        while let Some(&uid) = self.resident.range(first..).next().filter(|_| self.resident_bytes > bytes_max)
        {
            self.spill(uid, Sequence::MAX);
            first = uid + 1;
        }
    }

    /// Key of the row that holds the payload of a live message; `None` if no durable checkpoint has it. The
    /// messages of a subscription are in its topic's rows.
    #[must_use]
    pub fn page_key_of(&self, uid: QueueUid, sequence: Sequence) -> Option<Bytes> {
        let queue = self.queue(uid)?;
        self.topic_of(queue).unwrap_or(queue).page_key_of(sequence)
    }

    /// The payloads in a row that [`Self::page_key_of`] named, including those of messages that were settled
    /// since. They share the row's allocation.
    ///
    /// # Errors
    /// If the row is not a page.
    pub fn payloads_in_page(row: &Bytes) -> Result<BTreeMap<Sequence, Bytes>, LoadError> {
        let page = PageRow::decode(row.clone()).map_err(|cause| LoadError(format!("page row: {cause}")))?;
        let messages = page.messages.into_iter();
        let payloads = messages
            .filter_map(|message| Some((page.first.checked_add(message.offset.into())?, message.payload)));
        Ok(payloads.collect())
    }

    pub(super) fn to_row(&self) -> MachineRow {
        let group = match self.kind {
            MachineKind::Catalog => 0,
            MachineKind::Shard(group) => group,
        };
        MachineRow {
            format: rows::FORMAT,
            group,
            now_ms: self.now_ms,
            term: self.term,
            applied_index: self.applied_index,
            level: self.level,
            wall_offset_ms: self.wall.offset_ms(),
            wall_stepped_ms: self.wall.last_step_ms(),
        }
    }
}
