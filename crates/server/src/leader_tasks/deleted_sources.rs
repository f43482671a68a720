//! Removes the inboxes that deleted queues have left in their targets.
//!
//! A target has room for [`SOURCES_MAX`] sources. Nobody records where a queue has ever sent messages, so
//! each shard's leader compares the inboxes that it has with the catalog. That also finds those from older
//! versions. A source has a row there until its shard has dropped it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::try_join_all;
use phalanx_levels::Feature;
use phalanx_state_machine::command::{CommandKind, ForgetSources, Inbox};
use phalanx_state_machine::ids::QueueUid;
use phalanx_state_machine::limits::SOURCES_MAX;
use tokio::time::Instant;
use tonic::Status;

use crate::replica::Replica;
use crate::routing::catalog_reader::{has_feature, read_local};
use crate::routing::node_state::NodeState;
use crate::routing::remote_command::run_local;

/// The shortest pause between two passes over a shard's targets.
const PAUSE_MIN: Duration = Duration::from_secs(2);
/// A pause lasts at least this many times as long as the pass before it. Each pass can make a new source
/// repeat its first transfer, so a slow cluster must leave time for that.
const PAUSE_FACTOR: u32 = 10;
/// The longest pause, however long a pass has taken.
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// Maximum number of commands that are proposed concurrently.
const COMMANDS_AT_ONCE: usize = 256;

/// Runs whenever this node leads the group, until the node stops.
pub async fn run(state: Arc<NodeState>, replica: Arc<Replica>) {
    let work = replica.while_leading(|| run_as_leader(&state, &replica));
    state.stop.run_until_cancelled(work).await;
}

async fn run_as_leader(state: &NodeState, replica: &Replica) {
    let mut catalog_index = state.catalog().applied_index.clone();
    let mut shard_index = replica.applied_index.clone();
    let mut full = BTreeSet::new();
    loop {
        catalog_index.borrow_and_update();
        shard_index.borrow_and_update();
        let began = Instant::now();
        let outcome = check_targets(state, replica, &mut full).await;
        tokio::time::sleep((began.elapsed() * PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX)).await;
        if let Err(error) = outcome {
            tracing::debug!(
                group_id = replica.id(),
                message = error.message(),
                "deleted sources stay for now"
            );
            continue;
        }
        let changed = tokio::select! {
            changed = catalog_index.changed() => changed,
            changed = shard_index.changed() => changed,
        };
        if changed.is_err() {
            return;
        }
    }
}

/// Makes one pass. `full` has the targets that had no room for another source in the last one.
async fn check_targets(
    state: &NodeState,
    replica: &Replica,
    full: &mut BTreeSet<QueueUid>,
) -> Result<(), Status> {
    let can_forget = has_feature(state, Feature::FinishedTransfers);
    let were_full = std::mem::take(full);
    let mut commands = Vec::new();
    let mut outcome = Ok(());
    let mut after = 0;
    while let Some((uid, sources)) = replica.group.read(|machine| machine.next_target(after)) {
        after = uid;
        let is_full = sources.len() >= SOURCES_MAX;
        let deleted = only_deleted(state, sources);
        if deleted.is_empty() {
            full.extend(is_full.then_some(uid));
        } else if can_forget {
            commands.push(CommandKind::ForgetSources(ForgetSources { uid, sources: deleted }));
        } else if is_full {
            // Older replicas know only this command, which relies on a tombstone against late transfers.
            commands
                .extend(deleted.into_iter().map(|binding| CommandKind::CloseInbox(Inbox { uid, binding })));
        }
        if commands.len() >= COMMANDS_AT_ONCE {
            outcome = outcome.and(propose_all(replica, std::mem::take(&mut commands)).await);
        }
        tokio::task::coop::consume_budget().await;
    }
    for &uid in full.difference(&were_full) {
        let name = read_local(state, |catalog| Some(catalog.queue(uid)?.name.clone())).flatten();
        let message = "a queue or topic has as many sources as it may: moves and dead letters of further \
                       queues wait until you delete one of those that have sent to it";
        tracing::warn!(group_id = replica.id(), uid, queue = name, sources_max = SOURCES_MAX, message);
    }
    outcome.and(propose_all(replica, commands).await)
}

/// The sources that their shards have dropped, according to this node's copy of the catalog.
fn only_deleted(state: &NodeState, mut sources: Vec<QueueUid>) -> Vec<QueueUid> {
    let known = read_local(state, |catalog| sources.retain(|uid| catalog.is_dropped(*uid)));
    if known.is_some() { sources } else { Vec::new() }
}

async fn propose_all(replica: &Replica, commands: Vec<CommandKind>) -> Result<(), Status> {
    for some in commands.chunks(COMMANDS_AT_ONCE) {
        try_join_all(some.iter().map(|kind| run_local(replica, kind.clone().into()))).await?;
    }
    Ok(())
}
