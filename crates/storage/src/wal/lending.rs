//! Lends segments to the value log, so that large bodies need not be written again (docs/adr/0091).
//!
//! The log goes on reading a lent segment, and appending to it. Batches never share a block, so nothing that
//! is durable in it changes.

use std::path::Path;

use super::Wal;
use super::index::EntryLocation;
use super::record;
use super::slots::{Slots, slot_name};
use super::types::LogPosition;
use crate::error::Error;

/// Names the body of an entry. Raft never has two bodies for one term and index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LoggedEntry {
    pub(crate) group: u64,
    pub(crate) position: LogPosition,
    pub(crate) body_bytes: usize,
}

/// Where the body of a durable entry begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BodyLocation {
    slot: u32,
    pub(crate) incarnation: u64,
    pub(crate) offset: u64,
}

impl Wal {
    /// `None`: the entry is not durable yet, is gone, or is in a segment that is not lent.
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

    /// Whether the log may take the space of another spare. A sparse one takes no space ahead of need.
    pub(crate) fn has_space_to_lend(&self) -> bool {
        let needed = self.options.segment_bytes.saturating_add(self.options.free_bytes_min);
        !self.options.is_sparse
            && self
                .disk
                .space(&self.dir)
                .is_ok_and(|space| space.is_none_or(|space| space.free_bytes >= needed))
    }

    /// Has `link` give the segment a second name, if the entry is still at that location. `true`: its bytes
    /// stay as they are while that name exists.
    pub(crate) fn lend(
        &self,
        entry: LoggedEntry,
        location: BodyLocation,
        link: impl FnOnce(&Path) -> Result<(), Error>,
    ) -> Result<bool, Error> {
        // A slot with an entry is not free, and nobody can take it while this is held.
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
        if self.disk.link_count(&path)? != 1 || !slots.spares.reserve(slot)? {
            return Ok(false);
        }
        slots.note_lending()?;
        link(&path)?;
        slots.spares.batches_at_loan = self.stats().batches;
        // Some file systems make links without counting them.
        Ok(self.disk.link_count(&path)? > 1)
    }

    /// Frees the space that was kept for segments whose second name is gone.
    pub(crate) fn end_loans(&self) -> Result<(), Error> {
        self.slots.lock().spares.remove_unneeded()
    }
}
