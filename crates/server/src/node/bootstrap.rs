//! The first start of a cluster, and the refusal of disks that do not belong to it.
//!
//! An empty node asks all configured nodes. Only when every one of them answers, and every one is empty, does
//! the lowest of them make a plan; every node keeps the plan on disk before it answers `Prepare`; groups are
//! opened only when all nodes are known to have kept it. Invariants: a plan names each disk by its store id,
//! so that a wiped node never passes for its old self; two empty nodes of three found nothing; every step may
//! be repeated after a crash.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use phalanx_proto::channel::Channel;
use phalanx_proto::raft::v1::node_client::NodeClient;
use phalanx_proto::raft::v1::{HelloRequest, HelloResponse, JoinRequest, PrepareRequest};
use phalanx_raft::{ConnectionPurpose, Dialer};
use phalanx_state_machine::feature_level::LEVEL;
use phalanx_state_machine::ids::{Id128, NodeId};
use tonic::Code;

use crate::config::NodeConfig;
use crate::convert::id_bytes;
use crate::identity::store::IdentityStore;
use crate::identity::{ClusterPlan, Identity, PlanGroup, PlanNode, read_id};
use crate::platform::Entropy;

/// Time a node has to answer one question.
const ASK_DEADLINE: Duration = Duration::from_secs(2);
/// Pause between two rounds of questions.
const ROUND_PAUSE: Duration = Duration::from_millis(200);
/// Time a cluster has to admit a disk: its catalog may have to find a leader.
const JOIN_DEADLINE: Duration = Duration::from_secs(12);
/// A disk that may be refused asks this long whether it may replace another one, while nobody can decide
/// that: a catalog without a leader soon has one.
pub const ADMISSION_RETRY_MAX: Duration = Duration::from_secs(10);
/// Pause before a pod that was refused asks again.
const REFUSAL_PAUSE: Duration = Duration::from_secs(3);
/// Rounds between two log lines about who is still missing.
const ROUNDS_PER_LOG_LINE: u64 = 25;

/// This node must not take part.
#[derive(Debug, thiserror::Error)]
pub enum BootstrapError {
    /// The cluster knows this node with another disk.
    #[error(
        "this disk is empty or new (store {own}), but node {node} of cluster {cluster} had store {recorded}: its data are gone, and it is refused \
         under its old identity. The cluster goes on without it as long as a majority of each group's replicas is left. Put the old disk back, or, if it is \
         gone for good, run `phalanx cluster replace {node}` and start this node again; do not wipe further nodes"
    )]
    Wiped {
        /// This node.
        node: NodeId,
        /// The cluster that knows it.
        cluster: Id128,
        /// The disk it had.
        recorded: Id128,
        /// The disk it has.
        own: Id128,
    },
    /// The configured peers are a cluster without this node.
    #[error(
        "node {asked} belongs to cluster {cluster}, which does not know node {node}: check node.id and peers, or start it with \
         --join to let it join as a new node"
    )]
    NotMember {
        /// This node.
        node: NodeId,
        /// Who answered.
        asked: NodeId,
        /// Its cluster.
        cluster: Id128,
    },
    /// The node belongs to another cluster than a peer.
    #[error("this node belongs to cluster {own}, node {asked} to cluster {other}: check peers")]
    OtherCluster {
        /// Who answered.
        asked: NodeId,
        /// Its cluster.
        other: Id128,
        /// This node's.
        own: Id128,
    },
    /// An address leads to another node than configured.
    #[error(
        "{address} is configured as node {expected}, but answers as node {found}: check node.id and peers"
    )]
    WrongNode {
        /// The address.
        address: String,
        /// Configured.
        expected: NodeId,
        /// Found.
        found: NodeId,
    },
    /// The cluster does not let this disk in.
    #[error("the cluster does not admit this node: {why}")]
    NotAdmitted {
        /// The reason it gave.
        why: String,
    },
    /// A peer would not keep the plan.
    #[error("node {asked} refuses the plan of the new cluster: {why}")]
    Refused {
        /// The node that refused it.
        asked: NodeId,
        /// The reason it gave.
        why: String,
    },
    /// This node could not keep the plan.
    #[error("keep the plan of the new cluster: {0}")]
    StorePlan(String),
}

