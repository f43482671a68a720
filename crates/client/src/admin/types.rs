//! The types of the administration API, and their protobuf forms.

use std::time::{Duration, SystemTime};

use phalanx_proto::v1;

use super::annotations::annotations_from_wire;
use super::{Annotations, AppliedPolicy, Extended, Mark, NodeResources, Placement, QueueSettings};
use crate::id::Id;

pub(super) fn millis(duration: Option<Duration>) -> u64 {
    // In requests, 0 means the default, so the shortest time that can be set is 1 ms.
    duration.map_or(0, |d| u64::try_from(d.as_millis()).unwrap_or(u64::MAX).max(1))
}

pub(super) fn non_zero(value: u64) -> Option<u64> {
    (value != 0).then_some(value)
}

pub(crate) fn system_time(unix_ms: u64) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_millis(unix_ms)
}

/// The definition of a queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Queue {
    /// Namespace of the queue.
    pub namespace: String,
    /// Name of the queue.
    pub name: String,
    /// The unique id. A queue that is recreated under the same name gets a new one.
    pub uid: u64,
    /// Shard that holds the queue.
    pub shard: u64,
    /// The version, which increases with each change of the settings or annotations.
    pub version: u64,
    /// Settings of the queue.
    pub settings: QueueSettings,
    /// When the queue was created.
    pub created: SystemTime,
    /// The lifecycle state: `creating`, `live` or `deleting`.
    pub state: String,
    /// The policies from which the queue inherits settings, highest precedence first.
    pub policies: Vec<AppliedPolicy>,
    /// Application-defined metadata, which Phalanx does not interpret.
    pub annotations: Annotations,
    /// When the queue was last updated or, if it never was, created.
    pub updated: SystemTime,
    /// The queue whose deletion also deletes this one. Empty if there is none.
    pub owner: String,
}

impl Queue {
    pub(crate) fn from_wire(queue: v1::Queue) -> Extended<Self> {
        let described = QueueSettings::from_wire(queue.settings.unwrap_or_default()).map(|settings| Self {
            namespace: queue.namespace,
            name: queue.name,
            uid: queue.uid,
            shard: queue.shard,
            version: queue.version,
            settings,
            created: system_time(queue.created_ms),
            state: queue.state,
            owner: queue.owner,
            policies: Vec::new(),
            updated: system_time(if queue.updated_ms == 0 { queue.created_ms } else { queue.updated_ms }),
            annotations: annotations_from_wire(queue.annotations),
        });
        described
            .with_declaration(queue.declaration)
            .with_policies(queue.policies.into_iter().map(AppliedPolicy::from_wire))
    }
}

/// A queue with its counts and consumers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueueInfo {
    /// The definition of the queue.
    pub queue: Queue,
    /// The number of messages that wait for a consumer, including delayed ones.
    pub ready: u64,
    /// The number of messages in flight.
    pub leased: u64,
    /// The number of delayed messages, which `ready` includes.
    pub delayed: u64,
    /// The payload bytes of the queue's messages.
    pub bytes: u64,
    /// The number of ordering groups that have messages.
    pub groups: u64,
    /// The age of the oldest message, or `None` if the queue is empty.
    pub oldest_age: Option<Duration>,
    /// Sequence that the next message will get.
    pub next_sequence: u64,
    /// The number of idempotent producers that the queue remembers.
    pub producers: u64,
    /// The number of messages sent since the queue was created.
    pub sent_total: u64,
    /// The number of messages acknowledged since the queue was created.
    pub acked_total: u64,
    /// The number of deliveries since the queue was created.
    pub delivered_total: u64,
    /// The number of redeliveries since the queue was created.
    pub redelivered_total: u64,
    /// The queue's consumers.
    pub consumers: Vec<ConsumerInfo>,
    /// The node that leads the queue's shard.
    pub leader_node: u64,
    /// The number of older messages that a subscription has not yet matched against its pattern and filter,
    /// after a backward seek.
    pub unseen: u64,
    /// The marks of a subscription. Empty for a queue.
    pub marks: Vec<Mark>,
    /// The number of messages that have expired since the queue was created.
    pub expired_total: u64,
    /// The number of messages that are hidden from consumers until they are redriven. `ready` excludes them.
    pub parked: u64,
    /// The number of messages in transit to another queue. `ready` excludes them.
    pub leaving: u64,
    /// The number of messages that went to the dead-letter target since the queue was created.
    pub dead_lettered_total: u64,
    /// The priorities that have a deliverable message, highest first.
    pub priorities: Vec<PriorityInfo>,
    /// The number of messages that were dropped because the queue was full, since it was created.
    pub dropped_total: u64,
    /// The consumer whose stream ended last, if no consumer is attached. It is known only if that stream was
    /// connected to the current leader.
    pub last_consumer: Option<ConsumerInfo>,
    /// When the stream of `last_consumer` ended, by the cluster's clock.
    pub last_consumer_left: Option<SystemTime>,
}

