//! The tasks that a leader runs for its queues, in addition to ticks:
//! - Replay: after a seek backwards, find the past messages that match a subscription's filter.
//! - Compute the next time at which a schedule fires.
//! - Delete an expired queue in the catalog, and report a deleted one that is drained.
//!
//! The state machine remembers each task until it is done, so the next leader continues it. Invariant:
//! nothing is decided here. The state machine checks the result of a replay against the position of the
//! subscription, and only the expired queue is deleted, never a later one with its name.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::try_join_all;
use phalanx_state_machine::command::{ChunkMatches, Command, CommandKind, DeleteQueue, PlanSchedule, Replay};
use phalanx_state_machine::ids::QueueUid;
use phalanx_state_machine::limits::REPLAY_MESSAGES_MAX;
use phalanx_state_machine::machine::{Machine, PeekQuery, PeekedMessage, ReplayTask};
use phalanx_state_machine::reply::{Rejection, Reply};
use tonic::Status;

use crate::convert::topics::meets;
use crate::leader_tasks::cron::CronSchedule;
use crate::net::forward::{self, CallKind};
use crate::replica::payloads::{ReadPurpose, read_messages};
use crate::replica::{CATALOG, Replica};
use crate::routing::node_state::NodeState;
use crate::routing::remote_command::run_on_leader;
use crate::status;

/// Most messages that are read for one replay command.
const REPLAY_PAGE_MESSAGES: usize = 1_024;
/// Most payload bytes that are read for one replay command.
const REPLAY_PAGE_BYTES: u64 = 4 * 1024 * 1024;
/// Delay after a failed task.
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// Maximum number of queues whose deletion is requested concurrently.
const DELETIONS_AT_ONCE: usize = 64;
/// Time that the catalog's leader has to delete a queue, and this shard to drop it.
const DELETE_DEADLINE: Duration = Duration::from_secs(5);

/// Runs the tasks whenever this node leads the group, until the node stops.
pub async fn run(state: Arc<NodeState>, replica: Arc<Replica>) {
    let stop = state.stop.clone();
    stop.run_until_cancelled(follow_leadership(&state, &replica)).await;
}

