//! The in-memory index of one Raft group's log, as callers see it: the group's state and the location of each
//! entry, including entries that are not written yet.
//!
//! The bodies of the newest entries are cached: all that are waiting for a sync, and durable ones up to the
//! WAL's cache limit.
//!
//! Invariant: `cache` holds the bodies of a suffix of `entries`. An entry without a cached body is on disk.

use super::head::GroupLogState;
use super::types::{GroupState, LogEntry, LogPosition};
use bytes::Bytes;
use std::collections::VecDeque;

/// Where an entry's record is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum EntryLocation {
    /// Not durable yet. Holds the id of the append, because the index may be truncated and appended again
    /// before the first write completes.
    Waiting(u64),
    /// Durable, at `offset` in the segment file numbered `slot`.
    Stored { slot: u32, offset: u32 },
    /// Recovery found the record, but its body failed the CRC check.
    Damaged,
    /// The record was in bytes that recovery could not read, or may have been replaced by one of those. Its
    /// term is not certain.
    Lost,
}

impl EntryLocation {
    pub(crate) fn is_unreadable(self) -> bool {
        matches!(self, Self::Damaged | Self::Lost)
    }
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct IndexedEntry {
    pub(crate) term: u64,
    pub(crate) body_bytes: u32,
    pub(crate) location: EntryLocation,
}

/// One group's state, entry index and body cache.
#[derive(Debug, Default)]
pub(crate) struct GroupLog {
    pub(crate) vote: Option<Bytes>,
    pub(crate) committed: Option<LogPosition>,
    pub(crate) checkpoint_batch: u64,
    pub(crate) quarantined: Option<String>,
    /// Whether the quarantine is for more than unreadable entries: the vote or the end of the log is
    /// uncertain.
    pub(crate) has_lost_state: bool,
    /// The last of the entries between the purged position and `entries` that no live segment holds.
    pub(crate) missing_through: Option<LogPosition>,
    /// Whether the group is exempt from a node-wide quarantine.
    pub(crate) is_readmitted: bool,
    purged: Option<LogPosition>,
    /// The log index of `entries[0]`. Meaningless while `entries` is empty.
    first_index: u64,
    entries: VecDeque<IndexedEntry>,
    cache: VecDeque<Bytes>,
}

impl GroupLog {
    pub(crate) fn from_state(written: &GroupLogState) -> Self {
        Self {
            vote: written.vote.clone(),
            committed: written.committed,
            checkpoint_batch: written.checkpoint_batch,
            quarantined: written.quarantined.clone(),
            has_lost_state: written.quarantined.is_some(),
            is_readmitted: written.is_readmitted,
            purged: written.purged,
            ..Self::default()
        }
    }

    pub(crate) fn state(&self) -> GroupState {
        GroupState {
            vote: self.vote.clone(),
            purged: self.purged,
            last: self.last(),
            committed: self.committed,
            checkpoint_batch: self.checkpoint_batch,
        }
    }

    pub(crate) fn last(&self) -> Option<LogPosition> {
        match self.entries.back() {
            Some(entry) => Some((entry.term, self.first_index + self.entries.len() as u64 - 1)),
            None => self.missing_through.or(self.purged),
        }
    }

    /// The index that the next entry must have, or `None` if the log is new and accepts any index.
    pub(crate) fn next_index(&self) -> Option<u64> {
        self.last().map(|(_, index)| index + 1)
    }

    pub(crate) fn get(&self, index: u64) -> Option<&IndexedEntry> {
        let at = index.checked_sub(self.first_index)?;
        self.entries.get(usize::try_from(at).ok()?)
    }

    fn get_mut(&mut self, index: u64) -> Option<&mut IndexedEntry> {
        let at = index.checked_sub(self.first_index)?;
        self.entries.get_mut(usize::try_from(at).ok()?)
    }

    pub(crate) fn cached(&self, index: u64) -> Option<&Bytes> {
        let at = index.checked_sub(self.first_index)?;
        let before = (self.entries.len() - self.cache.len()) as u64;
        self.cache.get(usize::try_from(at.checked_sub(before)?).ok()?)
    }

    pub(crate) fn term_of(&self, index: u64) -> Option<u64> {
        match (self.purged, self.missing_through) {
            (Some((term, at)), _) | (_, Some((term, at))) if at == index => Some(term),
            _ => self.get(index).map(|entry| entry.term),
        }
    }

    /// The index of the last entry that recovery found to be damaged or missing.
    pub(crate) fn last_unreadable(&self) -> Option<u64> {
        let indexed = self.iter().rfind(|(_, entry)| entry.location.is_unreadable());
        indexed.map(|(index, _)| index).or(self.missing_through.map(|(_, index)| index))
    }

    /// Describes the first entries that recovery found to be damaged or missing.
    pub(crate) fn describe_unreadable(&self) -> Option<String> {
        if let Some((_, last)) = self.missing_through {
            let first = self.purged.map_or(0, |(_, index)| index + 1);
            return Some(format!("entries {first} to {last} are missing"));
        }
        let (index, _) = self.iter().find(|(_, entry)| entry.location.is_unreadable())?;
        Some(format!("entry {index} is damaged"))
    }

    /// Marks the entries after index `certain` as lost, or all if that is `None`.
    pub(crate) fn lose_after(&mut self, certain: Option<u64>) {
        for (index, entry) in (self.first_index..).zip(&mut self.entries) {
            if Some(index) > certain {
                entry.location = EntryLocation::Lost;
            }
        }
    }

