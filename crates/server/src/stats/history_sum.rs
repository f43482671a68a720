//! Sums the last hour of many queues: first on each node, and then across nodes.

use std::collections::VecDeque;

use phalanx_proto::v1::{HistorySample, QueueStats};
use phalanx_state_machine::ids::QueueUid;

use super::queue_history::Round;
use super::shard_walk::ShardView;
use super::{NodeStats, QUEUES_PER_LOCK};

/// Maximum number of cached sums.
const RECENT_SUMS_MAX: usize = 16;

/// The cached sums, oldest first. Samples change only once per round, but the console asks every few seconds.
pub(super) type RecentSums = VecDeque<(SumKey, Vec<HistorySample>)>;

/// The cache key of a sum: everything that it depends on.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct SumKey {
    rounds: Vec<Round>,
    uids: Vec<QueueUid>,
}

impl NodeStats {
    /// The sum of the queues in these views, ending with a sample for now. Empty if there is no queue.
    pub async fn history_sum(&self, views: &[ShardView]) -> Vec<HistorySample> {
        let shards: Vec<_> =
            views.iter().filter(|view| view.rows().next().is_some()).map(ShardView::shard).collect();
        if shards.is_empty() {
            return Vec::new();
        }
        let (rounds, times): (_, Vec<_>) = self.history.lock().rounds_of_shards(&shards).into_iter().unzip();
        let mut uids = Vec::new();
        let mut newest = HistorySample::default();
        for row in views.iter().flat_map(ShardView::rows) {
            uids.push(row.uid);
            add(&mut newest, &sample_of(row));
        }
        let mut samples = self.remembered_sum(SumKey { rounds, uids }).await;
        let now = self.now();
        samples.iter_mut().zip(times).for_each(|(sample, at_ms)| sample.at_ms = now.wall_ms_at(at_ms));
        samples.push(HistorySample { at_ms: now.wall_ms, ..newest });
        samples
    }

    async fn remembered_sum(&self, key: SumKey) -> Vec<HistorySample> {
        if let Some((_, samples)) = self.recent_sums.lock().iter().find(|(known, _)| *known == key) {
            return samples.clone();
        }
        let mut samples = vec![HistorySample::default(); key.rounds.len()];
        let mut steady = HistorySample::default();
        for uids in key.uids.chunks(QUEUES_PER_LOCK) {
            self.add_queues(uids, &key.rounds, &mut samples, &mut steady);
            tokio::task::yield_now().await;
        }
        samples.iter_mut().for_each(|sample| add(sample, &steady));
        let mut recent = self.recent_sums.lock();
        recent.retain(|(known, _)| known.rounds.last() == key.rounds.last());
        if recent.len() == RECENT_SUMS_MAX {
            recent.pop_front();
        }
        recent.push_back((key, samples.clone()));
        samples
    }

    /// Adds queues to the sum of each round, or to `steady` if all their samples are the same.
    fn add_queues(
        &self,
        uids: &[QueueUid],
        rounds: &[Round],
        sums: &mut [HistorySample],
        steady: &mut HistorySample,
    ) {
        let history = self.history.lock();
        for queue in uids.iter().filter_map(|uid| history.queue(*uid)) {
            if queue.has_ring() {
                sums.iter_mut()
                    .zip(rounds)
                    .for_each(|(sum, round)| add(sum, &queue.sample(*round).to_proto(0)));
            } else {
                add(steady, &queue.sample(queue.last_round()).to_proto(0));
            }
        }
    }
}

/// Adds the histories of several nodes, as far back as all are known. Nodes do not sample at the same
/// moments, so each sample of the shortest history gets the nearest one of each other.
#[must_use]
pub fn merge(mut parts: Vec<Vec<HistorySample>>) -> Vec<HistorySample> {
    parts.retain(|part| !part.is_empty());
    parts.sort_by_key(|part| std::cmp::Reverse(part.len()));
    let mut merged = parts.pop().unwrap_or_default();
    let Some((newest, earlier)) = merged.split_last_mut() else { return merged };
    for (other_newest, other_earlier) in parts.iter().filter_map(|part| part.split_last()) {
        add(newest, other_newest);
        for sample in earlier.iter_mut() {
            let nearest = other_earlier.iter().min_by_key(|other| other.at_ms.abs_diff(sample.at_ms));
            add(sample, nearest.unwrap_or(other_newest));
        }
    }
    merged
}

/// The current sample of a row, without its time.
pub(super) fn sample_of(row: &QueueStats) -> HistorySample {
    HistorySample {
        at_ms: 0,
        sent_per_second: row.sent_per_second,
        delivered_per_second: row.delivered_per_second,
        acked_per_second: row.acked_per_second,
        waiting: row.waiting,
        in_flight: row.in_flight,
        consumers: row.consumers.into(),
    }
}

fn add(sum: &mut HistorySample, other: &HistorySample) {
    sum.sent_per_second += other.sent_per_second;
    sum.delivered_per_second += other.delivered_per_second;
    sum.acked_per_second += other.acked_per_second;
    sum.waiting += other.waiting;
    sum.in_flight += other.in_flight;
    sum.consumers += other.consumers;
}

#[cfg(test)]
mod tests {
    use super::*;

    fn history(samples: &[(u64, u64)]) -> Vec<HistorySample> {
        let sample =
            |&(second, waiting)| HistorySample { at_ms: second * 1_000, waiting, ..Default::default() };
        samples.iter().map(sample).collect()
    }

    #[test]
    fn nodes_that_sample_at_other_moments_add_up_as_far_back_as_all_know() {
        let long = history(&[(0, 1), (30, 2), (60, 3), (90, 4), (100, 5)]);
        let restarted = history(&[(68, 10), (98, 20), (100, 30)]);
        assert_eq!(merge(vec![restarted, Vec::new(), long]), history(&[(68, 13), (98, 24), (100, 35)]));
        assert_eq!(merge(vec![Vec::new()]), []);
    }
}
