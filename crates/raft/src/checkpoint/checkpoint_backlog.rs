//! Back-pressure from checkpoints: tracks the node's changes that are not checkpointed yet, and delays new
//! messages as they grow.
//!
//! Such changes are held in memory, in several copies while their checkpoint is being written. A node that
//! receives more than it can write would eventually hold as much as its whole log. So the larger this
//! backlog, the more slowly the node's leaders accept new messages. Other commands are never delayed.
//! Followers are not throttled: they write what their leader writes, and the size of the log bounds what they
//! hold.
//!
//! Invariant: the node's total is the sum over its open groups.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use crate::checkpoint::payload_budget::PayloadBudget;

/// The soft limit on a node's backlog, in bytes. Throttling begins at half of it.
const BACKLOG_BYTES_MAX: u64 = 64 * 1024 * 1024;
/// The rate at which each group accepts messages when the backlog is at its limit, in bytes per second.
const FULL_BYTES_PER_SECOND: f64 = 1024.0 * 1024.0;
/// The maximum delay of a message, however large the preceding messages were.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// The total backlog of a node, and its number of groups.
#[derive(Debug, Default)]
pub(crate) struct CheckpointBacklog {
    bytes: AtomicU64,
    groups: AtomicU64,
}

/// One group's share of the node's backlog.
pub(crate) struct GroupBacklog {
    payload_budget: Arc<PayloadBudget>,
    /// Bytes that have changed since the last checkpoint began.
    changed_bytes: AtomicU64,
    /// Bytes in the checkpoint that is being written.
    writing_bytes: AtomicU64,
    is_closed: AtomicBool,
}

impl GroupBacklog {
    pub(crate) fn new(node: Arc<PayloadBudget>) -> Self {
        node.backlog.groups.fetch_add(1, Ordering::Relaxed);
        Self {
            payload_budget: node,
            changed_bytes: AtomicU64::new(0),
            writing_bytes: AtomicU64::new(0),
            is_closed: AtomicBool::new(false),
        }
    }

    fn set_part(&self, part: &AtomicU64, bytes: u64) {
        let before = part.swap(bytes, Ordering::Relaxed);
        // Wraps around when the part shrinks, which subtracts the difference.
        self.payload_budget.backlog.bytes.fetch_add(bytes.wrapping_sub(before), Ordering::Relaxed);
    }

    /// Sets how much a checkpoint would have to write now.
    pub(crate) fn set_changed(&self, bytes: u64) {
        if !self.is_closed.load(Ordering::Relaxed) {
            self.set_part(&self.changed_bytes, bytes);
        }
    }

    /// Records that a checkpoint of all current changes has begun.
    pub(crate) fn begin_checkpoint(&self) {
        self.set_part(&self.writing_bytes, self.changed_bytes.load(Ordering::Relaxed));
        self.set_part(&self.changed_bytes, 0);
    }

    /// Records that the checkpoint being written is durable.
    pub(crate) fn finish_checkpoint(&self) {
        self.set_part(&self.writing_bytes, 0);
    }

    /// How full the node is: 0 at half of its limit, 1 at the limit, and more beyond it. Always 0 for a group
    /// that holds less than its fair share, so that quiet groups are not throttled.
    fn fullness(&self) -> f64 {
        let CheckpointBacklog { bytes, groups } = &self.payload_budget.backlog;
        let own = self.changed_bytes.load(Ordering::Relaxed) + self.writing_bytes.load(Ordering::Relaxed);
        let half = BACKLOG_BYTES_MAX / 2;
        if own < half / groups.load(Ordering::Relaxed).max(1) {
            return 0.0;
        }
        bytes.load(Ordering::Relaxed).saturating_sub(half) as f64 / half as f64
    }

    pub(crate) fn slows_sends(&self) -> bool {
        self.fullness() > 0.0
    }

    /// Removes a closed group's share, so that it cannot throttle the others even if a reference to it
    /// remains.
    pub(crate) fn close(&self) {
        self.is_closed.store(true, Ordering::Relaxed);
        self.set_part(&self.changed_bytes, 0);
        self.finish_checkpoint();
    }

    /// How long to delay the next messages after accepting `bytes`. The delay grows with the square of the
    /// fullness.
    pub(crate) fn wait_after(&self, bytes: usize) -> Duration {
        let fullness = self.fullness();
        WAIT_MAX.min(Duration::from_secs_f64(fullness * fullness * bytes as f64 / FULL_BYTES_PER_SECOND))
    }
}

impl Drop for GroupBacklog {
    fn drop(&mut self) {
        self.close();
        self.payload_budget.backlog.groups.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1024 * 1024;

    #[test]
    fn messages_wait_the_longer_the_more_no_checkpoint_has() {
        let node = Arc::new(PayloadBudget::new(0));
        let (busy, quiet) = (GroupBacklog::new(Arc::clone(&node)), GroupBacklog::new(Arc::clone(&node)));
        busy.set_changed(32 * MIB);
        assert_eq!(busy.wait_after(MIB as usize), Duration::ZERO);
        busy.set_changed(48 * MIB);
        assert_eq!(busy.wait_after(MIB as usize), Duration::from_millis(250));
        busy.begin_checkpoint();
        busy.set_changed(16 * MIB);
        assert_eq!(
            busy.wait_after(MIB as usize / 4),
            Duration::from_millis(250),
            "what is being written is still there"
        );
        assert_eq!(busy.wait_after(100 * MIB as usize), WAIT_MAX);
        assert_eq!(quiet.wait_after(MIB as usize), Duration::ZERO, "it is not this one's doing");
        busy.finish_checkpoint();
        assert_eq!(busy.wait_after(MIB as usize), Duration::ZERO);
        busy.set_changed(64 * MIB);
        drop(busy);
        assert_eq!(node.backlog.bytes.load(Ordering::Relaxed), 0);
    }
}
