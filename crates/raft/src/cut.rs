//! A leader's part in a *cut*: the state of all groups at one moment (ADR 0023).
//!
//! Each leader stops applying entries, takes the changes for a checkpoint, and goes on when all have stopped.
//! Nothing is confirmed or delivered before its leader has applied it, so no group's part can depend on what
//! another group's part lacks. The log goes on meanwhile, and the checkpoint is written afterwards.
//! Invariant: rows are returned only if this replica has led in one term from before its pause until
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

/// No checkpoint is being written, and none begins until this is dropped.
pub struct PreparedCut {
    group: Arc<Group>,
    turn: WriteTurn,
}

/// No entry is applied until this is dropped.
pub struct PausedCut {
    _pause: Arc<OwnedMutexGuard<()>>,
    taken: TakenCut,
}

/// The state at the pause, on its way into a checkpoint.
pub struct TakenCut {
    group: Arc<Group>,
    term: u64,
    rows: JoinHandle<Result<CheckpointReader, phalanx_storage::Error>>,
}

impl Group {
    /// Waits for the checkpoint that is being written, so that the pause need not.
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
    /// Stops applying entries. Of the rows that change before they are read, `saved_bytes_max` stay in
    /// memory, and the others go to the disk.
    pub fn pause(self, saved_bytes_max: usize) -> BoxFuture<'static, PausedCut> {
        Box::pin(async move {
            let Self { group, turn } = self;
            let pause = Arc::new(group.store().pause().await);
            let term = group.applied_term();
            let (writer, until_taken) = (Arc::clone(&group), Arc::clone(&pause));
            // In a task of its own, because the machine forgets the changes that it has handed out.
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
    /// Applies entries again. Call it when all groups have paused.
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
            let why = match tokio::time::timeout(deadline, rows).await {
                Ok(Ok(Ok(rows))) => return Ok(part_stream(rows).boxed()),
                Ok(Ok(Err(error))) => error.to_string(),
                Ok(Err(ended)) => ended.to_string(),
                Err(_) => "it was not written in time".to_owned(),
            };
            Err(BackupError::Busy { group: group.id(), why })
        })
    }
}
