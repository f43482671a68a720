//! Transfers messages from a shard to their target queues: the messages of bindings, dead letters, and
//! messages that are moved, forwarded, or sent by a transaction. This is the transactional outbox pattern: a
//! message stays in its source until the target has it.
//!
//! A *route* is a pair of a source and a target queue. Each route has at most one task on the source's
//! leader, which works page by page: it proposes `Transfer` on the target's shard, and then `Transferred` on
//! its own. After a failure, this leader or the next one retries the page. The target remembers its position
//! and drops what it already has, so each message arrives exactly once.
//!
//! A target that is full, deleted or unreachable blocks only the routes to it. To ensure this, the number of
//! concurrent routes to one shard is limited, and a failed route backs off and restarts with a single
//! message. If the target of dead letters or moved messages was deleted, they are parked in their source
//! queue.

mod page;
mod target;

use std::collections::{BTreeMap, BTreeSet};
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{FutureExt as _, OptionFuture};
use parking_lot::Mutex;
use phalanx_state_machine::ids::RaftGroupId;
use phalanx_state_machine::limits::DRAINING_PREFIX;
use phalanx_state_machine::machine::TransferRoute;
use phalanx_state_machine::recogniser::advice;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tonic::Status;

use self::page::transfer_page;
use crate::replica::Replica;
use crate::routing::node_state::NodeState;
use crate::status::{self, Reason};

/// Maximum number of routes of one shard that are served concurrently.
const ROUTES_MAX: usize = 16;
/// Maximum number of concurrent routes to the same shard, so that an unresponsive shard leaves slots for the
/// others.
const ROUTES_PER_SHARD_MAX: usize = 4;
/// Number of pages after which a route gives its slot to another one.
const PAGES_PER_TURN: usize = 16;
/// Maximum number of messages in one page.
const PAGE_MESSAGES: usize = 1_024;
/// Initial back-off of a route after a failure.
const BACKOFF_MIN: Duration = Duration::from_millis(20);
/// Maximum back-off. The back-off doubles with each failure, and resets when messages were transferred.
const BACKOFF_MAX: Duration = Duration::from_secs(1);
/// Back-off of a binding whose target was deleted. It is long, because only an operator can resolve this.
const BACKOFF_TARGET_GONE: Duration = Duration::from_secs(30);
/// Back-off of a route whose target shard already has [`ROUTES_PER_SHARD_MAX`] other routes in progress.
const BACKOFF_TARGET_BUSY: Duration = Duration::from_millis(50);
/// Number of back-off entries above which those of routes without messages are removed.
const BACKOFF_ENTRIES_MAX: usize = 1_024;

/// Transfers messages whenever this node leads the group, until the node stops.
pub async fn run(state: Arc<NodeState>, replica: Arc<Replica>) {
    let work = replica.while_leading(|| run_as_leader(&state, &replica));
    state.stop.run_until_cancelled(work).await;
}

/// The back-off state of a route after a failure.
#[derive(Clone, Copy)]
struct Backoff {
    until: Instant,
    length: Duration,
    /// Whether only an operator can resolve the failure.
    waits_for_operator: bool,
}

/// Schedules the routes: starts a task for each route with waiting messages, within the limits. Returns only
/// when the group has stopped. The caller cancels it when leadership ends, which aborts all its tasks.
async fn run_as_leader(state: &Arc<NodeState>, replica: &Arc<Replica>) {
    let mut outgoing = replica.outgoing_count.clone();
    let mut transfers: JoinSet<(TransferRoute, TransferRun)> = JoinSet::new();
    let mut busy = BTreeSet::new();
    let mut backoffs: BTreeMap<TransferRoute, Backoff> = BTreeMap::new();
    let target_limits = Arc::new(TargetLimits::default());
    // The search for routes continues after the last one that was started, so that routes take turns.
    let mut last = TransferRoute { source: 0, target: 0 };
    loop {
        outgoing.borrow_and_update();
        let now = Instant::now();
        let free_slots = ROUTES_MAX - transfers.len();
        let startable = replica.group.read(|machine| {
            let is_over = |route: &TransferRoute, backoff: &Backoff| {
                backoff.until <= now
                    || (backoff.waits_for_operator && machine.draining_since_ms(route.source).is_some())
            };
            machine.pending_routes(last, free_slots, |route| {
                !busy.contains(route) && backoffs.get(route).is_none_or(|backoff| is_over(route, backoff))
            })
        });
        for route in startable {
            last = route;
            busy.insert(route);
            let state = Arc::clone(state);
            let replica = Arc::clone(replica);
            let target_limits = Arc::clone(&target_limits);
            // A route that has failed is probed with a single message first.
            let page = if backoffs.contains_key(&route) { 1 } else { PAGE_MESSAGES };
            transfers.spawn(async move {
                let run = transfer_pages(&state, &replica, &target_limits, route, page);
                let run = AssertUnwindSafe(run).catch_unwind().await;
                (route, run.unwrap_or_else(|_| TransferRun::panicked()))
            });
        }
        let next = backoffs.values().map(|backoff| backoff.until).filter(|until| *until > now).min();
        tokio::select! {
            changed = outgoing.changed() => if changed.is_err() { return },
            Some(done) = transfers.join_next() => {
                // The tasks catch their panics, so a join error means that the runtime is shutting down.
                let Ok((route, result)) = done else { return };
                busy.remove(&route);
                match result.outcome {
                    Ok(()) => drop(backoffs.remove(&route)),
                    Err(stop) => back_off(&mut backoffs, replica, route, result.taken > 0, &stop),
                }
                if backoffs.len() > BACKOFF_ENTRIES_MAX {
                    replica.group.read(|machine| backoffs.retain(|route, _| machine.is_route_pending(*route)));
                }
            }
            Some(()) = OptionFuture::from(next.map(tokio::time::sleep_until)) => {}
        }
    }
}

