//! Tracks a replica's summaries (compact forms of row ranges, which speed up startup), and deletes each one
//! in the same batch that changes one of its rows.
//!
//! Invariant: valid summaries do not overlap, and belong to the generation in use.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;

use super::engine::Engine;
use super::rows::{Batch, ReplicaRows};
use super::split_value::{SplitBatch, SplitValue, map_values};
use super::store_maintenance::for_each_head;
use crate::Error;
use crate::keyspace::SummaryKey;

#[derive(Default)]
pub(super) struct SummarySet {
    /// The valid summaries, by the end of their key range.
    valid: BTreeMap<Bytes, ValidSummary>,
    /// The size of the rows that they cover.
    covered_bytes: u64,
    /// The stored keys of all other summaries. The next write deletes them.
    pub(super) obsolete: Vec<Vec<u8>>,
}

#[derive(Clone)]
pub(super) struct ValidSummary {
    pub(super) stored_key: Vec<u8>,
    pub(super) start: Bytes,
    pub(super) end: Bytes,
    pub(super) covered_bytes: u64,
}

impl SummarySet {
    /// Finds the stored summaries of a replica. None is valid until it has been read.
    pub(super) fn find(engine: &dyn Engine, replica: u64) -> Result<Self, Error> {
        let (start, end) = SummaryKey::all_of(replica);
        let mut set = Self::default();
        for_each_head(engine, &start, &end, |key, _| {
            set.obsolete.push(key.to_vec());
            Ok(())
        })?;
        Ok(set)
    }

    pub(super) fn covered_bytes(&self) -> u64 {
        self.covered_bytes
    }

    /// The summary that covers the row `key`, or else the next one.
    pub(super) fn first_from(&self, key: &[u8]) -> Option<&ValidSummary> {
        let mut later = self.valid.range::<[u8], _>((Bound::Excluded(key), Bound::Unbounded));
        later.next().map(|(_, summary)| summary)
    }

    pub(super) fn insert(&mut self, summary: ValidSummary) {
        self.covered_bytes += summary.covered_bytes;
        self.valid.insert(summary.end.clone(), summary);
    }

    /// Invalidates the summary that covers a row which is about to be written or deleted.
    pub(super) fn invalidate(&mut self, key: &[u8]) {
        let end =
            self.first_from(key).filter(|summary| summary.start <= key).map(|summary| summary.end.clone());
        if let Some(summary) = end.and_then(|end| self.valid.remove(&end)) {
            self.covered_bytes -= summary.covered_bytes;
            self.obsolete.push(summary.stored_key);
        }
    }

    pub(super) fn invalidate_all(&mut self) {
        self.obsolete.extend(std::mem::take(&mut self.valid).into_values().map(|summary| summary.stored_key));
        self.covered_bytes = 0;
    }
}

impl ReplicaRows {
    /// Writes a batch, and deletes the obsolete summaries with it. The caller holds the writer lock.
    pub(super) fn write(&self, batch: Batch) -> Result<(), Error> {
        self.write_split(map_values(batch, SplitValue::from))
    }

    pub(super) fn write_split(&self, mut batch: SplitBatch) -> Result<(), Error> {
        // The deletions go first, because the batch may contain a new summary under the same key.
        batch.splice(..0, self.summaries.lock().obsolete.iter().map(|key| (key.clone(), None)));
        self.engine.write_split(batch)?;
        self.summaries.lock().obsolete = Vec::new();
        Ok(())
    }

    /// Deletes the obsolete summaries durably; `false` if there were none. The caller holds the writer lock.
    pub(super) fn delete_obsolete_summaries(&self) -> Result<bool, Error> {
        if self.summaries.lock().obsolete.is_empty() {
            return Ok(false);
        }
        self.write(Batch::new())?;
        self.engine.flush().map(|()| true)
    }
}
