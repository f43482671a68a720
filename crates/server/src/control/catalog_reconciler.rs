//! The catalog's leader: writes the catalog's first entry, and carries out changes of its rows in the shards.
//!
//! A row is pending while its queue is being created, deleted or moved, or has new settings, until its shard
//! has confirmed. Every step is idempotent (by uid and version), so a new leader goes through all pending
//! rows again.

use std::collections::BTreeSet;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use parking_lot::Mutex;
use phalanx_state_machine::catalog::{QueueEntry, QueueState};
use phalanx_state_machine::command::{
    Bootstrap, Command, CommandKind, ConfirmQueue, DropQueue, GroupRow, Inbox, NodeRow, PutQueue, QueueKind,
    ReplicaRow,
};
use phalanx_state_machine::ids::{QueueUid, RaftGroupId};
use phalanx_state_machine::limits;
use phalanx_state_machine::reply::{Rejection, Reply};
use tokio::sync::Semaphore;
use tonic::Status;

use crate::control::queue_migration;
use crate::identity::ClusterPlan;
use crate::routing::node_state::NodeState;
use crate::routing::remote_command::{reply_result, run_on_leader};
use crate::status;

/// Rows that are worked on at the same time.
const ROWS_AT_ONCE: usize = 128;
/// Pause before a failed row is tried again.
const ROW_RETRY: Duration = Duration::from_millis(100);
/// Time that a shard's leader has for one row.
const ROW_DEADLINE: Duration = Duration::from_secs(5);
/// Pause before the catalog's first entry is proposed again.
const BOOTSTRAP_RETRY: Duration = Duration::from_millis(100);

/// Runs while this node leads the catalog, until the node stops.
pub async fn run(state: Arc<NodeState>) {
    let work = state.catalog().while_leading(|| run_as_leader(&state));
    state.stop.run_until_cancelled(work).await;
}

/// Works on pending rows. Returns only when the group has stopped. The caller drops it when the leadership
/// ends, which ends all tasks that it has started.
async fn run_as_leader(state: &Arc<NodeState>) {
    write_first_entry(state).await;
    let mut applied = state.catalog().applied_index.clone();
    let busy = Arc::new(Mutex::new(BTreeSet::new()));
    let permits = Arc::new(Semaphore::new(ROWS_AT_ONCE));
    let mut tasks = tokio::task::JoinSet::new();
    loop {
        applied.borrow_and_update();
        // One pass over the pending rows for all tasks that have ended, not one for each.
        while tasks.try_join_next().is_some() {}
        let pending: Vec<QueueUid> = state.catalog().group.read(|machine| {
            let catalog = machine.catalog_state();
            catalog.map(|catalog| catalog.pending().map(|entry| entry.uid).collect()).unwrap_or_default()
        });
        for uid in pending {
            if busy.lock().insert(uid) {
                let (state, busy, permits) = (Arc::clone(state), Arc::clone(&busy), Arc::clone(&permits));
                tasks.spawn(async move {
                    retry_until_done(&permits, || attempt_row(&state, uid)).await;
                    busy.lock().remove(&uid);
                });
            }
        }
        // A row that changed during its attempt is found again after its confirmation was applied.
        tokio::select! {
            changed = applied.changed() => if changed.is_err() { return },
            Some(_) = tasks.join_next() => {}
        }
    }
}

/// Proposes the cluster's plan as the catalog's first entry, if there is none yet.
async fn write_first_entry(state: &NodeState) {
    let catalog = state.catalog();
    let command = Command::from(CommandKind::Bootstrap(bootstrap(&state.identity.plan)));
    loop {
        let has_cluster = catalog
            .group
            .read(|machine| machine.catalog_state().and_then(|catalog| catalog.cluster()).is_some());
        if has_cluster {
            return;
        }
        match catalog.batcher.submit(command.clone()).await {
            Ok(Reply::Rejected(rejection)) => tracing::error!(%rejection, "the catalog refuses its plan"),
            Ok(_) => return,
            Err(error) => tracing::debug!(%error, "the catalog's first entry was not written"),
        }
        tokio::time::sleep(BOOTSTRAP_RETRY).await;
    }
}

fn bootstrap(plan: &ClusterPlan) -> Bootstrap {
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
    /// Something may still be pending: try again at once.
    TryAgain,
    /// The attempt failed: try again later.
    Failed,
}

