//! Copies a group's entries into a new WAL segment, so that the old segments can be recycled.
//!
//! Segments are freed oldest first. A replica that is waiting for a snapshot cannot purge its last entries,
//! because it does not know whether they are committed. It must not drop them either, because it has
//! acknowledged them. Those entries would pin the whole log. So they are rewritten in the head (the first
//! batch) of a new segment, as recovery does with the tail of the log.
//!
//! Invariant: a head takes effect completely or not at all, so a crash cannot lose the entries.

use super::Wal;
use super::committer::Committer;
use super::index::EntryLocation;
use super::read::{self, LogReader};
use super::record::{self, RecordHeader, RecordKind};
use super::shared::{LogAction, LogOperation};
use super::slots::{RESERVE_CONTROL, RESERVE_ENTRIES};
use super::types::{LogEntry, LogPosition};
use crate::error::Error;
use std::ops::Range;

type EntriesByGroup = Vec<(u64, Vec<LogEntry>)>;

/// An entry that was copied into the in-flight head, with its new location.
pub(super) struct MovedEntry {
    group: u64,
    position: LogPosition,
    location: EntryLocation,
}

impl Wal {
    /// Rewrites all durable entries of a group, so that they stop pinning older segments. Blocks until the
    /// copy is durable. Returns false, and does nothing, if the entries take more than half a segment, are
    /// already in the newest segment, or are about to be removed.
    ///
    /// A full log must spend a reserve segment on the copy, and so must get a segment back. In that case, all
    /// groups that pin the oldest segment move together.
    ///
    /// # Errors
    /// The errors of [`Wal::read`] and [`Wal::commit_pending`].
    pub fn move_forward(&self, group: u64) -> Result<bool, Error> {
        let mut committer = self.committer.lock();
        let is_full = !self.can_rotate(&committer);
        let groups = match is_full {
            true => committer.log_state.pinned_by(false).into_iter().map(|(group, _)| group).collect(),
            false => vec![group],
        };
        // The head frees a reserve segment, and takes its place.
        let needed = RESERVE_ENTRIES - usize::from(committer.log_state.is_in_reserve());
        let has_slot = !is_full || self.slots.lock().free.len() >= needed;
        if committer.in_flight.is_some() || !has_slot || !groups.contains(&group) {
            return Ok(false);
        }
        let Some(movable) = self.movable(&mut committer, &groups) else { return Ok(false) };
        let read = |(group, indexes)| {
            Ok((group, read::read(&self.shared, group, indexes, usize::MAX, LogReader::Mover)?))
        };
        let entries: Result<EntriesByGroup, Error> = movable.into_iter().map(read).collect();
        // This is checked after the read, because any operation queued from here on is written after the
        // move. Pending entries and votes do not prevent the move: they only add to the log, and may be
        // waiting for the space that it frees.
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

    /// The index range of each group's durable entries, or `None` if any of the groups cannot move.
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

    /// Starts a new segment whose head contains `entries`, and leaves `reserve` other slots free.
    fn write_moved(
        &self,
        committer: &mut Committer,
        entries: &EntriesByGroup,
        reserve: usize,
    ) -> Result<(), Error> {
        let slot = self.take_slot(committer, reserve, self.options.segments_max())?;
        // The head first records each group as empty, and then appends all of the group's entries again.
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
        // An empty batch after the head proves to the next recovery that the head was synced.
        self.mark_step(committer)
    }

    /// Points readers to the new locations of the moved entries, once the head is durable.
    pub(super) fn publish_moved(&self, committer: &mut Committer) {
        let mut shared = self.shared.lock();
        for MovedEntry { group, position, location } in std::mem::take(&mut committer.moved_entries) {
            let applied = committer.log_state.apply_entry(group, position);
            debug_assert_eq!(applied, Ok(true), "moved entries follow the purged ones");
            // Skip an index that was meanwhile truncated and appended again: that entry is still waiting to
            // be written.
            if let Some(log) = shared.groups.get_mut(&group)
                && log.get(position.1).is_some_and(|now| matches!(now.location, EntryLocation::Stored { .. }))
            {
                log.set_location(position.1, location);
            }
        }
    }
}
