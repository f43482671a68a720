//! The background task of each replica: writes checkpoints, purges the Raft log, evicts payloads from memory,
//! and deletes obsolete checkpoint rows.
//!
//! All groups share the node's WAL, whose segments are freed oldest first. A group *pins* a segment while it
//! has unpurged entries there. When the WAL needs space, the groups that pin its oldest segment checkpoint
//! immediately.
//!
//! Invariant: the log is purged at most up to the second-newest checkpoint, so that the log after it survives
//! in case the newest is corrupt. This task never waits long for the Raft task, which may itself be waiting
//! for the space that a checkpoint and a purge free.

use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver as _;
use phalanx_levels::Feature;
use phalanx_state_machine::machine::Machine;
use phalanx_storage::checkpoint::VALUE_FILE_BYTES;
use tokio::time::{Instant, timeout};

use super::schedule::UnwrittenChanges;
use crate::blocking;
use crate::group::Group;
use crate::groups::Groups;
use crate::idle_timer::sleep_about;
use crate::idle_timer::until_tick_after;

/// How often a group checks for work. All groups of the process check at the same moments.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// How often a sleeping group without work checks, unless [`notify_sleeping_groups`] prompts it earlier.
const ASLEEP_CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// How long a request may wait for room in the queue of the Raft task. Later checks repeat what matters.
const REQUEST_TIMEOUT: Duration = CHECK_INTERVAL;

/// The index of the last applied entry, and when this task first saw it.
struct SeenEntry {
    index: Option<u64>,
    at: Instant,
}

/// Runs until the group stops or its storage fails. A failure has already been reported when this returns.
pub(crate) async fn run(group: Arc<Group>) {
    let mut last_checkpoint = Instant::now();
    let mut last_entry = SeenEntry { index: None, at: last_checkpoint };
    let mut is_idle = false;
    loop {
        tokio::select! {
            () = group.stop.cancelled() => {
                group.context.payload_budget.forget(group.id());
                group.store().backlog().close();
                return;
            }
            () = until_next_check(&group, is_idle) => {}
        }
        let level = group.read(Machine::level);
        if Feature::ValueLog.is_in(level) {
            group.context.engine.enable_value_log(VALUE_FILE_BYTES);
        }
        if Feature::AdoptedSegments.is_in(level) {
            group.context.engine.adopt_segments_of(&group.context.wal);
        }
        if Feature::LogSummaries.is_in(level) {
            group.context.wal.enable_summaries();
        }
        let is_pinning = pinned_index(&group).is_some();
        if is_pinning || is_due(&group, last_checkpoint, &mut last_entry) {
            last_checkpoint = Instant::now();
            // Corruption does not end this task: checkpoints resume once the replica is repaired.
            if let Err(error) = checkpoint(&group, is_pinning && can_purge_further(&group)).await
                && !matches!(error, phalanx_storage::Error::Corrupt { .. })
                && group.store().checkpoint().breakage().is_none()
                && !group.stop.is_cancelled()
            {
                tracing::error!(group_id = group.id(), %error, "checkpoints have ended");
                return;
            }
        }
        let applied = group.store().read(|state| state.applied.map(|id| id.index));
        if is_pinning {
            move_unapplied(&group, applied).await;
        }
        group.store().checkpoint().copies().expire(applied);
        spill(&group);
        let owes_purge = replay_purge(&group).await;
        let has_garbage = collect_garbage(&group).await;
        let durable = group.store().checkpoint().durable().map(|fields| fields.index);
        is_idle = !is_pinning && !owes_purge && !has_garbage && applied == durable;
    }
}

