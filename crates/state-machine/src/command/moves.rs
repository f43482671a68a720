//! Commands that migrate a queue or topic to another shard, and the one that raises the feature level.
//!
//! The source shard closes the queue, so that nothing changes it any more. Its rows go to the destination
//! like those of a backup ([`Restore`](super::Restore)). Then the catalog switches to the destination, and
//! the source drops the queue. In a *live* move the rows are copied while the queue is open, and
//! [`CatchUp`](super::CatchUp) replays the changes.

use std::collections::BTreeMap;

#[cfg(doc)]
use super::CommandKind;
use crate::ids::{QueueUid, RaftGroupId};

/// See [`CommandKind::HandOver`]. Rejected if the shard has heard of a newer migration of the queue.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct HandOver {
    /// The queue or topic. The subscriptions and bindings of a topic go with it.
    #[prost(uint64, tag = "1")]
    pub uid: QueueUid,
    /// The migration, as the catalog numbers it.
    #[prost(uint64, tag = "2")]
    pub migration_id: u64,
    /// What the shard has to do.
    #[prost(enumeration = "HandOverStep", tag = "3")]
    pub step: i32,
    /// To copy or to close: other queues and topics that migrate with it.
    #[prost(uint64, repeated, tag = "4")]
    pub colocated: Vec<QueueUid>,
}

/// What a shard does in a migration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum HandOverStep {
    /// Freeze the queue: neither commands nor time change it.
    Close = 0,
    /// Serve it again: the migration was given up.
    Reopen = 1,
    /// Drop it: another shard serves it.
    Forget = 2,
    /// Serve it: it has arrived here, and the catalog names this shard.
    Open = 3,
    /// Serve it while it is copied, also if an earlier attempt has closed it. Its bindings with queues that
    /// stay work as between shards.
    Copy = 4,
}

/// See [`CommandKind::MoveQueue`]. A retry gets the row as it is.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct MoveQueue {
    /// Namespace of the queue or topic.
    #[prost(string, tag = "1")]
    pub namespace: String,
    /// Name of the queue or topic.
    #[prost(string, tag = "2")]
    pub name: String,
    /// The shard that it is to be on.
    #[prost(uint64, tag = "3")]
    pub shard: RaftGroupId,
}

/// See [`CommandKind::StepMove`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct StepMove {
    /// The queue or topic.
    #[prost(uint64, tag = "1")]
    pub uid: QueueUid,
    /// The migration; not read for `Begin`.
    #[prost(uint64, tag = "2")]
    pub migration_id: u64,
    /// What has happened.
    #[prost(enumeration = "MoveStep", tag = "3")]
    pub step: i32,
    /// Why the migration is given up, for messages to users; cut to 255 bytes.
    #[prost(string, tag = "4")]
    pub reason: String,
    /// With `Progress`: what this attempt has copied.
    #[prost(uint64, tag = "5")]
    pub copied_bytes: u64,
}

/// A step of a migration, as the catalog records it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum MoveStep {
    /// It begins, or begins again: it gets a new id, and nothing of an earlier attempt counts any more.
    Begin = 0,
    /// The other shard has all rows: the queue is there from now on.
    Switch = 1,
    /// It is given up: the queue stays where it is.
    GiveUp = 2,
    /// It is over: the shard that does not have the queue any more, or has it again, has been told.
    End = 3,
    /// A live move says how far it is.
    Progress = 4,
}

/// See [`CommandKind::RaiseLevel`]. The level never falls.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct RaiseLevel {
    /// The new level.
    #[prost(uint32, tag = "1")]
    pub level: u32,
}

/// See [`CommandKind::BalanceQueues`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct BalanceQueues {
    /// What to do.
    #[prost(enumeration = "BalanceAction", tag = "1")]
    pub action: i32,
    /// The queue or topic to pin, unpin or move.
    #[prost(uint64, tag = "2")]
    pub uid: QueueUid,
    /// Where to move it.
    #[prost(uint64, tag = "3")]
    pub shard: RaftGroupId,
    /// The loads to record, by shard: messages sent and acknowledged per second, plus stored MiB.
    #[prost(btree_map = "uint64, uint64", tag = "4")]
    pub loads: BTreeMap<RaftGroupId, u64>,
}

/// See [`BalanceQueues`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum BalanceAction {
    /// Replace the loads by which new queues are placed.
    RecordLoads = 0,
    /// Move queues automatically.
    SwitchOn = 1,
    /// Stop that, and cancel such a move.
    SwitchOff = 2,
    /// Stop moving one queue, and all that are colocated with it, automatically.
    Pin = 3,
    /// Let the balancer move that queue and its colocated ones again.
    Unpin = 4,
    /// Begin an automatic move, if it is allowed.
    Move = 5,
}

impl From<BalanceAction> for BalanceQueues {
    fn from(action: BalanceAction) -> Self {
        Self { action: action.into(), ..Self::default() }
    }
}