/// The backlog of one priority.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PriorityInfo {
    /// The priority, 0 to 255.
    pub priority: u32,
    /// The age of the next message with this priority.
    pub oldest_age: Duration,
}

impl QueueInfo {
    pub(crate) fn from_wire(info: v1::QueueInfo) -> Extended<Self> {
        Queue::from_wire(info.queue.unwrap_or_default()).map(|queue| Self {
            queue,
            ready: info.ready,
            leased: info.leased,
            delayed: info.delayed,
            bytes: info.bytes,
            groups: info.groups,
            oldest_age: non_zero(info.oldest_age_ms).map(Duration::from_millis),
            next_sequence: info.next_sequence,
            producers: info.producers,
            sent_total: info.sent_total,
            acked_total: info.acked_total,
            delivered_total: info.delivered_total,
            redelivered_total: info.redelivered_total,
            consumers: info.consumers.into_iter().map(ConsumerInfo::from_wire).collect(),
            leader_node: info.leader_node,
            unseen: info.unseen,
            marks: info
                .marks
                .into_iter()
                .map(|mark| Mark { name: mark.name, sequence: mark.sequence })
                .collect(),
            expired_total: info.expired_total,
            parked: info.parked,
            leaving: info.leaving,
            dead_lettered_total: info.dead_lettered_total,
            priorities: info
                .priorities
                .into_iter()
                .map(|info| PriorityInfo {
                    priority: info.priority,
                    oldest_age: Duration::from_millis(info.oldest_age_ms),
                })
                .collect(),
            dropped_total: info.dropped_total,
            last_consumer: info.last_consumer.map(ConsumerInfo::from_wire),
            last_consumer_left: non_zero(info.last_consumer_left_ms).map(system_time),
        })
    }
}

/// A consumer of a queue.
///
/// `user`, `address`, `since` and `acked_total` describe the consumer's stream to the current leader, and are
/// reset when it reconnects. They are empty for a consumer without a stream, such as a
/// [`Receiver`](crate::Receiver), and if the leader runs an older version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerInfo {
    /// The id of the consumer, or `None` if the server sent no valid id.
    pub consumer_id: Option<Id>,
    /// The human-readable name of the consumer.
    pub name: String,
    /// Whether the consumer is connected, and has not [retired](crate::EncodedStream::retire).
    pub attached: bool,
    /// The number of messages that the consumer has in flight.
    pub in_hand: u32,
    /// The maximum number of messages that the consumer may have in flight.
    pub window_messages: u32,
    /// The consumer's priority. On a queue with a single active consumer, the one with the highest is active.
    pub priority: u32,
    /// Whether the consumer is on standby while another consumer is active.
    pub stands_by: bool,
    /// The user who opened the stream, such as `user:ann`. Empty if the cluster has no access control.
    pub user: String,
    /// The client's address, such as `10.0.4.17:51234`. Empty for a gateway that runs inside a node.
    pub address: String,
    /// When the consumer attached, by the cluster's clock.
    pub since: Option<SystemTime>,
    /// The number of messages that the consumer has acknowledged since it attached.
    pub acked_total: u64,
}

impl ConsumerInfo {
    fn from_wire(info: v1::ConsumerInfo) -> Self {
        Self {
            consumer_id: Id::from_slice(&info.consumer_id),
            name: info.name,
            attached: info.attached,
            in_hand: info.in_hand,
            window_messages: info.window_messages,
            priority: info.priority,
            stands_by: info.stands_by,
            user: info.user,
            address: info.address,
            since: non_zero(info.since_ms).map(system_time),
            acked_total: info.acked_total,
        }
    }
}

/// The cluster as one node sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterStatus {
    /// The id of the cluster, or `None` if the node does not know it yet.
    pub cluster_id: Option<Id>,
    /// The id of the responding node.
    pub node: u64,
    /// The software version of the responding node.
    pub version: String,
    /// All nodes of the cluster.
    pub nodes: Vec<NodeStatus>,
    /// The Raft groups of which the responding node has a replica: the catalog (group 0) and shards.
    pub groups: Vec<GroupStatus>,
    /// The desired placement of each Raft group's replicas.
    pub placements: Vec<Placement>,
    /// Whether replicas and leaders are being rebalanced.
    pub rebalancing: bool,
    /// Feature level of the cluster. See [`Admin::upgrade`](super::Admin::upgrade).
    pub feature_level: u32,
    /// The clock of the responding node.
    pub clock: ClockStatus,
    /// The resource usage of the responding node, or `None` if it is too old to report it.
    pub resources: Option<NodeResources>,
}

/// The state of a node's clock. The cluster's time of day, which `deliver_at` and schedules use, is the
/// median of all nodes' wall clocks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClockStatus {
    /// How far the node's wall clock is ahead of that median, in milliseconds. It is negative if the clock is
    /// behind.
    pub ahead_ms: i64,
    /// When the time of day was last corrected, and by how many milliseconds. `None` if it has not been
    /// corrected since the node started.
    pub step: Option<(SystemTime, i64)>,
}

