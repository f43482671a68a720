//! The state that results from all records written to the WAL: each group's state, and which segments still
//! hold live entries.
//!
//! The committer applies each record when it writes it, and recovery when it reads it, so both arrive at the
//! same state. This state lags behind what callers see, which also includes pending operations.
//!
//! Invariant: a segment without `ranges` is not needed once a newer segment's head (its first batch, which
//! repeats the state of all groups) is synced.

use super::head::{GroupLogState, Manifest, NodeQuarantine, SealedSegment};
use super::types::LogPosition;
use bytes::Bytes;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

/// One use of a segment file. `slot` is the file's number, and `incarnation` increases with every new
/// segment.
#[derive(Debug, Clone)]
pub(crate) struct Segment {
    pub(crate) slot: u32,
    pub(crate) incarnation: u64,
    /// The offset of the next batch. In a sealed segment, this is where its data ends.
    pub(crate) end: u64,
    /// The number of the segment's last batch.
    pub(crate) last_number: u64,
    /// Whether the segment was taken from the reserve of a full log, and is for control records only.
    pub(crate) is_reserve: bool,
    /// For each group, the first and last index of its entries in this segment that are neither purged nor
    /// truncated.
    ranges: BTreeMap<u64, (u64, u64)>,
}

impl Segment {
    pub(crate) fn new(slot: u32, incarnation: u64, end: u64, last_number: u64) -> Self {
        Self { slot, incarnation, end, last_number, is_reserve: false, ranges: BTreeMap::new() }
    }

    /// The groups that have live entries in it.
    pub(crate) fn groups(&self) -> impl Iterator<Item = u64> {
        self.ranges.keys().copied()
    }

    /// Whether the segment holds no live entries.
    fn is_dead(&self) -> bool {
        self.ranges.is_empty()
    }
}

#[derive(Debug, Default)]
pub(crate) struct LogState {
    pub(crate) groups: BTreeMap<u64, GroupLogState>,
    /// The segments, oldest first. New batches go to the last one.
    pub(crate) segments: VecDeque<Segment>,
    pub(crate) node_quarantine: Option<NodeQuarantine>,
    /// Number of the batch that is being written or read.
    pub(crate) batch_number: u64,
}

/// The error for an entry that does not directly follow the group's last entry.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Gap {
    pub(crate) expected: u64,
}

impl LogState {
    pub(crate) fn current(&mut self) -> &mut Segment {
        self.segments.back_mut().expect("an open log has a current segment")
    }

    pub(crate) fn group_mut(&mut self, group: u64) -> &mut GroupLogState {
        let first_batch = self.batch_number;
        self.groups.entry(group).or_insert_with(|| GroupLogState { first_batch, ..GroupLogState::default() })
    }

    /// Adds an entry to the current segment. Returns false, and ignores the entry, if its index is already
    /// purged.
    pub(crate) fn apply_entry(&mut self, group: u64, (term, index): LogPosition) -> Result<bool, Gap> {
        let written = self.group_mut(group);
        if written.purged.is_some_and(|(_, purged)| index <= purged) {
            return Ok(false);
        }
        if let Some((_, last)) = written.last
            && index != last + 1
        {
            return Err(Gap { expected: last + 1 });
        }
        written.last = Some((term, index));
        let ranges = &mut self.segments.back_mut().expect("entries are in a segment").ranges;
        ranges.entry(group).or_insert((index, index)).1 = index;
        Ok(true)
    }

    pub(crate) fn apply_vote(&mut self, group: u64, vote: Bytes) {
        self.group_mut(group).vote = Some(vote);
    }

    pub(crate) fn apply_committed(&mut self, group: u64, committed: LogPosition) {
        self.group_mut(group).committed = Some(committed);
    }

    pub(crate) fn apply_checkpoint(&mut self, group: u64, batch: u64) {
        let written = self.group_mut(group);
        written.checkpoint_batch = written.checkpoint_batch.max(batch);
    }

    /// Drops the entries after `kept`, or all if that is `None`. The log never ends before its purged
    /// position.
    pub(crate) fn apply_truncate(&mut self, group: u64, kept: Option<LogPosition>) {
        let written = self.group_mut(group);
        let kept = kept.max_by_index(written.purged);
        if kept.index_or_none() >= written.last.index_or_none() {
            return;
        }
        written.last = kept;
        for segment in &mut self.segments {
            if let Some((first, last)) = segment.ranges.get_mut(&group) {
                match kept {
                    Some((_, index)) if index >= *first => *last = index.min(*last),
                    _ => {
                        segment.ranges.remove(&group);
                    }
                }
            }
        }
    }

