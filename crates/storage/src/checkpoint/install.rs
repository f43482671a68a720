//! Receives a checkpoint from another replica. Its rows get a generation of their own, and the manifest,
//! written last, puts that generation into use.
//!
//! A copy that broke off goes on in the same generation: its rows are compared with the sender's, in key
//! order. Invariant: up to the last key that was compared, the manifest counts exactly the stored rows.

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
    /// Counts rows as they come; becomes the replica's manifest at the end.
    manifest: Manifest,
    compared_through: Option<Bytes>,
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

    /// Begins again with the first key, for another state. The rows stay until they are compared.
    pub fn rewind(&mut self) {
        self.manifest = Manifest { generation: self.manifest.generation, ..Manifest::default() };
        self.compared_through = None;
    }

    /// Takes the sender's next marks, which must be in key order; none at the end. Keeps the stored rows that
    /// match, and deletes the others up to there. Returns the positions of the marks whose rows are missing.
    /// With `reuses_own`, it takes those from the replica's own checkpoint where that has them undamaged.
    ///
    /// # Errors
    /// As [`Self::put`]. Continue with [`Self::rewind`] then.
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
        let (mut own_rows, mut missing) = (Vec::new(), Vec::new());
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

    /// Commits may change the row meanwhile: whatever is read counts only if it has the mark.
    fn own_value(&self, mark: &RowMark) -> Option<Bytes> {
        let in_use = self.inner.manifest.read().as_ref().map(|manifest| manifest.generation);
        let generation = in_use.or_else(|| self.inner.garbage.lock().rejected_generation)?;
        let value = self.inner.row(generation, &mark.key).ok()??;
        (RowMark::of(mark.key.clone(), &value) == *mark).then_some(value)
    }

    /// Adds rows. Of two rows with one key, the later one counts. Durable only after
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

    /// Rows received so far with keys above `after`, as [`super::ReplicaCheckpoint::rows`].
    ///
    /// # Errors
    /// [`Error::Corrupt`] when a row fails its check.
    pub fn rows(&self, after: Option<&[u8]>, bytes_max: usize) -> Result<Vec<(Bytes, Bytes)>, Error> {
        Ok(self.inner.rows(self.manifest.generation, after, bytes_max)?.rows)
    }

    /// Puts the received rows into use if there are `row_count` of them. Durable on return. The previous rows
    /// become garbage, and each [`super::RowStream`] that reads them ends.
    ///
    /// # Errors
    /// [`Error::Corrupt`] when rows are missing: nothing has changed.
    pub fn finish(mut self, fields: ManifestFields, row_count: u64) -> Result<Manifest, Error> {
        self.try_finish(fields, row_count)
    }

    /// As [`Self::finish`]. It may be called again only after [`Error::DiskFull`], which changes no row.
    ///
    /// # Errors
    /// As [`Self::finish`].
    pub fn try_finish(&mut self, fields: ManifestFields, row_count: u64) -> Result<Manifest, Error> {
        assert!(!self.in_use, "the rows are in use already");
        let (inner, mut manifest) = (Arc::clone(&self.inner), self.manifest.clone());
        if manifest.row_count != row_count {
            return Err(Error::Corrupt {
                what: format!("received checkpoint of replica {}", inner.replica),
                why: format!("{} rows came, {row_count} were sent", manifest.row_count),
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
