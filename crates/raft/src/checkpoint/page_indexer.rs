//! Writes indexes for pages that have stopped changing, so that a start need not read them (docs/adr/0072).
//!
//! Each replica does that by itself, from memory. It does not matter where pages came from: sends, an older
//! version, a copy, a move or a backup. One task of the node visits the replicas in turn.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use phalanx_state_machine::feature_level::PAGE_INDEX_LEVEL;
use phalanx_state_machine::ids::ReplicaId;
use phalanx_state_machine::machine::{Machine, PageRange, PageRangeSearch};
use phalanx_storage::checkpoint::{NewSummary, VALUE_FILE_BYTES};
use tokio_util::sync::CancellationToken;

use crate::group::Group;
use crate::groups::Groups;
use crate::idle_timer::sleep_about;

/// Pause between two steps.
const STEP_PAUSE: Duration = Duration::from_millis(50);
/// Queues, indexes and pages that one step looks at. It indexes about 80,000 messages of 256 bytes.
const STEP_BUDGET: u64 = 4_096;
/// A range that is being filled or consumed waits one more search for so many of its messages. With searches
/// 2 s apart, writing its index again and again then costs about 1 KB/s at most.
const MESSAGES_PER_SEARCH: u64 = 256;

/// What the last search of a replica has left.
#[derive(Default)]
struct IndexProgress {
    /// Ranges without an index, and how many searches in a row have found each.
    waiting: BTreeMap<PageRange, u64>,
    /// The batch of the checkpoint, and the bytes under indexes, when that search began.
    searched: Option<(u64, u64)>,
}

/// Runs until `stop`.
pub(crate) async fn run(groups: Arc<Groups>, stop: CancellationToken) {
    let context = groups.context();
    let mut by_replica: BTreeMap<ReplicaId, IndexProgress> = BTreeMap::new();
    while stop.run_until_cancelled(sleep_about(context.options.page_index_interval)).await.is_some() {
        let all = groups.all();
        // An idle shard has not heard of a new level, but the catalog has.
        if all.iter().all(|group| group.read(Machine::level) < PAGE_INDEX_LEVEL) {
            continue;
        }
        context.engine.enable_value_log(VALUE_FILE_BYTES);
        let mut before = std::mem::take(&mut by_replica);
        for group in all {
            let mut progress = before.remove(&group.replica()).unwrap_or_default();
            progress.search(&group).await;
            by_replica.insert(group.replica(), progress);
        }
    }
}

impl IndexProgress {
    async fn search(&mut self, group: &Group) {
        let rows = group.store().checkpoint().rows();
        let stored = rows.manifest().map(|manifest| (manifest.batch, rows.summarized_bytes()));
        if std::mem::replace(&mut self.searched, stored) == stored && self.waiting.is_empty() {
            return;
        }
        let before = std::mem::take(&mut self.waiting);
        let mut search = PageRangeSearch::default();
        while !group.stop.is_cancelled() {
            let mut ranges =
                group.read(|machine| search.step(machine, STEP_BUDGET, &|key| rows.summary_from(key)));
            ranges.retain(|range| {
                let searches = before.get(range).copied().unwrap_or(0);
                // It stays until a search misses it, so one that is not stored now is tried again.
                self.waiting.insert(*range, searches + 1);
                searches > if range.is_full() { 0 } else { range.message_count() / MESSAGES_PER_SEARCH }
            });
            if !ranges.is_empty() && !group.context.engine.is_short_of_space() {
                write_indexes(group, ranges).await;
            }
            if search.is_done() {
                return;
            }
            tokio::time::sleep(STEP_PAUSE).await;
        }
    }
}

async fn write_indexes(group: &Group, ranges: Vec<PageRange>) {
    let store = group.store().clone();
    // The machine is locked for one range at a time, so that entries are applied in between.
    let summarize = move |range: PageRange| {
        let contents = store.read(|state| state.machine.page_index(&range))?;
        let (start, end) = range.keys();
        Some(NewSummary { start, end, row_count: range.page_count(), contents })
    };
    let make = move || ranges.into_iter().filter_map(summarize).collect();
    // Checkpoints tell of a full disk, and the scrubber of damage.
    if let Err(error) = group.store().checkpoint().write_indexes(make).await {
        tracing::debug!(group_id = group.id(), %error, "pages stay without an index for now");
    }
}
