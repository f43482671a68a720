//! Compacts sparse pages (docs/adr/0051). A *page* is a checkpoint row that holds the payloads of consecutive
//! messages. It is rewritten without its settled messages, so that a few remaining messages do not pin the
//! space of all their neighbours.
//!
//! Each replica does this independently, whether it leads or not. One task visits all replicas of the node in
//! turn, so the write rate does not grow with their number.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use phalanx_levels::Feature;
use phalanx_state_machine::ids::ReplicaId;
use phalanx_state_machine::machine::{Machine, SparsePageSearch, StoredPage};
use phalanx_state_machine::rows;
use tokio_util::sync::CancellationToken;

use crate::checkpoint::replica_maintenance;
use crate::group::Group;
use crate::groups::Groups;
use crate::idle_timer::sleep_about;
use crate::idle_timer::until_tick_after;

/// The pause between two scans of a replica. A page is rewritten only after it has been unchanged for this
/// long.
const ROUND_PAUSE: Duration = Duration::from_secs(2);
/// Pause after a step that has read pages, or has used up its budget.
const STEP_PAUSE: Duration = Duration::from_millis(100);
/// The number of queues and 64-message chunks that one step examines under the state machine's lock. A step
/// reads at most about 256 pages, which are 2 MiB.
const STEP_BUDGET: usize = 2_048;
/// The size of rewritten pages in memory that triggers a checkpoint, in bytes.
const WAITING_BYTES_MAX: usize = 8 * 1024 * 1024;

/// Runs until `stop`.
pub(crate) async fn run(groups: Arc<Groups>, stop: CancellationToken) {
    // For each replica that had nothing left to compact, the index of its checkpoint at that time.
    let mut finished: BTreeMap<ReplicaId, u64> = BTreeMap::new();
    while stop.run_until_cancelled(sleep_about(ROUND_PAUSE)).await.is_some() {
        let all = groups.all();
        // An idle shard does not learn of a new feature level, but the catalog does, so any one group
        // suffices.
        if all.iter().all(|group| !Feature::PageCompaction.is_in(group.read(Machine::level))) {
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

/// Scans a replica once, and rewrites its sparse pages. Returns whether nothing is left to do.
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

/// Whether compaction may write. It pauses when disk space is short, because new rows take space before the
/// old ones free theirs, and during a snapshot transfer, which would have to keep the old rows.
fn may_write(group: &Group) -> bool {
    !group.stop.is_cancelled()
        && !group.context.engine.is_short_of_space()
        && group.store().checkpoint().copies().holds.lowest().is_none()
}

/// Rewrites the page in memory if it is sparse. Returns the bytes that this adds to the next checkpoint.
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

/// Forces a checkpoint, because an idle replica would not write one otherwise.
async fn write_checkpoint(group: &Group) {
    if !group.stop.is_cancelled()
        && let Err(error) = replica_maintenance::checkpoint(group, true).await
    {
        tracing::warn!(group_id = group.id(), %error, "sparse pages were not written again");
    }
}
