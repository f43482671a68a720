//! Reads a checkpoint while it is being opened, and verifies its rows and summaries against the manifest's
//! totals.

use std::collections::VecDeque;

use bytes::Bytes;

use super::manifest::Manifest;
use super::rows::ReplicaRows;
use super::summary_set::ValidSummary;
use crate::Error;
use crate::keyspace::{self, SummaryKey};

/// Bytes that are read at a time.
const STEP_BYTES: usize = 1024 * 1024;

/// A part of a checkpoint that is being opened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CheckpointItem {
    /// A row's key and value.
    Row(Bytes, Bytes),
    /// A summary that stands for a range of rows: the lowest key that it covers, and its contents.
    Summary(Bytes, Bytes),
}

/// Iterates over a checkpoint's items in key order. Nothing built from them may be used unless
/// [`VerifiedRows::finish`] succeeds.
pub(super) struct VerifiedRows<'a> {
    store: &'a ReplicaRows,
    /// The manifest, or `None` if there is no checkpoint yet.
    manifest: Option<Manifest>,
    /// Totals of the rows that were read or summarized.
    found: Manifest,
    /// The stored key at which the next step begins.
    from: Vec<u8>,
    /// Stored keys of the summaries that are still to come, in the order of their rows.
    summaries: VecDeque<Vec<u8>>,
    step: VecDeque<CheckpointItem>,
    /// Set when all rows were read, or one could not be.
    end: Option<Result<(), Error>>,
}

impl<'a> VerifiedRows<'a> {
    pub(super) fn new(store: &'a ReplicaRows, uses_summaries: bool) -> Self {
        let manifest = store.manifest.read().clone();
        let generation = manifest.as_ref().map(|manifest| manifest.generation);
        let is_usable = |key: &mut Vec<u8>| {
            uses_summaries && SummaryKey::parse(key).is_some_and(|key| Some(key.generation) == generation)
        };
        let mut summaries: Vec<_> = store.summaries.lock().obsolete.extract_if(.., is_usable).collect();
        summaries.sort_by_cached_key(|key| SummaryKey::parse(key).map(|key| key.start.to_vec()));
        Self {
            store,
            manifest,
            found: Manifest::default(),
            from: keyspace::generation_start(store.replica, generation.unwrap_or(0)),
            summaries: summaries.into(),
            step: VecDeque::new(),
            end: None,
        }
    }

    /// Reads the next rows, or the summary that follows them; `false` at the end.
    fn read_step(&mut self) -> Result<bool, Error> {
        let Some(Manifest { generation, .. }) = self.manifest else { return Ok(false) };
        let replica = self.store.replica;
        let until = match self.summaries.front().and_then(|key| SummaryKey::parse(key)) {
            Some(next) => keyspace::row_start(replica, generation, next.start),
            None => keyspace::generation_end(replica, generation),
        };
        if self.from < until {
            let step = self.store.rows_between(generation, &self.from, &until, STEP_BYTES)?;
            self.from =
                step.rows.last().map_or(until, |(last, _)| keyspace::row_end(replica, generation, last));
            self.add(&step.totals);
            self.step.extend(step.rows.into_iter().map(|(key, value)| CheckpointItem::Row(key, value)));
            return Ok(true);
        }
        let Some(stored_key) = self.summaries.pop_front() else { return Ok(false) };
        let key = SummaryKey::parse(&stored_key).filter(|_| self.from == until);
        let Some((key, (totals, contents))) = key.zip(self.store.read_summary(&stored_key)?) else {
            tracing::warn!(replica_id = replica, "a summary is damaged, so its rows are read");
            self.store.summaries.lock().obsolete.push(stored_key);
            return Ok(true);
        };
        let start = Bytes::copy_from_slice(key.start);
        let end = Bytes::copy_from_slice(key.end);
        self.from = keyspace::row_start(replica, generation, &end);
        self.add(&totals);
        self.step.push_back(CheckpointItem::Summary(start.clone(), contents));
        self.store.summaries.lock().insert(ValidSummary {
            stored_key,
            start,
            end,
            covered_bytes: totals.row_bytes,
        });
        Ok(true)
    }

    fn add(&mut self, totals: &Manifest) {
        self.found.row_count = self.found.row_count.wrapping_add(totals.row_count);
        self.found.row_bytes = self.found.row_bytes.wrapping_add(totals.row_bytes);
        self.found.row_digest = self.found.row_digest.wrapping_add(totals.row_digest);
    }

    /// Reads the rows that are left, and checks the number and digest of all.
    pub(super) fn finish(mut self) -> Result<(), Error> {
        self.by_ref().for_each(drop);
        self.end.transpose()?;
        let Some(manifest) = self.manifest else { return Ok(()) };
        let found = self.found;
        let corrupt =
            |why| Err(Error::Corrupt { what: format!("checkpoint of replica {}", self.store.replica), why });
        if found.row_count != manifest.row_count {
            return corrupt(format!(
                "it holds {} rows, its manifest counts {}",
                found.row_count, manifest.row_count
            ));
        }
        if (found.row_bytes, found.row_digest) != (manifest.row_bytes, manifest.row_digest) {
            return corrupt("its rows are not those of its manifest: their digest differs".to_owned());
        }
        Ok(())
    }
}

impl Iterator for VerifiedRows<'_> {
    type Item = CheckpointItem;

    fn next(&mut self) -> Option<Self::Item> {
        while self.step.is_empty() && self.end.is_none() {
            match self.read_step() {
                Ok(true) => {}
                end => self.end = Some(end.map(drop)),
            }
        }
        self.step.pop_front()
    }
}
