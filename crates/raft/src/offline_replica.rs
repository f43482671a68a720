//! Reads a replica's checkpoint and log without running Raft, to recover the data of a cluster that will not
//! run again.
//!
//! Every log entry is applied, whether it is known to be committed or not: any of them may have been
//! acknowledged by a quorum that included replicas whose disks are lost. Of the surviving replicas, the one
//! with the newest last entry would have become the leader.
//!
//! Invariant, which the caller ensures: a replica that was read like this never rejoins its cluster.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::StreamExt as _;
use futures::future::BoxFuture;
use openraft::EntryPayload;
use openraft::storage::RaftLogStorage as _;
use phalanx_state_machine::ids::ReplicaId;
use phalanx_state_machine::machine::Machine;
use phalanx_state_machine::promotion::Promotion;
use phalanx_storage::wal::MissingEntries;

use crate::context::GroupSpec;
use crate::damage::DamagedQueues;
use crate::error::OpenError;
use crate::group::BackupStream;
use crate::groups::Groups;
use crate::log_store::LogStore;
use crate::machine_store::MachineStore;
use crate::recover;
use crate::snapshot::part_stream;
use crate::standby::term_beyond;
use crate::types::{Entry, Membership, PeerNode, log_id, vote};

/// Bytes of entries read at a time.
const READ_BYTES: usize = 4 * 1024 * 1024;

/// The state of a replica after its whole log has been applied outside Raft.
pub struct OfflineReplica {
    spec: GroupSpec,
    store: MachineStore,
}

impl OfflineReplica {
    /// Term and index of its last entry. The replica with the highest one has every entry that may have been
    /// acknowledged.
    #[must_use]
    pub fn last(&self) -> (u64, u64) {
        self.store.read(|state| state.applied.as_ref().map(crate::types::position)).unwrap_or_default()
    }

    /// Reads the state machine that results from checkpoint and log.
    pub fn read<R>(&self, inspect: impl FnOnce(&Machine) -> R) -> R {
        self.store.read(|state| inspect(&state.machine))
    }

    /// Its whole state, as the parts of a snapshot.
    ///
    /// # Errors
    /// When the store fails.
    pub fn parts(&self) -> BoxFuture<'_, Result<BackupStream, OpenError>> {
        Box::pin(async move {
            let storage = |source| OpenError::Storage { group: self.spec.group, source };
            let rows = self.store.checkpoint().stream().await.map_err(storage)?;
            Ok(part_stream(rows).boxed())
        })
    }
}

impl Groups {
    /// Promotes a standby's closed replica, which has the entries before `next_index`, to one of `voters`.
    /// One checkpoint stores both the new membership and `changes`. So the call can be retried after a crash,
    /// as long as the replica has not been opened since.
    ///
    /// # Errors
    /// When the replica is corrupt or at another log position, or the storage fails.
    pub fn promote<'a>(
        &'a self,
        spec: GroupSpec,
        next_index: u64,
        voters: BTreeMap<ReplicaId, PeerNode>,
        changes: &'a Promotion,
    ) -> BoxFuture<'a, Result<(), OpenError>> {
        Box::pin(async move {
            let group = spec.group;
            let replica = spec.replica;
            let context = self.context();
            let failed = |why: String| OpenError::Raft { group, why };
            let offline = self.read_offline(spec).await?;
            let store = &offline.store;
            if !store.read(|state| state.membership.voter_ids().any(|voter| voter == replica)) {
                let here = store.read(|state| state.applied.map_or(0, |id| id.index + 1));
                if here != next_index {
                    return Err(failed(format!("it has {here} entries instead of {next_index}")));
                }
                let members = Membership::new(vec![voters.keys().copied().collect()], voters);
                let entry = Entry {
                    log_id: log_id(term_beyond(offline.last().0), next_index.max(1)),
                    payload: EntryPayload::Membership(members.map_err(|error| failed(error.to_string()))?),
                };
                store.with_machine(|machine| machine.promote(changes));
                store.apply_one(entry).map_err(|error| failed(error.to_string()))?;
                store.write_checkpoint(true).await.map_err(|source| OpenError::Storage { group, source })?;
            }
            store.checkpoint().close().await;
            let (term, index) = offline.last();
            let wal = Arc::clone(&context.wal);
            let executor = Arc::clone(&context.executor);
            let mut log = LogStore::new(wal, executor, group, replica, 0, Arc::clone(&context.on_fatal));
            // No sequence of entries leads to this state, so purge the log: a new replica must get a
            // snapshot.
            log.purge(log_id(term, index)).await.map_err(|error| failed(error.to_string()))?;
            log.save_vote(&vote(term + 1, replica, false)).await.map_err(|error| failed(error.to_string()))
        })
    }

    /// Makes a damaged log readable up to the first damaged entry that the checkpoint does not cover. Returns
    /// the entries that are left out, or `None` if the replica needs none that is damaged.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn salvage_log(&self, spec: GroupSpec) -> BoxFuture<'_, Result<Option<MissingEntries>, OpenError>> {
        Box::pin(async move {
            let context = self.context();
            if context.wal.quarantine_of(spec.group).is_none() {
                return Ok(None);
            }
            let checkpoint = recover::checkpoint_position(context, &spec).await?;
            if recover::purge_damage(context, &spec, checkpoint) {
                return Ok(None);
            }
            Ok(context.wal.salvage(spec.group, checkpoint))
        })
    }

    /// Reads a replica from its checkpoint and its log. After that, its checkpoint contains everything.
    ///
    /// # Errors
    /// When it is damaged, or the storage fails.
    pub fn read_offline(&self, spec: GroupSpec) -> BoxFuture<'_, Result<OfflineReplica, OpenError>> {
        self.read_salvaged(spec, DamagedQueues::default())
    }

    /// Like [`Self::read_offline`], right after [`Self::give_up_pages`].
    ///
    /// # Errors
    /// When it is damaged, or the storage fails.
    pub fn read_salvaged(
        &self,
        spec: GroupSpec,
        queues: DamagedQueues,
    ) -> BoxFuture<'_, Result<OfflineReplica, OpenError>> {
        Box::pin(async move {
            let group = spec.group;
            let context = self.context();
            let store = recover::open(context, self.connections(), &spec, recover::Reading::Whole).await?;
            let wal = Arc::clone(&context.wal);
            let executor = Arc::clone(&context.executor);
            let on_fatal = Arc::clone(&context.on_fatal);
            let log = LogStore::new(wal, executor, group, spec.replica, READ_BYTES, on_fatal);
            let damaged = |error: std::io::Error| OpenError::Raft { group, why: error.to_string() };
            loop {
                let next = store.read(|state| state.applied.as_ref().map_or(0, |id| id.index + 1));
                let entries = log.read(next.., READ_BYTES).await.map_err(damaged)?;
                if entries.is_empty() {
                    break;
                }
                for mut entry in entries {
                    queues.strip(&mut entry);
                    store.apply_one(entry).map_err(damaged)?;
                }
            }
            store.write_checkpoint(false).await.map_err(|source| OpenError::Storage { group, source })?;
            Ok(OfflineReplica { spec, store })
        })
    }
}
