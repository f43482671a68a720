//! Installs a snapshot received from another replica. Its rows are written to a new *generation* (key
//! prefix), and the manifest, written last, switches the replica to that generation atomically.
//!
//! An interrupted transfer resumes in the same generation: the stored rows are compared with the sender's
//! checksums (*marks*) in key order, and only the missing rows are sent.
//!
//! Invariant: up to the last key that was compared, the manifest counts exactly the stored rows.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use crate::Error;
use crate::fail_point::{FailPoint, WriteKind, WriteStep};
use crate::keyspace;

use super::manifest::{Manifest, ManifestFields};
use super::marks::{RowHeads, RowMark};
use super::rows::{Batch, ReplicaRows};

/// A checkpoint that is being received. If it is dropped unfinished, its rows become garbage.
pub struct CheckpointInstall {
    inner: Arc<ReplicaRows>,
    /// The totals of the rows received so far. Becomes the replica's manifest at the end.
    manifest: Manifest,
    /// The last key that has been compared with the sender's marks.
    compared_through: Option<Bytes>,
    /// Whether the install has finished, so that these rows are the replica's checkpoint.
    in_use: bool,
}

impl CheckpointInstall {
    pub(super) fn new(inner: Arc<ReplicaRows>, generation: u32) -> Self {
        let manifest = Manifest { generation, ..Manifest::default() };
        Self { inner, manifest, compared_through: None, in_use: false }
    }

    /// The totals of the rows so far.
    #[must_use]
    pub fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    /// Restarts the comparison at the first key, for a different snapshot. Stored rows are kept until they
    /// are compared.
    pub fn rewind(&mut self) {
        self.manifest = Manifest { generation: self.manifest.generation, ..Manifest::default() };
        self.compared_through = None;
    }

    /// Compares the stored rows with the sender's next marks, which must be in key order. An empty slice
    /// means the end of the snapshot. Keeps the rows that match, and deletes the others up to the last mark.
    /// Returns the positions of the marks whose rows the sender must still send.
    ///
    /// With `reuses_own`, a missing row is copied from the replica's own checkpoint if that has an intact
    /// copy.
    ///
    /// # Errors
    /// The errors of [`Self::put`]. Call [`Self::rewind`] before continuing.
    pub fn compare(&mut self, marks: &[RowMark], reuses_own: bool) -> Result<Vec<usize>, Error> {
        let mut is_stored = vec![false; marks.len()];
        let until = marks.last().map(|mark| &mark.key);
        let mut after = self.compared_through.clone();
        loop {
            let mut rows = self.inner.row_heads(self.manifest.generation, after.as_deref())?;
            rows.retain(|row| until.is_none_or(|until| row.key <= *until));
            let Some(last) = rows.last() else { break };
            after = Some(last.key.clone());
            self.keep_matching(rows, marks, &mut is_stored)?;
            if after.as_ref() == until {
                break;
            }
        }
        self.compared_through = until.cloned().or(after);
        let mut own_rows = Vec::new();
        let mut missing = Vec::new();
        for (at, mark) in marks.iter().enumerate().filter(|(at, _)| !is_stored[*at]) {
            match reuses_own.then(|| self.own_value(mark)).flatten() {
                Some(value) => own_rows.push((mark.key.clone(), value)),
                None => missing.push(at),
            }
        }
        if !own_rows.is_empty() {
            self.put(own_rows)?;
        }
        Ok(missing)
    }

    /// Counts the rows that match a mark, flags them in `is_stored`, and deletes the others.
    fn keep_matching(
        &mut self,
        rows: Vec<RowHeads>,
        marks: &[RowMark],
        is_stored: &mut [bool],
    ) -> Result<(), Error> {
        let mut obsolete = Batch::new();
        for row in rows {
            match marks.binary_search_by(|mark| mark.key.cmp(&row.key)) {
                Ok(at) if row.mark().is_ok_and(|stored| stored == marks[at]) => {
                    is_stored[at] = true;
                    self.manifest.row_count += 1;
                    row.pairs.iter().for_each(|(stored_key, head)| self.manifest.add_head(stored_key, head));
                }
                _ => obsolete.extend(row.pairs.into_iter().map(|(stored_key, _)| (stored_key, None))),
            }
        }
        if obsolete.is_empty() { Ok(()) } else { self.inner.engine.write(obsolete) }
    }

