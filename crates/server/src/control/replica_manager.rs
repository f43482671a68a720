//! Opens the replicas of this node, and initializes new groups.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use phalanx_proto::health::ConditionKind;
use phalanx_raft::damage::SalvageMode;
use phalanx_raft::{Group, GroupSpec, Groups, OpenError, PeerNode};
use phalanx_state_machine::command::Founder;
use phalanx_state_machine::ids::{RaftGroupId, ReplicaId};
use phalanx_state_machine::machine::MachineKind;
use phalanx_storage::wal::Wal;
use tokio_util::sync::CancellationToken;

use crate::control::replace_replica;
use crate::identity::store::IdentityStore;
use crate::identity::{Identity, IdentityError, PlanGroup, ReplicaRecord};
use crate::net::peers::Peers;
use crate::platform;
use crate::platform::start_poll;
use crate::replica::batcher::{Batcher, Log, Pacer};
use crate::replica::clock_sync::ClockSync;
use crate::replica::effects::EffectRouter;
use crate::replica::remains::RemainsFolder;
use crate::replica::traces::{TracedLog, Traces};
use crate::replica::{CATALOG, Replica, ReplicaFields};

/// Delay before opening a replica is retried.
const OPEN_RETRY: Duration = Duration::from_secs(1);
/// The retry delay for a replica without peers. It is longer, because each attempt reads the whole
/// checkpoint.
const SALVAGE_RETRY: Duration = Duration::from_secs(30);
/// Number of failed attempts between log lines.
const ROUNDS_PER_LOG_LINE: u64 = 30;
/// How much longer each replica waits than the one before it, until it initializes a new group itself.
const INITIALIZE_STAGGER: Duration = Duration::from_secs(1);
/// Delay before initializing a new group is retried.
const INITIALIZE_RETRY: Duration = Duration::from_secs(1);
/// Interval between checks whether a log has entries.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Holds what is needed to open replicas.
pub struct ReplicaManager {
    /// Raft groups of this node.
    pub groups: Arc<Groups>,
    /// The node's log.
    pub wal: Arc<Wal>,
    /// Receives the effects of applied entries.
    pub effect_router: Arc<EffectRouter>,
    /// Tells the batchers of all replicas when to cut their entries.
    pub pacer: Arc<Pacer>,
    /// Identity of this node.
    pub identity: Identity,
    /// Records the replicas of this disk.
    pub identity_store: Arc<IdentityStore>,
    /// Stores what is left of damaged pages.
    pub remains: RemainsFolder,
    /// The other nodes.
    pub peers: Arc<Peers>,
    /// Records the spans of traced messages; `None`: no traces are made.
    pub traces: Option<Arc<Traces>>,
    /// Cancelled when the node stops.
    pub stop: CancellationToken,
}

/// Why a replica cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenReplicaError {
    /// Raft could not open it.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The replica needs a damaged part of its log, and no peer can take its place.
    #[error(
        "the log of the only replica of group {group} is damaged ({why}); \
         `phalanx cluster recover` saves the rest"
    )]
    OnlyLogDamaged {
        /// The group.
        group: RaftGroupId,
        /// What is damaged.
        why: String,
    },
    /// The identity file could not be written.
    #[error(transparent)]
    Identity(#[from] IdentityError),
}

/// A replica of this node, and how far its log was committed when the node started.
#[derive(Clone, Copy, Debug)]
pub struct HostedReplica {
    /// The replica's Raft group.
    pub group: RaftGroupId,
    /// Id of this node's replica.
    pub replica: ReplicaId,
    /// The last index that the log recorded as committed, or 0 if there was none.
    pub committed_at_start: u64,
}

impl ReplicaManager {
    /// All replicas of this node, the catalog's first.
    #[must_use]
    pub fn hosted_replicas(&self) -> Vec<HostedReplica> {
        let replicas = self.identity_store.hosted_replicas().into_iter().map(
            |ReplicaRecord { group, replica, .. }| {
                let committed = self.wal.state(group).committed;
                HostedReplica { group, replica, committed_at_start: committed.map_or(0, |(_, index)| index) }
            },
        );
        replicas.collect()
    }

