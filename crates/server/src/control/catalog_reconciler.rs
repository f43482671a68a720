//! The reconciler on the catalog's leader. It writes the catalog's first entry, and applies changes of the
//! catalog's queue rows to the shards.
//!
//! A row is pending from the time its queue is created, deleted, moved or given new settings until its shard
//! has confirmed the change. Every step is idempotent (by uid and version), so a new leader simply processes
//! all pending rows again.

use std::collections::BTreeSet;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use phalanx_levels::Feature;
use phalanx_state_machine::catalog::{QueueEntry, QueueState};
use phalanx_state_machine::command::{
    Bootstrap, Command, CommandKind, ConfirmQueue, GroupRow, Inbox, NodeRow, PutQueue, QueueKind, ReplicaRow,
};
use phalanx_state_machine::ids::{QueueUid, RaftGroupId};
use phalanx_state_machine::limits;
use phalanx_state_machine::reply::{Rejection, Reply};
use tokio::sync::Semaphore;
use tonic::Status;

use crate::control::queue_drop::{self, DropOutcome};
use crate::control::queue_migration;
use crate::identity::ClusterPlan;
use crate::platform::start_poll;
use crate::routing::catalog_reader::has_feature;
use crate::routing::node_state::NodeState;
use crate::routing::remote_command::{reply_result, run_on_leader};
use crate::status;

/// Maximum number of rows that are processed concurrently.
const ROWS_AT_ONCE: usize = 128;
/// Maximum number of rows that have a task. A policy can make a million rows pending at once, so they take
/// turns.
const TASKS_MAX: usize = 8 * ROWS_AT_ONCE;
/// Delay before a failed row is retried.
const ROW_RETRY: Duration = Duration::from_millis(100);
/// Timeout for a shard's leader to apply one row.
const ROW_DEADLINE: Duration = Duration::from_secs(5);

/// Runs while this node leads the catalog, until the node stops.
pub async fn run(state: Arc<NodeState>) {
    let work = state.catalog().while_leading(|| run_as_leader(&state));
    state.stop.run_until_cancelled(work).await;
}

/// Processes pending rows. Returns only when the group has stopped. The caller drops this future when the
/// leadership ends, which cancels all tasks that it has started.
async fn run_as_leader(state: &Arc<NodeState>) {
    write_first_entry(state).await;
    let mut applied = state.catalog().applied_index.clone();
    let permits = Arc::new(Semaphore::new(ROWS_AT_ONCE));
    let mut scheduler = RowScheduler::default();
    let mut tasks = tokio::task::JoinSet::new();
    loop {
        applied.borrow_and_update();
        // Collect all finished tasks first, so that the pending rows are scanned once instead of once per
        // task.
        while let Some(ended) = tasks.try_join_next() {
            ended.into_iter().for_each(|uid| scheduler.end(uid));
        }
        let next = state.catalog().group.read(|machine| {
            machine.catalog_state().map(|catalog| scheduler.begin(catalog.pending_after(scheduler.last)))
        });
        for uid in next.unwrap_or_default() {
            let state = Arc::clone(state);
            let permits = Arc::clone(&permits);
            tasks.spawn(async move {
                take_turn(&permits, || attempt_row(&state, uid)).await;
                uid
            });
        }
        // A row that changed during its attempt is found again after its confirmation was applied.
        tokio::select! {
            changed = applied.changed() => if changed.is_err() { return },
            Some(ended) = tasks.join_next() => ended.into_iter().for_each(|uid| scheduler.end(uid)),
        }
    }
}

/// Schedules the pending rows round-robin, so that rows that keep failing cannot starve the others.
#[derive(Default)]
struct RowScheduler {
    busy: BTreeSet<QueueUid>,
    /// The row that got a task last.
    last: QueueUid,
}

impl RowScheduler {
    /// Chooses the rows that get a task now. `pending` begins after [`Self::last`].
    fn begin(&mut self, pending: impl Iterator<Item = QueueUid>) -> Vec<QueueUid> {
        let room = TASKS_MAX - self.busy.len();
        let next: Vec<QueueUid> = pending.filter(|uid| self.busy.insert(*uid)).take(room).collect();
        self.last = next.last().copied().unwrap_or(self.last);
        next
    }

    fn end(&mut self, uid: QueueUid) {
        self.busy.remove(&uid);
    }
}

/// Proposes the cluster's plan as the catalog's first entry, if there is none yet.
async fn write_first_entry(state: &NodeState) {
    let catalog = state.catalog();
    let command = Command::from(CommandKind::Bootstrap(bootstrap(&state.identity.plan)));
    // The first attempt usually comes before the new leader accepts commands.
    let mut pause = Duration::ZERO;
    loop {
        let has_cluster = catalog
            .group
            .read(|machine| machine.catalog_state().and_then(|catalog| catalog.cluster()).is_some());
        if has_cluster {
            return;
        }
        match catalog.batcher.submit(command.clone()).await {
            Ok(Reply::Rejected(rejection)) => {
                tracing::error!(%rejection, "the catalog rejected the cluster plan")
            }
            Ok(_) => return,
            Err(error) => tracing::debug!(%error, "the catalog's first entry was not written"),
        }
        pause = start_poll::next_pause(pause);
        tokio::time::sleep(pause).await;
    }
}

