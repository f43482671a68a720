//! Makes a backup from the surviving disks of a cluster that has permanently lost its quorum.
//!
//! For each group it uses the replica with the newest last entry, as an election among the survivors would.
//! Before anything is read, every disk is marked so that no node can use it again. Otherwise the old cluster
//! and the restored one could both deliver the same messages.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{BoxFuture, join_all};
use phalanx_raft::damage::SalvageMode;
use phalanx_raft::{
    EffectSink, FatalError, GroupSpec, Groups, NodeContext, OfflineReplica, OpenError, PayloadBudget,
    RaftOptions,
};
use phalanx_state_machine::catalog::Catalog;
use phalanx_state_machine::command::{GroupRow, ReplicaRow};
use phalanx_state_machine::ids::{Id128, NodeId, RaftGroupId, ReplicaId, replica_slot};
use phalanx_state_machine::machine::{Machine, MachineKind};
use phalanx_state_machine::reply::Effect;
use phalanx_storage::checkpoint::{self, Engine};
use phalanx_storage::disk::{Disk, DiskLock, RealDisk};
use phalanx_storage::wal::{MissingEntries, Wal, WalOptions};
use tonic::Status;

use crate::backup::{ChunkSender, GroupReader, SalvagedQueues, Scope, SnapshotPartStream, write};
use crate::identity::{IdentityError, IdentityRecord, ReplicaRecord};
use crate::net::tcp::TcpDialer;
use crate::platform::clock::{Clock as _, SystemClock};
use crate::platform::threads::{CommitterHandle, LogDriver as _, ThreadExecutor, ThreadLogDriver};
use crate::replica::CATALOG;
use crate::replica::remains::RemainsFolder;
use crate::status;

/// The payload cache for the groups of each disk, in bytes.
const PAYLOAD_BYTES: u64 = 64 * 1024 * 1024;

/// Why no backup can be made from these disks.
#[derive(Debug, thiserror::Error)]
pub enum RecoverError {
    /// No node has used the directory.
    #[error("{0} is not the data directory of a node that was in a cluster")]
    Empty(PathBuf),
    /// The disks are from different clusters.
    #[error("{dir} is of cluster {found}, the others are of cluster {cluster}")]
    OtherCluster {
        /// The directory from another cluster.
        dir: PathBuf,
        /// The cluster of that directory.
        found: Id128,
        /// The cluster of the first directory.
        cluster: Id128,
    },
    /// `checkpoint.engine` was changed once, and only one of the two stores is current.
    #[error("{0} has two checkpoint stores: move the one away that `checkpoint.engine` does not name")]
    TwoEngines(PathBuf),
    /// An identity file cannot be used.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// A disk cannot be read, or a node uses it.
    #[error("open {dir}: {source}")]
    Storage {
        /// Data directory.
        dir: PathBuf,
        /// The underlying error.
        source: phalanx_storage::Error,
    },
    /// No thread could be started.
    #[error("start threads: {0}")]
    Threads(#[from] std::io::Error),
    /// There is no space to write the log's entries into the checkpoint, which has to be done before reading.
    #[error("the disk of {0} is full: copy the directory to a larger one, and recover from there")]
    Full(PathBuf),
    /// Without the catalog the queues have no names and settings.
    #[error("no disk has a sound copy of the catalog: {0}")]
    NoCatalog(String),
}

/// A report of what the disks contain, and what is lost.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecoveryReport {
    /// Id of the old cluster.
    pub cluster: Id128,
    /// The shards in the backup, each with the node whose disk is used.
    pub shards: BTreeMap<RaftGroupId, NodeId>,
    /// Shards without a usable replica, each with the reason and the names of its queues and topics. These
    /// will be empty.
    pub lost: BTreeMap<RaftGroupId, (String, Vec<String>)>,
    /// Groups with at most half of their voters usable. The missing ones may have had newer acknowledged
    /// entries.
    pub incomplete: Vec<RaftGroupId>,
    /// Shards in which damaged pages were marked as lost. Those messages are in the backup without bodies.
    pub salvaged: Vec<RaftGroupId>,
    /// Groups with entries that may have been acknowledged, but are only in a damaged log, and so not in the
    /// backup.
    pub damaged_logs: BTreeMap<RaftGroupId, MissingEntries>,
    /// Shards of which another disk has later entries that may have been acknowledged, but a damaged
    /// checkpoint, each with that disk's node.
    pub damaged_ahead: BTreeMap<RaftGroupId, NodeId>,
    /// Queues and topics that the newest remaining catalog does not have yet. They are not in the backup.
    pub unknown_queues: Vec<String>,
}

