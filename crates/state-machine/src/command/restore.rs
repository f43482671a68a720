//! Commands that restore a backup into a cluster.
//!
//! The rows go to the shards in steps. Then the catalog names the queues, and its first command for one of
//! them makes the shard open them all. The queues get uids that the cluster has never used, so that no late
//! command, of this restore or another, can reach them.

use bytes::Bytes;

use super::{Access, PutPolicy};
use crate::catalog::QueueEntry;
use crate::catalog::records::RecordRow;
use crate::history_gap::HistoryGap;
use crate::ids::QueueUid;

/// See [`CommandKind::Restore`](super::CommandKind::Restore). A step that was taken before succeeds without
/// effect.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Restore {
    /// The restore, as the catalog numbers it: its queues have uids above this one. A higher one ends the
    /// restore before it.
    #[prost(uint64, tag = "1")]
    pub uids_above: QueueUid,
    /// The last uid of the restore.
    #[prost(uint64, tag = "2")]
    pub uids_through: QueueUid,
    /// The step's number. It starts at 1, and increases by one with each command to this shard.
    #[prost(uint64, tag = "3")]
    pub step: u64,
    /// Rows of queues: queue by queue, each queue's in the order of their keys, a topic before its
    /// subscriptions.
    #[prost(message, repeated, tag = "4")]
    pub rows: Vec<RestoredRow>,
    /// What follows this step.
    #[prost(enumeration = "RestoreNext", tag = "5")]
    pub next: i32,
    /// With `Complete`: queues to leave out, since they were deleted while the backup was made.
    #[prost(uint64, repeated, tag = "6")]
    pub dropped: Vec<QueueUid>,
    /// The times in `rows` are wall-clock times, and the shard converts them to its machine time. Otherwise
    /// they are its machine times already.
    #[prost(bool, tag = "7")]
    pub by_wall_clock: bool,
    /// With `Complete`: the span of the [gap](crate::history_gap) that the queues skip when they are opened,
    /// ms. It is 0 for a move, and below feature level 11.
    #[prost(uint64, tag = "310")]
    pub gap_ms: u64,
}

/// What follows a step of a restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum RestoreNext {
    /// Another step.
    Step = 0,
    /// No more rows: the queues are complete, and wait to be put to use.
    Complete = 1,
    /// Nothing: the restore is given up, and its rows are discarded.
    GiveUp = 2,
}

/// A row of a checkpoint.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RestoredRow {
    /// Key of the row in the checkpoint.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// Encoded row.
    #[prost(bytes = "bytes", tag = "2")]
    pub value: Bytes,
}

/// See [`CommandKind::BeginRestore`](super::CommandKind::BeginRestore).
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct BeginRestore {
    /// How many uids the restore needs.
    #[prost(uint64, tag = "1")]
    pub uid_count: u64,
}

/// See [`CommandKind::NameRestored`](super::CommandKind::NameRestored).
#[derive(Clone, PartialEq, prost::Message)]
pub struct NameRestored {
    /// The restore.
    #[prost(uint64, tag = "1")]
    pub uids_above: QueueUid,
    /// Queues that the shards have loaded. Those that have their names already stay as they are.
    #[prost(message, repeated, tag = "2")]
    pub entries: Vec<QueueEntry>,
    /// No more entries follow.
    #[prost(bool, tag = "3")]
    pub is_last: bool,
    /// Records of the backup. Those that exist already stay as they are.
    #[prost(message, repeated, tag = "10")]
    pub records: Vec<RecordRow>,
    /// The cluster of the backup may have given versions of records up to this one; 0: it had no records.
    #[prost(uint64, tag = "11")]
    pub record_versions_through: u64,
    /// Policies of the backup, not after its first queue. Those that exist already stay as they are.
    #[prost(message, repeated, tag = "12")]
    pub policies: Vec<PutPolicy>,
    /// Access entries of the backup, roles first. Each names the generation of its keys. Those that exist
    /// already take only that.
    #[prost(message, repeated, tag = "13")]
    pub access: Vec<Access>,
    /// The history that is lost. Absent below feature level 11.
    #[prost(message, optional, tag = "310")]
    pub gap: Option<HistoryGap>,
}
