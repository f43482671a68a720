//! Spools the log entries that arrive during a snapshot transfer, until the snapshot is installed and the
//! replica can append them.
//!
//! They are kept as temporary rows of the checkpoint store, because the WAL has a size budget, and a transfer
//! may take arbitrarily long.
//!
//! Invariant: the spooled entries are committed and consecutive.

use std::collections::VecDeque;

use bytes::Bytes;
use phalanx_proto::raft::v1;
use phalanx_storage::checkpoint::{ReplicaCheckpoint, ScratchRows};
use prost::Message as _;

use super::snapshot_receiver::ReceiveError;

/// A queue of log entries, in batches on disk, with the newest entries in memory.
pub(super) struct Spool {
    /// Index of the entry before the first.
    start: u64,
    /// Batches, each under the index of its last entry.
    rows: Option<ScratchRows>,
    /// The index of each stored batch's last entry, in ascending order.
    stored: VecDeque<u64>,
    /// The entry before `newest`.
    stored_through: v1::LogId,
    /// Entries that do not fill a batch yet.
    newest: Vec<v1::Entry>,
    newest_bytes: usize,
}

fn id_of(entry: &v1::Entry) -> v1::LogId {
    v1::LogId { term: entry.term, index: entry.index }
}

fn key_of(index: u64) -> Bytes {
    Bytes::copy_from_slice(&index.to_be_bytes())
}

impl Spool {
    /// Creates an empty spool for the entries after `start`.
    pub(super) fn after(start: v1::LogId) -> Self {
        Self {
            start: start.index,
            rows: None,
            stored: VecDeque::new(),
            stored_through: start,
            newest: Vec::new(),
            newest_bytes: 0,
        }
    }

    /// The last entry, or the one before the first.
    pub(super) fn end(&self) -> v1::LogId {
        self.newest.last().map_or(self.stored_through, id_of)
    }

    /// Whether the spool has the entry after `index`.
    pub(super) fn continues(&self, index: u64) -> bool {
        (self.start..self.end().index).contains(&index)
    }

    pub(super) fn push(
        &mut self,
        store: &ReplicaCheckpoint,
        entries: Vec<v1::Entry>,
        batch_bytes: usize,
    ) -> Result<(), ReceiveError> {
        for entry in entries {
            if self.end().index.checked_add(1) != Some(entry.index) {
                return Err(ReceiveError::Order);
            }
            self.newest_bytes += size_of::<v1::Entry>() + entry.body.len();
            self.newest.push(entry);
        }
        if self.newest_bytes < batch_bytes {
            return Ok(());
        }
        let end = self.end();
        let rows = match self.rows.take() {
            Some(rows) => rows,
            None => store.scratch()?,
        };
        let batch = self.newest_batch().encode_to_vec();
        self.rows.insert(rows).write(&[(key_of(end.index), Some(batch.into()))])?;
        self.stored.push_back(end.index);
        self.stored_through = end;
        self.newest.clear();
        self.newest_bytes = 0;
        Ok(())
    }

    /// The next entries after `applied` and up to `committed`, without a ballot. Drops earlier batches.
    pub(super) fn next(&mut self, applied: u64, committed: u64) -> Result<Option<v1::Append>, ReceiveError> {
        let mut batch = self.first_batch_after(applied)?;
        let known = batch.entries.partition_point(|entry| entry.index <= applied);
        if let Some(last) = batch.entries.drain(..known).next_back() {
            batch.previous = Some(id_of(&last));
        }
        batch.entries.retain(|entry| entry.index <= committed);
        batch.committed = batch.entries.last().map(id_of);
        Ok(batch.committed.is_some().then_some(batch))
    }

    fn first_batch_after(&mut self, applied: u64) -> Result<v1::Append, ReceiveError> {
        let Some(rows) = &mut self.rows else { return Ok(self.newest_batch()) };
        let used = self.stored.partition_point(|last| *last <= applied);
        rows.write(&self.stored.drain(..used).map(|last| (key_of(last), None)).collect::<Vec<_>>())?;
        let Some(last) = self.stored.front() else { return Ok(self.newest_batch()) };
        let lost = || ReceiveError::Malformed(format!("the stored entries up to {last} are lost"));
        v1::Append::decode(rows.get(&key_of(*last))?.ok_or_else(lost)?).map_err(|_| lost())
    }

    fn newest_batch(&self) -> v1::Append {
        v1::Append {
            previous: Some(self.stored_through),
            entries: self.newest.clone(),
            ..v1::Append::default()
        }
    }
}