/// The open disks, and the replica of each group that is used.
pub struct Recovery {
    disks: Vec<OpenDisk>,
    chosen: BTreeMap<RaftGroupId, OfflineReplica>,
    salvage: SalvagedQueues,
    report: RecoveryReport,
}

struct OpenDisk {
    dir: PathBuf,
    node: NodeId,
    wal: Arc<Wal>,
    groups: Arc<Groups>,
    replicas: Vec<ReplicaRecord>,
    /// The replicas that can be read only up to damage in their logs.
    damaged_logs: BTreeMap<RaftGroupId, MissingEntries>,
    _committer: Box<dyn CommitterHandle>,
    _lock: DiskLock,
}

/// Ignores all effects, since no client is served.
pub(crate) struct IgnoreEffects;

impl EffectSink for IgnoreEffects {
    fn takes_effects(&self, _: RaftGroupId) -> bool {
        false
    }
    fn applied(&self, _: RaftGroupId, _: &Machine, _: Vec<Effect>) {}
    fn compared(&self, _: RaftGroupId, _: u64, _: bool) {}
}

fn open_engine(dir: &Path) -> Result<Arc<dyn Engine>, RecoverError> {
    let base = dir.join("checkpoint");
    let sled = base.join("sled");
    let redb = base.join("redb");
    let storage = |source| RecoverError::Storage { dir: dir.to_owned(), source };
    match (sled.exists(), redb.exists()) {
        (true, true) => Err(RecoverError::TwoEngines(base)),
        (false, true) => checkpoint::open_redb(&redb).map_err(storage),
        (_, false) => checkpoint::open_sled(&sled).map_err(storage),
    }
}

impl OpenDisk {
    fn open(
        dir: &Path,
        lock: DiskLock,
        record: &IdentityRecord,
        cluster: Id128,
    ) -> Result<Self, RecoverError> {
        let storage = |source| RecoverError::Storage { dir: dir.to_owned(), source };
        let disk: Arc<dyn Disk> = Arc::new(RealDisk);
        IdentityRecord { recovered: true, ..record.clone() }.save(disk.as_ref(), dir)?;
        let wal = Wal::open(disk, &dir.join("wal"), WalOptions::default()).map_err(storage)?;
        let wal = Arc::new(wal);
        let failed = |why: String| tracing::error!(why, "a disk cannot be read completely");
        let committer = ThreadLogDriver.start(Arc::clone(&wal), Arc::new(failed));
        let context = NodeContext {
            node: record.node,
            cluster,
            wal: Arc::clone(&wal),
            engine: open_engine(dir)?,
            dialer: Arc::new(TcpDialer),
            executor: Arc::new(ThreadExecutor::start()?),
            sink: Arc::new(IgnoreEffects),
            payload_budget: Arc::new(PayloadBudget::new(PAYLOAD_BYTES)),
            // No peer is running that could refill a damaged replica.
            options: RaftOptions {
                refill_timeout: Duration::ZERO,
                waits_for_space: false,
                ..RaftOptions::default()
            },
            on_fatal: Arc::new(move |error: FatalError| failed(error.to_string())),
        };
        let replicas = record.hosted_replicas().into_iter().filter(|entry| !entry.is_removed).collect();
        let dir = dir.to_owned();
        let groups = Groups::new(context);
        let damaged_logs = BTreeMap::new();
        Ok(Self {
            dir,
            node: record.node,
            wal,
            groups,
            replicas,
            damaged_logs,
            _committer: committer,
            _lock: lock,
        })
    }

