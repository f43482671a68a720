//! Temporary rows on disk, for data that only the running process needs and that may not fit into memory.
//!
//! They have their own generation, which no manifest names. So they become garbage when they are dropped, and
//! after a restart. All their keys begin with [`SCRATCH_PREFIX`], which distinguishes them from a partly
//! received snapshot.

use std::sync::Arc;

use bytes::Bytes;

use crate::Error;
use crate::keyspace;

use super::manifest::Manifest;
use super::marks::RowHeads;
use super::rows::ReplicaRows;
use super::split_row::SplitRow;

/// No row of a state machine begins with this byte.
pub(super) const SCRATCH_PREFIX: u8 = 0xFF;

/// A temporary key-value map in the checkpoint store. Its rows become garbage when it is dropped.
pub struct ScratchRows {
    inner: Arc<ReplicaRows>,
    /// The generation and totals of these rows. This manifest is never stored.
    totals: Manifest,
}

fn prefixed(key: &[u8]) -> Vec<u8> {
    [&[SCRATCH_PREFIX], key].concat()
}

impl ScratchRows {
    pub(super) fn new(inner: &Arc<ReplicaRows>) -> Result<Self, Error> {
        let generation = inner.garbage.lock().take_generation(inner.replica)?;
        Ok(Self { inner: Arc::clone(inner), totals: Manifest { generation, ..Manifest::default() } })
    }

    /// Writes rows, or deletes those whose value is `None`. Each key may occur only once.
    ///
    /// # Errors
    /// Errors of the engine. [`Error::DiskFull`] also while the remaining space is reserved for checkpoints,
    /// unless rows are only deleted.
    pub fn write(&mut self, rows: &[(Bytes, Option<Bytes>)]) -> Result<(), Error> {
        if rows.is_empty() {
            return Ok(());
        }
        if rows.iter().any(|(_, value)| value.is_some()) {
            self.inner.check_spare_space()?;
        }
        let mut totals = self.totals.clone();
        let mut batch = Vec::with_capacity(rows.len());
        for (key, value) in rows {
            let value = value.clone().map(SplitRow::from);
            self.inner.change_row(&mut totals, &prefixed(key), value.as_ref(), &mut batch)?;
        }
        self.inner.engine.write_split(batch)?;
        self.totals = totals;
        Ok(())
    }

    /// The row under a key.
    ///
    /// # Errors
    /// [`Error::Corrupt`] when it fails its check.
    pub fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Error> {
        self.inner.row(self.totals.generation, &prefixed(key))
    }

    pub(super) fn contains(&self, key: &[u8]) -> Result<bool, Error> {
        let stored_key = keyspace::row(self.inner.replica, self.totals.generation, &prefixed(key), 0);
        Ok(self.inner.engine.get_head(&stored_key)?.is_some())
    }

    /// Like [`ReplicaRows::row_heads`], with the scratch prefix removed from the keys.
    pub(super) fn row_heads(&self, after: Option<&[u8]>) -> Result<Vec<RowHeads>, Error> {
        let mut rows = self.inner.row_heads(self.totals.generation, after.map(prefixed).as_deref())?;
        for row in &mut rows {
            row.key = row.key.slice(row.key.len().min(1)..);
        }
        Ok(rows)
    }
}

impl Drop for ScratchRows {
    fn drop(&mut self) {
        self.inner.garbage.lock().add_generation(self.inner.replica, self.totals.generation);
    }
}
