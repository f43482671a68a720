//! A budget for the payload bytes that the groups of a node together keep in memory.
//!
//! Invariant: while the node is over its budget, every group with more than its equal part drops payloads
//! from memory, as far as a checkpoint has them; a group below its part keeps everything.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use phalanx_state_machine::ids::RaftGroupId;
use tokio::sync::Semaphore;

use crate::checkpoint::bulk_read::BULK_READS_MAX;
use crate::checkpoint::checkpoint_backlog::CheckpointBacklog;
use crate::checkpoint::read_back::PageCache;

/// Shared by all groups of a node.
#[derive(Debug)]
pub struct PayloadBudget {
    bytes_max: u64,
    group_bytes: Mutex<BTreeMap<RaftGroupId, u64>>,
    /// Pages that were read back lately. They are not part of the budget.
    pub(crate) read_back_cache: Mutex<PageCache>,
    /// Limits the threads that readers of logs take.
    pub(crate) bulk_reads: Arc<Semaphore>,
    pub(crate) backlog: CheckpointBacklog,
}

impl PayloadBudget {
    /// A budget of `bytes_max`.
    #[must_use]
    pub fn new(bytes_max: u64) -> Self {
        Self {
            bytes_max,
            group_bytes: Mutex::default(),
            read_back_cache: Mutex::default(),
            bulk_reads: Arc::new(Semaphore::new(BULK_READS_MAX)),
            backlog: CheckpointBacklog::default(),
        }
    }

    /// Bytes that a group may load into memory: what the others leave, but at least its equal part.
    #[must_use]
    pub fn loadable_bytes(&self, group: RaftGroupId) -> u64 {
        let held = self.group_bytes.lock();
        let others: u64 = held.iter().filter(|(other, _)| **other != group).map(|(_, bytes)| bytes).sum();
        let groups = held.keys().filter(|other| **other != group).count() as u64 + 1;
        self.bytes_max.saturating_sub(others).max(self.bytes_max / groups)
    }

    /// Records how much a group holds now. Returns how much of that it should drop.
    #[must_use]
    pub fn excess(&self, group: RaftGroupId, bytes: u64) -> u64 {
        let mut held = self.group_bytes.lock();
        held.insert(group, bytes);
        let over_budget = held.values().sum::<u64>().saturating_sub(self.bytes_max);
        let equal_part = self.bytes_max / held.len() as u64;
        over_budget.min(bytes.saturating_sub(equal_part))
    }

    /// The groups that should drop some of what they have recorded last.
    pub(crate) fn groups_in_excess(&self) -> Vec<RaftGroupId> {
        let held = self.group_bytes.lock();
        if held.values().sum::<u64>() <= self.bytes_max {
            return Vec::new();
        }
        let equal_part = self.bytes_max / held.len() as u64;
        held.iter().filter(|(_, bytes)| **bytes > equal_part).map(|(group, _)| *group).collect()
    }

    /// Forgets a group that was closed.
    pub fn forget(&self, group: RaftGroupId) {
        self.group_bytes.lock().remove(&group);
        self.read_back_cache.lock().forget(group);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_groups_above_their_part_let_go_and_only_while_the_node_is_over() {
        let budget = PayloadBudget::new(100);
        assert_eq!(budget.excess(1, 90), 0, "the node is not over");
        assert_eq!(budget.excess(2, 30), 0, "it is within its part, although the node is over");
        assert_eq!(budget.excess(1, 90), 20, "what the node is over");
        assert_eq!(budget.excess(2, 100), 50, "no further than down to its part");
        budget.forget(2);
        assert_eq!(budget.excess(1, 90), 0);
    }

    #[test]
    fn group_that_loads_gets_what_others_leave_and_at_least_its_part() {
        let budget = PayloadBudget::new(100);
        assert_eq!(budget.loadable_bytes(1), 100);
        assert_eq!(budget.excess(2, 30), 0);
        assert_eq!(budget.loadable_bytes(1), 70);
        assert_eq!(budget.excess(2, 100), 0);
        assert_eq!(budget.loadable_bytes(1), 50);
    }
}
