//! Measures the load of shards for the queue balancer.
//!
//! A *load* is the number of messages sent and acknowledged per second, plus the stored MiB.

use std::collections::BTreeMap;

use phalanx_proto::raft::v1::{QueueLoad, ShardLoad};
use phalanx_state_machine::ids::{QueueUid, RaftGroupId};
use phalanx_state_machine::machine::QueueUsage;
use tokio::time::Instant;

use super::QUEUES_PER_LOCK;
use crate::replica::Replica;

/// Stored bytes that count as one message a second.
const BYTES_PER_LOAD: u64 = 1024 * 1024;
/// Movable queues that are named for each shard, the heaviest first.
const CANDIDATES_MAX: usize = 64;
/// Rates are averaged over at least this time, ms.
const SPAN_MIN_MS: u64 = 200;

/// The counters of the last measurement.
#[derive(Default)]
pub(crate) struct LoadMeter {
    by_shard: BTreeMap<RaftGroupId, (Instant, Vec<QueueUsage>)>,
}

impl LoadMeter {
    /// The loads since the last call. A shard that was not part of that one has no known rate, and is left
    /// out.
    pub(crate) async fn measure(&mut self, catalog: &Replica, shards: Vec<&Replica>) -> Vec<ShardLoad> {
        let mut earlier = std::mem::take(&mut self.by_shard);
        let mut loads = Vec::new();
        for shard in shards {
            let now = read_usage(shard).await;
            if let Some((at, before)) = earlier.remove(&shard.id()) {
                let span_ms = (at.elapsed().as_millis() as u64).max(SPAN_MIN_MS);
                loads.push(summarize(catalog, shard.id(), &thousandths(&before, &now, span_ms), &now));
            }
            self.by_shard.insert(shard.id(), (Instant::now(), now));
        }
        loads
    }
}

/// The usage of a shard's queues, sorted by uid. Queues that were never used are omitted.
async fn read_usage(shard: &Replica) -> Vec<QueueUsage> {
    let mut all = Vec::new();
    let mut first = 0;
    loop {
        let slice = shard.group.read(|machine| machine.queue_usage(first, QUEUES_PER_LOCK));
        all.extend(slice.iter().filter(|queue| queue.operations_total > 0));
        let Some(last) = slice.get(QUEUES_PER_LOCK - 1) else { return all };
        first = last.uid + 1;
        tokio::task::yield_now().await;
    }
}

/// The non-zero loads in thousandths, so that many small loads add up instead of being rounded away.
fn thousandths(before: &[QueueUsage], now: &[QueueUsage], span_ms: u64) -> Vec<(QueueUid, u64)> {
    let load = |queue: &QueueUsage| {
        // A queue that has just arrived brings its totals along.
        let known = before.binary_search_by_key(&queue.uid, |one| one.uid).map_or(queue, |at| &before[at]);
        let operations = queue.operations_total.saturating_sub(known.operations_total);
        operations.saturating_mul(1_000_000) / span_ms + queue.bytes * 1_000 / BYTES_PER_LOAD
    };
    now.iter().map(|queue| (queue.uid, load(queue))).filter(|(_, load)| *load > 0).collect()
}

/// Adds up the queues that move together.
fn summarize(
    catalog: &Replica,
    shard: RaftGroupId,
    thousandths: &[(QueueUid, u64)],
    usage: &[QueueUsage],
) -> ShardLoad {
    let bytes_of = |uid| usage.binary_search_by_key(&uid, |one| one.uid).map_or(0, |at| usage[at].bytes);
    let mut sets = BTreeMap::<QueueUid, (QueueUid, u64, u64)>::new();
    for &(uid, load) in thousandths {
        catalog.group.read(|machine| {
            let root = machine.catalog_state().and_then(|catalog| catalog.root_of(uid));
            if let Some(root) = root.filter(|root| root.is_balanced && !root.is_internal()) {
                let (_, set_load, set_bytes) = sets.entry(root.colocation_uid()).or_insert((root.uid, 0, 0));
                *set_load += load;
                *set_bytes += bytes_of(uid);
            }
        });
    }
    let to_load =
        |(uid, load, bytes)| QueueLoad { uid, load: load / 1_000, stored_mib: bytes / BYTES_PER_LOAD };
    let mut movable: Vec<_> = sets.into_values().map(to_load).collect();
    movable.sort_by_key(|set| std::cmp::Reverse(set.load));
    movable.truncate(CANDIDATES_MAX);
    ShardLoad {
        shard,
        load: thousandths.iter().map(|(_, load)| load).sum::<u64>() / 1_000,
        movable,
        stored_mib: usage.iter().map(|queue| queue.bytes).sum::<u64>() / BYTES_PER_LOAD,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rate_and_bytes_count_but_the_past_of_a_queue_that_has_arrived_does_not() {
        let usage = |uid, operations_total, bytes| QueueUsage { uid, operations_total, bytes };
        let before = [usage(1, 100, 0), usage(2, 7, 0)];
        let now = [usage(1, 600, 3 << 20), usage(2, 7, 0), usage(3, 1 << 40, 1 << 20)];
        assert_eq!(thousandths(&before, &now, 10_000), [(1, 53_000), (3, 1_000)]);
    }
}
