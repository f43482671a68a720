//! The checkpoint of one replica: opening and verifying it, reading rows, and committing changed rows.
//!
//! A checkpoint is a set of rows plus a *manifest*, which holds the last applied log position and the rows'
//! count and digest. Rows are grouped into *generations*: commits update the current one in place, and a
//! received snapshot starts a new one.
//!
//! Invariants:
//! - The manifest and the rows that it counts change in one atomic batch.
//! - A commit returns only once it is durable.
//! - Rows of any generation other than the manifest's are garbage.
//! - A checkpoint that fails verification is neither opened nor changed.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};

use crate::Error;
use crate::fail_point::{FailPoint, WriteKind, WriteStep};
use crate::keyspace;

use super::engine::Engine;
use super::garbage::{Garbage, KeyRange, destroyed_mark};
use super::install::CheckpointInstall;
use super::logged_body::LoggedBody;
use super::manifest::{Manifest, ManifestFields};
use super::rows::ReplicaRows;
use super::scratch::ScratchRows;
use super::split_row::SplitRow;
use super::stream::RowStream;
use super::summary_set::SummarySet;
use super::verified_rows::{CheckpointItem, VerifiedRows};

/// One replica's rows, in an engine that all replicas of the node share.
#[derive(Clone)]
pub struct ReplicaCheckpoint {
    pub(super) inner: Arc<ReplicaRows>,
}

impl ReplicaCheckpoint {
    /// Opens and verifies the checkpoint of `replica`. Checks every row's checksum, the rows' count and
    /// digest, and that the manifest's batch number is at least `batch_min`, the number saved in the WAL. A
    /// replica with no manifest and a `batch_min` of 0 has no checkpoint yet.
    ///
    /// # Errors
    /// [`Error::Corrupt`] when a check fails; errors of the engine.
    pub fn open(engine: Arc<dyn Engine>, replica: u64, batch_min: u64) -> Result<Self, Error> {
        Self::open_reading(engine, replica, batch_min, false, |_| ()).map(|(checkpoint, ())| checkpoint)
    }

    /// Like [`Self::open`], but passes the rows to `read` as they are verified, so that startup reads a
    /// backlog only once. The iterator ends early at a corrupt row, and the result of `read` is then dropped.
    ///
    /// With `uses_summaries`, each stored summary is passed instead of the rows that it covers. The caller
    /// must later [scrub](Self::scrub) those rows and [check](Self::check_summary) the summary. Without it,
    /// the next write deletes the summaries.
    ///
    /// # Errors
    /// As [`Self::open`].
    pub fn open_reading<T>(
        engine: Arc<dyn Engine>,
        replica: u64,
        batch_min: u64,
        uses_summaries: bool,
        read: impl FnOnce(&mut dyn Iterator<Item = CheckpointItem>) -> T,
    ) -> Result<(Self, T), Error> {
        let stored = engine.get(&keyspace::manifest(replica))?;
        let manifest = stored.map(|stored| Manifest::decode(replica, &stored)).transpose()?;
        let batch = manifest.as_ref().map_or(0, |manifest| manifest.batch);
        if batch < batch_min {
            return Err(Error::Corrupt {
                what: format!("checkpoint of replica {replica}"),
                why: format!("it is batch {batch}, but batch {batch_min} was durable"),
            });
        }
        let checkpoint = Self::unverified(engine, replica, manifest, 0)?;
        let mut rows = VerifiedRows::new(&checkpoint.inner, uses_summaries);
        let output = read(&mut rows);
        rows.finish()?;
        Ok((checkpoint, output))
    }

    /// Opens a replica whose checkpoint failed verification, so that it can receive a snapshot through
    /// [`ReplicaCheckpoint::begin_install`]. An old row is reused only if it matches the sender's. Batch
    /// numbers continue above `batch_min`.
    ///
    /// # Errors
    /// Errors of the engine. [`Error::Corrupt`]: the engine itself cannot read this part of its store, see
    /// [`super::quarantine`].
    pub fn open_rejected(engine: Arc<dyn Engine>, replica: u64, batch_min: u64) -> Result<Self, Error> {
        let checkpoint = Self::unverified(engine, replica, None, batch_min)?;
        let stored = checkpoint.inner.engine.get(&keyspace::manifest(replica)).transpose();
        let manifest = stored.map(|stored| Manifest::decode(replica, &stored?));
        checkpoint.inner.garbage.lock().keep_rejected(manifest);
        Ok(checkpoint)
    }

    pub(super) fn unverified(
        engine: Arc<dyn Engine>,
        replica: u64,
        manifest: Option<Manifest>,
        batch_floor: u64,
    ) -> Result<Self, Error> {
        let current = manifest.as_ref().map(|manifest| manifest.generation);
        let garbage = Garbage::find(&*engine, replica, current)?;
        let summaries = SummarySet::find(&*engine, replica)?;
        Ok(Self {
            inner: Arc::new(ReplicaRows {
                engine,
                replica,
                writer: Mutex::new(()),
                batch_floor,
                pinned: Mutex::default(),
                dropped_streams: Mutex::default(),
                manifest: RwLock::new(manifest),
                garbage: Mutex::new(garbage),
                damaged: Mutex::default(),
                summaries: Mutex::new(summaries),
            }),
        })
    }

