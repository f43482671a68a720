//! The other nodes of the cluster, with one connection to each for control requests and forwarded calls.
//! Connections are made lazily.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::join_all;
use parking_lot::{Mutex, MutexGuard, RwLock};
use phalanx_levels::LEVEL;
use phalanx_proto::channel::Channel;
use phalanx_proto::raft::v1::node_client::NodeClient;
use phalanx_proto::raft::v1::{
    HelloRequest, HelloResponse, LeaderRequest, LeaderResponse, LookupRequest, TimeRequest, TimeResponse,
};
use phalanx_raft::{ConnectionPurpose, Dialer, Groups, Pace, PeerNode};
use phalanx_state_machine::catalog::QueueEntry;
use phalanx_state_machine::ids::{Id128, NodeId, RaftGroupId};
use prost::Message as _;
use tokio::sync::Notify;
use tokio::time::Instant;
use tonic::{Request, Status};

use crate::convert::id_bytes;
use crate::identity::{ClusterPlan, PlanNode};
use crate::net::contact::Contact;
use crate::net::forward::{self, RemoteLeader};
use crate::net::link::Link;
use crate::net::presence::Presence;
use crate::net::shared_calls::SharedCalls;
use crate::status;

/// Timeout of a control request to a peer, such as a probe, on a short link.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);
/// Time between two probes of all peers.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// The minimum interval between probes, when a peer that has just started requests one.
const PROBE_INTERVAL_MIN: Duration = Duration::from_millis(50);

/// All nodes of the cluster, this one included: at first those of the identity file, then those of the
/// catalog.
pub struct Peers {
    dialer: Arc<dyn Dialer>,
    /// They measure the cluster's pace. The reference is weak, because the replicas hold the peers.
    groups: Weak<Groups>,
    own_node: NodeId,
    own_presence: Arc<Mutex<Presence>>,
    membership: RwLock<Membership>,
    channels: Mutex<BTreeMap<NodeId, (String, RemoteLeader)>>,
    has_probed: AtomicBool,
    probe_wanted: Notify,
}

/// The leaderships that a node must not be given.
#[derive(Clone, Debug, Default)]
pub struct Unfitness {
    /// The node must not lead any group.
    pub is_for_all: bool,
    /// The groups that the node must not lead.
    pub groups: Vec<RaftGroupId>,
}

/// A node's capacity, as of its last response. A field is `None` if the node has not reported it.
#[derive(Clone, Copy, Debug, Default)]
pub struct Capacity {
    /// The maximum size of an entry in the node's log, in bytes.
    pub entry_bytes_max: Option<usize>,
    /// The size of the largest copy that fits on the node's disk, in bytes.
    pub room_bytes: Option<u64>,
    /// The node's memory limit for one kind of remembered id in one queue, in bytes.
    pub id_room_bytes: Option<u64>,
    /// How long the node can remember idle producers, in milliseconds.
    pub producer_idle_ms: Option<u64>,
    /// Whether the node's configuration allows shards to be added automatically.
    pub allows_new_shards: Option<bool>,
}

#[derive(Default)]
struct Membership {
    nodes: BTreeMap<NodeId, Arc<Peer>>,
    /// The nodes that have a replica of each group.
    nodes_by_group: BTreeMap<RaftGroupId, Vec<NodeId>>,
}

/// What is known of a node.
pub struct Peer {
    /// The node's address for other nodes.
    pub peer_address: String,
    /// The node's address for clients.
    pub client_address: String,
    /// Whether the node is ready, and which groups it leads.
    pub presence: Arc<Mutex<Presence>>,
    /// Id of the node's disk.
    pub store: Id128,
    reachable: AtomicBool,
    /// When the node last responded, or when probing began if it never has.
    last_response_at: Mutex<Instant>,
    unanswered_since: Mutex<Option<Instant>>,
    /// The node's software version. Empty until it has responded.
    version: Mutex<String>,
    /// The newest feature level that the node supports. That of this node until it has responded.
    level: AtomicU32,
    disk_is_low: AtomicBool,
    capacity: Mutex<Capacity>,
    contact: Mutex<Contact>,
    link: Mutex<Link>,
    unfitness: Mutex<Unfitness>,
}

