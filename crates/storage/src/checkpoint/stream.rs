//! Streams all rows of one checkpoint, for a snapshot or a backup, while newer checkpoints are written.
//!
//! Invariants: a stream returns exactly the rows that its manifest counts. A call that fails does not advance
//! the stream, so it can be retried.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;

use crate::Error;

use super::manifest::Manifest;
use super::marks::RowMark;
use super::pins::{FoundRow, Pin};
use super::rows::{ReplicaRows, SCAN_PAIRS};

/// Reads all rows of one manifest, in key order, as they were when the stream began. The replica collects no
/// garbage of this generation meanwhile.
pub struct RowStream {
    inner: Arc<ReplicaRows>,
    number: u64,
    manifest: Manifest,
    /// Rows that have been looked up but not returned yet.
    found: VecDeque<RowMark>,
    found_through: Option<Bytes>,
    found_count: u64,
    is_all_found: bool,
    returned_through: Option<Bytes>,
}

impl RowStream {
    /// Pins the newest checkpoint. The caller holds the writer lock.
    pub(super) fn begin(inner: &Arc<ReplicaRows>, saved_bytes_max: usize) -> Result<Self, Error> {
        let manifest = inner.manifest.read().clone().ok_or_else(|| Error::StreamEnded {
            replica: inner.replica,
            why: "there is no checkpoint yet".to_owned(),
        })?;
        let number = inner.live_pins().add(manifest.generation, saved_bytes_max);
        Ok(Self {
            inner: Arc::clone(inner),
            number: number.ok_or(Error::StreamBusy { replica: inner.replica })?,
            manifest,
            found: VecDeque::new(),
            found_through: None,
            found_count: 0,
            is_all_found: false,
            returned_through: None,
        })
    }

    /// The checkpoint whose rows these are.
    #[must_use]
    pub fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    /// The next rows, about `bytes_max` bytes of them; empty at the end.
    ///
    /// # Errors
    /// [`Error::StreamEnded`] when the state could not be kept; [`Error::Corrupt`] when a row fails its
    /// check.
    pub fn next(&mut self, bytes_max: usize) -> Result<Vec<(Bytes, Bytes)>, Error> {
        let count = self.prepare(bytes_max)?;
        let rows = self.read(self.found.iter().take(count).map(|mark| mark.key.clone()))?;
        self.take(count);
        Ok(rows)
    }

    /// Like [`Self::next`], but returns only each row's key, length and checksum. Until the next call,
    /// [`Self::read`] can fetch any of these rows.
    ///
    /// # Errors
    /// As [`Self::next`].
    pub fn next_marks(&mut self, bytes_max: usize) -> Result<Vec<RowMark>, Error> {
        let count = self.prepare(bytes_max)?;
        Ok(self.take(count))
    }

    /// Reads rows that the last call of [`Self::next_marks`] returned.
    ///
    /// # Errors
    /// As [`Self::next`].
    pub fn read(&self, keys: impl Iterator<Item = Bytes>) -> Result<Vec<(Bytes, Bytes)>, Error> {
        // The lock is taken row by row: commits and deliveries wait for it.
        let read = |key: Bytes| match self.with_pin(|pin| pin.value(&self.inner, &key))? {
            Some(value) => Ok((key, value)),
            None => Err(self.corrupt("a row has vanished".to_owned())),
        };
        keys.map(read).collect()
    }

    fn with_pin<T>(&self, job: impl FnOnce(&mut Pin) -> Result<T, Error>) -> Result<T, Error> {
        let ended = |why| Error::StreamEnded { replica: self.inner.replica, why };
        job(self.inner.pinned.lock().get(self.number).map_err(ended)?)
    }

    fn corrupt(&self, why: String) -> Error {
        Error::Corrupt { what: format!("snapshot of replica {}", self.inner.replica), why }
    }

    /// Releases the rows that were already returned, and looks up the next ones. Returns how many fit into
    /// `bytes_max`.
    fn prepare(&mut self, bytes_max: usize) -> Result<usize, Error> {
        self.with_pin(|pin| {
            self.returned_through.iter().for_each(|key| pin.advance_to(key.clone()));
            Ok(())
        })?;
        while self.found.is_empty() && !self.is_all_found {
            self.find_more()?;
        }
        if self.found.is_empty() && self.found_count != self.manifest.row_count {
            let counted = self.manifest.row_count;
            return Err(
                self.corrupt(format!("{} rows were read, its manifest counts {counted}", self.found_count))
            );
        }
        let mut bytes = 0;
        let fitting = self.found.iter().take(SCAN_PAIRS).take_while(|mark| {
            let had_room = bytes < bytes_max.max(1);
            bytes += mark.row_bytes();
            had_room
        });
        Ok(fitting.count())
    }

    fn find_more(&mut self) -> Result<(), Error> {
        let rows = self.with_pin(|pin| pin.find_rows(&self.inner, self.found_through.as_ref()))?;
        let mut marks = Vec::with_capacity(rows.len());
        for (key, row) in &rows {
            match row {
                FoundRow::Stored(heads) => marks.push(heads.mark()?),
                FoundRow::Saved(value) => marks.push(RowMark::of(key.clone(), value)),
                FoundRow::Absent => {}
            }
        }
        self.is_all_found = rows.is_empty();
        self.found_through = rows.into_keys().next_back();
        self.found_count += marks.len() as u64;
        self.found.extend(marks);
        Ok(())
    }

    fn take(&mut self, count: usize) -> Vec<RowMark> {
        let marks: Vec<RowMark> = self.found.drain(..count).collect();
        self.returned_through = marks.last().map(|mark| mark.key.clone());
        marks
    }
}

impl Drop for RowStream {
    fn drop(&mut self) {
        // Async tasks drop streams, so this must not wait: `pinned` is held during writes to the disk.
        match self.inner.pinned.try_lock() {
            Some(mut pins) => pins.remove(self.number),
            None => self.inner.dropped_streams.lock().push(self.number),
        }
    }
}
