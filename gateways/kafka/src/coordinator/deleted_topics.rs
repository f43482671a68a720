//! Removes the offsets that groups have committed for topics which are deleted since.
//!
//! No client sees such an offset, but only a group without members lets its offsets expire. A lasting group
//! that subscribes by pattern would fill the coordinator's memory with them.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use phalanx_client::unix_ms;
use tokio::time::sleep;

use super::Coordinator;
use super::rows::OffsetRow;
use crate::codec::ErrorCode;
use crate::gateway::GatewayState;

const SWEEP_PAUSE: Duration = Duration::from_secs(60);

/// A topic's name, and the id that distinguishes it from others of that name.
type TopicKey = (String, u64);

impl Coordinator {
    /// Never returns.
    pub(super) async fn forget_deleted_topics(&self, gateway: &GatewayState) {
        let mut missing = BTreeSet::new();
        loop {
            sleep(SWEEP_PAUSE).await;
            // A topic must be missing in two sweeps, since it is also briefly missing during a restore.
            let missing_before = std::mem::take(&mut missing);
            let now_ms = unix_ms(SystemTime::now());
            let is_old = |row: &OffsetRow| {
                let retention_ms = row.retention_ms.unwrap_or(gateway.settings.offsets_retention_ms);
                row.committed_ms.saturating_add(retention_ms) <= now_ms
            };
            for (name, id) in self.topics_of_offsets(is_old) {
                let is_missing = match gateway.topics.get(&name).await {
                    Ok(topic) => topic.id != id,
                    Err(refusal) => refusal.code == ErrorCode::UnknownTopicOrPartition,
                };
                missing.extend(is_missing.then_some((name, id)));
            }
            let deleted: BTreeSet<&TopicKey> = missing.intersection(&missing_before).collect();
            if !deleted.is_empty() {
                self.remove_offsets(|row| is_old(row) && deleted.contains(&topic_of(row)));
            }
        }
    }

    fn topics_of_offsets(&self, is_wanted: impl Fn(&OffsetRow) -> bool) -> BTreeSet<TopicKey> {
        let state = self.state.lock();
        let all = state.groups.values().flat_map(|group| group.offsets.values());
        all.filter(|row| is_wanted(row)).map(topic_of).collect()
    }

    fn remove_offsets(&self, is_removed: impl Fn(&OffsetRow) -> bool) {
        for group in self.state.lock().groups.values_mut() {
            let removed = group.offsets.extract_if(.., |_, row| is_removed(row));
            removed.for_each(|(_, row)| self.journal.delete(row.key()));
        }
    }
}

fn topic_of(row: &OffsetRow) -> TopicKey {
    (row.topic.clone(), row.topic_id)
}