    /// The group in the plan of the cluster's first start.
    fn planned_group(&self, group: RaftGroupId) -> Option<&PlanGroup> {
        self.identity.plan.groups.iter().find(|planned| planned.group == group)
    }

    /// Opens a replica, and initializes its group if the plan says so. Waits while a damaged replica cannot
    /// be refilled from its peers. If the log is damaged, a successor with a new id is opened instead.
    ///
    /// # Errors
    /// An error that a retry would not fix.
    pub async fn open(&self, hosted: &HostedReplica) -> Result<Arc<Replica>, OpenReplicaError> {
        let group = hosted.group;
        let kind = if group == CATALOG { MachineKind::Catalog } else { MachineKind::Shard(group) };
        let mut spec = GroupSpec { group, replica: hosted.replica, kind, peers: Vec::new() };
        let opened = loop {
            spec.peers = self.peers.sources(group);
            match self.groups.open(spec.clone()).await {
                Ok(opened) => break opened,
                Err(OpenError::NoRefill { group, why, peers }) => {
                    if self.peers.nodes_of_group(group) == [self.identity_store.node()] {
                        self.salvage(&spec).await;
                        continue;
                    }
                    tracing::warn!(
                        group_id = group,
                        why,
                        peers,
                        "a damaged replica waits for a peer to refill it"
                    );
                    self.pause(&spec, OPEN_RETRY).await;
                }
                // The count can be 0: the nodes of an added shard are unknown until a damaged catalog has
                // caught up.
                Err(OpenError::LogDamaged { why, .. }) if self.peers.nodes_of_group(group).len() != 1 => {
                    tracing::error!(
                        group_id = group,
                        replica = spec.replica,
                        why,
                        "the log of a replica is damaged"
                    );
                    let details = format!("its log is given up once the others serve ({why})");
                    self.effect_router.reported.report(group, ConditionKind::Damaged, &details);
                    spec.replica = self.replace_damaged(&spec).await?;
                }
                Err(OpenError::LogDamaged { why, .. }) => {
                    return Err(OpenReplicaError::OnlyLogDamaged { group, why });
                }
                Err(error) => return Err(error.into()),
            }
        };
        self.effect_router.reported.clear(group, ConditionKind::Damaged);
        self.initialize_if_new(&opened);
        self.complete_record(group);
        Ok(self.start_replica(opened))
    }

    /// Marks the damaged pages of a replica without peers as lost, so that it can open. If that fails, waits
    /// before the next attempt.
    async fn salvage(&self, spec: &GroupSpec) {
        let keep = self.remains.clone().keeper(spec.group);
        if let Err(error) = self.groups.give_up_pages(spec.clone(), SalvageMode::OnlyMember, keep).await {
            tracing::error!(group_id = spec.group, %error, "the only replica of a group does not open");
            self.effect_router.reported.report(spec.group, ConditionKind::Damaged, &error.to_string());
            self.pause(spec, SALVAGE_RETRY).await;
        }
    }

    /// Waits before the next attempt to open a replica. Meanwhile the other groups must not run out of log.
    async fn pause(&self, spec: &GroupSpec, length: Duration) {
        for _ in 0..length.as_millis().div_ceil(OPEN_RETRY.as_millis()) {
            self.groups.relieve_log(spec).await;
            tokio::time::sleep(OPEN_RETRY).await;
        }
    }

    /// Initializes a group that has never run, if the plan lists this node's replica.
    fn initialize_if_new(&self, opened: &Arc<Group>) {
        let group = opened.id();
        let Some(planned) = self.planned_group(group) else { return };
        if self.identity_store.has_started() || self.identity_store.replica_record(group).is_some() {
            return;
        }
        let position = planned.replicas.iter().position(|row| row.0 == opened.replica());
        let wait = INITIALIZE_STAGGER * position.unwrap_or_default() as u32;
        let initialize =
            initialize_group(Arc::clone(opened), Arc::clone(&self.wal), self.members(planned), wait);
        let stop = self.stop.clone();
        platform::spawn(async move {
            stop.run_until_cancelled(initialize).await;
        });
    }

