//! Digests of the names of all rows, by which a node keeps the name index of its access rules up to date.

use std::collections::BTreeMap;

use super::rows::RowId;
use super::{Catalog, QueueEntry};

/// Uids that share a digest. A copy of the names reads this many rows again when one changes.
const UIDS_PER_BUCKET: u64 = 128;

/// Digests of the names and marks of all rows, by which a copy of them finds what has changed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NameDigests {
    /// The digest of all rows.
    pub total: u64,
    /// The digest of each [bucket](Catalog::queues_in_bucket) that has rows.
    pub buckets: BTreeMap<u64, u64>,
}

impl NameDigests {
    /// Adds a row, or removes one that was added.
    pub(super) fn toggle(&mut self, entry: &QueueEntry) {
        let marks = entry.name_marks();
        let turn = u32::from(marks.is_partition) + 2 * u32::from(marks.is_entity);
        let hash = RowId::Queue(entry.uid).hash(entry.name.as_bytes()).rotate_left(turn);
        self.total ^= hash;
        let bucket = entry.uid / UIDS_PER_BUCKET;
        let digest = self.buckets.entry(bucket).or_default();
        *digest ^= hash;
        if *digest == 0 {
            self.buckets.remove(&bucket);
        }
    }
}

impl Catalog {
    /// The digests of all names. They change whenever a row is added, removed or renamed, or its
    /// [`NameMarks`](crate::recogniser::NameMarks) change.
    #[must_use]
    pub fn name_digests(&self) -> &NameDigests {
        &self.name_digests
    }

    /// The rows behind one of the [`NameDigests::buckets`].
    pub fn queues_in_bucket(&self, bucket: u64) -> impl Iterator<Item = &QueueEntry> {
        self.queues_from(bucket * UIDS_PER_BUCKET).take_while(move |row| row.uid / UIDS_PER_BUCKET == bucket)
    }
}
