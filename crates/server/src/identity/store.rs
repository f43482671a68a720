//! The identity of a running node, which is kept in memory and on disk and changed in both together.
//!
//! The store responds to other nodes' `Hello` requests before any group is open.
//!
//! Invariant: any identity that this store returns is already on disk.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use phalanx_levels::LEVEL;
use phalanx_proto::raft::v1::{HelloRequest, HelloResponse};
use phalanx_state_machine::ids::{Id128, NodeId, RaftGroupId};
use phalanx_storage::disk::Disk;
use phalanx_storage::wal::Wal;

use crate::config::NodeConfig;
use crate::convert::id_bytes;
use crate::identity::{
    ClusterPlan, Identity, IdentityError, IdentityRecord, PlanNode, ReplicaRecord, read_id,
};
use crate::platform::Entropy;

/// Reads and changes the node's identity.
pub struct IdentityStore {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    /// Id and peer address of every configured node, sorted by id.
    members: Vec<(NodeId, String)>,
    wal: Arc<Wal>,
    record: Mutex<IdentityRecord>,
    /// Held while a plan is checked and stored, so that only one of two concurrent plans is accepted.
    plan_lock: Mutex<()>,
    is_standby: AtomicBool,
}

/// Why the identity does not fit the data on the disk.
#[derive(Debug, thiserror::Error)]
pub enum IdentityStoreError {
    /// The identity file cannot be used.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// There is a log, but no identity.
    #[error(
        "{dir} holds a log but no identity file: it belonged to a node once. Restore the identity file, or \
         wipe the data directory and replace the node as docs/operating/configuration.md describes"
    )]
    LogWithoutIdentity {
        /// Data directory.
        dir: PathBuf,
    },
    /// There is an identity, but no log.
    #[error(
        "the log of group {group} in {dir} is gone although this node has taken part in it: starting without \
         it could lose what it has acknowledged. Restore the wal directory, or wipe the data directory and \
         replace the node as docs/operating/configuration.md describes"
    )]
    LogGone {
        /// Data directory.
        dir: PathBuf,
        /// A group whose log is missing.
        group: u64,
    },
}

impl IdentityStore {
    /// Reads the identity file. On an empty disk, makes a new identity.
    ///
    /// # Errors
    /// See [`IdentityStoreError`].
    pub fn open(
        config: &NodeConfig,
        disk: Arc<dyn Disk>,
        wal: Arc<Wal>,
        entropy: &dyn Entropy,
    ) -> Result<Arc<Self>, IdentityStoreError> {
        let dir = config.node.data_dir.clone();
        let record = match IdentityRecord::load(disk.as_ref(), &dir, config.node.id)? {
            Some(record) => {
                record.repair(disk.as_ref(), &dir)?;
                record
            }
            None if has_data(&wal) => return Err(IdentityStoreError::LogWithoutIdentity { dir }),
            None => {
                let record = IdentityRecord {
                    node: config.node.id,
                    store_id: entropy.new_id(),
                    plan: None,
                    started: false,
                    replicas: Vec::new(),
                    slots_above: 0,
                    recovered: false,
                };
                record.save(disk.as_ref(), &dir)?;
                record
            }
        };
        if record.started {
            for group in
                record.hosted_replicas().iter().filter(|entry| entry.has_log).map(|entry| entry.group)
            {
                let state = wal.state(group);
                let empty = state.vote.is_none() && state.last.is_none();
                if empty && wal.quarantine_of(group).is_none() {
                    return Err(IdentityStoreError::LogGone { dir, group });
                }
            }
        }
        let members = config.members().into_iter().map(|member| (member.id, member.peer)).collect();
        Ok(Arc::new(Self {
            disk,
            dir,
            members,
            wal,
            record: Mutex::new(record),
            plan_lock: Mutex::new(()),
            is_standby: AtomicBool::new(false),
        }))
    }