impl Peer {
    /// Whether the node responded to the last probe.
    #[must_use]
    pub fn is_reachable(&self) -> bool {
        self.reachable.load(Ordering::Relaxed)
    }

    /// How long the node has been unreachable.
    #[must_use]
    pub fn silent_for(&self) -> Duration {
        if self.is_reachable() { Duration::ZERO } else { self.last_response_at.lock().elapsed() }
    }

    /// When the first probe after the node's last response was sent. `None` until such a probe has failed.
    #[must_use]
    pub fn unanswered_since(&self) -> Option<Instant> {
        *self.unanswered_since.lock()
    }

    fn matches(&self, node: &PlanNode) -> bool {
        self.store == node.store_id
            && (&self.peer_address, &self.client_address) == (&node.peer_address, &node.client_address)
    }

    /// The node's software version, as of its last response.
    #[must_use]
    pub fn version(&self) -> String {
        self.version.lock().clone()
    }

    /// Whether the node's disk had too little space for more messages, as of its last response.
    #[must_use]
    pub fn disk_is_low(&self) -> bool {
        self.disk_is_low.load(Ordering::Relaxed)
    }

    /// The node's capacity, as of its last response.
    #[must_use]
    pub fn capacity(&self) -> Capacity {
        *self.capacity.lock()
    }

    /// The state of the link to the node, which shows a partial partition.
    pub fn link(&self) -> MutexGuard<'_, Link> {
        self.link.lock()
    }

    /// The connectivity between the node and this one, in each direction.
    #[must_use]
    pub fn contact(&self) -> Contact {
        *self.contact.lock()
    }

    /// The leaderships that the node must not be given, as of its last response.
    #[must_use]
    pub fn unfitness(&self) -> Unfitness {
        self.unfitness.lock().clone()
    }

    fn record_response(&self, response: Option<&HelloResponse>) {
        self.reachable.store(response.is_some(), Ordering::Relaxed);
        self.presence.lock().record(response);
        self.link().record_response(response);
        let Some(response) = response else { return self.contact.lock().record_silence() };
        *self.last_response_at.lock() = Instant::now();
        self.version.lock().clone_from(&response.version);
        self.level.store(response.level.max(1), Ordering::Relaxed);
        self.disk_is_low.store(response.disk_is_low, Ordering::Relaxed);
        // A node that is still opening knows only its identity, and reports no capacity.
        if !response.is_opening {
            *self.capacity.lock() = Capacity {
                entry_bytes_max: Some(response.entry_bytes_max as usize).filter(|bytes| *bytes > 0),
                room_bytes: response.room_bytes,
                id_room_bytes: response.id_room_bytes,
                producer_idle_ms: response.producer_idle_ms,
                allows_new_shards: Some(!response.keeps_shard_count),
            };
        }
        self.contact.lock().record_response(response.is_opening);
        *self.unfitness.lock() =
            Unfitness { is_for_all: response.is_unfit, groups: response.unfit_groups.clone() };
    }
}

impl Peers {
    /// Starts with the nodes of a cluster plan.
    #[must_use]
    pub fn new(dialer: Arc<dyn Dialer>, groups: &Arc<Groups>, plan: &ClusterPlan, own_node: NodeId) -> Self {
        let peers = Self {
            dialer,
            groups: Arc::downgrade(groups),
            own_node,
            own_presence: Arc::default(),
            membership: RwLock::default(),
            channels: Mutex::default(),
            has_probed: AtomicBool::new(false),
            probe_wanted: Notify::new(),
        };
        let nodes_by_group =
            plan.groups.iter().map(|group| (group.group, group.replicas.iter().map(|row| row.1).collect()));
        peers.update(&plan.nodes, nodes_by_group.collect());
        peers
    }

