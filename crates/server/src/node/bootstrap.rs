//! Bootstraps a new cluster, and rejects disks that do not belong to an existing one.
//!
//! An empty node polls all configured nodes. Only when all of them respond and all are empty does the node
//! with the lowest id make a cluster plan. Each node persists the plan before it responds to `Prepare`.
//! Groups are opened only when all nodes are known to have stored the plan.
//!
//! Invariants:
//! - A plan identifies each disk by its store id, so a wiped node is never mistaken for its former self.
//! - Two empty nodes out of three never bootstrap a cluster.
//! - Every step can be retried after a crash.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use phalanx_levels::LEVEL;
use phalanx_proto::channel::Channel;
use phalanx_proto::raft::v1::node_client::NodeClient;
use phalanx_proto::raft::v1::{HelloRequest, HelloResponse, JoinRequest, PrepareRequest};
use phalanx_raft::ConnectionPurpose;
use phalanx_state_machine::ids::{Id128, NodeId};
use tonic::Code;

use super::platform::Platform;
use crate::config::NodeConfig;
use crate::convert::id_bytes;
use crate::identity::store::IdentityStore;
use crate::identity::{ClusterPlan, Identity, PlanGroup, PlanNode, read_id};
use crate::platform::Entropy;

/// Timeout of a `Hello` or `Prepare` request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// Interval between polling rounds.
const ROUND_PAUSE: Duration = Duration::from_millis(200);
/// Timeout of a `Join` request. The cluster's catalog may have to elect a leader first.
const JOIN_DEADLINE: Duration = Duration::from_secs(12);
/// How long an unknown disk retries its request to replace another disk while no node can decide. A catalog
/// without a leader usually elects one soon.
pub const ADMISSION_RETRY_MAX: Duration = Duration::from_secs(10);
/// Delay before a pod that was rejected retries.
const REFUSAL_PAUSE: Duration = Duration::from_secs(3);
/// Number of rounds between log lines that list the missing nodes.
const ROUNDS_PER_LOG_LINE: u64 = 25;

/// Why this node is not allowed to take part in the cluster.
#[derive(Debug, thiserror::Error)]
pub enum BootstrapError {
    /// The cluster knows this node id with a different disk.
    #[error(
        "this disk is empty or new (store {own}), but node {node} of cluster {cluster} had store {recorded}: \
         its data are gone, and it is refused under its old identity. The cluster goes on without it as long \
         as a majority of each group's replicas is left. Put the old disk back, or, if it is gone for good, \
         run `phalanx cluster replace {node}` and start this node again; do not wipe further nodes"
    )]
    Wiped {
        /// This node's id.
        node: NodeId,
        /// The id of the cluster that knows the node.
        cluster: Id128,
        /// The store id that the cluster has recorded.
        recorded: Id128,
        /// The store id of the current disk.
        own: Id128,
    },
    /// The configured peers form a cluster that does not include this node.
    #[error(
        "node {asked} belongs to cluster {cluster}, which does not know node {node}: check node.id and \
         peers, or start it with --join to let it join as a new node"
    )]
    NotMember {
        /// This node's id.
        node: NodeId,
        /// The peer that responded.
        asked: NodeId,
        /// The id of the peer's cluster.
        cluster: Id128,
    },
    /// This node and a peer belong to different clusters.
    #[error("this node belongs to cluster {own}, node {asked} to cluster {other}: check peers")]
    OtherCluster {
        /// The peer that responded.
        asked: NodeId,
        /// The id of the peer's cluster.
        other: Id128,
        /// The id of this node's cluster.
        own: Id128,
    },
    /// The node at an address has a different id than configured.
    #[error(
        "{address} is configured as node {expected}, but answers as node {found}: check node.id and peers"
    )]
    WrongNode {
        /// The configured peer address.
        address: String,
        /// The configured node id.
        expected: NodeId,
        /// The node id in the response.
        found: NodeId,
    },
    /// The cluster rejected this disk's request to join.
    #[error("the cluster does not admit this node: {why}")]
    NotAdmitted {
        /// The cluster's reason.
        why: String,
    },
    /// A peer rejected the cluster plan.
    #[error("node {asked} refuses the plan of the new cluster: {why}")]
    Refused {
        /// The peer's node id.
        asked: NodeId,
        /// The peer's reason.
        why: String,
    },
    /// This node could not store the cluster plan.
    #[error("failed to store the plan of the new cluster: {0}")]
    StorePlan(String),
}

