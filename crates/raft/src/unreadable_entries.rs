//! Entries that openraft counts on, but that the log cannot give to a follower.
//!
//! A purge gets rid of them, and the follower then gets a copy. But openraft purges nothing that an open
//! stream of appends still needs, so the transport ends a stream that is stuck at such an entry.

use std::sync::atomic::{AtomicU64, Ordering};

/// Each field is an index plus one, because a log may begin at 0. So 0 means none.
#[derive(Default)]
pub(crate) struct UnreadableEntries {
    /// The first entry of a read that has found damage.
    damaged: AtomicU64,
    /// The last entry that was purged without openraft.
    purged_ahead: AtomicU64,
}

impl UnreadableEntries {
    pub(crate) fn contains(&self, index: u64) -> bool {
        self.damaged.load(Ordering::Relaxed) == index + 1 || Some(index) <= self.purged_ahead()
    }

    pub(crate) fn set_damaged(&self, index: Option<u64>) {
        self.damaged.store(index.map_or(0, |index| index + 1), Ordering::Relaxed);
    }

    /// The entry up to which the log is purged, while openraft does not know that.
    pub(crate) fn purged_ahead(&self) -> Option<u64> {
        self.purged_ahead.load(Ordering::Relaxed).checked_sub(1)
    }

    pub(crate) fn note_purge_ahead(&self, upto: u64) {
        self.purged_ahead.fetch_max(upto + 1, Ordering::Relaxed);
    }

    /// openraft no longer asks for the entries up to `upto`.
    pub(crate) fn note_known_purge(&self, upto: u64) {
        let clear = |ahead| (ahead <= upto + 1).then_some(0);
        // An error only says that openraft is still behind.
        let _ = self.purged_ahead.fetch_update(Ordering::Relaxed, Ordering::Relaxed, clear);
    }
}
