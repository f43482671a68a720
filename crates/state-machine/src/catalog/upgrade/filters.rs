//! Adds options such as `use doubles;` to the filters that gateways created below feature level 10.

use phalanx_filter::Options;

use crate::catalog::{Catalog, QueueEntry};
use crate::ids::QueueUid;
use crate::recogniser::outdated;

impl Catalog {
    /// Upgrades the filters. Call this before setting `targets_by_name`, which hides that a row is outdated.
    pub(super) fn upgrade_filters(&mut self, uids_above: QueueUid) {
        let rows = self.queues().filter(|row| row.uid > uids_above && !row.is_deleted());
        let changed: Vec<QueueEntry> = rows.filter_map(with_options).collect();
        for row in changed {
            self.put_queue(row);
        }
    }
}

/// The row with options added to its filter; `None` if it needs no change.
fn with_options(row: &QueueEntry) -> Option<QueueEntry> {
    let filter = row.source.as_ref()?.filter.as_str();
    if !outdated::needs_doubles(row) || filter.is_empty() || Options::split(filter).0 != Options::default() {
        return None;
    }
    // `DeadLetteringOnFilterEvaluationExceptions` was only stored, so it waits for the next update.
    let options = Options { doubles: true, ..Options::default() };
    let mut changed = row.clone();
    changed.version += 1;
    let source = changed.source.as_mut()?;
    source.filter = format!("{options}{filter}");
    // A filter at the limit of its size has no room for them.
    source.check_syntax().ok()?;
    Some(changed)
}
