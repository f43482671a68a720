//! Collects the changed rows for a checkpoint, and *spills* payloads: drops them from memory once a durable
//! checkpoint has them.
//!
//! The caller takes the changes, writes them as one atomic batch, and then calls `checkpoint_done`.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message as _;

use super::restore::RestoreState;
use super::{Changes, Machine, MachineKind, RowChange, queue_mut};
use crate::catalog::Catalog;
use crate::ids::{QueueUid, Sequence};
use crate::rows::{self, MachineRow};

impl Machine {
    /// Takes the rows that changed since the last call. They must become durable as one batch, or the process
    /// must stop: the machine does not report them again.
    pub fn take_changes(&mut self) -> Changes {
        self.take_split_changes().joined()
    }

    /// Like [`Self::take_changes`], but does not copy large payloads. The caller must also write
    /// [`Changes::split_pages`].
    pub fn take_split_changes(&mut self) -> Changes {
        let mut changes = std::mem::take(&mut self.pending_changes);
        self.restored_unconfirmed |= std::mem::take(&mut self.restored_bytes) > 0;
        changes.rows.extend(self.restoring.as_mut().and_then(RestoreState::take_change));
        self.take_copy_changes(&mut changes);
        for uid in std::mem::take(&mut self.dirty) {
            if let Some(queue) = queue_mut(&mut self.queues, &mut self.topics, uid) {
                queue.take_changes(&mut changes);
                self.unconfirmed.push(uid);
            }
            self.recount(uid);
        }
        // A split page supersedes the changes to its key so far. Changes that are added below supersede it in
        // turn.
        changes.rows.retain(|row| !changes.split_pages.contains_key(&row.key));
        self.take_rewritten_pages(&mut changes.rows);
        if self.kind == MachineKind::Catalog {
            self.catalog.take_changes(&mut changes.rows);
        }
        if self.applied_index != self.checkpoint_index || !changes.rows.is_empty() {
            self.checkpoint_index = self.applied_index;
            let value = Some(Bytes::from(self.to_row().encode_to_vec()));
            changes.rows.push(RowChange { key: rows::machine_key(), value });
        }
        // A key that was deleted and written again appears twice. Collecting into a map keeps the later
        // change.
        let rows: BTreeMap<Bytes, Option<Bytes>> =
            changes.rows.into_iter().map(|row| (row.key, row.value)).collect();
        changes.split_pages.retain(|key, _| !rows.contains_key(key));
        changes.rows = rows.into_iter().map(|(key, value)| RowChange { key, value }).collect();
        changes
    }

    /// Records that the changes last taken are durable, so that their payloads can be spilled. If `spill` is
    /// set, spills them at once.
    pub fn checkpoint_done(&mut self, spill: bool) {
        self.restored_unconfirmed = false;
        self.copy_checkpoint_done();
        for uid in std::mem::take(&mut self.unconfirmed) {
            if let Some(queue) = queue_mut(&mut self.queues, &mut self.topics, uid) {
                queue.checkpoint_done(spill);
            }
            if spill {
                self.spill(uid, Sequence::MAX);
            }
        }
    }

    /// Has the effect of [`Self::checkpoint_done`] followed by [`Self::spill_down_to`], but is cheaper: only
    /// the payloads that stay in memory are copied out of their log entries.
    pub fn checkpoint_done_within(&mut self, bytes_max: u64) {
        self.unconfirmed.sort_unstable();
        let mut first = 0;
        while let Some(uid) = self.next_to_spill(first, bytes_max) {
            if self.unconfirmed.binary_search(&uid).is_ok()
                && let Some(queue) = queue_mut(&mut self.queues, &mut self.topics, uid)
            {
                queue.checkpoint_done(true);
            }
            self.spill(uid, Sequence::MAX);
            first = uid + 1;
        }
        self.checkpoint_done(false);
    }

    /// The first queue from the uid `first` that has payloads in memory; `None` once all queues together have
    /// at most `bytes_max`.
    fn next_to_spill(&self, first: QueueUid, bytes_max: u64) -> Option<QueueUid> {
        self.resident.range(first..).next().copied().filter(|_| self.resident_bytes > bytes_max)
    }

    /// Estimates how many rows and bytes [`Self::take_changes`] would return.
    #[must_use]
    pub fn dirty_estimate(&self) -> (usize, u64) {
        let (rows, bytes) =
            self.catalog_state().map_or_else(|| self.copy_dirty_estimate(), Catalog::dirty_estimate);
        let pending = self.pending_changes.rows.len() + self.rewritten_pages.len();
        (
            rows + self.dirty_rows + pending,
            bytes + self.dirty_bytes + self.restored_bytes + pending as u64 * 32,
        )
    }

    /// The number of queues that have changed since the last checkpoint.
    #[must_use]
    pub fn dirty_queues(&self) -> usize {
        self.dirty.len()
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
        while let Some(uid) = self.next_to_spill(first, bytes_max) {
            self.spill(uid, Sequence::MAX);
            first = uid + 1;
        }
    }

    /// Makes the next [`Self::take_changes`] return every row of the catalog, for a store that has lost them.
    /// Returns `false` for a shard, which does not have all its rows in memory.
    pub fn mark_catalog_changed(&mut self) -> bool {
        let is_catalog = self.kind == MachineKind::Catalog;
        if is_catalog {
            self.catalog.mark_all_changed();
        }
        is_catalog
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
            dependencies: self.dependencies.clone(),
        }
    }
}
