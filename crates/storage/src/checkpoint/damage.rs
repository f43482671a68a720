//! Finds and records corrupt rows in an open checkpoint, and salvages what is left of them.
//!
//! Every read that fails a check records the row's key, so callers need not report corruption themselves. A
//! recorded row is only a suspect: it may have been deleted or replaced since.

use std::sync::Arc;

use bytes::Bytes;

use super::engine::Engine;
use super::frame;
use super::manifest::Manifest;
use super::replica::ReplicaCheckpoint;
use super::rows::{ReplicaRows, SCAN_PAIRS};
use crate::Error;
use crate::keyspace;

/// The maximum number of corrupt rows that a replica records. The scrubber will find any others again.
const DAMAGED_ROWS_MAX: usize = 4 * SCAN_PAIRS;

/// The result of one scrub step over a checkpoint's rows.
#[derive(Debug, Default)]
pub struct ScrubbedRows {
    /// The rows that passed their checks. The others were recorded as damaged.
    pub sound: Vec<(Bytes, Bytes)>,
    /// The last key that was checked, or `None` at the end of the checkpoint.
    pub last_key: Option<Bytes>,
    /// The total size of the rows that were checked, in bytes.
    pub bytes: u64,
}

/// The unverified bytes that the store still has of a row.
#[derive(Clone, Debug, Default)]
pub struct RowRemains {
    /// The row's pieces, concatenated.
    pub bytes: Bytes,
    /// Whether the disk returned all pieces. If not, a file is missing or unreadable, which may be temporary.
    pub is_complete: bool,
}

impl ReplicaRows {
    /// Like [`frame::decode`], but also records the row as damaged if it fails its check.
    pub(super) fn verify(&self, stored_key: &[u8], framed: &Bytes) -> Result<(u16, Bytes), Error> {
        frame::decode(stored_key, framed).inspect_err(|_| {
            let in_use = self.manifest.read().as_ref().map(|manifest| manifest.generation);
            if let Some((generation, key, _)) = keyspace::parse_row(self.replica, stored_key)
                && Some(generation) == in_use
            {
                self.note_damaged(key.into());
            }
        })
    }

    fn note_damaged(&self, key: Bytes) {
        let mut damaged = self.damaged.lock();
        if damaged.len() < DAMAGED_ROWS_MAX {
            damaged.insert(key);
        }
    }
}

impl ReplicaCheckpoint {
    /// Opens a checkpoint without verifying its rows, so that corrupt rows can be replaced. Only a later
    /// [`Self::open`] tells whether the result is usable. Returns `None` if the store lacks batch
    /// `batch_min`.
    ///
    /// # Errors
    /// The manifest is damaged; errors of the engine.
    pub fn open_damaged(
        engine: Arc<dyn Engine>,
        replica: u64,
        batch_min: u64,
    ) -> Result<Option<Self>, Error> {
        let stored = engine.get(&keyspace::manifest(replica))?;
        let manifest = stored.map(|stored| Manifest::decode(replica, &stored)).transpose()?;
        let newest = manifest.filter(|manifest| manifest.batch >= batch_min);
        newest.map(|manifest| Self::unverified(engine, replica, Some(manifest), 0)).transpose()
    }

    /// Records a row as damaged, for corruption that only its reader can detect.
    pub fn note_damaged(&self, key: &[u8]) {
        self.inner.note_damaged(Bytes::copy_from_slice(key));
    }

    /// Removes a row from the set of damaged rows.
    pub fn forget_damaged(&self, key: &[u8]) {
        self.inner.damaged.lock().remove(key);
    }

    /// Whether rows were recorded as damaged since the last [`Self::take_damaged`]. Does not touch the store.
    #[must_use]
    pub fn has_damaged(&self) -> bool {
        !self.inner.damaged.lock().is_empty()
    }

    /// Takes the keys that were recorded as damaged since the last call. Does not touch the store.
    #[must_use]
    pub fn take_damaged(&self) -> Vec<Bytes> {
        std::mem::take(&mut *self.inner.damaged.lock()).into_iter().collect()
    }

    /// Verifies about `bytes_max` of the rows with keys above `after`, and records the damaged ones. It
    /// blocks neither commits nor other readers unless it finds damage.
    ///
    /// # Errors
    /// When the engine cannot even list the rows.
    pub fn scrub(&self, after: Option<&[u8]>, bytes_max: usize) -> Result<ScrubbedRows, Error> {
        let Some(generation) = self.generation() else { return Ok(ScrubbedRows::default()) };
        match self.inner.rows(generation, after, bytes_max) {
            Ok(step) => Ok(ScrubbedRows {
                last_key: step.rows.last().map(|(key, _)| key.clone()),
                bytes: step.totals.row_bytes,
                sound: step.rows,
            }),
            // This unlocked scan may have seen half of a commit. Recheck with `get`, which waits for the
            // commit.
            Err(Error::Corrupt { .. }) => self.scrub_one_by_one(generation, after, bytes_max),
            Err(error) => Err(error),
        }
    }

    fn scrub_one_by_one(
        &self,
        generation: u32,
        after: Option<&[u8]>,
        bytes_max: usize,
    ) -> Result<ScrubbedRows, Error> {
        let replica = self.inner.replica;
        let start = match after {
            Some(key) => keyspace::row_end(replica, generation, key),
            None => keyspace::generation_start(replica, generation),
        };
        let end = keyspace::generation_end(replica, generation);
        let mut step = ScrubbedRows::default();
        for (stored_key, head) in self.inner.engine.scan_heads(&start, &end, SCAN_PAIRS, bytes_max.max(1))? {
            let (_, key, _) = keyspace::parse_row(replica, &stored_key)
                .ok_or_else(|| super::rows::damaged_row(&stored_key, "it is not the key of a row"))?;
            let key = Bytes::from(key);
            let is_new_row = step.last_key.as_ref() != Some(&key);
            if is_new_row && step.bytes >= bytes_max.max(1) as u64 {
                break;
            }
            step.bytes += head.bytes as u64;
            if is_new_row {
                match self.get(&key) {
                    Ok(row) => step.sound.extend(row.map(|row| (key.clone(), row))),
                    Err(Error::Corrupt { .. }) => self.note_damaged(&key),
                    Err(error) => return Err(error),
                }
                step.last_key = Some(key);
            }
        }
        Ok(step)
    }

    /// Reads what is left of a row, ignoring its checksums.
    ///
    /// # Errors
    /// When the engine cannot find its pieces.
    pub fn remains(&self, key: &[u8]) -> Result<RowRemains, Error> {
        let _no_writes = self.inner.pinned.lock();
        let Some(generation) = self.generation() else { return Ok(RowRemains::default()) };
        let start = keyspace::row_start(self.inner.replica, generation, key);
        let end = keyspace::row_end(self.inner.replica, generation, key);
        let pieces = self.inner.engine.scan(&start, &end, usize::from(u16::MAX), usize::MAX)?;
        let payloads: Vec<Bytes> =
            pieces.iter().filter_map(|(_, framed)| frame::unverified_payload(framed)).collect();
        Ok(RowRemains {
            is_complete: !pieces.is_empty() && payloads.len() == pieces.len(),
            bytes: payloads.concat().into(),
        })
    }
}
