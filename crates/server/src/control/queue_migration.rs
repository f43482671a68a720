//! Moves a queue or topic to another shard, with everything that belongs to it.
//!
//! The catalog's leader runs these steps ([`crate::control::catalog_reconciler`]):
//! 1. The old shard closes the queue. Callers are told to look it up again.
//! 2. The queue's rows are copied to the new shard, page by page.
//! 3. The catalog assigns the queue to the new shard.
//! 4. The new shard opens the queue.
//! 5. The old shard deletes its rows.
//!
//! From feature level 9 on, [`super::live_move`] replaces the first three steps.
//!
//! Each attempt starts from scratch with a new migration id, so that rows of an earlier attempt are ignored.
//! A migration that is rejected or takes too long is aborted, and the queue reopens on the old shard.
//!
//! Invariant: a shard opens a queue only when the catalog cannot assign it to another shard any more.

use std::time::Duration;

use bytes::Bytes;
use phalanx_proto::raft::v1::{ReadQueuePlace, ReadQueueRequest, ReadQueueResponse};
use phalanx_state_machine::catalog::{Migration, PreviousShard, QueueEntry, QueueState};
use phalanx_state_machine::command::{
    Command, CommandKind, HandOver, HandOverStep, MoveStep, Restore, RestoreNext, RestoredRow, StepMove,
};
use phalanx_state_machine::ids::{QueueUid, RaftGroupId};
use phalanx_state_machine::machine::Machine;
use phalanx_state_machine::reply::Reply;
use phalanx_state_machine::restore::migrated_row;
use phalanx_state_machine::rows;
use prost::Message as _;
use tonic::Status;

use super::copy_room::check_room;
use crate::net::forward;
use crate::replica::Replica;
use crate::routing::clock_shift;
use crate::routing::node_state::NodeState;
use crate::routing::remote_command::{reply_result, run_on_leader, run_with_retry, runs_of};
use crate::routing::router::{self, Leader};
use crate::status::{self, Reason};

/// The longest time that a queue may be closed before its migration is aborted, in milliseconds.
const CLOSED_MS_MAX: u64 = 5 * 60 * 1_000;
/// Timeout for a leader to return one page, or to open or close a queue.
const PAGE_DEADLINE: Duration = Duration::from_secs(10);
/// Approximate size of a page, bytes of rows. A larger row is a page of its own.
const PAGE_BYTES: usize = 512 * 1024;

/// Continues a migration from its current state.
///
/// # Errors
/// The reason why it cannot continue at the moment. The next attempt starts from scratch.
pub(crate) async fn resume(state: &NodeState, entry: &QueueEntry, moving: Migration) -> Result<(), Status> {
    if moving.given_up {
        return give_up(state, entry, moving).await;
    }
    let closed_ms = state.catalog().clock.now_ms().saturating_sub(moving.begun_ms);
    let is_deleted = entry.state() == QueueState::Deleting;
    if is_deleted || closed_ms > CLOSED_MS_MAX {
        let why = if is_deleted { "it was deleted" } else { "the shards did not complete the move in time" };
        return record_step(state, entry.uid, moving.id, MoveStep::GiveUp, why.to_owned()).await.map(drop);
    }
    let begun = record_step(state, entry.uid, 0, MoveStep::Begin, String::new()).await?;
    let moving = begun.migration.ok_or_else(|| status::unavailable("the move is over"))?;
    let time_left = Duration::from_millis(CLOSED_MS_MAX - closed_ms);
    let copying = clock_shift::with_one_time_of_day(
        state,
        [entry.group, moving.shard],
        copy_rows(state, entry, moving),
    );
    let copied = tokio::time::timeout(time_left, Box::pin(copying)).await;
    match copied.unwrap_or_else(|_| Err(status::unavailable("the shards are too slow"))) {
        Ok(bytes) => {
            let now_ms = state.catalog().clock.now_ms();
            let took_ms = now_ms.saturating_sub(moving.begun_ms);
            let from = entry.group;
            let to = moving.shard;
            tracing::info!(
                queue = entry.name,
                from,
                to,
                bytes,
                took_ms,
                "a queue has moved to another shard"
            );
            record_step(state, entry.uid, moving.id, MoveStep::Switch, String::new()).await.map(drop)
        }
        Err(error) if status::is_transient(&error) => Err(error),
        Err(error) => {
            tracing::warn!(
                queue = entry.name,
                message = error.message(),
                "a move was aborted: the queue stays on its shard"
            );
            let why = error.message().to_owned();
            record_step(state, entry.uid, moving.id, MoveStep::GiveUp, why).await.map(drop)
        }
    }
}

