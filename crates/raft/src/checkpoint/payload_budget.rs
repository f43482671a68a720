//! The node-wide memory budget for message payloads, shared by all Raft groups. A payload that is in a
//! checkpoint can be evicted from memory, and read back for delivery.
//!
//! Invariant: while the node is over its budget, every group above its fair share (the budget divided by the
//! number of groups) evicts checkpointed payloads. A group below its share evicts nothing.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use phalanx_state_machine::ids::RaftGroupId;
use tokio::sync::Semaphore;

use crate::checkpoint::bulk_read::BULK_READS_MAX;
use crate::checkpoint::checkpoint_backlog::CheckpointBacklog;
use crate::checkpoint::read_back::PageCache;

/// The memory budget for payloads, and the other limits that all groups of a node share.
#[derive(Debug)]
pub struct PayloadBudget {
    bytes_max: u64,
    /// The payload bytes that each group last reported to hold in memory.
    group_bytes: Mutex<BTreeMap<RaftGroupId, u64>>,
    /// The cache of pages that were recently read back from checkpoints. It does not count towards the
    /// budget.
    pub(crate) read_back_cache: Mutex<PageCache>,
    /// Limits the blocking threads that bulk reads of topic logs occupy.
    pub(crate) bulk_reads: Arc<Semaphore>,
    /// The changes that are not checkpointed yet, which throttle sends.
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

    /// How many bytes a group may hold in memory: what the other groups leave, but at least its fair share.
    #[must_use]
    pub fn loadable_bytes(&self, group: RaftGroupId) -> u64 {
        let held = self.group_bytes.lock();
        let others: u64 = held.iter().filter(|(other, _)| **other != group).map(|(_, bytes)| bytes).sum();
        let groups = held.keys().filter(|other| **other != group).count() as u64 + 1;
        self.bytes_max.saturating_sub(others).max(self.bytes_max / groups)
    }

    /// Records that a group holds `bytes`. Returns how many of them it should evict.
    #[must_use]
    pub fn excess(&self, group: RaftGroupId, bytes: u64) -> u64 {
        let mut held = self.group_bytes.lock();
        held.insert(group, bytes);
        let over_budget = held.values().sum::<u64>().saturating_sub(self.bytes_max);
        let fair_share = self.bytes_max / held.len() as u64;
        over_budget.min(bytes.saturating_sub(fair_share))
    }

    /// The groups that should evict payloads, according to their last reports.
    pub(crate) fn groups_in_excess(&self) -> Vec<RaftGroupId> {
        let held = self.group_bytes.lock();
        if held.values().sum::<u64>() <= self.bytes_max {
            return Vec::new();
        }
        let fair_share = self.bytes_max / held.len() as u64;
        held.iter().filter(|(_, bytes)| **bytes > fair_share).map(|(group, _)| *group).collect()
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