/// Makes this node a member of a cluster, by polling the configured nodes in rounds.
pub struct Bootstrapper {
    config: NodeConfig,
    identity_store: Arc<IdentityStore>,
    entropy: Arc<dyn Entropy>,
    founding_level: u32,
    channels: BTreeMap<NodeId, (String, Channel)>,
    /// The nodes in `cluster.join`.
    seeds: Vec<(String, Channel)>,
}

impl Bootstrapper {
    /// Creates the bootstrapper without sending any request.
    #[must_use]
    pub fn new(config: &NodeConfig, identity_store: Arc<IdentityStore>, platform: &Platform) -> Self {
        let dialer = &platform.dialer;
        let others = config.members().into_iter().filter(|member| member.id != config.node.id);
        let channels = others.map(|member| {
            let channel = dialer.channel(&member.peer, ConnectionPurpose::Control);
            (member.id, (member.peer, channel))
        });
        let seeds =
            config.seeds().map(|seed| (seed.to_owned(), dialer.channel(seed, ConnectionPurpose::Control)));
        let seeds = seeds.collect();
        Self {
            config: config.clone(),
            channels: channels.collect(),
            seeds,
            identity_store,
            entropy: Arc::clone(&platform.entropy),
            founding_level: platform.founding_level,
        }
    }

    /// Makes this node a member. Returns immediately if its disk already belongs to a cluster. Otherwise it
    /// joins a cluster, or bootstraps one together with all other nodes.
    ///
    /// # Errors
    /// When this node is not allowed to take part. Unresponsive peers are no error: this node waits for them.
    pub async fn join(&self) -> Result<Identity, BootstrapError> {
        use BootstrapError::{NotAdmitted, Wiped, WrongNode};
        // Kubernetes restarts a failing pod with exponential back-off, so a pod that exits might come back
        // only minutes after `cluster replace`.
        let is_pod = !self.config.kubernetes.stateful_set.is_empty();
        loop {
            match self.join_unless_refused().await {
                Err(error @ (NotAdmitted { .. } | Wiped { .. } | WrongNode { .. })) if is_pod => {
                    tracing::error!(%error, "this node was rejected: retrying");
                    tokio::time::sleep(REFUSAL_PAUSE).await;
                }
                outcome => return outcome,
            }
        }
    }

    async fn join_unless_refused(&self) -> Result<Identity, BootstrapError> {
        for round in 0.. {
            if let Some(identity) = self.identity_store.identity() {
                if self.identity_store.has_started() || self.all_prepared(&identity, round).await? {
                    return Ok(identity);
                }
            } else {
                // A node with `peers` may be a founder of a new cluster, or that cluster may exist already.
                // Only the peers can tell.
                if self.seeds.is_empty() || !self.channels.is_empty() {
                    self.try_bootstrap(round).await?;
                } else {
                    self.join_existing(round).await?;
                }
                if self.identity_store.identity().is_some() {
                    continue;
                }
            }
            tokio::time::sleep(ROUND_PAUSE).await;
        }
        unreachable!("the rounds have no end")
    }

    /// One round for an empty node that is configured to join an existing cluster.
    async fn join_existing(&self, round: u64) -> Result<(), BootstrapError> {
        for (address, channel) in &self.seeds {
            match self.ask_admission(channel, true).await? {
                None => return Ok(()),
                Some(why) if round.is_multiple_of(ROUNDS_PER_LOG_LINE) => {
                    tracing::info!(address, why, "this empty node could not join yet: retrying");
                }
                Some(_) => {}
            }
        }
        Ok(())
    }