    /// Adds an entry that is not durable yet, and caches its body. The caller has checked that it follows the
    /// last entry.
    pub(crate) fn append_waiting(&mut self, entry: &LogEntry, append_id: u64) {
        let indexed = IndexedEntry {
            term: entry.term,
            body_bytes: entry.body.len() as u32,
            location: EntryLocation::Waiting(append_id),
        };
        self.push(entry.index, indexed);
        self.cache.push_back(entry.body.clone());
    }

    /// Adds an entry that recovery found. Its body stays on disk.
    pub(crate) fn append_recovered(&mut self, index: u64, entry: IndexedEntry) {
        debug_assert!(self.cache.is_empty(), "recovery caches nothing");
        self.push(index, entry);
    }

    fn push(&mut self, index: u64, entry: IndexedEntry) {
        if self.entries.is_empty() {
            self.first_index = index;
        }
        debug_assert_eq!(index, self.first_index + self.entries.len() as u64, "entries follow each other");
        self.entries.push_back(entry);
    }

    /// Records that the entry is durable at `location`. Returns the bytes that can now be evicted, which is 0
    /// if the entry has meanwhile been removed or replaced.
    pub(crate) fn mark_stored(&mut self, index: u64, append_id: u64, location: EntryLocation) -> usize {
        match self.get_mut(index) {
            Some(entry) if entry.location == EntryLocation::Waiting(append_id) => {
                entry.location = location;
                entry.body_bytes as usize
            }
            _ => 0,
        }
    }

    /// Records that the entry was copied to another location.
    pub(crate) fn set_location(&mut self, index: u64, location: EntryLocation) {
        if let Some(entry) = self.get_mut(index) {
            entry.location = location;
        }
    }

    /// Evicts the bodies of durable entries up to and including `index`. Returns the bytes freed.
    pub(crate) fn evict(&mut self, index: u64) -> usize {
        let mut freed = 0;
        while !self.cache.is_empty() {
            let at = self.entries.len() - self.cache.len();
            if self.first_index + at as u64 > index
                || matches!(self.entries[at].location, EntryLocation::Waiting(_))
            {
                break;
            }
            freed += self.entries[at].body_bytes as usize;
            self.cache.pop_front();
        }
        freed
    }

    /// Drops the entries after index `kept`, or all if that is `None`. Returns the bytes of durable bodies
    /// that left the cache.
    pub(crate) fn truncate(&mut self, kept: Option<u64>) -> usize {
        let mut freed = 0;
        while let Some(entry) = self.entries.back() {
            let last = self.first_index + self.entries.len() as u64 - 1;
            if kept.is_some_and(|kept| last <= kept) {
                break;
            }
            if self.cache.pop_back().is_some() && !matches!(entry.location, EntryLocation::Waiting(_)) {
                freed += entry.body_bytes as usize;
            }
            self.entries.pop_back();
        }
        freed
    }

    /// Drops the entries up to and including `upto`. Returns the bytes of durable bodies that left the cache.
    pub(crate) fn purge(&mut self, upto: LogPosition) -> usize {
        if self.purged.is_some_and(|(_, purged)| upto.1 <= purged) {
            return 0;
        }
        self.purged = Some(upto);
        self.missing_through.take_if(|(_, last)| *last <= upto.1);
        let mut freed = 0;
        while let Some(entry) = self.entries.front() {
            if self.first_index > upto.1 {
                break;
            }
            // The cache is a suffix, so it holds the first entry only if it holds them all.
            if self.cache.len() == self.entries.len() {
                self.cache.pop_front();
                freed += if matches!(entry.location, EntryLocation::Waiting(_)) {
                    0
                } else {
                    entry.body_bytes as usize
                };
            }
            self.entries.pop_front();
            self.first_index += 1;
        }
        freed
    }

    /// Drops all entries. Returns the bytes of durable bodies that left the cache.
    pub(crate) fn clear(&mut self) -> usize {
        self.truncate(None)
    }

    /// Entries with their indexes, oldest first.
    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = (u64, &IndexedEntry)> {
        self.entries.iter().enumerate().map(|(at, entry)| (self.first_index + at as u64, entry))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn filled(range: std::ops::RangeInclusive<u64>) -> GroupLog {
        let mut log = GroupLog::default();
        for index in range {
            log.append_waiting(&LogEntry { index, term: 1, body: Bytes::from(vec![0; 10]) }, 7);
        }
        log
    }

    #[test]
    fn waiting_bodies_are_never_evicted() {
        let mut log = filled(1..=4);
        let location = EntryLocation::Stored { slot: 0, offset: 0 };
        assert_eq!(log.mark_stored(1, 7, location), 10);
        assert_eq!(log.mark_stored(3, 7, location), 10);
        assert_eq!(log.evict(4), 10);
        assert!(log.cached(1).is_none());
        assert!(log.cached(2).is_some());
        assert_eq!(log.mark_stored(2, 6, location), 0, "another append of the same index");
    }

    #[test]
    fn truncate_and_purge_count_what_leaves_the_cache() {
        let mut log = filled(1..=6);
        let location = EntryLocation::Stored { slot: 0, offset: 0 };
        for index in 1..=5 {
            log.mark_stored(index, 7, location);
        }
        assert_eq!(log.evict(2), 20);
        assert_eq!(log.truncate(Some(4)), 10, "5 was stored, 6 was not");
        assert_eq!(log.purge((1, 3)), 10, "1 and 2 had left before");
        assert_eq!((log.first_index, log.last()), (4, Some((1, 4))));
        assert_eq!(log.purge((2, 9)), 10);
        assert_eq!(log.last(), Some((2, 9)));
        assert_eq!(log.next_index(), Some(10));
    }
}
