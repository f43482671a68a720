//! Drops a deleted queue or topic, once its sources know which of their messages it has received.
//!
//! Only the deleted queue's inboxes have that information. Without it, a source would park, dead-letter or
//! forward a message that was already consumed. Sources stop transferring when they see the deletion, and
//! keep their messages in the outbox until it is complete. If a transfer still arrives, the drop is rejected
//! and starts over.
//!
//! A deletion does not wait for a source whose shard is down. The catalog keeps an [`Arrival`] for that
//! source.
//!
//! A queue with messages on their way out is not dropped yet, but *drains*. It accepts nothing from then on,
//! so its sources can be told at once. Two deleted queues that are each other's target do not wait for each
//! other.

use std::time::Duration;

use futures::future::try_join_all;
use phalanx_levels::Feature;
use phalanx_proto::raft::v1::{InboxPosition, ReadInboxesRequest, ReadInboxesResponse};
use phalanx_state_machine::catalog::{Arrival, Draining, QueueEntry};
use phalanx_state_machine::command::{Command, CommandKind, DropQueue, QueueKind, Transferred};
use phalanx_state_machine::ids::QueueUid;
use tokio::time::{Instant, timeout_at};
use tonic::Status;

use crate::net::forward;
use crate::replica::Replica;
use crate::routing::catalog_reader::{has_feature, read_local};
use crate::routing::dependencies;
use crate::routing::node_state::NodeState;
use crate::routing::remote_command::{DRAINING, reply_result, run_on_leader};
use crate::routing::router::{self, Leader};
use crate::status::{self, Reason};

/// Timeout for a shard's leader to complete one step.
const STEP_DEADLINE: Duration = Duration::from_secs(5);
/// How long a deletion waits for all its sources together.
const SOURCES_WAIT_MAX: Duration = Duration::from_millis(500);
/// Maximum number of sources that are notified concurrently.
const SOURCES_AT_ONCE: usize = 64;

/// What has become of a deleted queue on its shard.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum DropOutcome {
    Dropped,
    /// It stays for the messages that are on their way out. Its sources know what it has taken.
    Draining,
}

pub(super) async fn run(state: &NodeState, entry: &QueueEntry) -> Result<DropOutcome, Status> {
    // Otherwise these messages would count as deleted with the queue.
    for arrival in &entry.arrivals {
        tell_source(state, entry, *arrival).await?;
    }
    if entry.draining() == Draining::Discards {
        return drop_queue(state, entry, None).await;
    }
    if read_local(state, |catalog| catalog.awaits_dead_letters(entry)) == Some(true) {
        return Err(status::unavailable("its deleted source may still have dead letters for it"));
    }
    let outcome = drop_or_drain(state, entry).await?;
    if outcome == DropOutcome::Draining {
        tell_sources(state, entry).await?;
    }
    Ok(outcome)
}

async fn drop_or_drain(state: &NodeState, entry: &QueueEntry) -> Result<DropOutcome, Status> {
    // Most queues have no sources, so the first attempt succeeds.
    let without_sources = (has_feature(state, Feature::NamedTargets)).then_some(0);
    match drop_queue(state, entry, without_sources).await {
        Err(error) if status::has_reason(&error, Reason::VersionMismatch) => {}
        outcome => return outcome,
    }
    let digest = tell_sources(state, entry).await?;
    drop_queue(state, entry, Some(digest)).await
}

/// Notifies the sources of a deleted topic that keeps its log. Call it once the topic's shard knows of the
/// deletion, and so accepts no more messages.
pub(super) async fn close_log(state: &NodeState, entry: &QueueEntry) -> Result<(), Status> {
    if has_feature(state, Feature::NamedTargets) {
        tell_sources(state, entry).await?;
    }
    Ok(())
}

/// Tells a source to remove the messages that have arrived at its target.
pub(super) async fn tell_source(
    state: &NodeState,
    source: &QueueEntry,
    arrival: Arrival,
) -> Result<(), Status> {
    dependencies::record(state, source.group, arrival.shard).await?;
    let target = if source.kind() == QueueKind::Binding { 0 } else { arrival.target };
    let arrived = Transferred { uid: source.uid, through: arrival.through, target };
    match run_on_leader(state, source.group, CommandKind::Transferred(arrived).into(), STEP_DEADLINE).await {
        Err(error) if status::has_reason(&error, Reason::QueueGone) => Ok(()),
        outcome => outcome.map(drop),
    }
}

/// Reads the inboxes of a queue on a shard that this node leads.
pub(crate) async fn read_inboxes(replica: &Replica, uid: QueueUid) -> Result<ReadInboxesResponse, Status> {
    dependencies::read_index(replica).await?;
    let (taken, digest) = replica.group.read(|machine| machine.inboxes(uid));
    let position =
        |one: &Transferred| InboxPosition { source: one.uid, through: one.through, target: one.target };
    Ok(ReadInboxesResponse { inboxes: taken.iter().map(position).collect(), digest })
}

async fn drop_queue(
    state: &NodeState,
    entry: &QueueEntry,
    inboxes_digest: Option<u64>,
) -> Result<DropOutcome, Status> {
    let command = CommandKind::DropQueue(DropQueue { uid: entry.uid, inboxes_digest });
    let result = run_on_leader(state, entry.group, command.into(), STEP_DEADLINE).await?;
    Ok(if result == DRAINING { DropOutcome::Draining } else { DropOutcome::Dropped })
}

/// Tells all sources how far the queue has received their messages. Returns the digest of its inboxes.
async fn tell_sources(state: &NodeState, entry: &QueueEntry) -> Result<u64, Status> {
    let taken = match router::find_leader_for_node(state, entry.group).await? {
        Leader::Local(replica) => read_inboxes(&replica, entry.uid).await?,
        Leader::Remote(remote) => {
            let request = ReadInboxesRequest { group: entry.group, uid: entry.uid };
            forward::node_call(&remote, STEP_DEADLINE, remote.client().read_inboxes(request)).await?
        }
    };
    let deadline = Instant::now() + SOURCES_WAIT_MAX;
    for some in taken.inboxes.chunks(SOURCES_AT_ONCE) {
        let mut calls = Vec::new();
        for inbox in some {
            let arrival = Arrival { target: inbox.target, shard: entry.group, through: inbox.through };
            calls.push(tell_source_or_catalog(state, inbox.source, arrival, deadline));
        }
        try_join_all(calls).await?;
    }
    Ok(taken.digest)
}

async fn tell_source_or_catalog(
    state: &NodeState,
    uid: QueueUid,
    arrival: Arrival,
    deadline: Instant,
) -> Result<(), Status> {
    // A source that is deleted too, or a binding, needs to know for its books.
    let source = read_local(state, |catalog| catalog.queue(uid).cloned()).flatten();
    let Some(source) = source else { return Ok(()) };
    if matches!(timeout_at(deadline, Box::pin(tell_source(state, &source, arrival))).await, Ok(Ok(()))) {
        return Ok(());
    }
    let arrived = Transferred { uid, through: arrival.through, target: arrival.target };
    let reply = state.catalog().batcher.submit(Command::from(CommandKind::Transferred(arrived))).await?;
    reply_result(&reply).map(drop)
}
