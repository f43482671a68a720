//! Reads all rows of a checkpoint that is being opened, and compares them with its manifest.

use bytes::Bytes;

use super::manifest::Manifest;
use super::rows::ReplicaRows;
use crate::Error;

/// Bytes that are read at a time.
const STEP_BYTES: usize = 1024 * 1024;

/// The rows, in order. Nothing that was made of them may be used unless [`VerifiedRows::finish`] succeeds.
pub(super) struct VerifiedRows<'a> {
    store: &'a ReplicaRows,
    /// `None`: there is no checkpoint yet.
    manifest: Option<Manifest>,
    /// Totals of the rows that were read.
    found: Manifest,
    last_key: Option<Bytes>,
    step: std::vec::IntoIter<(Bytes, Bytes)>,
    /// Set when all rows were read, or one could not be.
    end: Option<Result<(), Error>>,
}

impl<'a> VerifiedRows<'a> {
    pub(super) fn new(store: &'a ReplicaRows) -> Self {
        let (manifest, step) = (store.manifest.read().clone(), Vec::new().into_iter());
        Self { store, manifest, found: Manifest::default(), last_key: None, step, end: None }
    }

    /// Reads the next rows; `false`: there are none.
    fn read_step(&mut self) -> Result<bool, Error> {
        let Some(manifest) = &self.manifest else { return Ok(false) };
        let step = self.store.rows(manifest.generation, self.last_key.as_deref(), STEP_BYTES)?;
        let Some((last, _)) = step.rows.last() else { return Ok(false) };
        self.last_key = Some(last.clone());
        self.found.row_count += step.totals.row_count;
        self.found.row_bytes = self.found.row_bytes.wrapping_add(step.totals.row_bytes);
        self.found.row_digest = self.found.row_digest.wrapping_add(step.totals.row_digest);
        self.step = step.rows.into_iter();
        Ok(true)
    }

    /// Reads the rows that are left, and checks the number and digest of all.
    pub(super) fn finish(mut self) -> Result<(), Error> {
        self.by_ref().for_each(drop);
        self.end.transpose()?;
        let (Some(manifest), found) = (self.manifest, self.found) else { return Ok(()) };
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
    type Item = (Bytes, Bytes);

    fn next(&mut self) -> Option<Self::Item> {
        if self.step.len() == 0 && self.end.is_none() {
            match self.read_step() {
                Ok(true) => {}
                end => self.end = Some(end.map(drop)),
            }
        }
        self.step.next()
    }
}
