//! Inboxes: the number of the last message that this queue or topic accepted from each source, that is, from
//! each binding that feeds it and each queue that transfers messages here.
//!
//! Messages up to that number are skipped, which makes a retried transfer harmless.
//!
//! The inbox of a deleted source is *forgotten*. A late retry from that source would then look like a first
//! transfer, so forgetting begins a new *epoch*, and only a transfer of the current epoch opens an inbox.

use std::collections::BTreeMap;

use crate::digest;
use crate::ids::{QueueUid, Sequence};
use crate::queue::collections::lazy::shared_default;
use crate::rows::InboxRow;

#[derive(Debug, Default)]
pub(in crate::queue) struct Inboxes {
    by_source: BTreeMap<QueueUid, InboxRow>,
    /// Sum of the hashes of all. A queue without inboxes adds nothing, so that older checkpoints keep their
    /// digest.
    hash_sum: u64,
    epoch: u64,
}

shared_default!(Inboxes);

fn hash(row: &InboxRow) -> u64 {
    match row.refused {
        0 => digest::words(35, &[row.source, row.through]),
        refused => digest::words(260, &[row.source, row.through, refused]),
    }
}

impl Inboxes {
    pub(in crate::queue) fn of_rows(rows: &[InboxRow], epoch: u64) -> Self {
        let mut inboxes = Self { epoch, ..Self::default() };
        rows.iter().for_each(|row| inboxes.insert(*row));
        inboxes
    }

    pub(in crate::queue) fn to_rows(&self) -> Vec<InboxRow> {
        self.by_source.values().copied().collect()
    }

    pub(in crate::queue) fn len(&self) -> usize {
        self.by_source.len()
    }

    pub(in crate::queue) fn sources(&self) -> impl Iterator<Item = QueueUid> {
        self.by_source.keys().copied()
    }

    pub(in crate::queue) fn epoch(&self) -> u64 {
        self.epoch
    }

    /// Removes the inboxes of deleted sources. Begins a new epoch if there was one.
    pub(in crate::queue) fn forget(&mut self, sources: &[QueueUid]) {
        let count_before = self.len();
        sources.iter().for_each(|source| self.remove(*source));
        self.epoch = self.epoch.wrapping_add(u64::from(self.len() < count_before));
    }

    /// The last message taken from a source; `None`: it has no inbox.
    pub(in crate::queue) fn taken_through(&self, source: QueueUid) -> Option<Sequence> {
        self.by_source.get(&source).map(|row| row.through)
    }

    /// Records the last message taken from a source. Opens its inbox if there is none.
    pub(in crate::queue) fn put(&mut self, source: QueueUid, through: Sequence) {
        self.insert(InboxRow { source, through, refused: 0 });
    }

    pub(in crate::queue) fn is_refused(&self, source: QueueUid, number: Sequence) -> bool {
        self.by_source.get(&source).is_some_and(|row| number <= row.refused)
    }

    /// Remembers a rejection until a later message is taken.
    pub(in crate::queue) fn refuse(&mut self, source: QueueUid, number: Sequence) {
        if let Some(row) = self.by_source.get(&source).copied() {
            self.insert(InboxRow { refused: row.refused.max(number), ..row });
        }
    }

    fn insert(&mut self, row: InboxRow) {
        self.remove(row.source);
        self.hash_sum = self.hash_sum.wrapping_add(hash(&row));
        self.by_source.insert(row.source, row);
    }

    pub(in crate::queue) fn remove(&mut self, source: QueueUid) {
        if let Some(row) = self.by_source.remove(&source) {
            self.hash_sum = self.hash_sum.wrapping_sub(hash(&row));
        }
    }

    pub(in crate::queue) fn hash_sum(&self) -> u64 {
        self.hash_sum
    }

    /// Checks the invariants of this part: see [`crate::invariants::check`].
    pub(in crate::queue) fn check(&self) -> Result<(), String> {
        let hashes = self.by_source.values().map(hash);
        let sum = hashes.fold(0, u64::wrapping_add);
        if sum == self.hash_sum { Ok(()) } else { Err("sum of inboxes is wrong".into()) }
    }
}