    /// Initializes an added shard, if this replica is one of its founders and has no log yet. A replica that
    /// replaces a founder has a different id, and waits for the group's leader instead.
    pub fn found(&self, replica: &Replica, founders: &[Founder]) {
        let own = replica.group.replica();
        let Some(position) = founders.iter().position(|founder| founder.replica == own) else { return };
        let members = founders.iter().map(|founder| {
            (founder.replica, PeerNode { node: founder.node, address: founder.peer_address.clone() })
        });
        let wait = INITIALIZE_STAGGER * position as u32;
        let initialize =
            initialize_group(Arc::clone(&replica.group), Arc::clone(&self.wal), members.collect(), wait);
        let stop = replica.stop.clone();
        platform::spawn(async move {
            stop.run_until_cancelled(initialize).await;
        });
    }

    /// Completes the record of a replica that started empty. The successor of a damaged replica asks to
    /// become a voter itself. For all other replicas, the catalog's leader requests that.
    fn complete_record(&self, group: RaftGroupId) {
        let Some(replica_record) = self.identity_store.replica_record(group).filter(|entry| !entry.has_log)
        else {
            return;
        };
        let identity_store = Arc::clone(&self.identity_store);
        let stop = self.stop.clone();
        if replace_replica::is_successor(replica_record.replica) {
            let peers = Arc::clone(&self.peers);
            let identity = self.identity.clone();
            let reported = Arc::clone(&self.effect_router.reported);
            reported.report(group, ConditionKind::Damaged, "a new replica takes its place");
            platform::spawn(async move {
                replace_replica::acquire_vote(peers, identity_store, identity, replica_record, stop).await;
                reported.clear(group, ConditionKind::Damaged);
            });
        } else {
            platform::spawn(replace_replica::record_log_started(
                Arc::clone(&self.wal),
                identity_store,
                replica_record,
                stop,
            ));
        }
    }

    /// Waits until a majority of the group serves without this node. Until then the damaged data on this node
    /// may still be needed, and no new replica could be added anyway.
    async fn wait_for_majority(&self, spec: &GroupSpec) {
        let group = spec.group;
        for round in 0_u64.. {
            if self.peers.serving_leader(group).await.is_some() {
                return;
            }
            if round.is_multiple_of(ROUNDS_PER_LOG_LINE) {
                tracing::error!(
                    group_id = group,
                    "the log of this replica is damaged and no majority of the others serves: nothing is \
                     given up until one does; if their logs are damaged as well, restore one of them from a \
                     backup"
                );
            }
            self.pause(spec, OPEN_RETRY).await;
        }
    }

    /// Replaces a replica whose log is damaged. It has forgotten votes and entries that it acknowledged, so
    /// it must never vote again. Returns the id of its successor, which is recorded before any data is
    /// deleted.
    async fn replace_damaged(&self, spec: &GroupSpec) -> Result<ReplicaId, OpenReplicaError> {
        self.wait_for_majority(spec).await;
        let group = spec.group;
        let new = replace_replica::next_replica(spec.replica);
        self.identity_store.set_replica_record(ReplicaRecord {
            group,
            replica: new,
            has_log: false,
            is_removed: false,
        })?;
        for predecessor in replace_replica::predecessors(new) {
            self.groups.discard(group, predecessor).await?;
        }
        Ok(new)
    }

    /// Ends the quarantine of the whole log, once every group has replaced or refilled its damaged replica.
    pub fn release_log(&self) {
        if self.wal.quarantined().node.is_some() {
            self.wal.release_node_quarantine(Box::new(|released| match released {
                Ok(()) => tracing::info!("the log's quarantine is over"),
                Err(error) => tracing::warn!(%error, "the log's quarantine stays until the next start"),
            }));
        }
    }

