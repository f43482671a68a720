//! The commands that add shards to a running cluster.

use crate::ids::{NodeId, RaftGroupId, ReplicaId};

/// One of the first members of a shard that was added.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Founder {
    /// The replica's id in Raft.
    #[prost(uint64, tag = "1")]
    pub replica: ReplicaId,
    /// The node that holds it.
    #[prost(uint64, tag = "2")]
    pub node: NodeId,
    /// Where peers reached that node when the shard was added.
    #[prost(string, tag = "3")]
    pub peer_address: String,
}

/// See [`CommandKind::AddShards`](super::CommandKind::AddShards). Safe to retry.
#[derive(Clone, PartialEq, prost::Message)]
pub struct AddShards {
    /// The shards, in order and without a gap after the last existing one. Those that exist are left
    /// unchanged.
    #[prost(message, repeated, tag = "1")]
    pub shards: Vec<NewShard>,
}

/// A shard of [`AddShards`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct NewShard {
    /// Its number.
    #[prost(uint64, tag = "1")]
    pub group: RaftGroupId,
    /// The nodes of its voters. The first is meant to lead.
    #[prost(uint64, repeated, tag = "2")]
    pub nodes: Vec<NodeId>,
}

/// See [`CommandKind::OpenShard`](super::CommandKind::OpenShard). Safe to retry.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct OpenShard {
    /// Number of the shard.
    #[prost(uint64, tag = "1")]
    pub group: RaftGroupId,
    /// The epoch whose voters all have the shard's log.
    #[prost(uint64, tag = "2")]
    pub epoch: u64,
}

/// See [`CommandKind::DependOn`](super::CommandKind::DependOn).
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct DependOn {
    /// The other shard.
    #[prost(uint64, tag = "1")]
    pub shard: RaftGroupId,
    /// All its entries before this one are needed. They are committed.
    #[prost(uint64, tag = "2")]
    pub next_index: u64,
}