    /// Reads a row from the replica's own checkpoint. A commit may change the row concurrently, so the value
    /// is used only if it matches `mark`.
    fn own_value(&self, mark: &RowMark) -> Option<Bytes> {
        let in_use = self.inner.manifest.read().as_ref().map(|manifest| manifest.generation);
        let generation = in_use.or_else(|| self.inner.garbage.lock().rejected_generation)?;
        let value = self.inner.row(generation, &mark.key).ok()??;
        (RowMark::of(mark.key.clone(), &value) == *mark).then_some(value)
    }

    /// Adds rows. If a key occurs twice, the last value wins. Durable only after
    /// [`CheckpointInstall::finish`].
    ///
    /// # Errors
    /// Errors of the engine. [`Error::DiskFull`] also while the remaining space is reserved for checkpoints.
    pub fn put(&mut self, rows: Vec<(Bytes, Bytes)>) -> Result<(), Error> {
        self.inner.check_spare_space()?;
        let rows: BTreeMap<Bytes, Bytes> = rows.into_iter().collect();
        let mut batch = Vec::with_capacity(rows.len());
        let mut manifest = self.manifest.clone();
        for (key, value) in &rows {
            self.inner.change_row(&mut manifest, key, Some(&value.clone().into()), &mut batch)?;
        }
        let engine = &self.inner.engine;
        engine.hit_fail_point(FailPoint::new(WriteKind::Install, WriteStep::Before))?;
        engine.write_split(batch)?;
        engine.hit_fail_point(FailPoint::new(WriteKind::Install, WriteStep::Written))?;
        self.manifest = manifest;
        Ok(())
    }

    /// Reads the rows received so far with keys above `after`, like [`super::ReplicaCheckpoint::rows`].
    ///
    /// # Errors
    /// [`Error::Corrupt`] when a row fails its check.
    pub fn rows(&self, after: Option<&[u8]>, bytes_max: usize) -> Result<Vec<(Bytes, Bytes)>, Error> {
        Ok(self.inner.rows(self.manifest.generation, after, bytes_max)?.rows)
    }

    /// Makes the received rows the replica's checkpoint, provided that there are `row_count` of them. Durable
    /// on return. The previous rows become garbage, and any [`super::RowStream`] that is reading them fails.
    ///
    /// # Errors
    /// [`Error::Corrupt`] when rows are missing: nothing has changed.
    pub fn finish(mut self, fields: ManifestFields, row_count: u64) -> Result<Manifest, Error> {
        self.try_finish(fields, row_count)
    }

    /// Like [`Self::finish`], but does not consume the install. It may be retried only after
    /// [`Error::DiskFull`], which changes no row.
    ///
    /// # Errors
    /// As [`Self::finish`].
    pub fn try_finish(&mut self, fields: ManifestFields, row_count: u64) -> Result<Manifest, Error> {
        assert!(!self.in_use, "the rows are in use already");
        let inner = Arc::clone(&self.inner);
        let mut manifest = self.manifest.clone();
        if manifest.row_count != row_count {
            return Err(Error::Corrupt {
                what: format!("received checkpoint of replica {}", inner.replica),
                why: format!("{} rows were received, but {row_count} were sent", manifest.row_count),
            });
        }
        let _writer = inner.writer.lock();
        manifest.fields = fields;
        let previous = inner.manifest.read().clone();
        manifest.batch = previous.as_ref().map_or(0, |before| before.batch).max(inner.batch_floor) + 1;
        // The rows must be durable before the manifest points to them.
        inner.engine.flush()?;
        let reached = |step| inner.engine.hit_fail_point(FailPoint::new(WriteKind::Flip, step));
        reached(WriteStep::Before)?;
        inner.summaries.lock().invalidate_all();
        inner.write(vec![(keyspace::manifest(inner.replica), Some(manifest.encode(inner.replica)))])?;
        reached(WriteStep::Written)?;
        inner.engine.flush()?;
        reached(WriteStep::Durable)?;
        self.in_use = true;
        {
            let mut pins = inner.pinned.lock();
            pins.end_all("a received checkpoint has taken its place");
            *inner.manifest.write() = Some(manifest.clone());
        }
        let mut garbage = inner.garbage.lock();
        garbage.drop_counted();
        garbage.release_rejected();
        if let Some(before) = previous {
            garbage.add_generation(inner.replica, before.generation);
        }
        Ok(manifest)
    }
}

impl Drop for CheckpointInstall {
    fn drop(&mut self) {
        if !self.in_use {
            self.inner.garbage.lock().add_generation(self.inner.replica, self.manifest.generation);
        }
    }
}
