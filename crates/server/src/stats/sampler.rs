//! Samples all queues of the node every 30 s.

use std::sync::Arc;
use std::time::Duration;

use super::reading::Reading;
use super::sample_ring::SAMPLE_INTERVAL_MS;
use super::{NodeStats, walk_queues};
use crate::replica::{CATALOG, Replica};

/// Interval between checks of the clock. One long timer would be late if the computer was suspended.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Time from the start of the node to its first round, ms. Its replicas catch up meanwhile.
const FIRST_ROUND_AFTER_MS: i64 = 5_000;
/// Most committed entries that a replica may have left to apply when it is sampled.
const ENTRIES_BEHIND_MAX: u64 = 1_000;

impl NodeStats {
    /// Samples the replicas that the node has at each time. Never returns.
    pub async fn keep_sampling(&self, replicas: impl Fn() -> Vec<Arc<Replica>>) {
        let mut due_ms = self.monotonic_ms() + FIRST_ROUND_AFTER_MS;
        loop {
            phalanx_raft::sleep_about(CHECK_INTERVAL).await;
            self.drop_old_walks();
            let now_ms = self.monotonic_ms();
            if now_ms >= due_ms {
                // Rounds keep their rhythm, unless that would put two of them close together.
                let is_late = now_ms - due_ms > SAMPLE_INTERVAL_MS / 2;
                due_ms = SAMPLE_INTERVAL_MS + if is_late { now_ms } else { due_ms };
                self.sample(&replicas()).await;
            }
        }
    }

    async fn sample(&self, replicas: &[Arc<Replica>]) {
        let began_ms = self.monotonic_ms();
        let mut shards = Vec::new();
        for replica in replicas.iter().filter(|replica| replica.id() != CATALOG && is_current(replica)) {
            let at_ms = self.monotonic_ms();
            walk_queues(
                replica,
                // Another shard of this node may have a closed queue, too.
                |queue| (!queue.is_closed).then(|| (queue.numbers.uid, Reading::of(queue, at_ms))),
                |slice| {
                    let mut history = self.history.lock();
                    slice.flatten().for_each(|(uid, now)| history.record(uid, &now, || self.age_ms(uid)));
                },
            )
            .await;
            shards.push(replica.id());
        }
        let is_deleted = |uid| {
            self.catalog.group.read(|machine| machine.catalog_state().is_some_and(|all| all.is_deleted(uid)))
        };
        self.history.lock().finish_round(began_ms, &shards, is_deleted);
    }
}

/// Whether a replica is up to date, as far as it knows. One that is partitioned or catching up would record a
/// lull and then a burst that never happened.
fn is_current(replica: &Replica) -> bool {
    let status = replica.group.status();
    status.leader.is_some() && status.applied > 0 && status.applied + ENTRIES_BEHIND_MAX >= status.committed
}
