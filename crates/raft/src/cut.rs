//! A leader's part in a *cut*: a consistent snapshot of all Raft groups at one moment, for a backup (ADR
//! 0023).
//!
//! Each leader pauses applying entries, takes the changes for a checkpoint, and resumes once all leaders have
//! paused. Nothing is confirmed or delivered before its leader has applied it, so no group's snapshot can
//! depend on something that another group's snapshot lacks. Replication continues during the pause, and the
//! checkpoint is written afterwards.
//!
//! Invariant: rows are returned only if this replica was the leader, in one term, from before its pause until
//! after it.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::BoxFuture;
use tokio::sync::OwnedMutexGuard;
use tokio::task::JoinHandle;

use crate::checkpoint::reader::CheckpointReader;
use crate::checkpoint::replica_maintenance;
use crate::checkpoint::writer::WriteTurn;
use crate::error::ProposeError;
use crate::group::{BackupError, BackupStream, Group};
use crate::runtime;
use crate::snapshot::part_stream;
use crate::types::position;

/// The first stage of a cut. No checkpoint is being written, and none begins until this is dropped.
pub struct PreparedCut {
    group: Arc<Group>,
    turn: WriteTurn,
}

/// The second stage of a cut. No entry is applied until this is dropped.
pub struct PausedCut {
    _pause: Arc<OwnedMutexGuard<()>>,
    taken: TakenCut,
}

/// The last stage of a cut. The state at the pause is being written to a checkpoint.
pub struct TakenCut {
    group: Arc<Group>,
    term: u64,
    rows: JoinHandle<Result<CheckpointReader, phalanx_storage::Error>>,
}

impl Group {
    /// Waits for any checkpoint that is being written, so that the pause does not have to.
    pub fn prepare_cut(self: Arc<Self>) -> BoxFuture<'static, PreparedCut> {
        Box::pin(async move {
            let turn = self.store().checkpoint().write_turn().await;
            PreparedCut { group: self, turn }
        })
    }

    fn applied_term(&self) -> u64 {
        self.store().read(|state| state.applied.as_ref().map_or(0, |id| position(id).0))
    }
}

impl PreparedCut {
    /// Stops applying entries. If rows change before the backup has read them, up to `saved_bytes_max` of
    /// their old values stay in memory, and the rest go to disk.
    pub fn pause(self, saved_bytes_max: usize) -> BoxFuture<'static, PausedCut> {
        Box::pin(async move {
            let Self { group, turn } = self;
            let pause = Arc::new(group.store().pause().await);
            let term = group.applied_term();
            let writer = Arc::clone(&group);
            let until_taken = Arc::clone(&pause);
            // Spawned, so that it cannot be cancelled: the state machine forgets the changes that it has
            // handed over.
            let rows = runtime::spawn(async move {
                let store = writer.store();
                let written = store.write_changes(&turn, false, move || drop(until_taken)).await?;
                let rows = store.checkpoint().stream_saving(saved_bytes_max).await;
                drop(turn);
                if written.is_some() {
                    replica_maintenance::announce(&writer).await;
                }
                rows
            });
            PausedCut { _pause: pause, taken: TakenCut { group, term, rows } }
        })
    }
}

impl PausedCut {
    /// Resumes applying entries. Call it once all groups have paused.
    #[must_use]
    pub fn resume(self) -> TakenCut {
        self.taken
    }
}

impl TakenCut {
    /// The rows as they were during the pause, as the parts of a snapshot.
    ///
    /// # Errors
    /// When another replica may have led meanwhile, or the checkpoint cannot be written or read.
    pub fn confirm(self, deadline: Duration) -> BoxFuture<'static, Result<BackupStream, BackupError>> {
        Box::pin(async move {
            let Self { group, term, rows } = self;
            // After the barrier, the last applied entry is of the term in which this replica leads.
            group.read_barrier(deadline).await?;
            if group.applied_term() != term {
                return Err(ProposeError::NotLeader { group: group.id(), leader: None }.into());
            }
            let why = match tokio::time::timeout(group.pace().allow(deadline), rows).await {
                Ok(Ok(Ok(rows))) => return Ok(part_stream(rows).boxed()),
                Ok(Ok(Err(error))) => error.to_string(),
                Ok(Err(ended)) => ended.to_string(),
                Err(_) => "it was not written in time".to_owned(),
            };
            Err(BackupError::Busy { group: group.id(), why })
        })
    }
}
