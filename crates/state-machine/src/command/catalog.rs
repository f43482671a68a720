//! Commands that bootstrap a cluster, and create, update and delete queues in its catalog.

use std::collections::BTreeMap;

use bytes::Bytes;

#[cfg(doc)]
use super::CommandKind;
use super::{GroupRow, NodeRow, QueueKind, QueueSettings, TopicPosition};
#[cfg(doc)]
use super::{PutQueue, Source};
use crate::ids::{Id128, QueueUid};

/// Key-value pairs that programs store with a queue, topic, subscription or binding.
pub type Annotations = BTreeMap<String, Bytes>;

/// See [`CommandKind::Bootstrap`]. Applied twice, the second does nothing.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Bootstrap {
    /// Identity of the cluster.
    #[prost(message, required, tag = "1")]
    pub cluster: Id128,
    /// All nodes.
    #[prost(message, repeated, tag = "2")]
    pub nodes: Vec<NodeRow>,
    /// The catalog and all shards.
    #[prost(message, repeated, tag = "3")]
    pub groups: Vec<GroupRow>,
    /// The feature level that all of them know; 0 = 1.
    #[prost(uint32, tag = "4")]
    pub level: u32,
}

/// See [`CommandKind::CreateQueue`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct CreateQueue {
    /// The namespace: 1–255 bytes of UTF-8, without control characters.
    #[prost(string, tag = "1")]
    pub namespace: String,
    /// The name: 1–255 bytes of UTF-8, without control characters.
    #[prost(string, tag = "2")]
    pub name: String,
    /// All settings.
    #[prost(message, required, tag = "3")]
    pub settings: QueueSettings,
    /// Queue, topic, subscription or binding.
    #[prost(enumeration = "QueueKind", tag = "4")]
    pub kind: i32,
    /// Subscriptions and bindings only: the name of its topic.
    #[prost(string, tag = "5")]
    pub topic: String,
    /// Subscriptions and bindings only: see [`Source::pattern`].
    #[prost(string, tag = "6")]
    pub pattern: String,
    /// Subscriptions and bindings only: see [`Source::filter`].
    #[prost(string, tag = "7")]
    pub filter: String,
    /// Subscriptions and bindings only: see [`PutQueue::start`]. Not a mark: a new subscription has none.
    #[prost(message, optional, tag = "8")]
    pub start: Option<TopicPosition>,
    /// Bindings only: the name of the queue or topic that it feeds, in the same namespace.
    #[prost(string, tag = "9")]
    pub target: String,
    /// Queues and topics only: another one of its namespace, whose shard it is to share. Empty = the shard
    /// with the least load.
    #[prost(string, tag = "40")]
    pub colocate_with: String,
    /// Queues only: another one of its namespace, with which it is deleted. Empty = none.
    #[prost(string, tag = "41")]
    pub owner: String,
    /// Standalone subscriptions only: the namespace of its topic. Empty = its own.
    #[prost(string, tag = "42")]
    pub topic_namespace: String,
    /// What it is. Ignored below feature level 11, and if it exists. Absent = it is to be recognised.
    #[prost(message, optional, tag = "300")]
    pub declaration: Option<super::Declaration>,
}

/// See [`CommandKind::CreateAnnotated`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct CreateAnnotated {
    /// What to create.
    #[prost(message, required, tag = "1")]
    pub queue: CreateQueue,
    /// The annotations. If empty, a new queue gets none, and an existing queue matches whichever it has.
    #[prost(btree_map = "string, bytes", tag = "2")]
    pub annotations: Annotations,
}

/// See [`CommandKind::UpdateQueue`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct UpdateQueue {
    /// Namespace of the queue.
    #[prost(string, tag = "1")]
    pub namespace: String,
    /// Name of the queue.
    #[prost(string, tag = "2")]
    pub name: String,
    /// All settings after the change.
    #[prost(message, required, tag = "3")]
    pub settings: QueueSettings,
    /// Rejected unless the queue has this version; 0 = any.
    #[prost(uint64, tag = "4")]
    pub if_version: u64,
    /// Subscriptions and bindings only, after the change: see [`Source::pattern`].
    #[prost(string, tag = "5")]
    pub pattern: String,
    /// Subscriptions and bindings only, after the change: see [`Source::filter`].
    #[prost(string, tag = "6")]
    pub filter: String,
    /// Its kind. A queue of another kind is not found.
    #[prost(enumeration = "QueueKind", tag = "7")]
    pub kind: i32,
    /// Its uid. Another incarnation of the queue is not found; 0 = any.
    #[prost(uint64, tag = "8")]
    pub uid: QueueUid,
}

/// See [`CommandKind::UpdateAnnotated`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct UpdateAnnotated {
    /// The other changes.
    #[prost(message, required, tag = "1")]
    pub queue: UpdateQueue,
    /// All annotations after the change.
    #[prost(btree_map = "string, bytes", tag = "2")]
    pub annotations: Annotations,
}

/// See [`CommandKind::DeleteQueue`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct DeleteQueue {
    /// Namespace of the queue.
    #[prost(string, tag = "1")]
    pub namespace: String,
    /// Name of the queue.
    #[prost(string, tag = "2")]
    pub name: String,
    /// Its kind. A queue of another kind is not found.
    #[prost(enumeration = "QueueKind", tag = "3")]
    pub kind: i32,
    /// Its uid. Another incarnation of the queue is not found; 0 = any.
    #[prost(uint64, tag = "4")]
    pub uid: QueueUid,
}

/// See [`CommandKind::ConfirmQueue`]: creating → live, deleting → gone, or settings `version` applied.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct ConfirmQueue {
    /// The queue.
    #[prost(uint64, tag = "1")]
    pub uid: QueueUid,
    /// The settings version the shard has applied.
    #[prost(uint64, tag = "2")]
    pub version: u64,
    /// The shard has dropped the queue.
    #[prost(bool, tag = "3")]
    pub dropped: bool,
}
