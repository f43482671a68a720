//! Summaries: compact forms of row ranges, which startup reads instead of the rows themselves. They hold the
//! state machine's page indexes (docs/adr/0072).
//!
//! ```text
//! row_count:u64le  row_bytes:u64le  row_digest:u64le  contents        in a frame of one piece
//! ```
//! A summary is a cache of one replica: no manifest counts it, and no stream carries it. It has the totals of
//! its rows, so the manifest still adds up, and reveals a summary that is out of date. Invariant: the batch
//! that writes or deletes a row deletes the summary that covers it.

use std::sync::Arc;

use bytes::{BufMut as _, Bytes};

use super::engine::Engine;
use super::frame;
use super::manifest::Manifest;
use super::replica::ReplicaCheckpoint;
use super::rows::{Batch, ReplicaRows, damaged_row};
use super::store_maintenance::for_each_head;
use super::summary_set::ValidSummary;
use crate::Error;
use crate::format::Fields;
use crate::keyspace::SummaryKey;

/// Bytes before the contents.
const TOTALS_BYTES: usize = 3 * 8;

/// A summary to store with [`ReplicaCheckpoint::add_summaries`].
#[derive(Clone, Debug)]
pub struct NewSummary {
    /// The lowest row key that the summary covers; at most 255 bytes.
    pub start: Bytes,
    /// The exclusive end of the covered keys.
    pub end: Bytes,
    /// The number of rows that it describes.
    pub row_count: u64,
    /// Opaque to this crate.
    pub contents: Bytes,
}

/// The result of [`ReplicaCheckpoint::check_summary`].
#[derive(Clone, Debug)]
pub struct SummaryCheck {
    /// The end of its keys, where the next check begins.
    pub end: Bytes,
    /// The size of the summary's contents, or `None` if it was corrupt and has been deleted.
    pub bytes: Option<u64>,
}

impl ReplicaRows {
    /// The totals and the contents of a summary; `None` if it is damaged.
    pub(super) fn read_summary(&self, stored_key: &[u8]) -> Result<Option<(Manifest, Bytes)>, Error> {
        let decode = |framed: Bytes| {
            let (_, payload) = frame::decode(stored_key, &framed).ok()?;
            let mut fields = Fields::new(&payload);
            let totals = Manifest {
                row_count: fields.u64()?,
                row_bytes: fields.u64()?,
                row_digest: fields.u64()?,
                ..Manifest::default()
            };
            Some((totals, payload.slice(TOTALS_BYTES..)))
        };
        Ok(self.engine.get(stored_key)?.and_then(decode))
    }

    /// Adds up the rows under a summary, without reading the value log. The caller holds the writer lock.
    fn covered_totals(&self, key: &SummaryKey<'_>) -> Result<Manifest, Error> {
        let (start, end) = key.covered();
        let mut totals = Manifest::default();
        for_each_head(&*self.engine, &start, &end, |stored_key, head| {
            frame::decode_head(stored_key, head)?;
            totals.add_head(stored_key, head);
            let is_first_piece = stored_key.ends_with(&[0, 0]);
            totals.row_count += u64::from(is_first_piece);
            Ok(())
        })?;
        Ok(totals)
    }
}

fn encode(stored_key: &[u8], totals: &Manifest, contents: &[u8]) -> Bytes {
    let mut payload = Vec::with_capacity(TOTALS_BYTES + contents.len());
    payload.put_u64_le(totals.row_count);
    payload.put_u64_le(totals.row_bytes);
    payload.put_u64_le(totals.row_digest);
    payload.put_slice(contents);
    frame::encode(stored_key, 1, &payload)
}

impl ReplicaCheckpoint {
    /// The size of the rows that summaries cover, bytes. Does not touch the store.
    #[must_use]
    pub fn summarized_bytes(&self) -> u64 {
        self.inner.summaries.lock().covered_bytes()
    }