pub(crate) fn bootstrap(plan: &ClusterPlan) -> Bootstrap {
    let nodes = plan.nodes.iter().map(|node| NodeRow {
        node: node.node,
        disk_id: node.store_id,
        client_address: node.client_address.clone(),
        peer_address: node.peer_address.clone(),
        zone: node.zone.clone(),
        ..NodeRow::default()
    });
    let groups = plan.groups.iter().map(|group| GroupRow {
        group: group.group,
        replicas: group
            .replicas
            .iter()
            .map(|&(replica, node)| ReplicaRow { replica, node, learner: false })
            .collect(),
        ..GroupRow::default()
    });
    Bootstrap { cluster: plan.cluster, nodes: nodes.collect(), groups: groups.collect(), level: plan.level }
}

/// Result of one attempt at a row.
#[derive(Clone, Copy, PartialEq, Eq)]
enum AttemptResult {
    /// Nothing is pending for the row.
    Done,
    /// Something may still be pending: retry immediately.
    TryAgain,
    /// The attempt failed: retry after a delay.
    Failed,
}

/// Processes one row until nothing is pending for it, or until an attempt has failed and the retry delay has
/// passed. Each attempt acquires its own permit, so that the rows of a leaderless shard do not block those of
/// other shards. A panic counts as a failed attempt.
async fn take_turn<F: Future<Output = AttemptResult>>(permits: &Semaphore, mut attempt: impl FnMut() -> F) {
    loop {
        let step = {
            let _permit = permits.acquire().await.expect("this semaphore is never closed");
            AssertUnwindSafe(attempt()).catch_unwind().await.unwrap_or(AttemptResult::Failed)
        };
        match step {
            AttemptResult::Done => return,
            AttemptResult::TryAgain => {}
            AttemptResult::Failed => return tokio::time::sleep(ROW_RETRY).await,
        }
    }
}

/// Makes one attempt at a row.
async fn attempt_row(state: &NodeState, uid: QueueUid) -> AttemptResult {
    let entry = state.catalog().group.read(|machine| {
        let catalog = machine.catalog_state()?;
        catalog.queue(uid).filter(|_| catalog.is_pending(uid)).cloned()
    });
    let Some(entry) = entry else { return AttemptResult::Done };
    let Err(error) = apply_row(state, &entry).await else { return AttemptResult::TryAgain };
    tracing::debug!(
        uid,
        queue = entry.name,
        group_id = entry.group,
        message = error.message(),
        "failed to apply a queue's change: will retry"
    );
    AttemptResult::Failed
}

async fn apply_row(state: &NodeState, entry: &QueueEntry) -> Result<(), Status> {
    if let Some(moving) = entry.migration {
        let is_open = moving.is_live && !moving.given_up && entry.state() != QueueState::Deleting;
        if !is_open {
            return queue_migration::resume(state, entry, moving).await;
        }
        // In a live move, the source shard's leader copies the queue. Meanwhile new settings apply as usual.
        if entry.confirmed_version == entry.version {
            let changed = state.catalog().wait_until(|machine| {
                (machine.catalog_state()?.queue(entry.uid) != Some(entry)).then_some(())
            });
            return changed.await.ok_or_else(|| status::unavailable("the node is stopping"));
        }
    }
    if let Some(left) = entry.previous_shard {
        // A lagging standby can delay the end of a move for a long time. Waiting for it must neither write
        // log entries nor delay new settings.
        let is_confirmed = entry.state() == QueueState::Live && entry.confirmed_version == entry.version;
        let may_end = is_confirmed || entry.state() == QueueState::Deleting;
        if may_end && queue_migration::has_live_queue(state, entry) {
            crate::routing::standbys::check_lag_ms(state)?;
        }
        queue_migration::open_on_target(state, entry, left).await?;
        if may_end {
            return queue_migration::clean_up(state, entry, left).await;
        }
    }
    let dropped = entry.state == QueueState::Deleting as i32;
    if dropped {
        // Drop the binding first. After that it sends nothing, and its target's inbox can be closed.
        if queue_drop::run(state, entry).boxed().await? == DropOutcome::Draining {
            let draining = ConfirmQueue { uid: entry.uid, version: entry.version, dropped: false };
            return confirm(state, CommandKind::ConfirmDraining(draining)).await;
        }
        // From this level on, targets forget a deleted queue by themselves: see `deleted_sources`.
        if entry.kind() == QueueKind::Binding || !has_feature(state, Feature::FinishedTransfers) {
            tell_target(state, entry, CommandKind::CloseInbox).await?;
        }
    } else {
        // A target that is younger than its binding has inherited it from a deleted queue.
        let is_inherited = entry.source.as_ref().is_some_and(|source| source.target > entry.uid);
        if entry.confirmed_version == 0 || is_inherited {
            // Open the target's inbox first: the target must know a binding before its messages arrive. A
            // dead-letter target needs no such notice.
            if entry.kind() == QueueKind::Binding {
                tell_target(state, entry, CommandKind::OpenInbox).await?;
            }
        }
        // Apply the arrivals before the new settings, which may name another target for the same messages.
        for arrival in &entry.arrivals {
            queue_drop::tell_source(state, entry, *arrival).boxed().await?;
        }
        let put = PutQueue { gap_ms: gap_of_new_queue(state), ..put_of(entry) };
        run_on_shard(state, entry.group, CommandKind::PutQueue(put)).await?;
        if entry.settings.topic_deleted {
            queue_drop::close_log(state, entry).boxed().await?;
        }
    }
    let applied = ConfirmQueue { uid: entry.uid, version: entry.version, dropped };
    confirm(state, CommandKind::ConfirmQueue(applied)).await
}

