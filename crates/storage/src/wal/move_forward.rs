//! Moves the entries of one group into a new segment, so that the old ones can be reused.
//!
//! Segments are freed oldest first. A replica that waits for a copy cannot purge its last entries, because it
//! does not know whether they are committed, and must not drop them, because it has acknowledged them. They
//! would keep the whole log alive. So they are written again in the head of a new segment, as recovery does
//! with the end of the log. Invariant: a head counts whole or not at all, so the entries are never missing.

use super::Wal;
use super::committer::Committer;
use super::index::EntryLocation;
use super::record::{self, RecordHeader, RecordKind};
use super::shared::{LogAction, LogOperation};
use super::slots::RESERVE_ENTRIES;
use super::types::{LogEntry, LogPosition};
use crate::error::Error;
use std::ops::Range;

/// An entry in the head that is being written.
pub(super) struct MovedEntry {
    group: u64,
    position: LogPosition,
    location: EntryLocation,
}

impl Wal {
    /// Writes all entries of a group again, so that they no longer keep older segments alive. Blocks until
    /// that is durable. Returns `false`, and does nothing, if they take more than half a segment, are in the
    /// newest segment already, or are being changed, or if there is no space.
    ///
    /// # Errors
    /// As [`Wal::read`] and [`Wal::commit_pending`].
    pub fn move_forward(&self, group: u64) -> Result<bool, Error> {
        let mut committer = self.committer.lock();
        if committer.in_flight.is_some() || !self.can_rotate(&committer) {
            return Ok(false);
        }
        let Some(indexes) = self.movable(&mut committer, group) else { return Ok(false) };
        let entries = self.read(group, indexes, usize::MAX);
        // Checked after the read: what is asked for from now on is written after the move.
        let changes_entries = |operation: &LogOperation| {
            let is_note = matches!(operation.action, LogAction::Checkpoint(_) | LogAction::Committed(_));
            operation.group == group && !is_note
        };
        if committer.backlog.iter().chain(&self.shared.lock().pending).any(changes_entries) {
            return Ok(false);
        }
        let written = self.write_moved(&mut committer, group, &entries?);
        self.poison_on_error(&mut committer, written).map(|()| true)
    }

    fn movable(&self, committer: &mut Committer, group: u64) -> Option<Range<u64>> {
        let newest_slot = committer.log_state.current().slot;
        let shared = self.shared.lock();
        let log = shared.groups.get(&group)?;
        let (first, oldest) = log.iter().next()?;
        let is_old = matches!(oldest.location, EntryLocation::Stored { slot, .. } if slot != newest_slot);
        let bytes: u64 =
            log.iter().map(|(_, entry)| record::HEADER_BYTES as u64 + u64::from(entry.body_bytes)).sum();
        (is_old && bytes <= self.options.record_bytes_max()).then_some(first..log.next_index()?)
    }

    fn write_moved(&self, committer: &mut Committer, group: u64, entries: &[LogEntry]) -> Result<(), Error> {
        let slot = self.take_slot(committer, RESERVE_ENTRIES)?;
        // The head says that the group has no entries, and then has them all.
        committer.log_state.apply_truncate(group, None);
        let incarnation = committer.begin_head();
        for entry in entries {
            let position = (entry.term, entry.index);
            let header = RecordHeader::at(RecordKind::Entry, group, position);
            let offset = committer.push_moved(&header, &entry.body) as u32;
            let location = EntryLocation::Stored { slot, offset };
            committer.moved_entries.push(MovedEntry { group, position, location });
        }
        committer.finish_head(slot, incarnation);
        self.sync_in_flight(committer)?;
        // Proves the head to the next recovery.
        self.mark_step(committer)
    }

    /// The head is durable: its entries are read from there.
    pub(super) fn publish_moved(&self, committer: &mut Committer) {
        let mut shared = self.shared.lock();
        for MovedEntry { group, position, location } in std::mem::take(&mut committer.moved_entries) {
            let entered = committer.log_state.apply_entry(group, position);
            debug_assert_eq!(entered, Ok(true), "moved entries follow the purged ones");
            // An entry that waits to be written has taken the place of the moved one.
            if let Some(log) = shared.groups.get_mut(&group)
                && log.get(position.1).is_some_and(|now| matches!(now.location, EntryLocation::Stored { .. }))
            {
                log.set_location(position.1, location);
            }
        }
    }
}