/// Opens the queue on its new shard, with everything that moved with it.
///
/// # Errors
/// Like [`resume`].
pub(crate) async fn open_on_target(
    state: &NodeState,
    entry: &QueueEntry,
    left: PreviousShard,
) -> Result<(), Status> {
    run_step(state, entry.group, entry.uid, left.migration_id, HandOverStep::Open).await
}

/// Deletes the queue's rows on its old shard, once the new shard serves it. The migration ends only when the
/// catalog has that confirmation for everything that moved with the queue, so that the next migration is not
/// rejected because of this one.
///
/// # Errors
/// Like [`resume`].
pub(crate) async fn clean_up(
    state: &NodeState,
    entry: &QueueEntry,
    left: PreviousShard,
) -> Result<(), Status> {
    let is_known = state.catalog().group.read(|machine| {
        machine.catalog_state().is_some_and(|catalog| {
            let all = catalog
                .colocated_queues(entry)
                .flat_map(|one| [one].into_iter().chain(catalog.subscriptions(one)));
            all.into_iter().all(|one| one.state() != QueueState::Creating)
        })
    });
    if !is_known {
        return Err(status::unavailable("not every queue that moved with it is open yet"));
    }
    // A standby that has seen the queue leave but not arrive would lose it in a promotion.
    if has_live_queue(state, entry) {
        let changed = state
            .catalog()
            .wait_until(|machine| (machine.catalog_state()?.queue(entry.uid) != Some(entry)).then_some(()));
        tokio::select! {
            biased;
            current = crate::routing::standbys::wait_until_current(state) => current?,
            // New settings must not wait for a standby. The reconciler calls this again after applying them.
            _ = changed => return Ok(()),
        }
    }
    run_step(state, left.shard, entry.uid, left.migration_id, HandOverStep::Forget).await?;
    record_step(state, entry.uid, left.migration_id, MoveStep::End, String::new()).await.map(drop)
}

/// Whether this queue, or one that has moved with it, is open on its new shard and not being deleted.
pub(crate) fn has_live_queue(state: &NodeState, entry: &QueueEntry) -> bool {
    let is_live = |one: &QueueEntry| one.state() == QueueState::Live;
    is_live(entry)
        || state.catalog().group.read(|machine| {
            machine.catalog_state().is_some_and(|catalog| catalog.migrating_with(entry).any(is_live))
        })
}

/// Aborts a migration, and reopens the queue on its old shard.
async fn give_up(state: &NodeState, entry: &QueueEntry, moving: Migration) -> Result<(), Status> {
    let Migration { shard, id: number, row_uids_through: through, .. } = moving;
    if number > 0 {
        run_step(state, entry.group, entry.uid, number, HandOverStep::Reopen).await?;
        let next = RestoreNext::GiveUp.into();
        let forget = Restore { uids_above: number, uids_through: through, next, ..Restore::default() };
        // Step 1 discards an earlier attempt, in case this attempt never reached the shard.
        for step in [1, u64::MAX] {
            let command = CommandKind::Restore(Restore { step, ..forget.clone() });
            if tokio::time::timeout(PAGE_DEADLINE, run_with_retry(state, shard, command)).await.is_err() {
                tracing::warn!(group_id = shard, "an abandoned copy stays until the next move to its shard");
                break;
            }
        }
    }
    record_step(state, entry.uid, number, MoveStep::End, String::new()).await.map(drop)
}

/// Closes the queue and copies its rows to the other shard. Returns their size, bytes.
async fn copy_rows(state: &NodeState, entry: &QueueEntry, moving: Migration) -> Result<usize, Status> {
    let Migration { shard, id: number, row_uids_through: through, .. } = moving;
    let more = state.catalog().group.read(|machine| {
        let catalog = machine.catalog_state()?;
        let others = catalog.colocated_queues(entry).filter(|other| other.uid != entry.uid);
        Some(others.map(|other| other.uid).collect())
    });
    let uid = entry.uid;
    let step = HandOverStep::Close.into();
    let more = more.unwrap_or_default();
    let close = CommandKind::HandOver(HandOver { uid, migration_id: number, step, colocated: more });
    run_on_leader(state, entry.group, Command::from(close), PAGE_DEADLINE).await?;
    let mut from = None;
    let mut bytes = 0;
    let mut step = 0;
    loop {
        let request = ReadQueueRequest { group: entry.group, uid: entry.uid, number, from };
        let page = read_page(state, request).await?;
        let rows = page.rows.into_iter().map(|row| {
            bytes += row.len();
            RestoredRow::decode(row).map_err(|_| status::internal("a row of a queue does not decode"))
        });
        let rows: Vec<_> = rows.collect::<Result<_, _>>()?;
        // The size of the whole queue is not known here.
        check_room(state, shard, 0, bytes as u64).map_err(|why| status::new(Reason::Invalid, why))?;
        let mut runs = runs_of(&rows, state.command_bytes_max()).into_iter().peekable();
        while let Some(run) = runs.next() {
            let is_last = runs.peek().is_none() && page.next.is_none();
            step += 1;
            let command = Restore {
                uids_above: number,
                uids_through: through,
                step,
                rows: run.to_vec(),
                next: if is_last { RestoreNext::Complete } else { RestoreNext::Step }.into(),
                by_wall_clock: page.by_wall_clock,
                ..Restore::default()
            };
            run_with_retry(state, shard, CommandKind::Restore(command)).await?;
        }
        from = page.next;
        if from.is_none() {
            return Ok(bytes);
        }
    }
}