    /// The newest durable checkpoint; `None` before the first.
    #[must_use]
    pub fn manifest(&self) -> Option<Manifest> {
        self.inner.manifest.read().clone()
    }

    pub(super) fn generation(&self) -> Option<u32> {
        self.inner.manifest.read().as_ref().map(|manifest| manifest.generation)
    }

    /// Reads the rows with keys above `after`, in order, until `bytes_max` is reached. Returns at least one
    /// row if any is left. All returned rows belong to the same checkpoint.
    ///
    /// # Errors
    /// [`Error::Corrupt`] when a row fails its check.
    pub fn rows(&self, after: Option<&[u8]>, bytes_max: usize) -> Result<Vec<(Bytes, Bytes)>, Error> {
        let _no_writes = self.inner.pinned.lock();
        let Some(generation) = self.generation() else { return Ok(Vec::new()) };
        Ok(self.inner.rows(generation, after, bytes_max)?.rows)
    }

    /// Like [`Self::rows`], but begins with the row `first` itself, if it exists.
    ///
    /// # Errors
    /// [`Error::Corrupt`] when a row fails its check.
    pub fn rows_from(&self, first: &[u8], bytes_max: usize) -> Result<Vec<(Bytes, Bytes)>, Error> {
        let _no_writes = self.inner.pinned.lock();
        let Some(generation) = self.generation() else { return Ok(Vec::new()) };
        let start = keyspace::row_start(self.inner.replica, generation, first);
        Ok(self.inner.rows_at(generation, &start, bytes_max)?.rows)
    }

    /// Reads the value of one row.
    ///
    /// # Errors
    /// [`Error::Corrupt`] when it fails its check.
    pub fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Error> {
        let Some(generation) = self.generation() else { return Ok(None) };
        // Fast path: a row of one piece is read atomically, even during a write. Any other result needs
        // several reads, with no write between them.
        if let Ok(Some(row)) = self.inner.short_row(generation, key) {
            return Ok(Some(row));
        }
        let _no_writes = self.inner.pinned.lock();
        let Some(generation) = self.generation() else { return Ok(None) };
        self.inner.row(generation, key)
    }

    /// Writes the changed rows and the manifest as one atomic batch, which is durable on return. A value of
    /// `None` deletes its row. If a key occurs twice, the last value wins.
    ///
    /// `garbage` lists key ranges `start..end` whose rows are obsolete, except for rows that this commit or a
    /// later one writes. They are deleted in the background, and must be reported again after a restart.
    ///
    /// # Errors
    /// [`Error::DiskFull`]: nothing was written, retry. After any other error the machine's changes may be
    /// lost, and the process must stop.
    pub fn commit(
        &self,
        fields: ManifestFields,
        rows: Vec<(Bytes, Option<Bytes>)>,
        garbage: Vec<(Bytes, Bytes)>,
    ) -> Result<Manifest, Error> {
        let rows = rows.into_iter().map(|(key, value)| (key, value.map(SplitRow::from))).collect();
        self.commit_logged(fields, rows, garbage, &BTreeMap::new())
    }

    /// Like [`Self::commit`]. `bodies` says, for each row key, where the WAL already has that row's body. The
    /// store may then point to the WAL's bytes instead of copying them, see [`Engine::adopt_segments_of`].
    ///
    /// # Errors
    /// As [`Self::commit`].
    pub fn commit_logged(
        &self,
        fields: ManifestFields,
        rows: Vec<(Bytes, Option<SplitRow>)>,
        garbage: Vec<(Bytes, Bytes)>,
        bodies: &BTreeMap<Bytes, LoggedBody>,
    ) -> Result<Manifest, Error> {
        let inner = &self.inner;
        let _writer = inner.writer.lock();
        let reached = |step| inner.engine.hit_fail_point(FailPoint::new(WriteKind::Checkpoint, step));
        let mut manifest = inner.next_manifest()?;
        manifest.fields = fields;
        let rows: BTreeMap<Bytes, Option<SplitRow>> = rows.into_iter().collect();
        let mut batch = Vec::with_capacity(rows.len() + 1);
        for (key, value) in &rows {
            let first_piece = batch.len();
            inner.change_row(&mut manifest, key, value.as_ref(), &mut batch)?;
            if let Some((row, body)) = value.as_ref().zip(bodies.get(key)) {
                body.set_origins(
                    row,
                    batch[first_piece..].iter_mut().filter_map(|(_, piece)| piece.as_mut()),
                );
            }
            inner.summaries.lock().invalidate(key);
        }
        batch.push((keyspace::manifest(inner.replica), Some(manifest.encode(inner.replica).into())));
        // Snapshots that are being sent must keep seeing the old values.
        inner.save_for_streams(&rows)?;
        reached(WriteStep::Before)?;
        {
            let _no_reads = inner.pinned.lock();
            inner.write_split(batch)?;
        }
        reached(WriteStep::Written)?;
        // Readers are locked out only for the write above, not for this sync.
        inner.engine.flush()?;
        reached(WriteStep::Durable)?;
        *inner.manifest.write() = Some(manifest.clone());
        self.record_garbage(manifest.generation, &rows, &garbage);
        Ok(manifest)
    }

