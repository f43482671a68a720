//! Continues a replay after a *gap*: bytes that cannot be read, and may have held any record of any group.
//!
//! The next head or summary repeats the state of every group, so a gap before one costs only entries. Those
//! are indexed as lost, and quarantine their group unless they are purged or truncated later.

use super::replay::Replay;
use crate::wal::index::{EntryLocation, IndexedEntry};
use crate::wal::log_state::ByIndex;
use crate::wal::types::LogPosition;

/// The most lost entries that are indexed one by one, which keeps the entries before them readable. There are
/// more if the gap held the purge after a snapshot.
const INDEXED_ENTRIES_MAX: u64 = 1 << 20;

/// What was certain about a group when the replay reached a gap.
#[derive(Clone, Copy)]
pub(super) struct BeforeGap {
    /// The entries up to this index cannot have been truncated in the gap.
    committed: Option<u64>,
}

impl Replay {
    /// Records a gap that may affect any group.
    pub(super) fn open_gap(&mut self, why: String) {
        self.gap.get_or_insert(why);
        for group in self.groups.keys().copied().collect::<Vec<_>>() {
            self.open_gap_of(group);
        }
    }

    pub(super) fn open_gap_of(&mut self, group: u64) {
        let replayed = self.groups.entry(group).or_default();
        replayed.before_gap.get_or_insert(BeforeGap { committed: replayed.log.committed.index_or_none() });
    }

    /// Joins the group's entries to the first record after a gap that tells where its log ends: at index
    /// `end`. `witness` is the position that this record names, which is at `end` or directly after it.
    pub(super) fn close_gap_of(&mut self, group: u64, end: Option<u64>, witness: Option<LogPosition>) {
        let Some(replayed) = self.groups.get_mut(&group) else { return };
        let Some(before) = replayed.before_gap.take() else { return };
        let Some((end, (term, index))) = end.zip(witness) else {
            return self.truncate(group, None);
        };
        // The gap may have held a truncation and other entries in their place. But two logs that have entries
        // of one term agree up to the earlier of them.
        let last = replayed.log.last().index_or_none();
        if last.and_then(|last| replayed.log.term_of(last.min(index))) != Some(term) {
            replayed.log.lose_after(before.committed);
        }
        let kept = (replayed.log.term_of(end).filter(|_| end < index).unwrap_or(term), end);
        match last {
            Some(last) if end <= last => self.truncate(group, Some(kept)),
            Some(last) if end - last <= INDEXED_ENTRIES_MAX => {
                // Their terms are unknown, and at most that of the witness.
                let lost = IndexedEntry { term, body_bytes: 0, location: EntryLocation::Lost };
                (last + 1..=end).for_each(|index| self.replay_entry(group, index, lost));
            }
            _ => {
                replayed.log.clear();
                replayed.log.missing_through = Some(kept);
                self.log_state.group_mut(group).last = Some(kept);
            }
        }
    }
}
