//! Lends WAL segments to the checkpoint store's value log, so that large bodies are written only once
//! (docs/adr/0091).
//!
//! To *lend* a segment is to let the value log create a hard link to its file. The WAL never overwrites such
//! a file: when it needs the slot again, it swaps in a preallocated *spare* file (see `spares.rs`).
//!
//! The WAL keeps reading a lent segment, and appending to it. Batches never share a block, so an append
//! changes no durable bytes.

use std::path::Path;

use super::Wal;
use super::index::EntryLocation;
use super::record;
use super::slots::{Slots, slot_name};
use super::types::LogPosition;
use crate::error::Error;

/// Identifies the body of an entry. Raft never has two bodies for one term and index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LoggedEntry {
    pub(crate) group: u64,
    pub(crate) position: LogPosition,
    pub(crate) body_bytes: usize,
}

/// Where the body of a durable entry begins: its segment, and the offset in that segment's file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BodyLocation {
    slot: u32,
    pub(crate) incarnation: u64,
    pub(crate) offset: u64,
}

impl Wal {
    /// Finds an entry's body on disk. Returns `None` if the entry is not durable yet, has been removed, or is
    /// in a segment that may not be lent.
    pub(crate) fn locate_body(&self, entry: LoggedEntry) -> Option<BodyLocation> {
        let shared = self.shared.lock();
        shared.check_group(entry.group).ok()?;
        let (term, index) = entry.position;
        let found = shared.groups.get(&entry.group)?.get(index)?;
        let EntryLocation::Stored { slot, offset } = found.location else { return None };
        let incarnation = shared.incarnations[slot as usize];
        let is_same = found.term == term && found.body_bytes as usize == entry.body_bytes;
        // An earlier process may have lent its segments already, and they would be counted twice.
        let is_lendable =
            incarnation >= shared.first_incarnation && !shared.damaged.contains_key(&incarnation);
        let offset = u64::from(offset) + record::HEADER_BYTES as u64;
        (is_same && is_lendable).then_some(BodyLocation { slot, incarnation, offset })
    }

    pub(crate) fn segment_bytes(&self) -> u64 {
        self.options.segment_bytes
    }

    pub(crate) fn newest_incarnation(&self) -> u64 {
        self.shared.lock().incarnations.iter().copied().max().unwrap_or(0)
    }

    /// Whether the disk has space for another spare file. A sparse log never lends, because it allocates no
    /// space in advance.
    pub(crate) fn has_space_to_lend(&self) -> bool {
        let needed = self.options.segment_bytes.saturating_add(self.options.free_bytes_min);
        !self.options.is_sparse
            && self
                .disk
                .space(&self.dir)
                .is_ok_and(|space| space.is_none_or(|space| space.free_bytes >= needed))
    }

    /// Calls `link` to hard-link the segment file, provided that the entry is still at `location`. If this
    /// returns true, the entry's bytes will not change while the link exists.
    pub(crate) fn lend(
        &self,
        entry: LoggedEntry,
        location: BodyLocation,
        link: impl FnOnce(&Path) -> Result<(), Error>,
    ) -> Result<bool, Error> {
        // A slot that holds an entry is not free, and cannot be recycled while this lock is held.
        let mut slots = self.slots.lock();
        if self.locate_body(entry) != Some(location) {
            return Ok(false);
        }
        let lent = self.lend_slot(&mut slots, location.slot, link);
        if !matches!(lent, Ok(true)) {
            let removed = slots.spares.remove_unneeded();
            return lent.and(removed).map(|()| false);
        }
        lent
    }

    fn lend_slot(
        &self,
        slots: &mut Slots,
        slot: u32,
        link: impl FnOnce(&Path) -> Result<(), Error>,
    ) -> Result<bool, Error> {
        let path = self.dir.join(slot_name(slot));
        // The spare is allocated before the link, so that a full disk cannot cost the log a segment.
        if self.disk.link_count(&path)? != 1 || !slots.spares.reserve(slot)? {
            return Ok(false);
        }
        slots.set_lent_flag()?;
        link(&path)?;
        slots.spares.batches_at_loan = self.stats().batches;
        // Some file systems create links without counting them, and the link count is the only record of a
        // loan.
        Ok(self.disk.link_count(&path)? > 1)
    }

    /// Deletes the spare files of segments whose hard link in the value log is gone.
    pub(crate) fn end_loans(&self) -> Result<(), Error> {
        self.slots.lock().spares.remove_unneeded()
    }
}
