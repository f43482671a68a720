//! Changes that no checkpoint has yet, summed over the node, and how long new messages wait because of them.
//!
//! Such changes are in memory, several times over while a checkpoint of them is written. A node that receives
//! more than it can write would in the end hold as much as its log. So the more there is, the more slowly its
//! leaders accept new messages; all other commands never wait. A follower accepts everything: it writes what
//! its leader writes, and its log limits what it holds. Invariant: the node's sum is that of its open groups.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use crate::checkpoint::payload_budget::PayloadBudget;

/// Roughly the most that a node should hold, bytes. Messages begin to wait at half of it.
const BACKLOG_BYTES_MAX: u64 = 64 * 1024 * 1024;
/// Rate at which each group accepts messages at that limit, bytes per second.
const FULL_BYTES_PER_SECOND: f64 = 1024.0 * 1024.0;
/// Longest wait of a message, however large those before it were.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// The sum over all groups of a node.
#[derive(Debug, Default)]
pub(crate) struct CheckpointBacklog {
    bytes: AtomicU64,
    groups: AtomicU64,
}

/// One group's part of the sum.
pub(crate) struct GroupBacklog {
    payload_budget: Arc<PayloadBudget>,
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

    /// A checkpoint of all of it begins.
    pub(crate) fn begin_checkpoint(&self) {
        self.set_part(&self.writing_bytes, self.changed_bytes.load(Ordering::Relaxed));
        self.set_part(&self.changed_bytes, 0);
    }

    /// That checkpoint is durable.
    pub(crate) fn finish_checkpoint(&self) {
        self.set_part(&self.writing_bytes, 0);
    }

    /// How full the node is: 0 at half of its limit, 1 at the limit. Always 0 for a group that holds less
    /// than its equal part.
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

    /// The group is closed: even if a reference to it remains, it must not slow down the others.
    pub(crate) fn close(&self) {
        self.is_closed.store(true, Ordering::Relaxed);
        self.set_part(&self.changed_bytes, 0);
        self.finish_checkpoint();
    }

    /// How long the next messages wait after `bytes` of others were accepted.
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
