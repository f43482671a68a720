//! Finds the queues that are dead-letter targets. Their sources may be on any shard, so only the catalog
//! knows.

use std::collections::BTreeSet;
use std::sync::Arc;

use phalanx_state_machine::ids::QueueUid;

use super::{MonotonicMs, NodeStats, WALK_CACHE_MS};

/// Rows that are read while the catalog is locked.
const ROWS_PER_LOCK: usize = 512;

/// The result of the last walk over the catalog.
#[derive(Debug, Default)]
pub(super) struct DeadLetterTargets {
    uids: Arc<BTreeSet<QueueUid>>,
    /// The last entry that the catalog had applied before the walk.
    applied_index: u64,
    /// Until this time the result is used even if the catalog has changed.
    cached_until_ms: MonotonicMs,
}

impl NodeStats {
    /// The uids of all dead-letter targets, by this node's copy of the catalog.
    pub(super) async fn dead_letter_targets(&self) -> Arc<BTreeSet<QueueUid>> {
        let mut known = self.dead_letter_targets.lock().await;
        let applied_index = self.catalog.group.read(|all| all.applied_index());
        let now_ms = self.monotonic_ms();
        if known.applied_index != applied_index && now_ms >= known.cached_until_ms {
            let mut uids = BTreeSet::new();
            let mut first = 0;
            let mut cached_until_ms = now_ms;
            let mut subscriptions = Vec::new();
            while let Some(next) = self.add_dead_letter_targets(first, &mut uids, &mut subscriptions) {
                first = next;
                cached_until_ms = now_ms + WALK_CACHE_MS;
                tokio::task::yield_now().await;
            }
            // The dead letters of a topic wait in its subscriptions.
            subscriptions.retain(|(topic, _)| uids.contains(topic));
            uids.extend(subscriptions.into_iter().map(|(_, uid)| uid));
            *known = DeadLetterTargets { uids: Arc::new(uids), applied_index, cached_until_ms };
        }
        Arc::clone(&known.uids)
    }

    /// Reads one slice of the catalog. Returns where the next one begins. Subscriptions follow their topic.
    fn add_dead_letter_targets(
        &self,
        first: QueueUid,
        uids: &mut BTreeSet<QueueUid>,
        subscriptions: &mut Vec<(QueueUid, QueueUid)>,
    ) -> Option<QueueUid> {
        self.catalog.group.read(|machine| {
            let mut rows = machine.catalog_state()?.queues_from(first);
            for row in rows.by_ref().take(ROWS_PER_LOCK) {
                uids.extend(Some(row.settings.dead_letter_uid).filter(|uid| *uid != 0));
                let source = row.source.as_ref().filter(|source| source.target == 0);
                subscriptions.extend(source.map(|source| (source.topic, row.uid)));
            }
            rows.next().map(|row| row.uid)
        })
    }
}
