//! Copies the tail of the newest WAL segment into the head (first batch) of the segment that recovery starts.
//!
//! The last batch is always copied, because it may never have been synced. If at most half of the segment is
//! still live, the whole segment is copied and freed. Otherwise each restart of a crash loop would use up a
//! segment.

use super::replay::Tail;
use crate::wal::committer::Committer;
use crate::wal::index::{EntryLocation, GroupLog, IndexedEntry};
use crate::wal::log_state::LogState;
use crate::wal::record::{HEADER_BYTES, RecordHeader, RecordKind};
use crate::wal::types::LogPosition;
use std::collections::BTreeMap;

/// An entry to copy, with its offset in the old segment.
pub(super) struct CopiedEntry {
    group: u64,
    position: LogPosition,
    offset: u32,
    body_bytes: u32,
}

/// Removes the entries to copy from the log state, and seals their segment just before them, or drops the
/// segment if it holds nothing else. Returns the entries in the order in which they were written.
pub(super) fn take_tail(
    log_state: &mut LogState,
    groups: &BTreeMap<u64, GroupLog>,
    tail: Option<&Tail>,
    segment_bytes: u64,
) -> Vec<CopiedEntry> {
    let Some(tail) = tail else {
        return Vec::new();
    };
    // The entries of a quarantined group may be unreadable. Then the next replay must find them again.
    let is_intact = |group: u64| groups.get(&group).is_some_and(|log| log.quarantined.is_none());
    let is_healthy = log_state.current().groups().all(is_intact);
    let copies_segment =
        tail.last_batch == 0 || (is_healthy && live_bytes(groups, tail.slot) <= segment_bytes / 2);
    let from = if copies_segment { 0 } else { tail.last_batch };
    let mut copied = Vec::new();
    for (group, log) in groups {
        let mut first = None;
        for (index, entry, offset) in
            last_entries_in(log, tail.slot).take_while(|(_, _, offset)| u64::from(*offset) >= from)
        {
            let position = (entry.term, index);
            copied.push(CopiedEntry { group: *group, position, offset, body_bytes: entry.body_bytes });
            first = Some(index);
        }
        if let Some(first) = first {
            let kept = first.checked_sub(1).and_then(|index| Some((log.term_of(index)?, index)));
            log_state.apply_truncate(*group, kept);
        }
    }
    copied.sort_unstable_by_key(|one| one.offset);
    if copies_segment {
        log_state.segments.pop_back();
        return copied;
    }
    let newest = log_state.current();
    newest.end = tail.last_batch;
    newest.last_number = tail.last_number - 1;
    copied
}

/// The group's trailing entries that are in the file numbered `slot`, with their offsets, newest first.
fn last_entries_in(log: &GroupLog, slot: u32) -> impl Iterator<Item = (u64, &IndexedEntry, u32)> {
    log.iter().rev().map_while(move |(index, entry)| match entry.location {
        EntryLocation::Stored { slot: at, offset } if at == slot => Some((index, entry, offset)),
        EntryLocation::Stored { .. }
        | EntryLocation::Waiting(_)
        | EntryLocation::Damaged
        | EntryLocation::Lost => None,
    })
}

/// The total size of the live entry records in the file numbered `slot`.
fn live_bytes(groups: &BTreeMap<u64, GroupLog>, slot: u32) -> u64 {
    let live = groups.values().flat_map(|log| last_entries_in(log, slot));
    live.map(|(_, entry, _)| HEADER_BYTES as u64 + u64::from(entry.body_bytes)).sum()
}

/// Builds the head, with the copied entries after the groups' states.
pub(super) fn write_head(
    committer: &mut Committer,
    slot: u32,
    moved: &[CopiedEntry],
    tail: Option<&Tail>,
    groups: &mut BTreeMap<u64, GroupLog>,
) {
    let incarnation = committer.begin_head();
    if let Some(tail) = tail {
        for entry in moved {
            // The replay has verified these bytes.
            let body = &tail.contents[entry.offset as usize + HEADER_BYTES..][..entry.body_bytes as usize];
            let header = RecordHeader::at(RecordKind::Entry, entry.group, entry.position);
            let offset = committer.push_moved(&header, body) as u32;
            let log = groups.get_mut(&entry.group).expect("moves come from these groups");
            log.set_location(entry.position.1, EntryLocation::Stored { slot, offset });
        }
    }
    committer.finish_head(slot, incarnation);
}

/// Adds the copied entries to the log state, once the head is durable.
pub(super) fn add_copied(log_state: &mut LogState, moved: &[CopiedEntry]) {
    for entry in moved {
        let applied = log_state.apply_entry(entry.group, entry.position);
        debug_assert_eq!(applied, Ok(true), "moves follow what was kept");
    }
}