    /// Makes the intact parts of damaged logs readable. A replica for which that fails stays unusable.
    async fn salvage_logs(&mut self) {
        let specs: Vec<_> = self.replicas.iter().filter_map(|entry| self.spec_of(entry.group)).collect();
        for spec in specs {
            let group = spec.group;
            match self.groups.salvage_log(spec).await {
                Ok(missing) => self.damaged_logs.extend(missing.map(|missing| (group, missing))),
                Err(error) => tracing::warn!(group_id = group, node = self.node, %error, "a log is unusable"),
            }
        }
    }

    fn replica_of(&self, group: RaftGroupId) -> Option<ReplicaId> {
        self.replicas.iter().find(|entry| entry.group == group).map(|entry| entry.replica)
    }

    fn spec_of(&self, group: RaftGroupId) -> Option<GroupSpec> {
        let replica = self.replica_of(group)?;
        let kind = if group == CATALOG { MachineKind::Catalog } else { MachineKind::Shard(group) };
        Some(GroupSpec { group, replica, kind, peers: Vec::new() })
    }

    async fn open_replica(&self, group: RaftGroupId) -> Option<Result<OfflineReplica, OpenError>> {
        Some(self.groups.read_offline(self.spec_of(group)?).await)
    }

    /// Marks the shard's damaged pages as lost. Returns whether that succeeded.
    async fn salvage(&self, shard: RaftGroupId) -> bool {
        let Some(spec) = self.spec_of(shard) else { return false };
        let keep = RemainsFolder::new(Arc::new(RealDisk), &self.dir).keeper(shard);
        let Ok(queues) = self.groups.give_up_pages(spec.clone(), SalvageMode::Recovery, keep).await else {
            return false;
        };
        self.groups.read_salvaged(spec, queues).await.is_ok()
    }
}

impl Recovery {
    /// Opens the disks of stopped nodes, and chooses the replicas. From here on no node can start with these
    /// disks.
    ///
    /// # Errors
    /// See [`RecoverError`].
    pub async fn open(dirs: &[PathBuf]) -> Result<Self, RecoverError> {
        let mut records = Vec::new();
        for dir in dirs {
            let record = IdentityRecord::load_any(&RealDisk, dir)?;
            let cluster = record.as_ref().and_then(|record| Some(record.plan.as_ref()?.cluster));
            let (Some(record), Some(cluster)) = (record, cluster) else {
                return Err(RecoverError::Empty(dir.clone()));
            };
            records.push((dir, record, cluster));
        }
        let cluster = records.first().map(|(_, _, cluster)| *cluster).unwrap_or_default();
        if let Some((dir, _, found)) = records.iter().find(|(_, _, found)| *found != cluster) {
            return Err(RecoverError::OtherCluster { dir: dir.to_path_buf(), found: *found, cluster });
        }
        // Lock all disks before the first one is marked.
        let mut locks = Vec::new();
        for (dir, _, _) in &records {
            let lock = RealDisk.lock(&dir.join("lock"));
            locks.push(lock.map_err(|source| RecoverError::Storage { dir: dir.to_path_buf(), source })?);
        }
        let disks = records.iter().zip(locks);
        let disks = disks.map(|((dir, record, _), lock)| OpenDisk::open(dir, lock, record, cluster));
        let mut disks = disks.collect::<Result<Vec<_>, _>>()?;
        join_all(disks.iter_mut().map(OpenDisk::salvage_logs)).await;
        let found = RecoveryReport { cluster, ..RecoveryReport::default() };
        let mut recovery =
            Self { disks, chosen: BTreeMap::new(), salvage: SalvagedQueues::default(), report: found };
        let catalog_replicas = recovery.choose_replica(CATALOG).await?.map_err(RecoverError::NoCatalog)?;
        let rows: Vec<GroupRow> = recovery.chosen[&CATALOG].read(|machine| {
            machine.catalog_state().into_iter().flat_map(|catalog| catalog.groups()).cloned().collect()
        });
        let mut lost = BTreeMap::new();
        for row in rows {
            let usable = match row.group {
                CATALOG => Ok(catalog_replicas.clone()),
                shard => recovery.choose_or_salvage(shard).await?,
            };
            match usable {
                Ok(usable) if has_majority(&row, &usable) => {}
                Ok(_) => {
                    recovery.report.incomplete.push(row.group);
                    recovery.report_damaged_log(row.group);
                    recovery.report_damaged_ahead(row.group);
                }
                Err(why) => drop(lost.insert(row.group, why)),
            }
        }
        recovery.salvage = recovery.assign_queues();
        recovery.report.unknown_queues = recovery.find_unknown_queues();
        for (group, why) in lost {
            let queues = recovery.queues_on(group);
            recovery.report.lost.insert(group, (why, queues));
        }
        Ok(recovery)
    }

