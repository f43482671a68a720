//! The state of a replica's *copies* (resumable snapshot transfers) that outlives a single RPC: the log holds
//! of those that it sends, and what has arrived of the one that it receives.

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

/// If a replica applies entries this long after a copy's last step, it has resumed normal replication, and
/// the partial copy is discarded.
const FOLLOWS_LOG_AFTER: Duration = Duration::from_secs(30);
/// How long an interrupted copy is kept otherwise, so that it can be resumed.
const KEPT_FOR: Duration = Duration::from_secs(3600);

/// How much of a copy a replica has received.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CopyProgress {
    /// The size of the rows received so far, in bytes. Once all have arrived, they still have to be loaded.
    pub done_bytes: u64,
    /// The size of all rows of the copy, in bytes.
    pub total_bytes: u64,
}

/// One replica's outgoing and incoming snapshot transfers.
pub(crate) struct Copies {
    pub(crate) holds: LogHolds,
    pub(crate) chunk_bytes: usize,
    pub(super) group: u64,
    pub(super) wal: Arc<Wal>,
    pub(super) executor: Arc<dyn Executor>,
    /// The partial copy. The blocking job that works on it holds the lock, even if its caller is cancelled.
    incoming: Arc<tokio::sync::Mutex<Incoming>>,
    activity: Mutex<CopyActivity>,
    is_closed: AtomicBool,
}

struct CopyActivity {
    progress: Option<CopyProgress>,
    last_step_at: Instant,
    /// The replica's applied index at [`FOLLOWS_LOG_AFTER`] after the last step.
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
            activity: Mutex::new(CopyActivity {
                progress: None,
                last_step_at: Instant::now(),
                applied: None,
            }),
            is_closed: AtomicBool::new(false),
        }
    }

    /// Registers a new call, and returns its number. It supersedes older calls, whose senders have given up
    /// or lost their leadership.
    pub(super) async fn begin_call(&self) -> u64 {
        let mut incoming = self.incoming.lock().await;
        incoming.call += 1;
        incoming.call
    }

    /// Runs one step of a call on a blocking thread. Corruption that it meets concerns the copy, not the
    /// checkpoint in use.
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

    /// Discards a partial copy that is not needed any more, or that nobody has resumed.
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