/// Makes this node a member of a cluster, by rounds of questions to the configured nodes.
pub struct Bootstrapper {
    config: NodeConfig,
    identity_store: Arc<IdentityStore>,
    entropy: Arc<dyn Entropy>,
    channels: BTreeMap<NodeId, (String, Channel)>,
    /// Nodes of the cluster to join.
    seeds: Vec<(String, Channel)>,
}

impl Bootstrapper {
    /// Asks nobody yet.
    #[must_use]
    pub fn new(
        config: &NodeConfig,
        identity_store: Arc<IdentityStore>,
        entropy: Arc<dyn Entropy>,
        dialer: &dyn Dialer,
    ) -> Self {
        let others = config.members().into_iter().filter(|member| member.id != config.node.id);
        let channels = others.map(|member| {
            let channel = dialer.channel(&member.peer, ConnectionPurpose::Control);
            (member.id, (member.peer, channel))
        });
        let seeds =
            config.seeds().map(|seed| (seed.to_owned(), dialer.channel(seed, ConnectionPurpose::Control)));
        let seeds = seeds.collect();
        Self { config: config.clone(), channels: channels.collect(), seeds, identity_store, entropy }
    }

    /// Makes this node a member: at once if its disk already is one, otherwise by a first start together with
    /// all other nodes.
    ///
    /// # Errors
    /// When this node must not take part. If no other node answers, that is no error: this one waits.
    pub async fn join(&self) -> Result<Identity, BootstrapError> {
        use BootstrapError::{NotAdmitted, Wiped, WrongNode};
        // A pod that exits is started again ever later, up to minutes after `cluster replace`.
        let is_pod = !self.config.kubernetes.stateful_set.is_empty();
        loop {
            match self.join_unless_refused().await {
                Err(error @ (NotAdmitted { .. } | Wiped { .. } | WrongNode { .. })) if is_pod => {
                    tracing::error!(%error, "this node is refused: it asks again");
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
                // A node that lists peers may be a founder of a new cluster, or late for it: the peers know.
                if self.seeds.is_empty() || !self.channels.is_empty() {
                    self.try_found(round).await?;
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

    /// One round of an empty node that was told to join a cluster.
    async fn join_existing(&self, round: u64) -> Result<(), BootstrapError> {
        for (address, channel) in &self.seeds {
            match self.ask_admission(channel, true).await? {
                None => return Ok(()),
                Some(why) if round.is_multiple_of(ROUNDS_PER_LOG_LINE) => {
                    tracing::info!(address, why, "this node is empty and wants to join: it asks again");
                }
                Some(_) => {}
            }
        }
        Ok(())
    }

    /// Asks a member to admit this disk. `Some`: nobody could decide, for this reason.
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
        let answer =
            tokio::time::timeout(JOIN_DEADLINE, NodeClient::new(channel.clone()).join(request)).await;
        let answer = match answer {
            Err(_) => return Ok(Some("no answer in time".to_owned())),
            Ok(Err(status)) => match status.code() {
                Code::InvalidArgument => {
                    return Err(BootstrapError::NotAdmitted { why: status.message().to_owned() });
                }
                Code::Unimplemented => {
                    let why = "the address answers, but not as a node does: name the address where nodes come in (peer.listen)";
                    return Err(BootstrapError::NotAdmitted { why: why.to_owned() });
                }
                _ => return Ok(Some(status.message().to_owned())),
            },
            Ok(Ok(answer)) => answer.into_inner(),
        };
        let plan = answer.plan.as_ref().and_then(ClusterPlan::from_proto);
        let plan = plan.ok_or_else(|| BootstrapError::StorePlan("the answer is malformed".to_owned()))?;
        tracing::info!(cluster = %plan.cluster, nodes = plan.nodes.len(), "was admitted to a cluster");
        self.identity_store.store_joined_plan(&plan, answer.since).map_err(BootstrapError::StorePlan)?;
        Ok(None)
    }

    /// For a disk that does not belong to the cluster it has found: it may replace one that was given up, or
    /// join if the configuration says so.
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
        tracing::warn!(asked, "this disk is new, and the catalog has no leader to admit it: it asks again");
        Ok(())
    }

    /// Whether members answer, and none of them has heard that this node gets a new disk.
    async fn is_unexpected(&self) -> Result<bool, BootstrapError> {
        let answers = self.ask_all().await?;
        let mut members = answers.values().filter(|answer| answer.plan.is_some()).peekable();
        let may_expect =
            |answer: &HelloResponse| answer.expects_disk || (answer.is_opening && answer.has_data);
        Ok(members.peek().is_some() && !members.any(may_expect))
    }

    /// One round of an empty node that may found a cluster.
    async fn try_found(&self, round: u64) -> Result<(), BootstrapError> {
        let answers = self.ask_all().await?;
        for (asked, answer) in &answers {
            self.check_cluster_of(*asked, answer).await?;
            if self.identity_store.identity().is_some() {
                return Ok(());
            }
        }
        let missing: Vec<_> = self.channels.keys().filter(|node| !answers.contains_key(node)).collect();
        if !missing.is_empty() {
            if round.is_multiple_of(ROUNDS_PER_LOG_LINE) {
                tracing::info!(
                    ?missing,
                    "this node is empty: a new cluster is founded only when all its nodes answer"
                );
            }
            return Ok(());
        }
        let own = self.config.node.id;
        let is_lowest = self.channels.keys().all(|node| *node > own);
        let are_all_empty = answers.values().all(|answer| answer.plan.is_none() && !answer.has_data);
        if is_lowest && are_all_empty {
            if self.has_seed_with_cluster().await {
                return self.join_existing(round).await;
            }
            let plan = self.plan(&answers);
            tracing::info!(cluster = %plan.cluster, nodes = plan.nodes.len(), groups = plan.groups.len(), "founds a cluster");
            self.identity_store.store_new_plan(&plan).map_err(BootstrapError::StorePlan)?;
        }
        Ok(())
    }

    /// Whether the cluster lives on in a node that joined later, though all its founders are empty.
    async fn has_seed_with_cluster(&self) -> bool {
        let request = self.identity_store.hello_request();
        let asked = self.seeds.iter().map(|(_, channel)| say_hello(channel.clone(), request.clone()));
        join_all(asked).await.into_iter().flatten().any(|answer| answer.plan.is_some())
    }

    /// Checks the cluster that a peer belongs to. If its plan names this very disk, this node has missed the
    /// plan, and stores it now.
    async fn check_cluster_of(&self, asked: NodeId, answer: &HelloResponse) -> Result<(), BootstrapError> {
        let Some(plan) = answer.plan.as_ref().and_then(ClusterPlan::from_proto) else { return Ok(()) };
        let (node, own) = (self.config.node.id, self.identity_store.store_id());
        match plan.node(node) {
            None => {
                let refused = BootstrapError::NotMember { node, asked, cluster: plan.cluster };
                if self.seeds.is_empty() { Err(refused) } else { self.replace_or_join(asked, refused).await }
            }
            Some(row) if row.store_id != own => {
                let (cluster, recorded) = (plan.cluster, row.store_id);
                self.replace_or_join(asked, BootstrapError::Wiped { node, cluster, recorded, own }).await
            }
            // A cluster has data only after all founders have its plan. So this disk was admitted later,
            // and has missed the response. The plan's replicas are those of its predecessor.
            Some(_) if answer.has_data && self.identity_store.identity().is_none() => {
                self.ask_admission(&self.channels[&asked].1, !self.seeds.is_empty()).await.map(drop)
            }
            Some(_) => self.identity_store.store_new_plan(&plan).map_err(BootstrapError::StorePlan),
        }
    }

    /// Whether every node has stored the plan. Sends it to those that have not. A node with data has seen
    /// before that all have it.
    async fn all_prepared(&self, identity: &Identity, round: u64) -> Result<bool, BootstrapError> {
        let answers = self.ask_all().await?;
        let mut stored_count = 0;
        for (&asked, answer) in &answers {
            match answer.plan.as_ref().and_then(ClusterPlan::from_proto) {
                Some(plan) if plan.cluster != identity.plan.cluster => {
                    return Err(BootstrapError::OtherCluster {
                        asked,
                        other: plan.cluster,
                        own: identity.plan.cluster,
                    });
                }
                Some(_) if answer.has_data => return Ok(true),
                Some(_) => stored_count += 1,
                None => {
                    stored_count += usize::from(self.send_plan(asked, answer, &identity.plan, round).await?)
                }
            }
        }
        if stored_count < self.channels.len() && round.is_multiple_of(ROUNDS_PER_LOG_LINE) {
            let missing: Vec<_> = self.channels.keys().filter(|node| !answers.contains_key(node)).collect();
            tracing::info!(?missing, "waits until all nodes of the new cluster have kept its plan");
        }
        Ok(stored_count == self.channels.len())
    }

    async fn send_plan(
        &self,
        asked: NodeId,
        answer: &HelloResponse,
        plan: &ClusterPlan,
        round: u64,
    ) -> Result<bool, BootstrapError> {
        let planned = plan.node(asked).map(|row| row.store_id);
        if planned != read_id(&answer.store_id) {
            // This node stays up, because the other one learns from it why it is refused.
            if round.is_multiple_of(ROUNDS_PER_LOG_LINE) {
                tracing::error!(
                    node = asked,
                    "this node was wiped during the first start of the cluster; nothing was stored yet: wipe all nodes and start again"
                );
            }
            return Ok(false);
        }
        let Some((_, channel)) = self.channels.get(&asked) else { return Ok(false) };
        let request = PrepareRequest { plan: Some(plan.to_proto()) };
        let mut client = NodeClient::new(channel.clone());
        match tokio::time::timeout(ASK_DEADLINE, client.prepare(request)).await {
            Ok(Ok(answer)) => match answer.into_inner().refusal {
                why if why.is_empty() => Ok(true),
                why => Err(BootstrapError::Refused { asked, why }),
            },
            Ok(Err(_)) | Err(_) => Ok(false),
        }
    }

    /// Asks all nodes at the same time. Those that do not answer are left out.
    async fn ask_all(&self) -> Result<BTreeMap<NodeId, HelloResponse>, BootstrapError> {
        let request = self.identity_store.hello_request();
        let answers = join_all(self.channels.iter().map(|(node, (address, channel))| {
            let request = request.clone();
            async move { (*node, address, say_hello(channel.clone(), request).await) }
        }));
        let mut heard = BTreeMap::new();
        for (expected, address, answer) in answers.await {
            let Some(answer) = answer else { continue };
            if answer.node != expected {
                let (address, found) = (address.clone(), answer.node);
                return Err(BootstrapError::WrongNode { address, expected, found });
            }
            heard.insert(expected, answer);
        }
        Ok(heard)
    }

    /// Plans the cluster. Replica ids are unique over all groups. The first replica of each group founds it,
    /// so that leaders are spread from the start.
    fn plan(&self, answers: &BTreeMap<NodeId, HelloResponse>) -> ClusterPlan {
        let members = self.config.members();
        let store_of = |node: NodeId| match answers.get(&node) {
            Some(answer) => read_id(&answer.store_id).unwrap_or_default(),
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
        let levels = answers.values().map(|answer| answer.level.max(1));
        let level = Some(levels.fold(LEVEL, u32::min)).filter(|level| *level > 1);
        ClusterPlan { cluster: self.entropy.new_id(), nodes, groups, level: level.unwrap_or(0) }
    }
}

async fn say_hello(channel: Channel, request: HelloRequest) -> Option<HelloResponse> {
    let mut client = NodeClient::new(channel);
    let answer = tokio::time::timeout(ASK_DEADLINE, client.hello(request)).await.ok()?.ok()?;
    Some(answer.into_inner())
}

impl IdentityStore {
    /// How this node introduces itself.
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