    pub(crate) fn apply_purge(&mut self, group: u64, upto: LogPosition) {
        let written = self.group_mut(group);
        if written.purged.is_some_and(|(_, purged)| upto.1 <= purged) {
            return;
        }
        written.purged = Some(upto);
        written.last = written.last.max_by_index(Some(upto));
        for segment in &mut self.segments {
            if let Some((first, last)) = segment.ranges.get_mut(&group) {
                if upto.1 >= *last {
                    segment.ranges.remove(&group);
                } else {
                    *first = (*first).max(upto.1 + 1);
                }
            }
        }
    }

    /// Deletes a group's state. During a node-wide quarantine, this also puts the group back into service.
    pub(crate) fn apply_forget(&mut self, group: u64) {
        self.groups.remove(&group);
        if self.node_quarantine.is_some() {
            self.group_mut(group).is_readmitted = true;
        }
        for segment in &mut self.segments {
            segment.ranges.remove(&group);
        }
    }

    /// Lifts the node-wide quarantine.
    pub(crate) fn apply_release(&mut self) {
        self.node_quarantine = None;
        for written in self.groups.values_mut() {
            written.is_readmitted = false;
        }
        // Drop the groups that had a state only to record that they were readmitted.
        self.groups.retain(|_, written| {
            *written != GroupLogState { first_batch: written.first_batch, ..GroupLogState::default() }
        });
    }

    /// The number of leading segments without live entries. Segments are freed oldest first, by the next
    /// head.
    pub(crate) fn dead_count(&self) -> usize {
        self.segments.iter().take_while(|s| s.is_dead()).count()
    }

    /// Whether the current segment is for control records only.
    pub(crate) fn is_in_reserve(&self) -> bool {
        self.segments.back().is_some_and(|segment| segment.is_reserve)
    }

    /// The positions in `segments` of those that the next head lists. A reserve segment is not among them,
    /// because that head directly follows it, and repeats the result of all its records.
    pub(crate) fn kept_by_next_head(&self) -> Range<usize> {
        let start = self.dead_count();
        let end = self.segments.len() - usize::from(self.is_in_reserve());
        start..end.max(start)
    }

    /// The number of segments that the next head frees.
    pub(crate) fn freed_by_next_head(&self) -> usize {
        self.segments.len() - self.kept_by_next_head().len()
    }

    /// The number of segments that cannot be freed yet. The newest always counts.
    pub(crate) fn live_count(&self) -> usize {
        self.segments.len() - self.dead_count().min(self.segments.len() - 1)
    }

    /// The manifest for the head of the next segment.
    pub(crate) fn manifest(&self) -> Manifest {
        let live = self.segments.range(self.kept_by_next_head());
        let sealed = live.map(|s| SealedSegment {
            slot: s.slot,
            incarnation: s.incarnation,
            end: s.end,
            last_number: s.last_number,
        });
        Manifest {
            segments: sealed.collect(),
            node_quarantine: self.node_quarantine.clone(),
            group_count: self.groups.len() as u32,
        }
    }

    /// For each group with live entries in the segments up to and including `incarnation`, the index of the
    /// last such entry.
    pub(crate) fn last_entries_through(&self, incarnation: u64) -> BTreeMap<u64, u64> {
        let segments = self.segments.iter().take_while(|segment| segment.incarnation <= incarnation);
        segments.flat_map(|segment| &segment.ranges).map(|(group, (_, last))| (*group, *last)).collect()
    }

    /// The groups that pin the oldest live segment, each with the index up to which it must purge to release
    /// it. The current segment is considered only if `with_newest` is set.
    pub(crate) fn pinned_by(&self, with_newest: bool) -> Vec<(u64, u64)> {
        let count = self.segments.len().saturating_sub(usize::from(!with_newest));
        let mut sealed = self.segments.iter().take(count);
        let oldest = sealed.find(|s| !s.is_dead());
        oldest.map_or_else(Vec::new, |s| s.ranges.iter().map(|(group, (_, last))| (*group, *last)).collect())
    }
}

/// Compares log positions by index alone. `None` sorts before every index.
pub(crate) trait ByIndex {
    fn index_or_none(&self) -> Option<u64>;
    fn max_by_index(self, other: Self) -> Self;
}

impl ByIndex for Option<LogPosition> {
    fn index_or_none(&self) -> Option<u64> {
        self.map(|(_, index)| index)
    }

    fn max_by_index(self, other: Self) -> Self {
        if other.index_or_none() > self.index_or_none() { other } else { self }
    }
}