    /// Rewrites the identity files unless both are intact, and returns whether it did. Blocks.
    ///
    /// # Errors
    /// When the disk failed.
    pub fn repair_files(&self) -> Result<bool, IdentityError> {
        // Check without the lock first: requests of other nodes need the lock, and the disk may be slow.
        let record = self.record.lock().clone();
        if record.is_stored(self.disk.as_ref(), &self.dir) {
            return Ok(false);
        }
        let record = self.record.lock();
        if record.is_stored(self.disk.as_ref(), &self.dir) {
            return Ok(false);
        }
        record.save(self.disk.as_ref(), &self.dir).map(|()| true)
    }

    /// Id of this node.
    #[must_use]
    pub fn node(&self) -> NodeId {
        self.record.lock().node
    }

    /// Id of this disk.
    #[must_use]
    pub fn store_id(&self) -> Id128 {
        self.record.lock().store_id
    }

    /// The identity as a member of a cluster; `None` before the node joined one.
    #[must_use]
    pub fn identity(&self) -> Option<Identity> {
        self.record.lock().identity()
    }

    /// Whether every replica of this node has had entries in its log.
    #[must_use]
    pub fn has_started(&self) -> bool {
        self.record.lock().started
    }

    /// Records that every replica of this node has entries in its log.
    ///
    /// # Errors
    /// When the disk failed.
    pub fn mark_started(&self) -> Result<(), IdentityError> {
        self.change(|record| record.started = true)
    }

    /// The replicas on this disk.
    #[must_use]
    pub fn hosted_replicas(&self) -> Vec<ReplicaRecord> {
        self.record.lock().hosted_replicas()
    }

    /// The last replica of a group that this disk had, even if it was removed; `None` if there never was one.
    #[must_use]
    pub fn last_replica(&self, group: RaftGroupId) -> Option<ReplicaRecord> {
        let record = self.record.lock();
        let recorded = record.replicas.iter().find(|entry| entry.group == group).copied();
        recorded.or_else(|| record.hosted_replicas().into_iter().find(|entry| entry.group == group))
    }

    /// Removed replicas that still have data on the disk.
    #[must_use]
    pub fn removed_with_data(&self) -> Vec<ReplicaRecord> {
        self.record
            .lock()
            .replicas
            .iter()
            .filter(|entry| entry.is_removed && entry.has_log)
            .copied()
            .collect()
    }

    /// Durably stores the plan of the cluster that this disk has joined. All its replicas start empty.
    ///
    /// # Errors
    /// A human-readable reason why this node rejects the plan.
    pub fn store_joined_plan(&self, plan: &ClusterPlan, slots_above: u64) -> Result<(), String> {
        let _one_at_a_time = self.plan_lock.lock();
        if self.record.lock().plan.is_some() || has_data(&self.wal) {
            return Err("it belongs to a cluster already".to_owned());
        }
        let mut next = self.record.lock().clone();
        next.plan = Some(plan.clone());
        next.slots_above = slots_above;
        next.started = true;
        next.replicas = next
            .hosted_replicas()
            .into_iter()
            .map(|entry| ReplicaRecord { has_log: false, ..entry })
            .collect();
        if !next.replicas.iter().any(|entry| entry.group == super::CATALOG) {
            return Err("the cluster gives it no copy of the catalog".to_owned());
        }
        self.change(|record| *record = next).map_err(|error| error.to_string())
    }

    /// Marks this node as a standby. It then reports that it has data, so that a peer whose configuration
    /// lacks `cluster.standby_of` cannot bootstrap a cluster with it.
    pub(crate) fn set_standby(&self, is_standby: bool) {
        self.is_standby.store(is_standby, Ordering::Relaxed);
    }

    /// Durably makes a promoted standby a member of its new cluster.
    pub(crate) fn store_promoted_plan(&self, plan: &ClusterPlan) -> Result<(), IdentityError> {
        self.change(|record| {
            record.plan = Some(plan.clone());
            record.started = true;
        })
    }

    /// Stores the current nodes of the cluster, for the next start.
    ///
    /// # Errors
    /// When the disk failed.
    pub fn store_nodes(&self, nodes: &[PlanNode]) -> Result<(), IdentityError> {
        self.change(|record| {
            if let Some(plan) = &mut record.plan {
                plan.nodes = nodes.to_vec();
            }
        })
    }