/// Sets a route's back-off after a failure. It logs only the first failure of a series.
fn back_off(
    backoffs: &mut BTreeMap<TransferRoute, Backoff>,
    replica: &Replica,
    route: TransferRoute,
    has_progress: bool,
    reason: &TransferError,
) {
    let group_id = replica.id();
    let uid = route.source;
    let is_draining = replica.group.read(|machine| machine.draining_since_ms(uid).is_some());
    let earlier = backoffs.get(&route).copied();
    let before = earlier.map_or(Duration::ZERO, |backoff| backoff.length);
    let waits_for_operator = !is_draining
        && matches!(reason, TransferError::Failed(error) if status::has_reason(error, Reason::QueueGone));
    let length = match reason {
        TransferError::TargetBusy => BACKOFF_TARGET_BUSY,
        TransferError::Failed(_) if waits_for_operator => BACKOFF_TARGET_GONE,
        TransferError::Failed(_) if has_progress => BACKOFF_MIN,
        TransferError::Failed(_) => (before * 2).clamp(BACKOFF_MIN, BACKOFF_MAX),
    };
    backoffs.insert(route, Backoff { until: Instant::now() + length, length, waits_for_operator });
    if waits_for_operator && !earlier.is_some_and(|backoff| backoff.waits_for_operator) {
        let message = advice::TARGET_DELETED;
        tracing::warn!(group_id, uid, message);
    } else if let TransferError::Failed(error) = reason
        && is_draining
        && length == BACKOFF_MAX
        && before != BACKOFF_MAX
    {
        let queue = format!("{DRAINING_PREFIX}{uid}");
        let message =
            "messages of a deleted queue wait for their target: to discard them, delete it under this name";
        tracing::warn!(group_id, queue, target = route.target, why = error.message(), message);
    } else if let TransferError::Failed(error) = reason
        && before.is_zero()
    {
        tracing::debug!(group_id, uid, message = error.message(), "transfer failed; backing off");
    }
}

/// Why a route could not continue.
enum TransferError {
    /// Too many routes to the target's shard are being served.
    TargetBusy,
    Failed(Status),
}

impl From<Status> for TransferError {
    fn from(error: Status) -> Self {
        Self::Failed(error)
    }
}

/// Limits the number of concurrent routes to each target shard.
#[derive(Default)]
struct TargetLimits(Mutex<BTreeMap<RaftGroupId, Arc<Semaphore>>>);

impl TargetLimits {
    /// Takes a permit for a route to this shard, without waiting.
    ///
    /// # Errors
    /// `TargetBusy` if all permits are taken.
    fn try_acquire(&self, group: RaftGroupId) -> Result<OwnedSemaphorePermit, TransferError> {
        let mut semaphores = self.0.lock();
        let semaphore =
            semaphores.entry(group).or_insert_with(|| Arc::new(Semaphore::new(ROUTES_PER_SHARD_MAX)));
        Arc::clone(semaphore).try_acquire_owned().map_err(|_| TransferError::TargetBusy)
    }
}

/// Result of one turn of a route.
struct TransferRun {
    /// Number of transferred messages.
    taken: usize,
    outcome: Result<(), TransferError>,
}

impl TransferRun {
    /// The result of a turn that panicked. The route backs off as after any other failure.
    fn panicked() -> Self {
        Self { taken: 0, outcome: Err(status::internal("the transfer panicked").into()) }
    }
}

/// Runs one turn of a route, of up to [`PAGES_PER_TURN`] pages. The first page has at most `page` messages.
/// Each further page may have twice as many as the target accepted of the previous one, so the size adapts to
/// a nearly full target.
async fn transfer_pages(
    state: &NodeState,
    replica: &Replica,
    target_limits: &TargetLimits,
    route: TransferRoute,
    mut page: usize,
) -> TransferRun {
    let mut taken = 0;
    for _ in 0..PAGES_PER_TURN {
        match transfer_page(state, replica, target_limits, route, page).await {
            Ok(0) => return TransferRun { taken, outcome: Ok(()) },
            Ok(count) => {
                taken += count;
                page = (2 * count).min(PAGE_MESSAGES);
            }
            Err(stop) => return TransferRun { taken, outcome: Err(stop) },
        }
    }
    TransferRun { taken, outcome: Ok(()) }
}