/// Prompts the maintenance of sleeping groups that must purge their log or evict payloads.
pub(crate) fn notify_sleeping_groups(groups: &Groups) {
    let context = groups.context();
    let mut needed = context.payload_budget.groups_in_excess();
    let pinning = context.wal.pressure().into_iter().flat_map(|pressure| pressure.pinned_by);
    needed.extend(pinning.map(|(group, _)| group));
    if !context.wal.damaged_segments().is_empty() {
        needed.extend(groups.all().iter().map(|group| group.id()));
    }
    for group in needed.into_iter().filter_map(|group| groups.get(group)) {
        group.sleep.maintenance_wanted.notify_waiters();
    }
}

async fn until_next_check(group: &Group, is_idle: bool) {
    if is_idle && group.is_asleep() {
        tokio::select! {
            () = group.sleep.until_awake() => {}
            () = group.sleep.maintenance_wanted.notified() => return,
            () = sleep_about(ASLEEP_CHECK_INTERVAL) => return,
        }
    }
    until_tick_after(CHECK_INTERVAL).await;
}

/// Deletes some rows of old checkpoints. Returns whether there may be more.
async fn collect_garbage(group: &Group) -> bool {
    if group.store().checkpoint().breakage().is_some() {
        return true;
    }
    match group.store().checkpoint().collect_garbage().await {
        Ok(rows) => rows > 0,
        Err(error) => {
            tracing::warn!(group_id = group.id(), %error, "garbage of old checkpoints stays for now");
            true
        }
    }
}

/// The index up to which this group must purge to free the WAL's oldest segment or a corrupt one. `None` if
/// the WAL needs nothing from this group.
fn pinned_index(group: &Group) -> Option<u64> {
    let wal = &group.context.wal;
    let pinned_by = wal.pressure().map(|pressure| pressure.pinned_by).unwrap_or_default();
    let oldest = pinned_by.into_iter().find(|(pinning, _)| *pinning == group.id()).map(|(_, index)| index);
    oldest.or_else(|| wal.retire_through(group.id()))
}

/// Whether another checkpoint of the same entries would let the log be purged further.
fn can_purge_further(group: &Group) -> bool {
    let store = group.store().checkpoint();
    store.previous().map(|fields| fields.index) != store.durable().map(|fields| fields.index)
}

/// Whether entries were applied since the last checkpoint, and the schedule asks for a new one.
fn is_due(group: &Group, last: Instant, last_entry: &mut SeenEntry) -> bool {
    let store = group.store();
    let durable = store.checkpoint().durable().map(|fields| fields.index);
    store.read(|state| {
        let applied = state.applied.map(|id| id.index);
        if applied != last_entry.index {
            *last_entry = SeenEntry { index: applied, at: Instant::now() };
        }
        let (rows, bytes) = state.machine.dirty_estimate();
        let changes = UnwrittenChanges {
            queues: state.machine.dirty_queues(),
            rows,
            bytes,
            age: last.elapsed(),
            quiet: last_entry.at.max(last).elapsed(),
            are_awaited: state.machine.awaits_checkpoint() || store.backlog().slows_sends(),
        };
        applied != durable && changes.are_due(group.options())
    })
}

/// Writes a checkpoint, tells openraft about it, and purges the log up to the previous checkpoint. With
/// `force`, writes one even if no entry was applied since the last.
pub(crate) async fn checkpoint(group: &Group, force: bool) -> Result<(), phalanx_storage::Error> {
    if group.store().write_checkpoint(force).await?.is_none() || announce(group).await {
        purge(group).await;
    }
    Ok(())
}

/// Tells openraft about a new checkpoint by triggering a snapshot, which then reuses it. Returns false if
/// Raft has stopped; the checkpoint is still valid.
pub(crate) async fn announce(group: &Group) -> bool {
    group.store().announce_checkpoint();
    ask_for_snapshot(group).await
}

/// Returns false if Raft has stopped.
async fn ask_for_snapshot(group: &Group) -> bool {
    let Ok(Err(error)) = timeout(REQUEST_TIMEOUT, group.raft().trigger().snapshot()).await else {
        return true;
    };
    tracing::debug!(group_id = group.id(), %error, "a stopped group was not told of its checkpoint");
    false
}