/// Tells the catalog what a shard has done.
async fn confirm(state: &NodeState, confirmation: CommandKind) -> Result<(), Status> {
    match state.catalog().batcher.submit(Command::from(confirmation)).await? {
        // Another leader has confirmed the deletion, so the row is gone.
        Reply::Rejected(Rejection::NotFound) => Ok(()),
        reply => reply_result(&reply).map(drop),
    }
}

pub(crate) fn put_of(entry: &QueueEntry) -> PutQueue {
    PutQueue {
        uid: entry.uid,
        version: entry.version,
        namespace: entry.namespace.clone(),
        name: entry.name.clone(),
        settings: entry.settings.clone(),
        first_token: limits::first_token(entry.uid),
        kind: entry.kind,
        source: entry.source.clone(),
        start: entry.start.clone(),
        declared_traits: entry.declaration.as_ref().map(|declaration| declaration.trait_bits),
        gap_ms: 0,
    }
}

/// See [`PutQueue::gap_ms`].
fn gap_of_new_queue(state: &NodeState) -> u64 {
    let gap = state.catalog().group.read(|machine| machine.catalog_state()?.history_gap());
    let (now_ms, wall) = state.catalog().clock.now();
    gap.map_or(0, |gap| gap.span_of_new_queue(wall.wall_ms(now_ms)))
}

async fn run_on_shard(state: &NodeState, group: RaftGroupId, kind: CommandKind) -> Result<(), Status> {
    run_on_leader(state, group, Command::from(kind), ROW_DEADLINE).await.map(drop)
}

/// Notifies a binding's target that the binding was created or deleted, or a queue's targets that the queue
/// was deleted. Skips a target that does not exist any more.
async fn tell_target(
    state: &NodeState,
    entry: &QueueEntry,
    kind: fn(Inbox) -> CommandKind,
) -> Result<(), Status> {
    let uid = match entry.kind() {
        QueueKind::Binding => entry.source.as_ref().map_or(0, |source| source.target),
        QueueKind::Queue | QueueKind::Topic | QueueKind::Subscription => entry.settings.dead_letter_uid,
    };
    for uid in [uid, entry.settings.forward_to_uid] {
        let group = state.catalog().group.read(|machine| Some(machine.catalog_state()?.queue(uid)?.group));
        let Some(group) = group else { continue };
        match run_on_shard(state, group, kind(Inbox { uid, binding: entry.uid })).await {
            Err(error) if status::has_reason(&error, status::Reason::QueueGone) => {}
            outcome => outcome?,
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn rows_of_a_shard_that_does_not_answer_do_not_hold_up_the_others() {
        let permits = Semaphore::new(2);
        let stuck = async || loop {
            take_turn(&permits, || std::future::ready(AttemptResult::Failed)).await;
        };
        let mut steps = [AttemptResult::TryAgain, AttemptResult::TryAgain, AttemptResult::Done].into_iter();
        let good = take_turn(&permits, || std::future::ready(steps.next().expect("it was done")));
        tokio::select! {
            biased;
            _ = futures::future::join_all((0..20).map(|_| stuck())) => panic!("they never end"),
            done = tokio::time::timeout(100 * ROW_RETRY, good) => done.expect("it has its turns"),
        }
        assert!(steps.next().is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn a_row_whose_attempt_panicked_gets_another_turn_after_a_pause() {
        let (permits, began) = (Semaphore::new(1), tokio::time::Instant::now());
        take_turn(&permits, || async { panic!("a defect") }).await;
        assert_eq!((began.elapsed(), permits.available_permits()), (ROW_RETRY, 1));
    }

    #[test]
    fn every_pending_row_gets_a_turn_although_more_than_all_tasks_keep_failing() {
        let count = 3 * TASKS_MAX as u64 + 5;
        let pending_after = |last: u64| (last + 1..=count).chain(1..=last);
        let (mut scheduler, mut seen) = (RowScheduler::default(), BTreeSet::new());
        for _ in 0..4 {
            let begun = scheduler.begin(pending_after(scheduler.last));
            assert_eq!(begun.len(), TASKS_MAX);
            assert!(scheduler.begin(pending_after(scheduler.last)).is_empty(), "no task is free");
            begun.iter().for_each(|uid| scheduler.end(*uid));
            seen.extend(begun);
        }
        assert_eq!(seen.len() as u64, count);
    }
}
