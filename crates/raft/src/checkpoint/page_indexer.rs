//! Writes *page indexes*, so that startup need not read every message body (docs/adr/0072). A *page* is a
//! checkpoint row that holds the payloads of consecutive messages. An index has the metadata of a range of
//! pages that have stopped changing. The storage crate calls it a *summary*.
//!
//! Each replica builds its own indexes from memory, whether the pages came from sends, an older version, a
//! snapshot, a move or a backup. One task visits all replicas of the node in turn.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use phalanx_levels::Feature;
use phalanx_state_machine::ids::ReplicaId;
use phalanx_state_machine::machine::{Machine, PageRange, PageRangeSearch};
use phalanx_storage::checkpoint::{NewSummary, VALUE_FILE_BYTES};
use tokio_util::sync::CancellationToken;

use crate::group::Group;
use crate::groups::Groups;
use crate::idle_timer::sleep_about;

/// Pause between two steps.
const STEP_PAUSE: Duration = Duration::from_millis(50);
/// The number of queues, indexes and pages that one step examines. That covers about 80,000 messages of 256
/// bytes.
const STEP_BUDGET: u64 = 4_096;
/// A range that is still being filled or consumed is indexed one scan later for each this many of its
/// messages. With scans 2 s apart, repeatedly rewriting its index then costs at most about 1 KB/s.
const MESSAGES_PER_SEARCH: u64 = 256;

/// The state that is kept between two scans of a replica.
#[derive(Default)]
struct IndexProgress {
    /// Ranges without an index, and how many searches in a row have found each.
    waiting: BTreeMap<PageRange, u64>,
    /// The checkpoint's batch number and indexed bytes when the last scan began. They show whether anything
    /// has changed.
    searched: Option<(u64, u64)>,
}

/// Runs until `stop`.
pub(crate) async fn run(groups: Arc<Groups>, stop: CancellationToken) {
    let context = groups.context();
    let mut by_replica: BTreeMap<ReplicaId, IndexProgress> = BTreeMap::new();
    while stop.run_until_cancelled(sleep_about(context.options.page_index_interval)).await.is_some() {
        let all = groups.all();
        // An idle shard does not learn of a new feature level, but the catalog does, so any one group
        // suffices.
        if all.iter().all(|group| !Feature::PageIndex.is_in(group.read(Machine::level))) {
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
                // A range stays in `waiting` while scans find it, so one whose index is not stored now is
                // retried.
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
    // Debug level is enough: checkpoints report a full disk, and the scrubber reports corruption.
    if let Err(error) = group.store().checkpoint().write_indexes(make).await {
        tracing::debug!(group_id = group.id(), %error, "pages stay without an index for now");
    }
}