impl ClockStatus {
    fn from_wire(clock: v1::ClockStatus) -> Self {
        let v1::ClockStatus { ahead_ms, stepped_ms, step_ms } = clock;
        Self { ahead_ms, step: (stepped_ms != 0).then(|| (system_time(stepped_ms), step_ms)) }
    }
}

impl ClusterStatus {
    pub(crate) fn from_wire(status: v1::StatusResponse) -> Self {
        Self {
            cluster_id: Id::from_slice(&status.cluster_id),
            node: status.node,
            version: status.version,
            nodes: status.nodes.into_iter().map(NodeStatus::from_wire).collect(),
            groups: status.groups.into_iter().map(GroupStatus::from_wire).collect(),
            placements: status.placements.into_iter().map(Placement::from_wire).collect(),
            rebalancing: status.rebalancing,
            feature_level: status.feature_level,
            clock: status.clock.map(ClockStatus::from_wire).unwrap_or_default(),
            resources: status.resources.map(NodeResources::from_wire),
        }
    }
}

/// A node, as another node sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeStatus {
    /// Id of the node.
    pub node: u64,
    /// The address at which clients reach the node.
    pub client_address: String,
    /// The address at which other nodes reach the node.
    pub peer_address: String,
    /// Failure domain of the node.
    pub zone: String,
    /// Whether the responding node can reach this node.
    pub reachable: bool,
    /// The membership state: `up`, `joining`, `draining`, `drained` or `lost`.
    pub state: String,
    /// The number of shard replicas that the node has, will get, or is removing.
    pub replicas: u32,
    /// Id of the node's disk.
    pub disk: Option<Id>,
    /// The software version from the node's last response. Empty if it has never responded.
    pub version: String,
    /// Since when the responding node has been unable to reach this node.
    pub silent_since: Option<SystemTime>,
    /// Approximately when the node's replicas will be recreated on other nodes if it stays unreachable.
    /// `None` if it is reachable, automatic repair is off, or no node can take any of its replicas.
    pub repair_at: Option<SystemTime>,
}

impl NodeStatus {
    fn from_wire(node: v1::NodeStatus) -> Self {
        Self {
            node: node.node,
            client_address: node.client_address,
            peer_address: node.peer_address,
            zone: node.zone,
            reachable: node.reachable,
            state: node.state,
            replicas: node.replicas,
            disk: Id::from_slice(&node.disk),
            version: node.version,
            silent_since: non_zero(node.silent_since_ms).map(system_time),
            repair_at: non_zero(node.repair_at_ms).map(system_time),
        }
    }
}

/// A Raft group, as one node sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupStatus {
    /// Id of the Raft group. Group 0 is the catalog.
    pub group: u64,
    /// The leader's node. `None` if the replica knows no leader, does not hear from it, or is a leader
    /// without a quorum.
    pub leader_node: Option<u64>,
    /// Latest known term.
    pub term: u64,
    /// Nodes with a voting replica.
    pub voter_nodes: Vec<u64>,
    /// Index of the last entry that the responding node's replica has applied.
    pub applied_index: u64,
    /// Index of the last entry in the log of the responding node's replica.
    pub last_index: u64,
    /// State digest of the responding node's replica at `applied_index`.
    pub digest: u64,
    /// The replica's health: `healthy`, or a description of the problem.
    pub state: String,
}

impl GroupStatus {
    fn from_wire(group: v1::GroupStatus) -> Self {
        Self {
            group: group.group,
            leader_node: non_zero(group.leader_node),
            term: group.term,
            voter_nodes: group.voter_nodes,
            applied_index: group.applied_index,
            last_index: group.last_index,
            digest: group.digest,
            state: group.state,
        }
    }
}

/// The addresses of all nodes, and the leader of a queue's shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topology {
    /// All nodes of the cluster.
    pub nodes: Vec<NodeAddress>,
    /// The leader's node, or `None` if it is unknown.
    pub leader_node: Option<u64>,
}

impl Topology {
    pub(crate) fn from_wire(topology: v1::TopologyResponse) -> Self {
        let address =
            |node: v1::NodeAddress| NodeAddress { node: node.node, client_address: node.client_address };
        Self {
            nodes: topology.nodes.into_iter().map(address).collect(),
            leader_node: non_zero(topology.leader_node),
        }
    }
}

/// The address at which clients reach a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeAddress {
    /// Id of the node.
    pub node: u64,
    /// The node's address, as `host:port`.
    pub client_address: String,
}

/// One page of a paginated list.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Page<T> {
    /// The items of the page. There may be fewer than requested, although more follow.
    pub items: Vec<T>,
    /// The token for the next page. Empty if this is the last page.
    pub next_page_token: String,
}