    fn members(&self, planned: &PlanGroup) -> BTreeMap<ReplicaId, PeerNode> {
        let members = planned.replicas.iter().filter_map(|&(replica, node)| {
            let address = self.identity.plan.node(node)?.peer_address.clone();
            Some((replica, PeerNode { node, address }))
        });
        members.collect()
    }

    fn start_replica(&self, group: Arc<Group>) -> Arc<Replica> {
        let id = group.id();
        let clock = self.effect_router.clock_of(id);
        let stop = self.stop.child_token();
        let raft_log = Arc::new(Arc::clone(&group));
        let log: Arc<dyn Log> = match &self.traces {
            Some(traces) if id == CATALOG => {
                traces.set_catalog(&group);
                raft_log
            }
            Some(traces) => Arc::new(TracedLog::new(raft_log, Arc::clone(traces))),
            None => raft_log,
        };
        let batcher = Batcher::spawn(log, Arc::clone(&clock), Arc::clone(&self.pacer), stop.clone());
        let clock_sync = ClockSync::new(Arc::clone(&group), Arc::clone(&clock), Arc::clone(&self.peers));
        let next_due_ms = self.effect_router.next_due_of(id);
        let applied_index = self.effect_router.applied_index_of(id);
        let diverged_index = self.effect_router.diverged_index_of(id);
        let has_leader_tasks = self.effect_router.has_leader_tasks_of(id);
        let outgoing_count = self.effect_router.outgoing_count_of(id);
        Arc::new(Replica::from(ReplicaFields {
            group,
            clock,
            clock_sync,
            batcher,
            next_due_ms,
            has_leader_tasks,
            has_due_messages: self.effect_router.has_due_messages_of(id),
            outgoing_count,
            diverged_index,
            known_uid_max: Default::default(),
            stop,
            traces: self.traces.clone(),
            applied_index,
        }))
    }

    /// Waits until [`ReplicaManager::record_started`] is done.
    pub async fn wait_started(&self) {
        start_poll::until(|| self.identity_store.has_started()).await;
    }

    /// Waits until every replica of this node has entries in its log, and records that. From then on an empty
    /// log means that data was lost.
    ///
    /// # Errors
    /// When the identity file could not be written.
    pub async fn record_started(&self) -> Result<(), IdentityError> {
        let groups: Vec<RaftGroupId> = self.hosted_replicas().iter().map(|hosted| hosted.group).collect();
        if !self.identity_store.has_started() {
            start_poll::until(|| groups.iter().all(|group| self.wal.state(*group).last.is_some())).await;
            self.identity_store.mark_started()?;
            tracing::info!(groups = groups.len(), "every hosted group has started");
        }
        Ok(())
    }
}

/// Initializes a new group with its members after `wait`, unless another replica was faster. The first
/// replica does not wait, so that leaders are spread over the nodes. The others step in if it is slow or
/// missing. All of them propose the same members, so it is harmless if several do.
async fn initialize_group(
    group: Arc<Group>,
    wal: Arc<Wal>,
    members: BTreeMap<ReplicaId, PeerNode>,
    wait: Duration,
) {
    tokio::time::sleep(wait).await;
    while wal.state(group.id()).last.is_none() {
        let pause = match group.initialize(members.clone()).await {
            Ok(()) => POLL_INTERVAL,
            Err(error) => {
                tracing::warn!(group_id = group.id(), %error, "failed to initialize a new group: will retry");
                INITIALIZE_RETRY
            }
        };
        tokio::time::sleep(pause).await;
    }
}

/// Waits until the replica has applied all entries that were committed when the node started.
pub async fn wait_caught_up(replica: &Replica, committed_at_start: u64) {
    start_poll::until(|| replica.group.status().applied >= committed_at_start).await;
}
