//! The cluster's nodes and the replicas of its groups: rows of the catalog, and the commands that change
//! them.

use crate::ids::{Id128, NodeId, RaftGroupId, ReplicaId};

/// State of a node. Stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum NodeState {
    /// A member of the cluster.
    Up = 0,
    /// Admitted, but not a member of the catalog's group yet.
    Joining = 1,
    /// Its replicas are moved to other nodes, so that it can be stopped permanently.
    Draining = 2,
    /// Its disk is gone permanently: an empty one may replace it under the same node id.
    Lost = 3,
    /// Not a member any more.
    Removed = 4,
}

/// A node of the cluster, in the catalog.
#[derive(Clone, PartialEq, prost::Message)]
pub struct NodeRow {
    /// Id of the node.
    #[prost(uint64, tag = "1")]
    pub node: NodeId,
    /// Identity of its disk. A node that comes back with another one is rejected.
    #[prost(message, required, tag = "2")]
    pub disk_id: Id128,
    /// Where clients reach it, `host:port`.
    #[prost(string, tag = "3")]
    pub client_address: String,
    /// Where peers reach it, `host:port`.
    #[prost(string, tag = "4")]
    pub peer_address: String,
    /// Failure domain; may be empty.
    #[prost(string, tag = "5")]
    pub zone: String,
    /// Its state.
    #[prost(enumeration = "NodeState", tag = "6")]
    pub state: i32,
    /// Replicas on this disk have slots above this one, see [`replica_slot`](crate::ids::replica_slot): those
    /// in lower slots were on an earlier disk of the node. Increases with each disk.
    #[prost(uint64, tag = "7")]
    pub slots_above: u64,
    /// The machine that it runs on; may be empty.
    #[prost(string, tag = "8")]
    pub machine: String,
}

/// One replica of a group.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ReplicaRow {
    /// The replica's id in Raft.
    #[prost(uint64, tag = "1")]
    pub replica: ReplicaId,
    /// The node that holds it.
    #[prost(uint64, tag = "2")]
    pub node: NodeId,
    /// It has no vote. The catalog has an odd number of voters; its further replicas are learners.
    #[prost(bool, tag = "3")]
    pub learner: bool,
}

/// A Raft group and the nodes of its replicas.
#[derive(Clone, PartialEq, prost::Message)]
pub struct GroupRow {
    /// 0 = the catalog.
    #[prost(uint64, tag = "1")]
    pub group: RaftGroupId,
    /// The replicas that it is to have.
    #[prost(message, repeated, tag = "2")]
    pub replicas: Vec<ReplicaRow>,
    /// Increases with each change of `replicas`.
    #[prost(uint64, tag = "3")]
    pub epoch: u64,
    /// The newest epoch whose replicas are the group's members.
    #[prost(uint64, tag = "4")]
    pub confirmed_epoch: u64,
    /// Replicas that are to leave the group. They may still be members.
    #[prost(message, repeated, tag = "5")]
    pub leaving: Vec<ReplicaRow>,
    /// The first members of a shard that was added, until it is open. They never change, so that all of them
    /// begin their logs with the same entry.
    #[prost(message, repeated, tag = "6")]
    pub founders: Vec<super::Founder>,
}

impl GroupRow {
    /// Whether the group may hold queues. A shard that was added may once all its voters have its log.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.founders.is_empty()
    }

    /// Whether the group's members are the replicas that it is to have.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        self.confirmed_epoch == self.epoch
    }
}

/// See [`CommandKind::JoinNode`](super::CommandKind::JoinNode). Safe to retry.
#[derive(Clone, PartialEq, prost::Message)]
pub struct JoinNode {
    /// Id of the node.
    #[prost(uint64, tag = "1")]
    pub node: NodeId,
    /// Identity of its disk.
    #[prost(message, required, tag = "2")]
    pub disk_id: Id128,
    /// Where clients reach it, `host:port`.
    #[prost(string, tag = "3")]
    pub client_address: String,
    /// Where peers reach it, `host:port`.
    #[prost(string, tag = "4")]
    pub peer_address: String,
    /// Failure domain; may be empty.
    #[prost(string, tag = "5")]
    pub zone: String,
    /// The node was told to join. Otherwise it may only replace a disk that is known to be lost.
    #[prost(bool, tag = "6")]
    pub is_new: bool,
    /// The machine that it runs on; may be empty.
    #[prost(string, tag = "7")]
    pub machine: String,
}

/// See [`CommandKind::SetNode`](super::CommandKind::SetNode). Safe to retry.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct SetNode {
    /// Id of the node.
    #[prost(uint64, tag = "1")]
    pub node: NodeId,
    /// The new state: any but `Joining`.
    #[prost(enumeration = "NodeState", tag = "2")]
    pub state: i32,
    /// The node is unreachable, so it may be removed although it holds replicas.
    #[prost(bool, tag = "3")]
    pub is_dead: bool,
    /// Does nothing unless the node has this disk: a late command must not affect the disk that replaced it.
    #[prost(message, optional, tag = "4")]
    pub disk_id: Option<Id128>,
}

/// See [`CommandKind::PlaceGroup`](super::CommandKind::PlaceGroup).
#[derive(Clone, PartialEq, prost::Message)]
pub struct PlaceGroup {
    /// Id of the group.
    #[prost(uint64, tag = "1")]
    pub group: RaftGroupId,
    /// The epoch that this was decided upon. Rejected if the group has another one by now.
    #[prost(uint64, tag = "2")]
    pub epoch: u64,
    /// All replicas that the group is to have. A new one comes with the id 0, and the catalog assigns its id.
    #[prost(message, repeated, tag = "3")]
    pub replicas: Vec<ReplicaRow>,
}

/// See [`CommandKind::ConfirmGroup`](super::CommandKind::ConfirmGroup). Safe to retry.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ConfirmGroup {
    /// Id of the group.
    #[prost(uint64, tag = "1")]
    pub group: RaftGroupId,
    /// The epoch whose replicas, and no others, are the group's members.
    #[prost(uint64, tag = "2")]
    pub epoch: u64,
}

/// See [`CommandKind::Balance`](super::CommandKind::Balance).
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Balance {
    /// Whether to start balancing. Otherwise it stops.
    #[prost(bool, tag = "1")]
    pub begin: bool,
}