    /// Like [`Self::choose_replica`]. If no replica is intact, only the damaged pages are sacrificed, not the
    /// whole shard.
    async fn choose_or_salvage(
        &mut self,
        shard: RaftGroupId,
    ) -> Result<Result<Vec<ReplicaId>, String>, RecoverError> {
        let sound = self.choose_replica(shard).await?;
        if sound.is_ok() || !join_all(self.disks.iter().map(|disk| disk.salvage(shard))).await.contains(&true)
        {
            return Ok(sound);
        }
        self.report.salvaged.push(shard);
        self.choose_replica(shard).await
    }

    /// Reports the damaged log that reaches furthest beyond the chosen replica, if any does.
    fn report_damaged_log(&mut self, group: RaftGroupId) {
        let first = self.chosen.get(&group).map_or(0, |replica| replica.last().1 + 1);
        let end = |missing: &MissingEntries| missing.last.unwrap_or(u64::MAX);
        let damaged = self.disks.iter().filter_map(|disk| disk.damaged_logs.get(&group));
        if let Some(furthest) = damaged.filter(|missing| end(missing) >= first).max_by_key(|one| end(one)) {
            self.report.damaged_logs.insert(group, MissingEntries { first, ..furthest.clone() });
        }
    }

    /// Reports the replica of a shard that is furthest ahead of the chosen one. Using it would cost its
    /// damaged pages, which the chosen one may have, so only the operator can weigh the two.
    fn report_damaged_ahead(&mut self, group: RaftGroupId) {
        let Some(chosen) = self.chosen.get(&group).filter(|_| group != CATALOG) else { return };
        let holders = self.disks.iter().filter(|disk| disk.replica_of(group).is_some());
        let readable = holders.filter(|disk| disk.wal.quarantine_of(group).is_none());
        let ends = readable.filter_map(|disk| Some((disk.wal.state(group).last?, disk.node)));
        if let Some((_, node)) = ends.filter(|(last, _)| *last > chosen.last()).max() {
            self.report.damaged_ahead.insert(group, node);
        }
    }

    /// Chooses the replica with the newest entry. Returns all replicas that have their whole log, or why none
    /// is usable.
    async fn choose_replica(
        &mut self,
        group: RaftGroupId,
    ) -> Result<Result<Vec<ReplicaId>, String>, RecoverError> {
        let mut newest = None::<(NodeId, OfflineReplica)>;
        let mut usable = Vec::new();
        let mut why = "no disk has any data of this group".to_owned();
        for disk in &self.disks {
            match disk.open_replica(group).await {
                Some(Err(OpenError::Storage { source: phalanx_storage::Error::DiskFull { .. }, .. })) => {
                    return Err(RecoverError::Full(disk.dir.clone()));
                }
                Some(Ok(one)) if one.last() == (0, 0) => {
                    why = disk.damaged_logs.get(&group).map_or(why, |missing| missing.why.clone());
                }
                Some(Ok(one)) => {
                    usable.extend(disk.replica_of(group).filter(|_| !disk.damaged_logs.contains_key(&group)));
                    if newest.as_ref().is_none_or(|(_, best)| best.last() < one.last()) {
                        newest = Some((disk.node, one));
                    }
                }
                None => {}
                Some(Err(error)) => {
                    tracing::warn!(group_id = group, node = disk.node, %error, "a replica is unusable");
                    why = error.to_string();
                }
            }
        }
        let Some((node, replica)) = newest else { return Ok(Err(why)) };
        if group != CATALOG {
            self.report.shards.insert(group, node);
        }
        self.chosen.insert(group, replica);
        Ok(Ok(usable))
    }

