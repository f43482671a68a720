//! Writes pages again without their settled messages, so that a few messages that stay do not keep the space
//! of all their neighbours (docs/adr/0051).
//!
//! Each replica does that by itself, leader or not. One task of the node visits them in turn, so the rate
//! does not grow with their number.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use phalanx_state_machine::feature_level::PAGE_COMPACTION_LEVEL;
use phalanx_state_machine::ids::ReplicaId;
use phalanx_state_machine::machine::{Machine, SparsePageSearch, StoredPage};
use phalanx_state_machine::rows;
use tokio_util::sync::CancellationToken;

use crate::checkpoint::replica_maintenance;
use crate::group::Group;
use crate::groups::Groups;
use crate::idle_timer::sleep_about;
use crate::runtime::until_tick_after;

/// Pause between two searches of a replica. A page must have been the same for so long to be written again.
const ROUND_PAUSE: Duration = Duration::from_secs(2);
/// Pause after a step that has read pages, or has used up its budget.
const STEP_PAUSE: Duration = Duration::from_millis(100);
/// Queues and chunks of 64 messages that one step looks at while it holds the machine. It reads about 256
/// pages at most, which are 2 MiB.
const STEP_BUDGET: usize = 2_048;
/// A checkpoint is written when rows of this size wait in memory, bytes.
const WAITING_BYTES_MAX: usize = 8 * 1024 * 1024;

/// Runs until `stop`.
pub(crate) async fn run(groups: Arc<Groups>, stop: CancellationToken) {
    // The index of the checkpoint with which a replica had nothing left to do.
    let mut finished: BTreeMap<ReplicaId, u64> = BTreeMap::new();
    while stop.run_until_cancelled(sleep_about(ROUND_PAUSE)).await.is_some() {
        let all = groups.all();
        // An idle shard has not heard of a new level, but the catalog has.
        if all.iter().all(|group| group.read(Machine::level) < PAGE_COMPACTION_LEVEL) {
            continue;
        }
        groups.context().engine.set_cold_rows(|key| rows::parse_page_key(key).is_some());
        let finished_before = std::mem::take(&mut finished);
        for group in all {
            let Some(durable) = group.store().checkpoint().durable() else { continue };
            let replica = group.replica();
            if finished_before.get(&replica) == Some(&durable.index) || compact(&group).await {
                finished.insert(replica, durable.index);
            }
        }
    }
}

/// Searches a replica once, and writes its sparse pages again. Returns whether nothing is left to do.
async fn compact(group: &Group) -> bool {
    let mut search = SparsePageSearch::default();
    let mut waiting_bytes = 0;
    let mut is_complete = false;
    while may_write(group) {
        let Some(pages) = group.store().with_machine(|machine| search.step(machine, STEP_BUDGET)) else {
            is_complete = true;
            break;
        };
        for page in &pages {
            waiting_bytes += rewrite_if_sparse(group, page).await;
        }
        if waiting_bytes >= WAITING_BYTES_MAX {
            write_checkpoint(group).await;
            waiting_bytes = 0;
        }
        if !pages.is_empty() || search.has_used_budget() {
            until_tick_after(STEP_PAUSE).await;
        }
    }
    if waiting_bytes > 0 {
        write_checkpoint(group).await;
    }
    is_complete && !search.has_seen_change()
}

/// New rows take space before the old ones give theirs back, and a copy that is being sent has to keep the
/// old ones.
fn may_write(group: &Group) -> bool {
    !group.stop.is_cancelled()
        && !group.context.engine.is_short_of_space()
        && group.store().checkpoint().copies().holds.lowest().is_none()
}

/// Returns the bytes that wait in memory for the next checkpoint because of this page.
async fn rewrite_if_sparse(group: &Group, page: &StoredPage) -> usize {
    let row = match group.store().checkpoint().get(page.key.clone()).await {
        Ok(Some(row)) if page.is_sparse(&row) => row,
        Ok(_) => return 0,
        Err(error) => {
            tracing::warn!(group_id = group.id(), %error, "a sparse page cannot be read, and stays as it is");
            return 0;
        }
    };
    let rewrite = |payloads| group.store().with_machine(|machine| machine.rewrite_page(page, payloads));
    if Machine::payloads_in_page(&row).is_ok_and(rewrite) { row.len() } else { 0 }
}

/// An idle replica would write none by itself.
async fn write_checkpoint(group: &Group) {
    if !group.stop.is_cancelled()
        && let Err(error) = replica_maintenance::checkpoint(group, true).await
    {
        tracing::warn!(group_id = group.id(), %error, "sparse pages were not written again");
    }
}