    /// The record of a group's replica that takes precedence over the plan, if there is one.
    #[must_use]
    pub fn replica_record(&self, group: RaftGroupId) -> Option<ReplicaRecord> {
        self.record.lock().replicas.iter().find(|entry| entry.group == group).copied()
    }

    /// Stores this node's replica of a group; durable on return.
    ///
    /// # Errors
    /// When the disk failed.
    pub fn set_replica_record(&self, replica_record: ReplicaRecord) -> Result<(), IdentityError> {
        self.change(|record| {
            record.replicas.retain(|old| old.group != replica_record.group);
            record.replicas.push(replica_record);
        })
    }

    fn change(&self, change: impl FnOnce(&mut IdentityRecord)) -> Result<(), IdentityError> {
        let mut record = self.record.lock();
        let mut next = record.clone();
        change(&mut next);
        if next != *record {
            next.save(self.disk.as_ref(), &self.dir)?;
            *record = next;
        }
        Ok(())
    }

    /// Durably stores the plan of a new cluster. Storing the same plan again is allowed.
    ///
    /// # Errors
    /// A human-readable reason why this node rejects the plan.
    pub fn store_new_plan(&self, plan: &ClusterPlan) -> Result<(), String> {
        let _one_at_a_time = self.plan_lock.lock();
        let record = self.record.lock().clone();
        if let Some(kept) = &record.plan {
            let same = kept == plan;
            return if same {
                Ok(())
            } else {
                Err(format!("it belongs to cluster {} already", kept.cluster))
            };
        }
        if has_data(&self.wal) {
            return Err("it has a log of an unknown cluster".to_owned());
        }
        let row = plan.node(record.node).ok_or("the plan does not know it")?;
        if row.store_id != record.store_id {
            return Err(format!("the plan names disk {}, it has disk {}", row.store_id, record.store_id));
        }
        let planned: Vec<_> = plan.nodes.iter().map(|node| (node.node, node.peer_address.clone())).collect();
        if planned != self.members {
            return Err(format!("its configured peers are {:?}, the plan's are {planned:?}", self.members));
        }
        let hosts_group = |group| {
            plan.groups.iter().any(|planned| {
                planned.group == group && planned.replicas.iter().any(|row| row.1 == record.node)
            })
        };
        if !hosts_group(super::CATALOG) {
            return Err("the plan gives it no replica of the catalog".to_owned());
        }
        self.change(|record| record.plan = Some(plan.clone())).map_err(|error| error.to_string())
    }

    /// Responds to a peer's `Hello` with this node's identity.
    #[must_use]
    pub fn hello(&self, request: &HelloRequest) -> HelloResponse {
        let record = self.record.lock().clone();
        let plan = record.plan.as_ref();
        let recorded = plan.and_then(|plan| plan.node(request.node)).map(|row| row.store_id);
        if let (Some(recorded), Some(shown)) = (recorded, read_id(&request.store_id))
            && recorded != shown
        {
            tracing::warn!(
                node = request.node,
                %recorded,
                %shown,
                "a node came back with another disk: it is refused"
            );
        }
        HelloResponse {
            node: record.node,
            cluster_id: plan.map(|plan| id_bytes(plan.cluster)).unwrap_or_default(),
            store_id: id_bytes(record.store_id),
            plan: plan.map(ClusterPlan::to_proto),
            has_data: has_data(&self.wal) || self.is_standby.load(Ordering::Relaxed),
            recorded_store_id: recorded.map(id_bytes).unwrap_or_default(),
            refusal: String::new(),
            level: LEVEL,
            process_stamp_ms: Some(phalanx_os::process_stamp::get()),
            // The caller adds the version and the node's health.
            ..HelloResponse::default()
        }
    }
}

fn has_data(wal: &Wal) -> bool {
    wal.groups().into_iter().any(|group| wal.state(group).last.is_some())
}