    /// Asks a member to admit this disk. Returns `Some` with the reason if no decision could be made.
    async fn ask_admission(&self, channel: &Channel, is_new: bool) -> Result<Option<String>, BootstrapError> {
        let own = self.config.own_member();
        let request = JoinRequest {
            node: own.id,
            store_id: id_bytes(self.identity_store.store_id()),
            client_address: own.client,
            peer_address: own.peer,
            zone: own.zone,
            is_new,
            level: LEVEL,
        };
        let response =
            tokio::time::timeout(JOIN_DEADLINE, NodeClient::new(channel.clone()).join(request)).await;
        let response = match response {
            Err(_) => return Ok(Some("the request timed out".to_owned())),
            Ok(Err(status)) => match status.code() {
                Code::InvalidArgument => {
                    return Err(BootstrapError::NotAdmitted { why: status.message().to_owned() });
                }
                Code::Unimplemented => {
                    let why = "the address is not a node's peer listener: use that node's peer.listen";
                    return Err(BootstrapError::NotAdmitted { why: why.to_owned() });
                }
                _ => return Ok(Some(status.message().to_owned())),
            },
            Ok(Ok(response)) => response.into_inner(),
        };
        let plan = response.plan.as_ref().and_then(ClusterPlan::from_proto);
        let plan = plan.ok_or_else(|| BootstrapError::StorePlan("the response is malformed".to_owned()))?;
        tracing::info!(cluster = %plan.cluster, nodes = plan.nodes.len(), "joined a cluster");
        self.identity_store.store_joined_plan(&plan, response.since).map_err(BootstrapError::StorePlan)?;
        Ok(None)
    }

    /// Handles a disk that is unknown to the cluster that it has found. The disk may replace one that was
    /// declared lost, or join as a new node if the configuration allows that.
    async fn replace_or_join(&self, asked: NodeId, refused: BootstrapError) -> Result<(), BootstrapError> {
        let Some((_, channel)) = self.channels.get(&asked) else { return Err(refused) };
        let is_new = !self.seeds.is_empty();
        let begin = tokio::time::Instant::now();
        while begin.elapsed() < ADMISSION_RETRY_MAX {
            match self.ask_admission(channel, is_new).await {
                Ok(None) => return Ok(()),
                Ok(Some(_)) => tokio::time::sleep(ROUND_PAUSE).await,
                Err(BootstrapError::NotAdmitted { .. }) if !is_new => return Err(refused),
                Err(error) => return Err(error),
            }
        }
        if !is_new && self.is_unexpected().await? {
            return Err(refused);
        }
        tracing::warn!(asked, "this disk is new, and the catalog has no leader to admit it: retrying");
        Ok(())
    }

    /// Whether some members respond, and none of them may be expecting a new disk for this node.
    async fn is_unexpected(&self) -> Result<bool, BootstrapError> {
        let responses = self.ask_all().await?;
        let mut members = responses.values().filter(|response| response.plan.is_some()).peekable();
        let may_expect =
            |response: &HelloResponse| response.expects_disk || (response.is_opening && response.has_data);
        Ok(members.peek().is_some() && !members.any(may_expect))
    }

    /// One round for an empty node that may bootstrap a cluster.
    async fn try_bootstrap(&self, round: u64) -> Result<(), BootstrapError> {
        let responses = self.ask_all().await?;
        for (asked, response) in &responses {
            self.check_cluster_of(*asked, response).await?;
            if self.identity_store.identity().is_some() {
                return Ok(());
            }
        }
        let missing: Vec<_> = self.channels.keys().filter(|node| !responses.contains_key(node)).collect();
        if !missing.is_empty() {
            if round.is_multiple_of(ROUNDS_PER_LOG_LINE) {
                tracing::info!(
                    ?missing,
                    "this node is empty: a new cluster is created only when all its nodes respond"
                );
            }
            return Ok(());
        }
        let own = self.config.node.id;
        let is_lowest = self.channels.keys().all(|node| *node > own);
        let are_all_empty = responses.values().all(|response| response.plan.is_none() && !response.has_data);
        if is_lowest && are_all_empty {
            if self.has_seed_with_cluster().await {
                return self.join_existing(round).await;
            }
            let plan = self.plan(&responses);
            tracing::info!(
                cluster = %plan.cluster,
                nodes = plan.nodes.len(),
                groups = plan.groups.len(),
                "creating a new cluster"
            );
            self.identity_store.store_new_plan(&plan).map_err(BootstrapError::StorePlan)?;
        }
        Ok(())
    }