async fn run_step(
    state: &NodeState,
    group: RaftGroupId,
    uid: QueueUid,
    number: u64,
    step: HandOverStep,
) -> Result<(), Status> {
    let command = HandOver { uid, migration_id: number, step: step.into(), colocated: Vec::new() };
    run_on_leader(state, group, Command::from(CommandKind::HandOver(command)), PAGE_DEADLINE).await.map(drop)
}

/// Records the progress of a migration in the catalog, which this node leads.
async fn record_step(
    state: &NodeState,
    uid: QueueUid,
    number: u64,
    step: MoveStep,
    why: String,
) -> Result<QueueEntry, Status> {
    let command = StepMove { uid, migration_id: number, step: step.into(), reason: why, copied_bytes: 0 };
    match state.catalog().batcher.submit(Command::from(CommandKind::StepMove(command))).await? {
        Reply::Queue(entry) => Ok(*entry),
        other => reply_result(&other).map(|_| QueueEntry::default()),
    }
}

async fn read_page(state: &NodeState, request: ReadQueueRequest) -> Result<ReadQueueResponse, Status> {
    match router::find_leader_for_node(state, request.group).await? {
        Leader::Local(replica) => read_page_local(&replica, request).await,
        Leader::Remote(remote) => {
            forward::node_call(&remote, PAGE_DEADLINE, remote.client().read_queue(request)).await
        }
    }
}

/// Reads a page of a closed queue from this leader's checkpoint.
///
/// # Errors
/// `NOT_LEADER`, also if another replica returned the previous page, since its checkpoint may have different
/// rows. `INVALID_ARGUMENT` if the queue is not closed.
pub(crate) async fn read_page_local(
    replica: &Replica,
    request: ReadQueueRequest,
) -> Result<ReadQueueResponse, Status> {
    let now = replica.group.leadership().borrow().clone();
    let mut position = request.from.clone().unwrap_or(ReadQueuePlace {
        replica: replica.group.replica(),
        term: now.term,
        member: 0,
        after: Bytes::new(),
    });
    if !now.is_leader || (position.replica, position.term) != (replica.group.replica(), now.term) {
        return Err(replica.not_leader());
    }
    let queues = replica.group.read(|machine| machine.closed_queues(request.uid, request.number));
    let queues = queues.ok_or_else(|| status::invalid("uid", "is not closed for that move"))?;
    let failed = |error: phalanx_storage::Error| {
        status::unavailable(format!("the queue's rows were not read: {error}"))
    };
    if request.from.is_none() {
        // The queue no longer changes, so this checkpoint contains all of it.
        replica.group.checkpoint_now().await.map_err(failed)?;
    }
    let Some(&(uid, row_uid)) = queues.get(position.member as usize) else {
        return Err(status::invalid("from", "is beyond the last queue"));
    };
    let (start, end) = rows::queue_row_range(row_uid);
    let first = if position.after.is_empty() { start } else { [&position.after[..], &[0]].concat().into() };
    let found = replica.group.rows_from(first, PAGE_BYTES).await.map_err(failed)?;
    let queue_rows: Vec<_> = found.iter().take_while(|(key, _)| *key < end).collect();
    let new_row_uid = request.number + 1 + u64::from(position.member);
    // The other shard has a different machine time but the same time of day, so times travel as wall-clock
    // times.
    let wall = replica.group.read(Machine::wall_clock);
    let moved = queue_rows
        .iter()
        .map(|(key, value)| migrated_row(uid, new_row_uid, key, value)?.shifted(wall.offset_ms()));
    let moved = moved.map(|row| row.map(|row| row.encode_to_vec().into())).collect::<Result<_, _>>();
    let rows = moved.map_err(|error| status::internal(error.to_string()))?;
    // If more rows were found, they belong to the next queue, and this one is complete.
    position.after = queue_rows
        .last()
        .filter(|_| queue_rows.len() == found.len())
        .map_or(Bytes::new(), |(key, _)| key.clone());
    position.member += u32::from(position.after.is_empty());
    let next = ((position.member as usize) < queues.len()).then_some(position);
    Ok(ReadQueueResponse { rows, next, by_wall_clock: wall.is_known() })
}