async fn follow_leadership(state: &NodeState, replica: &Replica) {
    let mut has_tasks = replica.has_leader_tasks.clone();
    let mut leadership = replica.group.leadership();
    let mut last_replayed = 0;
    loop {
        let group_is_there = has_tasks.wait_for(|has| *has).await.is_ok()
            && leadership.wait_for(|now| now.is_leader).await.is_ok();
        if !group_is_there {
            return;
        }
        if let Err(error) = run_next_tasks(state, replica, &mut last_replayed).await {
            tracing::debug!(
                group_id = replica.id(),
                message = error.message(),
                "a leader task failed; retrying"
            );
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
}

/// Runs one task of each kind, if there is one. `replayed` is the subscription of the last replay, so that
/// subscriptions take turns.
async fn run_next_tasks(state: &NodeState, replica: &Replica, replayed: &mut QueueUid) -> Result<(), Status> {
    if let Some(task) = replica.group.read(|machine| machine.next_replay(*replayed)) {
        *replayed = task.uid;
        let replay = match_past_messages(replica, &task).await?;
        match replica.batcher.submit(Command::from(CommandKind::Replay(replay))).await? {
            // The subscription was moved or changed meanwhile. The next step starts from its new state.
            Reply::Done | Reply::Rejected(Rejection::Invalid(_) | Rejection::QueueGone) => {}
            other => return Err(status::internal(format!("unexpected reply to a replay: {other:?}"))),
        }
    }
    plan_schedule(replica).await?;
    delete_expired(state, replica).await
}

/// Has the catalog delete queues that have expired, and finish the deletion of those that are drained.
async fn delete_expired(state: &NodeState, replica: &Replica) -> Result<(), Status> {
    let expired: Vec<_> =
        replica.group.read(|machine| machine.all_expired().take(DELETIONS_AT_ONCE).collect());
    let uids: BTreeSet<QueueUid> = expired.iter().map(|(uid, ..)| *uid).collect();
    let Some(&last) = uids.last() else { return Ok(()) };
    let is_draining = |machine: &Machine, uid| machine.draining_since_ms(uid).is_some();
    let is_temporary = |machine: &Machine, uid| {
        machine.queue_settings(uid).is_some_and(|(settings, _)| settings.ends_when_unused())
    };
    let mut drained = BTreeSet::new();
    let mut deletions = Vec::new();
    for (uid, namespace, name, kind) in expired {
        if replica.group.read(|machine| is_draining(machine, uid)) {
            drained.insert(uid);
        } else if replica.group.read(|machine| is_temporary(machine, uid)) {
            tracing::debug!(group_id = replica.id(), uid, queue = name, "a temporary queue has ended");
        } else {
            tracing::info!(group_id = replica.id(), uid, queue = name, "a queue has expired");
        }
        deletions.push(delete_queue(state, DeleteQueue { namespace, name, kind: kind.into(), uid }));
    }
    try_join_all(deletions).await?;
    // The catalog tells the shard to drop the queues. Until then they are still reported as expired. One that
    // has drained meanwhile needs another report.
    let gone = replica.wait_until(|machine| {
        let mut reported = machine.all_expired().map(|(uid, ..)| uid).take_while(|uid| *uid <= last);
        let is_unchanged = |uid| uids.contains(&uid) && is_draining(machine, uid) == drained.contains(&uid);
        (!reported.any(is_unchanged)).then_some(())
    });
    tokio::time::timeout(DELETE_DEADLINE, gone).await.map_err(|_| forward::timeout_error(CallKind::Read))?;
    Ok(())
}

/// Computes the next time of a schedule, if one waits for that.
async fn plan_schedule(replica: &Replica) -> Result<(), Status> {
    let Some((uid, row)) = replica.group.read(|machine| machine.next_unplanned()) else { return Ok(()) };
    let next =
        CronSchedule::new(&row.cron, &row.time_zone).and_then(|calendar| calendar.next_after(row.after_ms));
    let next_ms = next.unwrap_or_else(|why| {
        // The expression was valid when the schedule was created, by a node with other time zone data.
        tracing::warn!(group_id = replica.id(), uid, schedule = row.name, why, "a schedule no longer fires");
        u64::MAX
    });
    let plan = PlanSchedule { uid, name: row.name, after_ms: row.after_ms, next_ms };
    match replica.batcher.submit(Command::from(CommandKind::PlanSchedule(plan))).await? {
        Reply::Done | Reply::Rejected(Rejection::QueueGone) => Ok(()),
        other => Err(status::internal(format!("unexpected reply to the plan of a schedule: {other:?}"))),
    }
}

/// Reads a page of the topic's past, and finds the messages that match the subscription.
async fn match_past_messages(replica: &Replica, task: &ReplayTask) -> Result<Replay, Status> {
    let at = PeekQuery {
        from: task.from,
        group: None,
        count_max: REPLAY_PAGE_MESSAGES,
        bytes_max: REPLAY_PAGE_BYTES,
    };
    let topic = task.source.topic;
    // Read everything that is stored, because a backlog may reach back beyond the readable log. The state
    // machine takes only the matches that apply.
    let page = replica.group.read(|machine| machine.peek(topic, &at));
    let Some(page) = page else {
        return Err(status::unavailable("the topic is gone"));
    };
    let end = page.next.unwrap_or(task.end).min(task.end).min(task.from + REPLAY_MESSAGES_MAX);
    let seen: Vec<PeekedMessage> = page.messages.into_iter().filter(|seen| seen.sequence < end).collect();
    let conditions = task.conditions().map_err(status::internal)?;
    let wanted = seen.into_iter().map(|seen| (seen.sequence, seen.payload.clone(), seen)).collect();
    let mut chunks: BTreeMap<u64, u64> = BTreeMap::new();
    let wall = replica.clock.wall_clock();
    for (message, seen) in read_messages(&replica.group, topic, wanted, ReadPurpose::Consume).await? {
        if meets(&conditions, message, &seen, wall) {
            *chunks.entry(seen.sequence / 64).or_default() |= 1 << (seen.sequence % 64);
        }
    }
    let matches = chunks.into_iter().map(|(chunk, bits)| ChunkMatches { chunk, bits }).collect();
    Ok(Replay { uid: task.uid, version: task.version, from: task.from, end, matches })
}

/// Asks the catalog to delete a queue.
async fn delete_queue(state: &NodeState, delete: DeleteQueue) -> Result<(), Status> {
    let command = Command::from(CommandKind::DeleteQueue(delete));
    match run_on_leader(state, CATALOG, command, DELETE_DEADLINE).await {
        // Another call has deleted it already.
        Err(error) if status::has_reason(&error, status::Reason::QueueNotFound) => Ok(()),
        outcome => outcome.map(drop),
    }
}
