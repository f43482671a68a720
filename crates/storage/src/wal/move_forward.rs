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
use super::slots::{RESERVE_CONTROL, RESERVE_ENTRIES};
use super::types::{LogEntry, LogPosition};
use crate::error::Error;
use std::ops::Range;

type EntriesByGroup = Vec<(u64, Vec<LogEntry>)>;

/// An entry in the head that is being written.
pub(super) struct MovedEntry {
    group: u64,
    position: LogPosition,
    location: EntryLocation,
}

impl Wal {
    /// Writes all stored entries of a group again, so that they no longer keep older segments alive. Blocks
    /// until that is durable. Returns `false`, and does nothing, if they take more than half a segment, are
    /// in the newest segment already, or are being removed.
    ///
    /// A full log has only its reserve for that, and must get a segment back. So there, all groups move
    /// together that keep the oldest segment.
    ///
    /// # Errors
    /// As [`Wal::read`] and [`Wal::commit_pending`].
    pub fn move_forward(&self, group: u64) -> Result<bool, Error> {
        let mut committer = self.committer.lock();
        let is_full = !self.can_rotate(&committer);
        let groups = match is_full {
            true => committer.log_state.pinned_by(false).into_iter().map(|(group, _)| group).collect(),
            false => vec![group],
        };
        let has_slot = !is_full || self.slots.lock().free.len() >= RESERVE_ENTRIES;
        if committer.in_flight.is_some() || !has_slot || !groups.contains(&group) {
            return Ok(false);
        }
        let Some(movable) = self.movable(&mut committer, &groups) else { return Ok(false) };
        let read = |(group, indexes)| Ok((group, self.read(group, indexes, usize::MAX)?));
        let entries: Result<EntriesByGroup, Error> = movable.into_iter().map(read).collect();
        // Checked after the read: what is asked for from now on is written after the move. Entries and votes
        // that wait only add to the log, and may be waiting for the space that the move frees.
        let removes_entries = |operation: &LogOperation| {
            let only_adds = matches!(
                operation.action,
                LogAction::Checkpoint(_)
                    | LogAction::Committed(_)
                    | LogAction::Append { .. }
                    | LogAction::Vote(_)
            );
            groups.contains(&operation.group) && !only_adds
        };
        if committer.backlog.iter().chain(&self.shared.lock().pending).any(removes_entries) {
            return Ok(false);
        }
        let reserve = if is_full { RESERVE_CONTROL } else { RESERVE_ENTRIES };
        let written = self.write_moved(&mut committer, &entries?, reserve);
        self.poison_on_error(&mut committer, written).map(|()| true)
    }

    /// The stored entries of each group, if all of them can move.
    fn movable(&self, committer: &mut Committer, groups: &[u64]) -> Option<Vec<(u64, Range<u64>)>> {
        let newest_slot = committer.log_state.current().slot;
        let shared = self.shared.lock();
        let mut bytes = 0;
        let mut movable = Vec::new();
        for &group in groups {
            let log = shared.groups.get(&group)?;
            let (first, oldest) = log.iter().next()?;
            if !matches!(oldest.location, EntryLocation::Stored { slot, .. } if slot != newest_slot) {
                return None;
            }
            let mut end = first;
            for (index, entry) in
                log.iter().take_while(|(_, one)| matches!(one.location, EntryLocation::Stored { .. }))
            {
                bytes += record::HEADER_BYTES as u64 + u64::from(entry.body_bytes);
                end = index + 1;
            }
            movable.push((group, first..end));
        }
        (bytes <= self.options.record_bytes_max()).then_some(movable)
    }

    fn write_moved(
        &self,
        committer: &mut Committer,
        entries: &EntriesByGroup,
        reserve: usize,
    ) -> Result<(), Error> {
        let slot = self.take_slot(committer, reserve)?;
        // The head says that a group has no entries, and then has them all.
        for (group, _) in entries {
            committer.log_state.apply_truncate(*group, None);
        }
        let incarnation = committer.begin_head();
        for (group, entry) in entries.iter().flat_map(|(group, all)| all.iter().map(|one| (*group, one))) {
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
