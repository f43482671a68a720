//! What one replica keeps for the copies that it sends and receives, from call to call.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use phalanx_state_machine::machine::MachineKind;
use phalanx_storage::checkpoint::ReplicaCheckpoint;
use phalanx_storage::wal::Wal;
use tokio::time::Instant;

use super::incoming::Incoming;
use super::snapshot_receiver::ReceiveError;
use crate::blocking;
use crate::checkpoint::log_holds::LogHolds;
use crate::checkpoint::writer::StoreContext;
use crate::context::Executor;
use crate::group::Group;

/// A replica that applies entries this long after the last step of a copy follows the log again.
const FOLLOWS_LOG_AFTER: Duration = Duration::from_secs(30);
/// How long a copy that broke off keeps its disk space otherwise.
const KEPT_FOR: Duration = Duration::from_secs(3600);

/// How much of a copy a replica has received.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CopyProgress {
    /// Rows that it has, bytes. With all of them, it still has to load them.
    pub done_bytes: u64,
    /// All rows, bytes.
    pub total_bytes: u64,
}

/// See the module.
pub(crate) struct Copies {
    pub(crate) holds: LogHolds,
    pub(crate) chunk_bytes: usize,
    pub(super) group: u64,
    pub(super) wal: Arc<Wal>,
    pub(super) executor: Arc<dyn Executor>,
    /// Held by the job that works on it, also if its caller has gone.
    incoming: Arc<tokio::sync::Mutex<Incoming>>,
    activity: Mutex<Activity>,
    is_closed: AtomicBool,
}

struct Activity {
    progress: Option<CopyProgress>,
    last_step_at: Instant,
    /// What the replica had applied [`FOLLOWS_LOG_AFTER`] that.
    applied: Option<u64>,
}

impl Group {
    /// How far the copy that this replica receives has come; `None` if it receives none.
    #[must_use]
    pub fn copy_progress(&self) -> Option<CopyProgress> {
        self.store().checkpoint().copies().activity.lock().progress
    }
}

impl Copies {
    pub(crate) fn new(group: u64, kind: MachineKind, rows: ReplicaCheckpoint, shared: &StoreContext) -> Self {
        Self {
            holds: LogHolds::default(),
            chunk_bytes: shared.chunk_bytes,
            group,
            wal: Arc::clone(&shared.wal),
            executor: Arc::clone(&shared.executor),
            incoming: Arc::new(tokio::sync::Mutex::new(Incoming::new(rows, kind, shared.chunk_bytes))),
            activity: Mutex::new(Activity { progress: None, last_step_at: Instant::now(), applied: None }),
            is_closed: AtomicBool::new(false),
        }
    }

    /// Returns the number of a new call, which ends older ones: their senders have given up or lost their
    /// terms.
    pub(super) async fn begin_call(&self) -> u64 {
        let mut incoming = self.incoming.lock().await;
        incoming.call += 1;
        incoming.call
    }

    /// Runs one step of a call. Damage that it meets is not that of the checkpoint in use.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        call: u64,
        step: impl FnOnce(&mut Incoming) -> Result<T, ReceiveError> + Send + 'static,
    ) -> Result<T, ReceiveError> {
        let mut incoming = Arc::clone(&self.incoming).lock_owned().await;
        if incoming.call != call || self.is_closed() {
            return Err(ReceiveError::Superseded);
        }
        self.activity.lock().last_step_at = Instant::now();
        let failed = |why| phalanx_storage::Error::Engine { operation: "receive a copy", why };
        let job = blocking::run(&self.executor, move || {
            // sled panics on damage.
            let outcome = catch_unwind(AssertUnwindSafe(|| step(&mut incoming)));
            let outcome = outcome.unwrap_or_else(|_| Err(failed("the store panicked".to_owned()).into()));
            (outcome.inspect_err(|error| incoming.recover_from(error)), incoming.progress())
        });
        let (outcome, progress) = job.await.map_err(|error| failed(error.to_string()))?;
        self.activity.lock().progress = progress;
        outcome
    }

    /// Gives up what has arrived of a copy that is no longer needed, or that nobody continues.
    pub(crate) fn expire(&self, applied: Option<u64>) {
        let mut activity = self.activity.lock();
        let idle = activity.last_step_at.elapsed();
        if idle < FOLLOWS_LOG_AFTER {
            activity.applied = applied;
        } else if let Ok(mut incoming) = self.incoming.try_lock()
            && (applied != activity.applied || idle >= KEPT_FOR || incoming.is_used_up(applied))
        {
            incoming.clear();
            activity.progress = None;
        }
    }

    /// Ends all readers and calls. After it, no copy writes to the store, so the replica can be opened again.
    pub(crate) async fn close(&self) {
        self.is_closed.store(true, Ordering::Release);
        drop(self.incoming.lock().await);
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Acquire)
    }
}