/// Purges the log as far as is safe, but keeps recent entries for lagging followers if space allows.
async fn purge(group: &Group) {
    let Some(previous) = group.store().checkpoint().previous() else { return };
    let metrics = group.raft().metrics().borrow_watched().clone();
    let last = metrics.last_log_index.unwrap_or(0);
    let purged = metrics.purged.map_or(0, |id| id.index);
    let kept = last.saturating_sub(group.options().log_keep_entries);
    // Under pressure, purge everything that is safe. Only whole segments are freed, so a smaller purge might
    // free nothing.
    let safe = if pinned_index(group).is_some() { previous.index } else { previous.index.min(kept) };
    // A replica that is receiving a snapshot needs the entries after it. But the WAL's budget has priority if
    // those entries are what keeps the WAL above it.
    let wal = &group.context.wal;
    let is_over_budget =
        wal.is_full() || wal.pressure().is_some_and(|pressure| pressure.used_bytes > pressure.budget_bytes);
    let held = group.store().checkpoint().copies().holds.lowest();
    let held = held.filter(|held| !is_over_budget || pinned_index(group) <= Some(*held));
    let upto = safe.min(held.unwrap_or(u64::MAX));
    if upto <= purged {
        return;
    }
    // After a snapshot, the checkpoint is of an entry that the log never had.
    let term = if upto == previous.index { Some(previous.term) } else { wal.term_of(group.id(), upto) };
    if let Some(term) = term {
        group.log.purge_if_full((term, upto));
    }
    // openraft purges only up to the last checkpoint that it knows of, and may have missed an announcement.
    if metrics.snapshot.is_none_or(|known| known.index < upto) {
        announce(group).await;
    }
    ask_for_purge(group, upto).await;
}

async fn ask_for_purge(group: &Group, upto: u64) {
    if let Ok(Err(error)) = timeout(REQUEST_TIMEOUT, group.raft().trigger().purge_log(upto)).await {
        tracing::debug!(group_id = group.id(), %error, "a stopped group keeps its log");
    }
}

/// Makes openraft catch up with a purge that bypassed it (see `LogStore::purge_if_full`). Returns
/// whether to check again.
async fn replay_purge(group: &Group) -> bool {
    let unreadable = group.log.unreadable();
    let Some(upto) = unreadable.purged_ahead() else { return false };
    let known = group.raft().metrics().borrow_watched().purged;
    if let Some(known) = known.filter(|known| known.index >= upto) {
        unreadable.note_known_purge(known.index);
        return true;
    }
    // openraft purges only up to the last checkpoint that it knows of.
    ask_for_snapshot(group).await;
    ask_for_purge(group, upto).await;
    true
}

/// Copies unapplied entries out of the WAL's oldest segment, so that the node's other groups get the space.
/// The entries cannot be purged, because this replica does not know whether they are committed: it is waiting
/// for a snapshot, or for a leader.
async fn move_unapplied(group: &Group, applied: Option<u64>) {
    let wal = Arc::clone(&group.context.wal);
    let group_id = group.id();
    let purged = wal.state(group_id).purged.map(|(_, index)| index);
    if purged < applied || pinned_index(group) <= applied {
        return;
    }
    // If the log has failed, its committer reports that.
    if let Ok(Err(error)) = blocking::run(&group.context.executor, move || wal.move_forward(group_id)).await {
        tracing::warn!(group_id, %error, "entries that wait for their commit keep the log's oldest segment");
    }
}

/// Evicts checkpointed payloads from memory while the node is over its budget.
fn spill(group: &Group) {
    let resident = group.read(Machine::resident_bytes);
    let excess = group.context.payload_budget.excess(group.id(), resident);
    if excess == 0 {
        return;
    }
    group.store().with_machine(|machine| machine.spill_down_to(resident - excess));
}
