//! The node's background task for the shared checkpoint store. It deletes the rows of destroyed replicas, and
//! compacts a store that is many times larger than its live rows, both in bounded steps while the groups keep
//! running. It also logs a warning while the WAL is full, and shrinks it to its budget after a burst.

use std::sync::Arc;
use std::time::Duration;

use phalanx_storage::checkpoint::maintain;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::blocking;
use crate::context::{FatalError, NodeContext};
use crate::idle_timer::sleep_about;

/// Pause when there is nothing to do.
const IDLE_PAUSE: Duration = Duration::from_secs(1);
/// Pause between two steps: checkpoints and snapshots use the same store.
const STEP_PAUSE: Duration = Duration::from_millis(20);
/// Pause after a step that failed.
const FAILED_PAUSE: Duration = Duration::from_secs(30);
/// The number of checks between two warnings that the WAL is full.
const CHECKS_PER_WARNING: u32 = 10;
/// How long the WAL must have been without pressure before it gives back the files beyond its budget.
const SHRINK_AFTER: Duration = Duration::from_secs(5);
/// Rows deleted in one step.
const STEP_ROWS: usize = 5_000;

/// Runs until `stop`, or until the store has failed permanently, which is reported as fatal.
pub(crate) async fn run(context: Arc<NodeContext>, stop: CancellationToken) {
    let mut full_checks = 0;
    let mut calm_since = Instant::now();
    loop {
        if context.wal.pressure().is_some() || !context.wal.exceeds_budget() {
            calm_since = Instant::now();
        } else if calm_since.elapsed() >= SHRINK_AFTER {
            shrink_log(&context).await;
        }
        full_checks = if context.wal.is_full() { full_checks + 1 } else { 0 };
        if full_checks % CHECKS_PER_WARNING == 2 {
            warn_log_is_full(&context);
        }
        let engine = Arc::clone(&context.engine);
        let pause = match blocking::run(&context.executor, move || maintain(&*engine, STEP_ROWS)).await {
            Ok(Ok(true)) => STEP_PAUSE,
            Ok(Ok(false)) => IDLE_PAUSE,
            Ok(Err(error)) if error.is_fatal() => {
                return (context.on_fatal)(FatalError {
                    group: None,
                    why: format!("checkpoint store: {error}"),
                });
            }
            Ok(Err(error)) => {
                tracing::warn!(%error, "maintenance of the checkpoint store failed, and will be retried");
                FAILED_PAUSE
            }
            Err(error) => {
                tracing::warn!(%error, "maintenance of the checkpoint store failed, and will be retried");
                FAILED_PAUSE
            }
        };
        tokio::select! {
            () = stop.cancelled() => return,
            () = sleep_about(pause) => {}
        }
    }
}

async fn shrink_log(context: &NodeContext) {
    let wal = Arc::clone(&context.wal);
    let shrink = move || {
        while wal.shrink_step()? {}
        Ok::<(), phalanx_storage::Error>(())
    };
    // If the log has failed, its committer reports that.
    if let Ok(Err(error)) = blocking::run(&context.executor, shrink).await {
        tracing::debug!(%error, "the log keeps a file beyond its budget for now");
    }
}

/// Sends are rejected while the WAL is full, so the operator must be able to find out why.
fn warn_log_is_full(context: &NodeContext) {
    let Some(pressure) = context.wal.pressure() else {
        return tracing::warn!("the log accepts no entries: its disk is full");
    };
    tracing::warn!(
        used_bytes = pressure.used_bytes,
        budget_bytes = pressure.budget_bytes,
        groups_and_indexes = ?pressure.pinned_by,
        "the log accepts no entries: its disk is full, or it takes twice its budget because the named groups still need its \
         oldest segment, each until it has a checkpoint up to the named entry"
    );
}