    /// Replaces the nodes, and those that have a replica of each group. What is known about unchanged nodes
    /// is kept.
    pub fn update(&self, nodes: &[PlanNode], nodes_by_group: BTreeMap<RaftGroupId, Vec<NodeId>>) {
        let mut membership = self.membership.write();
        let next = nodes.iter().map(|node| {
            let same = membership.nodes.get(&node.node).filter(|before| before.matches(node)).map(Arc::clone);
            let peer = same.unwrap_or_else(|| {
                Arc::new(Peer {
                    peer_address: node.peer_address.clone(),
                    client_address: node.client_address.clone(),
                    presence: if node.node == self.own_node {
                        Arc::clone(&self.own_presence)
                    } else {
                        Arc::default()
                    },
                    store: node.store_id,
                    reachable: AtomicBool::new(node.node == self.own_node),
                    last_response_at: Mutex::new(Instant::now()),
                    unanswered_since: Mutex::default(),
                    version: Mutex::default(),
                    level: AtomicU32::new(LEVEL),
                    disk_is_low: AtomicBool::new(false),
                    capacity: Mutex::default(),
                    contact: Mutex::default(),
                    link: Mutex::default(),
                    unfitness: Mutex::default(),
                })
            });
            (node.node, peer)
        });
        *membership = Membership { nodes: next.collect(), nodes_by_group };
    }

    /// How slow the cluster is.
    #[must_use]
    pub fn pace(&self) -> Pace {
        self.groups.upgrade().map(|groups| groups.pace()).unwrap_or_default()
    }

    fn request_timeout(&self) -> Duration {
        self.pace().allow_link(REQUEST_TIMEOUT)
    }

    /// All nodes, ordered by id.
    #[must_use]
    pub fn all(&self) -> Vec<(NodeId, Arc<Peer>)> {
        self.membership.read().nodes.iter().map(|(node, peer)| (*node, Arc::clone(peer))).collect()
    }

    /// All nodes but this one, ordered by id.
    #[must_use]
    pub fn others(&self) -> Vec<(NodeId, Arc<Peer>)> {
        self.all().into_iter().filter(|(node, _)| *node != self.own_node).collect()
    }

    /// The newest feature level that all nodes support, as of their last responses. A node that has not
    /// responded since this one started does not count.
    #[must_use]
    pub fn supported_level(&self) -> u32 {
        let membership = self.membership.read();
        membership.nodes.values().map(|peer| peer.level.load(Ordering::Relaxed)).min().unwrap_or_default()
    }

    /// Whether the disk of another node is full.
    #[must_use]
    pub fn is_any_disk_low(&self) -> bool {
        self.membership.read().nodes.values().any(|peer| peer.disk_is_low())
    }

    /// Whether a node, which may be this one, has said that it must not lead a group.
    #[must_use]
    pub fn is_unfit(&self, node: NodeId, group: RaftGroupId) -> bool {
        self.get(node).is_some_and(|peer| {
            let unfitness = peer.unfitness.lock();
            unfitness.is_for_all || unfitness.groups.contains(&group)
        })
    }