    /// Start and end of the summary that covers a key, or else of the next one. Does not touch the store.
    #[must_use]
    pub fn summary_from(&self, key: &[u8]) -> Option<(Bytes, Bytes)> {
        self.inner
            .summaries
            .lock()
            .first_from(key)
            .map(|summary| (summary.start.clone(), summary.end.clone()))
    }

    /// Stores summaries of the rows as they are now, durably. Skips a summary that overlaps another one, or
    /// whose row count does not match its range. Returns how many it stored.
    ///
    /// # Errors
    /// Errors of the engine, which rejects summaries until its value log is enabled. [`Error::DiskFull`] also
    /// while the remaining space is reserved for checkpoints.
    pub fn add_summaries(&self, mut summaries: Vec<NewSummary>) -> Result<usize, Error> {
        let inner = &self.inner;
        inner.check_spare_space()?;
        let _writer = inner.writer.lock();
        let Some(generation) = self.generation() else { return Ok(0) };
        summaries.sort_by(|one, other| one.start.cmp(&other.start));
        let mut batch = Batch::new();
        let mut added: Vec<ValidSummary> = Vec::new();
        for NewSummary { start, end, row_count, contents } in summaries {
            let overlaps = added.last().is_some_and(|before| start < before.end)
                || self.summary_from(&start).is_some_and(|(next, _)| next < end);
            if overlaps || start >= end || start.len() > usize::from(u8::MAX) {
                continue;
            }
            let key = SummaryKey { replica: inner.replica, generation, start: &start, end: &end };
            let totals = inner.covered_totals(&key)?;
            if totals.row_count == row_count {
                let stored_key = key.encode();
                batch.push((stored_key.clone(), Some(encode(&stored_key, &totals, &contents))));
                added.push(ValidSummary { stored_key, start, end, covered_bytes: totals.row_bytes });
            }
        }
        let count = added.len();
        if count == 0 {
            return Ok(0);
        }
        let written = inner.write(batch).and_then(|()| inner.engine.flush());
        let mut set = inner.summaries.lock();
        for summary in added {
            match written {
                Ok(()) => set.insert(summary),
                // The write may have taken effect despite the error, so the next write must delete the
                // summary.
                Err(_) => set.obsolete.push(summary.stored_key),
            }
        }
        written.map(|()| count)
    }

    /// Reads the summary that [`Self::summary_from`] names, and compares it with the rows that it covers.
    /// `None` if there is none.
    ///
    /// # Errors
    /// [`Error::Corrupt`] when rows are missing or have fallen back to older versions, so that
    /// [`Self::open`] would reject the checkpoint; errors of the engine.
    pub fn check_summary(&self, from: &[u8]) -> Result<Option<SummaryCheck>, Error> {
        let inner = &self.inner;
        let _writer = inner.writer.lock();
        let summary = inner.summaries.lock().first_from(from).cloned();
        let Some((summary, generation)) = summary.zip(self.generation()) else { return Ok(None) };
        let ValidSummary { stored_key, start, end, .. } = summary;
        let Some((totals, contents)) = inner.read_summary(&stored_key)? else {
            inner.summaries.lock().invalidate(&start);
            inner.delete_obsolete_summaries()?;
            return Ok(Some(SummaryCheck { end, bytes: None }));
        };
        let key = SummaryKey { replica: inner.replica, generation, start: &start, end: &end };
        if inner.covered_totals(&key)? != totals {
            return Err(damaged_row(
                &stored_key,
                "the rows under this summary are not those of the manifest",
            ));
        }
        Ok(Some(SummaryCheck { end, bytes: Some(contents.len() as u64) }))
    }

    /// Deletes all summaries of a replica that is not open, so that a start reads and checks all its rows.
    /// Returns whether there were any.
    ///
    /// # Errors
    /// Errors of the engine.
    pub fn delete_summaries(engine: Arc<dyn Engine>, replica: u64) -> Result<bool, Error> {
        Self::unverified(engine, replica, None, 0)?.inner.delete_obsolete_summaries()
    }
}