    /// Finds the shard of each queue.
    fn assign_queues(&self) -> SalvagedQueues {
        let held = self.shards().map(|(group, replica)| (group, replica.read(Machine::complete_queues)));
        self.chosen[&CATALOG].read(|machine| {
            let all = machine.catalog_state().into_iter().flat_map(|catalog| catalog.queues());
            SalvagedQueues::of(all, held)
        })
    }

    fn shards(&self) -> impl Iterator<Item = (RaftGroupId, &OfflineReplica)> {
        let shards = self.chosen.iter().filter(|(group, _)| **group != CATALOG);
        shards.map(|(group, replica)| (*group, replica))
    }

    /// Queues that are newer than the newest remaining catalog. Older ones that it does not have were
    /// deleted.
    fn find_unknown_queues(&self) -> Vec<String> {
        let last = self.chosen[&CATALOG].read(|machine| machine.catalog_state().map_or(0, Catalog::last_uid));
        let newer = |machine: &Machine| -> Vec<String> {
            let all = machine.queue_numbers(0).filter(|queue| queue.uid > last);
            all.map(|queue| queue.name.to_owned()).collect()
        };
        self.shards().flat_map(|(_, replica)| replica.read(newer)).collect()
    }

    fn queues_on(&self, group: RaftGroupId) -> Vec<String> {
        self.chosen[&CATALOG].read(|machine| {
            let all = machine.catalog_state().into_iter().flat_map(|catalog| catalog.queues());
            let here = all.filter(|entry| self.salvage.entry(entry).group == group);
            here.map(|entry| entry.name.clone()).collect()
        })
    }

    /// What the disks contain, and what is lost.
    #[must_use]
    pub fn report(&self) -> &RecoveryReport {
        &self.report
    }

    /// Writes the backup.
    ///
    /// # Errors
    /// When a disk fails, or the receiver of the chunks is gone.
    pub async fn write(&self, out: &ChunkSender) -> Result<(), Status> {
        let mut scope = self.chosen[&CATALOG].read(|machine| {
            let catalog = machine.catalog_state();
            catalog
                .map_or_else(|| Scope::of(None), |catalog| Scope::of_salvaged(catalog, self.salvage.clone()))
        });
        scope.groups.retain(|group| self.chosen.contains_key(group));
        write(self, scope, (self.report.cluster, SystemClock::default().wall_ms()), out).await
    }
}

/// Whether a majority of the voters are usable. Replicas that are leaving the group may still be voters.
fn has_majority(row: &GroupRow, usable: &[ReplicaId]) -> bool {
    let slots: Vec<u64> = usable.iter().map(|replica| replica_slot(*replica)).collect();
    let voters: Vec<&ReplicaRow> =
        row.replicas.iter().chain(&row.leaving).filter(|replica| !replica.learner).collect();
    let usable_count = voters.iter().filter(|voter| slots.contains(&replica_slot(voter.replica))).count();
    usable_count * 2 > voters.len()
}

impl GroupReader for Recovery {
    fn read(&self, group: RaftGroupId) -> BoxFuture<'_, Result<SnapshotPartStream, Status>> {
        async move {
            let replica = self.chosen.get(&group).ok_or_else(|| status::unavailable("the shard is lost"))?;
            replica.parts().await.map_err(|error| status::unavailable(error.to_string()))
        }
        .boxed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::control::replace_replica::next_replica;

    #[test]
    fn learners_do_not_make_up_for_lost_voters() {
        let replica = |replica, learner| ReplicaRow { replica, node: replica, learner };
        let mut catalog = GroupRow {
            replicas: (1..=5)
                .map(|id| replica(id, false))
                .chain((6..=9).map(|id| replica(id, true)))
                .collect(),
            ..GroupRow::default()
        };
        assert!(!has_majority(&catalog, &[1, 2, 6, 7, 8, 9]), "two of five voters");
        assert!(has_majority(&catalog, &[1, 2, next_replica(3)]), "a successor votes like its predecessor");
        catalog.leaving = vec![replica(10, false)];
        assert!(!has_majority(&catalog, &[1, 2, 3]), "the one that leaves may still vote");
    }
}