    /// Queues `ranges` for deletion, and takes the rows that this commit wrote out of all queued ranges.
    fn record_garbage(
        &self,
        generation: u32,
        rows: &BTreeMap<Bytes, Option<SplitRow>>,
        ranges: &[(Bytes, Bytes)],
    ) {
        let replica = self.inner.replica;
        let row_start = |key: &[u8]| keyspace::row_start(replica, generation, key);
        let mut garbage = self.inner.garbage.lock();
        garbage.release_rejected();
        for (start, end) in ranges {
            garbage.add_counted(KeyRange { start: row_start(start), end: row_start(end) });
        }
        if garbage.has_counted() {
            for (key, _) in rows.iter().filter(|(_, value)| value.is_some()) {
                garbage.exclude_row(&row_start(key), &keyspace::row_end(replica, generation, key));
            }
        }
    }

    /// Opens a consistent stream over all rows of the newest checkpoint, while commits continue. The old
    /// values of rows that those commits change are kept in memory up to `saved_bytes_max`, and beyond that
    /// on disk.
    ///
    /// # Errors
    /// [`Error::StreamBusy`] while this replica has [`super::STREAMS_MAX`] streams; [`Error::StreamEnded`]
    /// before the first checkpoint.
    pub fn stream(&self, saved_bytes_max: usize) -> Result<RowStream, Error> {
        let _writer = self.inner.writer.lock();
        RowStream::begin(&self.inner, saved_bytes_max)
    }

    /// Starts to receive a snapshot from another replica, into a new generation.
    ///
    /// # Errors
    /// When there is no further generation.
    pub fn begin_install(&self) -> Result<CheckpointInstall, Error> {
        let generation = self.inner.garbage.lock().take_generation(self.inner.replica)?;
        Ok(CheckpointInstall::new(Arc::clone(&self.inner), generation))
    }

    /// Resumes a snapshot that an earlier process had partly received, unless garbage collection has begun to
    /// delete it. Continue with [`CheckpointInstall::compare`]. Does not touch the store.
    #[must_use]
    pub fn resume_install(&self) -> Option<CheckpointInstall> {
        let generation = self.inner.garbage.lock().take_unfinished(self.inner.replica)?;
        Some(CheckpointInstall::new(Arc::clone(&self.inner), generation))
    }

    /// Creates temporary storage for rows that need not survive this process.
    ///
    /// # Errors
    /// When there is no further generation.
    pub fn scratch(&self) -> Result<ScratchRows, Error> {
        ScratchRows::new(&self.inner)
    }

    /// Whether [`ReplicaCheckpoint::collect_garbage`] would find something. Does not touch the store.
    pub fn has_garbage(&self) -> bool {
        !self.inner.garbage.lock().is_collected()
    }

    /// Deletes about `rows_max` rows of garbage. Returns how many; 0 means that none are left, or that the
    /// rest has to wait until a stream ends.
    ///
    /// # Errors
    /// Errors of the engine.
    pub fn collect_garbage(&self, rows_max: usize) -> Result<usize, Error> {
        let inner = &self.inner;
        let _writer = inner.writer.lock();
        let deleted = inner.collect_uncounted(rows_max)?;
        // A stream needs every row that its manifest counts, garbage or not.
        if deleted > 0 || !inner.live_pins().is_empty() {
            return Ok(deleted);
        }
        inner.collect_counted(rows_max)
    }

    /// Deletes the replica. Its manifest is deleted immediately and durably. Its rows are deleted in steps by
    /// [`ReplicaCheckpoint::collect_garbage`], or by [`super::collect_destroyed`], which also works after a
    /// restart.
    ///
    /// # Errors
    /// Errors of the engine.
    pub fn destroy(&self) -> Result<(), Error> {
        let inner = &self.inner;
        let _writer = inner.writer.lock();
        let below = inner.garbage.lock().next_generation;
        let mark = destroyed_mark(inner.replica, below);
        inner.summaries.lock().invalidate_all();
        inner.write(vec![(keyspace::manifest(inner.replica), None), mark])?;
        inner.engine.flush()?;
        inner.pinned.lock().end_all("the replica was destroyed");
        *inner.manifest.write() = None;
        inner.garbage.lock().add_all_generations(inner.replica);
        Ok(())
    }
}
