//! The public types of the log.

use crate::error::Error;
use bytes::Bytes;

/// The (term, index) of an entry. The caller assigns both; the log orders entries by index only.
pub type LogPosition = (u64, u64);

/// Reports the outcome of a write. It is called once, during a commit step: with `Ok` when the operation is
/// durable, or with an error when it has failed.
///
/// It must not block. It must not call `commit_pending`, `mark_idle` or `prepare_step`, because their lock is
/// held.
pub type DurableCallback = Box<dyn FnOnce(Result<(), Error>) + Send>;

/// One entry of one group's log. The body is opaque.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogEntry {
    /// The entry's position in the group's log. Indexes have no gaps.
    pub index: u64,
    /// The term the entry was proposed in.
    pub term: u64,
    /// The encoded entry, which the WAL does not interpret.
    pub body: Bytes,
}

/// A group's vote and log positions, including changes that are not durable yet.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GroupState {
    /// The last vote saved.
    pub vote: Option<Bytes>,
    /// The position of the last purged entry.
    pub purged: Option<LogPosition>,
    /// The last entry; the purged position if the log is empty.
    pub last: Option<LogPosition>,
    /// The last commit position that was saved. After a restart it may be stale, because it causes no sync of
    /// its own.
    pub committed: Option<LogPosition>,
    /// Number of the last durable checkpoint batch saved; 0 if none.
    pub checkpoint_batch: u64,
}

/// The corruption that recovery or a read has found. Nothing is deleted; the caller refills the replicas from
/// peers.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct QuarantineReport {
    /// The reason for a node-wide quarantine, such as a corrupt header. The affected groups are unknown, so
    /// every group is out of service until it is forgotten.
    pub node: Option<String>,
    /// The quarantined groups, each with the reason. If `node` is set, these are the groups known to have
    /// been in the log.
    pub groups: Vec<(u64, String)>,
}

impl QuarantineReport {
    /// True if nothing is damaged.
    pub fn is_empty(&self) -> bool {
        self.node.is_none() && self.groups.is_empty()
    }
}

/// The entries that a damaged log cannot supply. Intact ones after a damaged one count, because they cannot
/// be applied without it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MissingEntries {
    /// The index of the first.
    pub first: u64,
    /// The index of the last. `None` if the end of the log is uncertain, so that there may be none.
    pub last: Option<u64>,
    /// What is damaged.
    pub why: String,
}

/// A request to free space: the log is near or over its budget, and these groups pin its oldest segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogPressure {
    /// The total size of the live segments, in bytes.
    pub used_bytes: u64,
    /// The budget, bytes.
    pub budget_bytes: u64,
    /// Each group with entries in the oldest segment, and the index up to which it must be purged to free
    /// that segment.
    pub pinned_by: Vec<(u64, u64)>,
}

/// Counters since the log was opened, and its current size.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct WalStats {
    /// Batches written and synced, including segment heads and idle marks.
    pub batches: u64,
    /// Syncs of segment files by the committer.
    pub syncs: u64,
    /// Records written.
    pub records: u64,
    /// Bytes of entry bodies written.
    pub body_bytes: u64,
    /// Bytes written to segments, including headers, padding, heads and marks, but not preallocation.
    pub written_bytes: u64,
    /// Entries read back from segments.
    pub reads_from_disk: u64,
    /// Rotations to a new segment.
    pub rotations: u64,
    /// The total size of the live segments as of the newest batch, in bytes.
    pub used_bytes: u64,
}
