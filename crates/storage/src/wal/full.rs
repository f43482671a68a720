//! Keeps a full WAL going: nothing that frees space may wait for space.
//!
//! - Control records, such as votes and purges, continue in a *reserve segment*. It takes no entries, so the
//!   next head replaces it completely, and two slots serve for any number of control records.
//! - Entries that a purge may depend on *overflow*: they get further segments beyond the log's limit, if the
//!   disk has space. These are the entries before a vote of their group, whose Raft task is blocked until the
//!   vote is durable, and the entries of a group that keeps the oldest segment with uncommitted ones.

use std::collections::{BTreeSet, VecDeque};

use super::Wal;
use super::committer::Committer;
use super::shared::{LogAction, LogOperation, Shared};
use super::slots::{RESERVE_CONTROL, RESERVE_ENTRIES};
use crate::error::Error;

impl Shared {
    /// Whether the group has an entry at or before `index` that is not known to be committed.
    fn has_uncommitted_through(&self, group: u64, index: u64) -> bool {
        self.groups.get(&group).is_some_and(|log| log.committed.is_none_or(|(_, at)| at < index))
    }
}

impl Wal {
    /// Whether a follower should accept entries from its leader. In a full log, that is only so for a group
    /// whose uncommitted entries keep the oldest segment: only an append can commit or replace them.
    pub fn takes_entries_of(&self, group: u64) -> bool {
        if !self.is_full() {
            return true;
        }
        let shared = self.shared.lock();
        let mut pinned_by = shared.pressure.iter().flat_map(|pressure| &pressure.pinned_by);
        pinned_by.any(|(pinning, index)| *pinning == group && shared.has_uncommitted_through(group, *index))
    }

    /// Starts a new segment for the entries at the front of `queue`.
    pub(super) fn rotate_for_entries(
        &self,
        committer: &mut Committer,
        queue: &VecDeque<LogOperation>,
    ) -> Result<(), Error> {
        let files_max = match self.may_overflow(committer, queue) {
            true => self.options.overflow_segments_max(),
            false => self.options.segments_max(),
        };
        let slot = self.take_slot(committer, RESERVE_ENTRIES, files_max)?;
        self.write_head(committer, slot)
    }

    /// Starts a new segment for the control records at the front of `queue`: an ordinary one if possible, and
    /// otherwise a reserve segment.
    pub(super) fn rotate_for_control(
        &self,
        committer: &mut Committer,
        queue: &VecDeque<LogOperation>,
    ) -> Result<(), Error> {
        let take_ordinary =
            |committer: &Committer| self.take_slot(committer, RESERVE_ENTRIES, self.options.segments_max());
        let mut taken = take_ordinary(committer);
        if matches!(taken, Err(Error::DiskFull { .. })) {
            committer.apply_removals_early(queue);
            taken = take_ordinary(committer);
        }
        let slot = match taken {
            Err(Error::DiskFull { .. }) => {
                let slot =
                    self.take_slot(committer, RESERVE_CONTROL, self.options.overflow_segments_max())?;
                committer.begins_reserve = true;
                slot
            }
            taken => taken?,
        };
        self.write_head(committer, slot)
    }

    fn may_overflow(&self, committer: &Committer, queue: &VecDeque<LogOperation>) -> bool {
        let mut pinned_by = committer.log_state.pinned_by(false);
        let shared = self.shared.lock();
        pinned_by.retain(|(group, index)| shared.has_uncommitted_through(*group, *index));
        let mut groups_with_entries = BTreeSet::new();
        queue.iter().any(|operation| match operation.action {
            LogAction::Append { .. } => {
                groups_with_entries.insert(operation.group);
                pinned_by.iter().any(|(group, _)| *group == operation.group)
            }
            LogAction::Vote(_) => groups_with_entries.contains(&operation.group),
            _ => false,
        })
    }
}
