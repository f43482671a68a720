//! Tracks log entries that openraft expects to exist, but that cannot be sent to a follower: they are
//! corrupt, or were purged without openraft's knowledge.
//!
//! Once openraft has purged them, it sends the follower a snapshot. But it purges nothing that an open append
//! stream still needs, so the transport ends a stream that is stuck at such an entry.

use std::sync::atomic::{AtomicU64, Ordering};

/// The unreadable entries of one group. Each field holds an index plus one, so that zero means none: a log
/// may begin at index zero.
#[derive(Default)]
pub(crate) struct UnreadableEntries {
    /// The first entry of a read that has found corruption.
    damaged: AtomicU64,
    /// The last entry that was purged directly in the WAL, bypassing openraft.
    purged_ahead: AtomicU64,
}

impl UnreadableEntries {
    pub(crate) fn contains(&self, index: u64) -> bool {
        self.damaged.load(Ordering::Relaxed) == index + 1 || Some(index) <= self.purged_ahead()
    }

    pub(crate) fn set_damaged(&self, index: Option<u64>) {
        self.damaged.store(index.map_or(0, |index| index + 1), Ordering::Relaxed);
    }

    /// The index up to which the log has been purged without openraft's knowledge.
    pub(crate) fn purged_ahead(&self) -> Option<u64> {
        self.purged_ahead.load(Ordering::Relaxed).checked_sub(1)
    }

    pub(crate) fn note_purge_ahead(&self, upto: u64) {
        self.purged_ahead.fetch_max(upto + 1, Ordering::Relaxed);
    }

    /// Records that openraft has purged up to `upto` itself, and so will not ask for those entries.
    pub(crate) fn note_known_purge(&self, upto: u64) {
        let clear = |ahead| (ahead <= upto + 1).then_some(0);
        // An error only says that openraft is still behind.
        let _ = self.purged_ahead.try_update(Ordering::Relaxed, Ordering::Relaxed, clear);
    }
}