    /// Whether the cluster survives on a node that joined later, although all its founders are empty.
    async fn has_seed_with_cluster(&self) -> bool {
        let request = self.identity_store.hello_request();
        let asked = self.seeds.iter().map(|(_, channel)| say_hello(channel.clone(), request.clone()));
        join_all(asked).await.into_iter().flatten().any(|response| response.plan.is_some())
    }

    /// Checks the cluster that a peer belongs to. If the peer's plan names this disk, this node has missed
    /// the plan, and stores it.
    async fn check_cluster_of(&self, asked: NodeId, response: &HelloResponse) -> Result<(), BootstrapError> {
        let Some(plan) = response.plan.as_ref().and_then(ClusterPlan::from_proto) else { return Ok(()) };
        let node = self.config.node.id;
        let own = self.identity_store.store_id();
        match plan.node(node) {
            None => {
                let refused = BootstrapError::NotMember { node, asked, cluster: plan.cluster };
                if self.seeds.is_empty() { Err(refused) } else { self.replace_or_join(asked, refused).await }
            }
            Some(row) if row.store_id != own => {
                let cluster = plan.cluster;
                let recorded = row.store_id;
                self.replace_or_join(asked, BootstrapError::Wiped { node, cluster, recorded, own }).await
            }
            // A cluster has data only after all founders have stored its plan. So this disk was admitted
            // later, and has missed the response. The replicas in the plan belong to its predecessor.
            Some(_) if response.has_data && self.identity_store.identity().is_none() => {
                self.ask_admission(&self.channels[&asked].1, !self.seeds.is_empty()).await.map(drop)
            }
            Some(_) => self.identity_store.store_new_plan(&plan).map_err(BootstrapError::StorePlan),
        }
    }

    /// Returns whether every node has stored the plan, and sends it to those that have not. A peer with data
    /// proves that all nodes have stored it.
    async fn all_prepared(&self, identity: &Identity, round: u64) -> Result<bool, BootstrapError> {
        let responses = self.ask_all().await?;
        let mut stored_count = 0;
        for (&asked, response) in &responses {
            match response.plan.as_ref().and_then(ClusterPlan::from_proto) {
                Some(plan) if plan.cluster != identity.plan.cluster => {
                    return Err(BootstrapError::OtherCluster {
                        asked,
                        other: plan.cluster,
                        own: identity.plan.cluster,
                    });
                }
                Some(_) if response.has_data => return Ok(true),
                Some(_) => stored_count += 1,
                None => {
                    stored_count += usize::from(self.send_plan(asked, response, &identity.plan, round).await?)
                }
            }
        }
        if stored_count < self.channels.len() && round.is_multiple_of(ROUNDS_PER_LOG_LINE) {
            let missing: Vec<_> = self.channels.keys().filter(|node| !responses.contains_key(node)).collect();
            tracing::info!(?missing, "waiting until all nodes of the new cluster have stored its plan");
        }
        Ok(stored_count == self.channels.len())
    }