    /// The status that this node reports to the others.
    pub fn own_presence(&self) -> MutexGuard<'_, Presence> {
        self.own_presence.lock()
    }

    /// Sets this node's [`Capacity::id_room_bytes`] and [`Capacity::producer_idle_ms`].
    pub fn set_own_id_limits(&self, room_bytes: u64, producer_idle_ms: u64) {
        if let Some(own) = self.get(self.own_node) {
            let mut capacity = own.capacity.lock();
            capacity.id_room_bytes = Some(room_bytes);
            capacity.producer_idle_ms = Some(producer_idle_ms);
        }
    }

    /// Sets the leaderships that this node must not be given.
    pub fn set_own_unfitness(&self, unfitness: Unfitness) {
        if let Some(own) = self.get(self.own_node) {
            *own.unfitness.lock() = unfitness;
        }
    }

    /// Adds to this node's `Hello` response which nodes it reaches, and which only others reach.
    pub fn report_links(&self, response: &mut HelloResponse) {
        for (node, peer) in self.others() {
            response.reached_nodes.extend(peer.is_reachable().then_some(node));
            response.missed_nodes.extend(peer.link().is_missed().then_some(node));
        }
    }

    /// Records that a node of this cluster has reached this one.
    pub fn record_hello(&self, hello: &HelloRequest) {
        let Some(peer) = self.get(hello.node).filter(|peer| id_bytes(peer.store) == hello.store_id) else {
            return;
        };
        peer.contact.lock().record_incoming_hello();
        if hello.wants_hello {
            self.probe_wanted.notify_one();
        }
    }

    /// Whether all nodes have been probed at least once since startup.
    #[must_use]
    pub fn has_probed(&self) -> bool {
        self.has_probed.load(Ordering::Relaxed)
    }

    /// The ids of all nodes, in order.
    #[must_use]
    pub fn nodes(&self) -> Vec<NodeId> {
        self.membership.read().nodes.keys().copied().collect()
    }

    /// The node with this id.
    #[must_use]
    pub fn get(&self, node: NodeId) -> Option<Arc<Peer>> {
        self.membership.read().nodes.get(&node).cloned()
    }

    /// The nodes that have a replica of a group, as far as is known here.
    #[must_use]
    pub fn nodes_of_group(&self, group: RaftGroupId) -> Vec<NodeId> {
        self.membership.read().nodes_by_group.get(&group).cloned().unwrap_or_default()
    }

    /// The groups with a replica on a node, as far as is known here.
    #[must_use]
    pub fn groups_on(&self, node: NodeId) -> Vec<RaftGroupId> {
        let membership = self.membership.read();
        membership
            .nodes_by_group
            .iter()
            .filter(|(_, homes)| homes.contains(&node))
            .map(|(group, _)| *group)
            .collect()
    }

    /// Sends `Hello` to a node. Returns `None` if it does not respond, or has a different disk than expected.
    pub async fn hello(&self, node: NodeId, hello: HelloRequest) -> Option<HelloResponse> {
        let peer = self.get(node)?;
        let channel = self.channel(node)?;
        let mut client = NodeClient::new(channel);
        let response = tokio::time::timeout(self.request_timeout(), client.hello(hello)).await.ok()?.ok()?;
        Some(response.into_inner()).filter(|response| response.store_id == id_bytes(peer.store))
    }

    /// The nodes from which a replica of a group may be copied. Those that should have one come first; the
    /// others follow, because replicas may have moved.
    #[must_use]
    pub fn sources(&self, group: RaftGroupId) -> Vec<PeerNode> {
        let group_nodes = self.nodes_of_group(group);
        let mut all = self.all();
        all.sort_by_key(|(node, _)| !group_nodes.contains(node));
        let others = all.into_iter().filter(|(node, _)| *node != self.own_node);
        others.map(|(node, peer)| PeerNode { node, address: peer.peer_address.clone() }).collect()
    }

    /// The connection to a node's peer listener.
    #[must_use]
    pub fn channel(&self, node: NodeId) -> Option<Channel> {
        self.remote(node).map(|remote| remote.channel)
    }

    /// The connection for forwarding calls to a node.
    #[must_use]
    pub fn remote(&self, node: NodeId) -> Option<RemoteLeader> {
        let address = &self.get(node)?.peer_address;
        let mut channels = self.channels.lock();
        if let Some((known, remote)) = channels.get(&node)
            && known == address
        {
            return Some(RemoteLeader { pace: self.pace(), ..remote.clone() });
        }
        let channel = self.dialer.channel(address, ConnectionPurpose::Bulk);
        let shared_calls = Arc::new(SharedCalls::new(channel.clone()));
        let remote = RemoteLeader { node, channel, shared_calls, leadership: None, pace: self.pace() };
        channels.insert(node, (address.clone(), remote.clone()));
        Some(remote)
    }

    /// Finds the leader of a group that has no replica on this node, by asking the group's nodes in turn.
    pub async fn ask_leader(&self, group: RaftGroupId) -> Option<NodeId> {
        let mut nodes = self.nodes_of_group(group);
        // Ask reachable nodes first. An address that has vanished does not refuse connections, so each
        // request to it takes the whole timeout.
        nodes.sort_by_cached_key(|node| {
            self.get(*node).is_none_or(|peer| !peer.is_reachable() || peer.presence.lock().is_stopping)
        });
        for node in nodes {
            if let Some(leader) = self.leader_known_by(node, group).await {
                return Some(leader);
            }
        }
        None
    }

    /// The node that leads a group and confirms that it has a quorum.
    pub async fn serving_leader(&self, group: RaftGroupId) -> Option<NodeId> {
        let leader = self.ask_leader(group).await?;
        self.leader_known_by(leader, group).await.filter(|confirmed| *confirmed == leader)
    }

    /// The leader of a group, as one node knows it.
    async fn leader_known_by(&self, node: NodeId, group: RaftGroupId) -> Option<NodeId> {
        Some(self.ask_leadership(node, group).await?.leader_node).filter(|leader| *leader > 0)
    }

    /// Asks a node who leads a group, and which membership change is in progress. Returns `None` without a
    /// response.
    pub async fn ask_leadership(&self, node: NodeId, group: RaftGroupId) -> Option<LeaderResponse> {
        let mut request = Request::new(LeaderRequest { group });
        request.set_timeout(self.request_timeout());
        let mut client = NodeClient::new(self.channel(node)?);
        let response =
            tokio::time::timeout(self.request_timeout(), client.leader(request)).await.ok()?.ok()?;
        Some(response.into_inner())
    }

    /// Asks a node for its replica's time of a group. Returns `None` without a response.
    pub async fn ask_time(&self, node: NodeId, group: RaftGroupId) -> Option<TimeResponse> {
        let mut request = Request::new(TimeRequest { group });
        request.set_timeout(self.request_timeout());
        let mut client = NodeClient::new(self.channel(node)?);
        let response = tokio::time::timeout(self.request_timeout(), client.time(request)).await.ok()?.ok()?;
        Some(response.into_inner())
    }

    /// Asks the catalog's leader for the row with a name.
    ///
    /// # Errors
    /// The leader's status, or an error if it did not respond.
    pub async fn ask_entry(
        &self,
        remote: &RemoteLeader,
        namespace: &str,
        name: &str,
        deadline: Duration,
    ) -> Result<Option<QueueEntry>, Status> {
        let mut request =
            Request::new(LookupRequest { namespace: namespace.to_owned(), name: name.to_owned() });
        request.set_timeout(remote.pace.allow(deadline));
        let entry = forward::node_call(remote, deadline, remote.client().lookup(request)).await?.entry;
        if entry.is_empty() {
            return Ok(None);
        }
        QueueEntry::decode(entry).map(Some).map_err(|_| status::internal("a catalog row does not decode"))
    }

    /// Probes all nodes periodically, for the cluster's status and for repairs. Returns only when a peer says
    /// that this node is not a member any more, with the reason.
    pub async fn probe(&self, hello: HelloRequest) -> String {
        loop {
            let others = self.others();
            let refusals =
                join_all(others.iter().map(|(node, peer)| self.probe_one(*node, peer, &hello))).await;
            if let Some(refusal) = refusals.into_iter().flatten().next() {
                return refusal;
            }
            let mut reached_by_others: BTreeSet<NodeId> = BTreeSet::new();
            others.iter().for_each(|(_, peer)| reached_by_others.extend(peer.link().reached_nodes()));
            for (node, peer) in &others {
                peer.link().record_round(!peer.is_reachable() && reached_by_others.contains(node));
            }
            self.has_probed.store(true, Ordering::Relaxed);
            tokio::time::sleep(PROBE_INTERVAL_MIN).await;
            // The next round begins either way.
            let _ =
                tokio::time::timeout(PROBE_INTERVAL - PROBE_INTERVAL_MIN, self.probe_wanted.notified()).await;
        }
    }

    /// Probes one node. Returns its reason for rejecting this node, if it has one.
    async fn probe_one(&self, node: NodeId, peer: &Peer, hello: &HelloRequest) -> Option<String> {
        let hello = HelloRequest { wants_hello: !peer.contact().has_sent_hello(), ..hello.clone() };
        let mut client = NodeClient::new(self.channel(node)?);
        let since = peer.unanswered_since().unwrap_or_else(Instant::now);
        let response = tokio::time::timeout(self.request_timeout(), client.hello(hello)).await;
        let response = response.ok().and_then(Result::ok).map(tonic::Response::into_inner);
        *peer.unanswered_since.lock() = response.is_none().then_some(since);
        // A node with another disk is another node.
        peer.record_response(response.as_ref().filter(|response| response.store_id == id_bytes(peer.store)));
        response.map(|response| response.refusal).filter(|refusal| !refusal.is_empty())
    }
}