/// Works on one row until nothing is pending for it. Each attempt takes a permit of its own, so that rows of
/// a shard without a leader do not hold up those of other shards. An attempt that panics has failed.
async fn retry_until_done<F: Future<Output = AttemptResult>>(
    permits: &Semaphore,
    mut attempt: impl FnMut() -> F,
) {
    loop {
        let step = {
            let _permit = permits.acquire().await.expect("this semaphore is never closed");
            AssertUnwindSafe(attempt()).catch_unwind().await.unwrap_or(AttemptResult::Failed)
        };
        match step {
            AttemptResult::Done => return,
            AttemptResult::TryAgain => {}
            AttemptResult::Failed => tokio::time::sleep(ROW_RETRY).await,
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
        "a queue's change waits"
    );
    AttemptResult::Failed
}

async fn apply_row(state: &NodeState, entry: &QueueEntry) -> Result<(), Status> {
    if let Some(moving) = entry.migration {
        return queue_migration::resume(state, entry, moving).await;
    }
    if let Some(left) = entry.previous_shard {
        queue_migration::open_on_target(state, entry, left).await?;
        if entry.state() != QueueState::Creating {
            return queue_migration::clean_up(state, entry, left).await;
        }
    }
    let dropped = entry.state == QueueState::Deleting as i32;
    if dropped {
        // The binding goes first: after that nothing comes from it, and its target can be told.
        run_on_shard(state, entry.group, CommandKind::DropQueue(DropQueue { uid: entry.uid })).await?;
        tell_target(state, entry, CommandKind::CloseInbox).await?;
    } else {
        if entry.confirmed_version == 0 {
            // The target first: it must know the binding before messages come from it. It need not know
            // queues whose dead letters it gets.
            if entry.kind() == QueueKind::Binding {
                tell_target(state, entry, CommandKind::OpenInbox).await?;
            }
        }
        run_on_shard(state, entry.group, put_queue(entry)).await?;
    }
    let confirm = ConfirmQueue { uid: entry.uid, version: entry.version, dropped };
    let reply = state.catalog().batcher.submit(Command::from(CommandKind::ConfirmQueue(confirm))).await?;
    match reply {
        // Another leader has confirmed the deletion, so the row is gone.
        Reply::Rejected(Rejection::NotFound) => Ok(()),
        reply => reply_result(&reply).map(drop),
    }
}

fn put_queue(entry: &QueueEntry) -> CommandKind {
    CommandKind::PutQueue(PutQueue {
        uid: entry.uid,
        version: entry.version,
        namespace: entry.namespace.clone(),
        name: entry.name.clone(),
        settings: entry.settings.clone(),
        first_token: limits::first_token(entry.uid),
        kind: entry.kind,
        source: entry.source.clone(),
        start: entry.start.clone(),
    })
}

async fn run_on_shard(state: &NodeState, group: RaftGroupId, kind: CommandKind) -> Result<(), Status> {
    run_on_leader(state, group, Command::from(kind), ROW_DEADLINE).await.map(drop)
}

/// Tells the target of a binding about its creation or end, and the dead-letter target of a queue about its
/// end. Does nothing if the target is gone.
async fn tell_target(
    state: &NodeState,
    entry: &QueueEntry,
    kind: fn(Inbox) -> CommandKind,
) -> Result<(), Status> {
    let uid = match entry.kind() {
        QueueKind::Binding => entry.source.as_ref().map_or(0, |source| source.target),
        QueueKind::Queue | QueueKind::Topic | QueueKind::Subscription => entry.settings.dead_letter_uid,
    };
    let group = state.catalog().group.read(|machine| {
        let target = machine.catalog_state()?.queue(uid)?;
        Some(target.group)
    });
    let Some(group) = group else { return Ok(()) };
    match run_on_shard(state, group, kind(Inbox { uid, binding: entry.uid })).await {
        Err(error) if status::has_reason(&error, status::Reason::QueueGone) => Ok(()),
        outcome => outcome,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn rows_of_a_shard_that_does_not_answer_do_not_hold_up_the_others() {
        let permits = Semaphore::new(2);
        let stuck = || retry_until_done(&permits, || std::future::ready(AttemptResult::Failed));
        let mut steps = [AttemptResult::TryAgain, AttemptResult::Failed, AttemptResult::Done].into_iter();
        let good = retry_until_done(&permits, || std::future::ready(steps.next().expect("it was done")));
        tokio::select! {
            biased;
            _ = futures::future::join_all((0..20).map(|_| stuck())) => panic!("they never end"),
            done = tokio::time::timeout(100 * ROW_RETRY, good) => done.expect("it has its turns"),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_row_whose_attempt_panicked_is_tried_again() {
        let permits = Semaphore::new(1);
        let mut attempts = 0;
        retry_until_done(&permits, || {
            attempts += 1;
            let is_first = attempts == 1;
            async move { if is_first { panic!("a defect") } else { AttemptResult::Done } }
        })
        .await;
        assert_eq!(attempts, 2);
    }
}