    async fn send_plan(
        &self,
        asked: NodeId,
        response: &HelloResponse,
        plan: &ClusterPlan,
        round: u64,
    ) -> Result<bool, BootstrapError> {
        let planned = plan.node(asked).map(|row| row.store_id);
        if planned != read_id(&response.store_id) {
            // This node keeps running, because the other node learns from it why it is rejected.
            if round.is_multiple_of(ROUNDS_PER_LOG_LINE) {
                tracing::error!(
                    node = asked,
                    "a peer was wiped during the first start of the cluster; nothing was stored yet: wipe \
                     all nodes and start again"
                );
            }
            return Ok(false);
        }
        let Some((_, channel)) = self.channels.get(&asked) else { return Ok(false) };
        let request = PrepareRequest { plan: Some(plan.to_proto()) };
        let mut client = NodeClient::new(channel.clone());
        match tokio::time::timeout(REQUEST_TIMEOUT, client.prepare(request)).await {
            Ok(Ok(response)) => match response.into_inner().refusal {
                why if why.is_empty() => Ok(true),
                why => Err(BootstrapError::Refused { asked, why }),
            },
            Ok(Err(_)) | Err(_) => Ok(false),
        }
    }

    /// Sends `Hello` to all nodes concurrently. Nodes that do not respond are omitted.
    async fn ask_all(&self) -> Result<BTreeMap<NodeId, HelloResponse>, BootstrapError> {
        let request = self.identity_store.hello_request();
        let responses = join_all(self.channels.iter().map(|(node, (address, channel))| {
            let request = request.clone();
            async move { (*node, address, say_hello(channel.clone(), request).await) }
        }));
        let mut heard = BTreeMap::new();
        for (expected, address, response) in responses.await {
            let Some(response) = response else { continue };
            if response.node != expected {
                let address = address.clone();
                let found = response.node;
                return Err(BootstrapError::WrongNode { address, expected, found });
            }
            heard.insert(expected, response);
        }
        Ok(heard)
    }

    /// Plans the cluster. Replica ids are unique across all groups. The first replica of each group
    /// initializes it, and that replica's node rotates, so that leaders are balanced from the start.
    fn plan(&self, responses: &BTreeMap<NodeId, HelloResponse>) -> ClusterPlan {
        let members = self.config.members();
        let store_of = |node: NodeId| match responses.get(&node) {
            Some(response) => read_id(&response.store_id).unwrap_or_default(),
            None => self.identity_store.store_id(),
        };
        let nodes: Vec<_> = members
            .iter()
            .map(|member| PlanNode {
                node: member.id,
                store_id: store_of(member.id),
                client_address: member.client.clone(),
                peer_address: member.peer.clone(),
                zone: member.zone.clone(),
            })
            .collect();
        let ids: Vec<NodeId> = nodes.iter().map(|node| node.node).collect();
        let mut next_replica = 0;
        let groups = (0..=self.config.cluster.shards).map(|group| {
            let count = if group == crate::replica::CATALOG { ids.len() } else { self.config.replicas() };
            let replicas = (0..count).map(|place| {
                next_replica += 1;
                (next_replica, ids[(group as usize + place) % ids.len()])
            });
            PlanGroup { group, replicas: replicas.collect() }
        });
        let groups = groups.collect();
        // Founders of an older version know no feature levels, and all must store the same plan.
        let levels = responses.values().map(|response| response.level.max(1));
        let level = Some(levels.fold(self.founding_level, u32::min)).filter(|level| *level > 1);
        ClusterPlan { cluster: self.entropy.new_id(), nodes, groups, level: level.unwrap_or(0) }
    }
}

async fn say_hello(channel: Channel, request: HelloRequest) -> Option<HelloResponse> {
    let mut client = NodeClient::new(channel);
    let response = tokio::time::timeout(REQUEST_TIMEOUT, client.hello(request)).await.ok()?.ok()?;
    Some(response.into_inner())
}

impl IdentityStore {
    /// The `Hello` request with which this node introduces itself.
    #[must_use]
    pub fn hello_request(&self) -> HelloRequest {
        let cluster = self.identity().map(|identity| id_bytes(identity.plan.cluster));
        HelloRequest {
            node: self.node(),
            cluster_id: cluster.unwrap_or_default(),
            store_id: id_bytes(self.store_id()),
            since: 0,
            level: LEVEL,
            wants_hello: false,
        }
    }
}
