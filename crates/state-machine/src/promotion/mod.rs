//! Promotion: turns the replicas of a standby region into a consistent cluster, although each Raft group
//! stopped following at a different moment.
//!
//! [`plan`] compares the catalog with an inventory of each shard. Every replica then applies the same
//! [`Promotion`], outside the log.
//!
//! Invariants afterwards: each queue of the catalog is on exactly the shard that its row names; no move is in
//! progress; no inbox is ahead of its source; every counter has skipped the [gap](crate::history_gap).

mod planner;

pub use planner::{ShardLosses, plan};

use std::collections::BTreeMap;

use crate::catalog::records::RecordRow;
use crate::command::{Bootstrap, PutQueue};
use crate::history_gap::HistoryGap;
use crate::ids::{QueueUid, RaftGroupId, Sequence};

/// What a shard holds.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Inventory {
    /// The queues of which it has all rows.
    #[prost(message, repeated, tag = "1")]
    pub queues: Vec<HeldQueue>,
    /// Queues that it knows to be deleted. It still has those that are draining.
    #[prost(uint64, repeated, tag = "2")]
    pub deleted: Vec<QueueUid>,
    /// Queues that have moved to or from it.
    #[prost(uint64, repeated, tag = "3")]
    pub moved: Vec<QueueUid>,
    /// The highest uid that it has heard of.
    #[prost(uint64, tag = "4")]
    pub last_uid: QueueUid,
    /// Those of its queues that are closed for a move.
    #[prost(uint64, repeated, tag = "5")]
    pub closed: Vec<QueueUid>,
    /// See [`Machine::dependencies`](crate::machine::Machine::dependencies).
    #[prost(btree_map = "uint64, uint64", tag = "6")]
    pub dependencies: BTreeMap<RaftGroupId, u64>,
}

/// A queue, topic, subscription or binding in an [`Inventory`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct HeldQueue {
    /// Its uid.
    #[prost(uint64, tag = "1")]
    pub uid: QueueUid,
    /// The uid in the keys of its rows. It rises with each move.
    #[prost(uint64, tag = "2")]
    pub row_uid: QueueUid,
    /// It has arrived by a move or a restore, and is not open yet.
    #[prost(bool, tag = "3")]
    pub is_staged: bool,
    /// Namespace and name, for people.
    #[prost(string, tag = "4")]
    pub name: String,
    /// Version of its settings.
    #[prost(uint64, tag = "5")]
    pub version: u64,
    /// The sequence of its next message.
    #[prost(uint64, tag = "6")]
    pub next_sequence: Sequence,
    /// The last number under which a message can have left it for another queue.
    #[prost(uint64, tag = "7")]
    pub last_transfer: u64,
    /// The last number that it has taken from each source.
    #[prost(btree_map = "uint64, uint64", tag = "8")]
    pub inboxes: BTreeMap<QueueUid, u64>,
}

/// The changes of all groups. Stored.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Promotion {
    /// Id, nodes and groups of the new cluster.
    #[prost(message, required, tag = "1")]
    pub cluster: Bootstrap,
    /// New uids are above this one.
    #[prost(uint64, tag = "2")]
    pub last_uid: QueueUid,
    /// Rows of the catalog that do not match their shard, by ascending uid.
    #[prost(message, repeated, tag = "3")]
    pub corrections: Vec<QueueCorrection>,
    /// Records to add, as far as there is room.
    #[prost(message, repeated, tag = "4")]
    pub records: Vec<RecordRow>,
    /// The shards that do not match the catalog.
    #[prost(btree_map = "uint64, message", tag = "5")]
    pub shards: BTreeMap<RaftGroupId, ShardCorrection>,
    /// Promotions before this one. A queue that is created again skips their tokens and offsets, too.
    #[prost(uint32, tag = "6")]
    pub earlier_count: u32,
    /// The history that is lost. Absent below feature level 11.
    #[prost(message, optional, tag = "7")]
    pub gap: Option<HistoryGap>,
}

/// New values for a row of the catalog. Its shard has to confirm it again. Stored.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct QueueCorrection {
    /// The queue.
    #[prost(uint64, tag = "1")]
    pub uid: QueueUid,
    /// Its shard.
    #[prost(uint64, tag = "2")]
    pub group: RaftGroupId,
    /// Version of its settings.
    #[prost(uint64, tag = "3")]
    pub version: u64,
    /// Whether the queue is to be deleted.
    #[prost(bool, tag = "4")]
    pub is_deleted: bool,
}

/// What a shard changes, in this order. Stored.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ShardCorrection {
    /// Its staged queues are opened; otherwise they are discarded.
    #[prost(bool, tag = "1")]
    pub opens_staged: bool,
    /// Queues to remove, by descending uid, so that subscriptions go before their topic.
    #[prost(uint64, repeated, tag = "2")]
    pub removed: Vec<QueueUid>,
    /// Queues to create.
    #[prost(message, repeated, tag = "3")]
    pub created: Vec<PutQueue>,
    /// Inboxes to open or set back.
    #[prost(message, repeated, tag = "4")]
    pub inboxes: Vec<InboxCorrection>,
}

/// The new position of an inbox. Stored.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct InboxCorrection {
    /// The queue that has the inbox.
    #[prost(uint64, tag = "1")]
    pub target: QueueUid,
    /// The queue or binding whose messages it takes.
    #[prost(uint64, tag = "2")]
    pub source: QueueUid,
    /// The last number that counts as taken.
    #[prost(uint64, tag = "3")]
    pub through: u64,
}
