//! The histories of all queues that have a replica on this node.
//!
//! They are keyed by uid, not by shard or name. So a queue keeps its history when it moves between two shards
//! on this node, and a new queue does not inherit the history of an earlier one with the same name.

use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;

use phalanx_proto::v1;
use phalanx_state_machine::ids::{QueueUid, RaftGroupId};

use super::queue_history::{MISSED_ROUNDS_MAX, QueueHistory, RecentActivity, Round};
use super::reading::Reading;
use super::sample_ring::SAMPLES_MAX;
use super::{Moment, MonotonicMs};

/// Maximum number of queues with a ring buffer of samples, which take 30 MB. For further queues, the history
/// goes back only to their last change.
const RINGS_MAX: usize = 10_000;
/// Most points of a trend, including the one for now.
const TREND_POINTS_MAX: usize = 24;

/// The histories of a node's queues, and the sampling rounds that they refer to.
#[derive(Debug, Default)]
pub(super) struct NodeHistory {
    /// The newest round that is complete; 0: none is.
    last_round: Round,
    /// When the newest complete rounds began, oldest first.
    round_times: VecDeque<MonotonicMs>,
    /// The rounds in which each shard was sampled.
    shards: BTreeMap<RaftGroupId, RangeInclusive<Round>>,
    queues: BTreeMap<QueueUid, QueueHistory>,
    /// The number of `queues` that have allocated a ring buffer.
    ring_count: usize,
}

impl NodeHistory {
    pub(super) fn last_round(&self) -> Round {
        self.last_round
    }

    pub(super) fn queue(&self, uid: QueueUid) -> Option<&QueueHistory> {
        self.queues.get(&uid)
    }

    /// Records a reading for the current round. `age_ms` is called only for a queue that is new on this node.
    pub(super) fn record(&mut self, uid: QueueUid, now: &Reading, age_ms: impl FnOnce() -> Option<u64>) {
        let round = self.last_round + 1;
        let may_allocate = self.ring_count < RINGS_MAX;
        let queue = self.queue_or_new(uid, now, age_ms);
        let had_ring = queue.has_ring();
        queue.record(round, now, may_allocate);
        let has_ring = queue.has_ring();
        self.ring_count = self.ring_count + usize::from(has_ring) - usize::from(had_ring);
    }

    /// Completes the round that began at `at_ms` and has sampled `shards`. Forgets the queues that it did not
    /// see if they are deleted, or have been elsewhere for an hour.
    pub(super) fn finish_round(
        &mut self,
        at_ms: MonotonicMs,
        shards: &[RaftGroupId],
        is_deleted: impl Fn(QueueUid) -> bool,
    ) {
        self.last_round += 1;
        let round = self.last_round;
        if self.round_times.len() == SAMPLES_MAX {
            self.round_times.pop_front();
        }
        self.round_times.push_back(at_ms);
        for shard in shards {
            let first = self.shards.get(shard).map_or(round, |rounds| *rounds.start());
            self.shards.insert(*shard, first..=round);
        }
        self.shards.retain(|_, rounds| round - rounds.end() <= MISSED_ROUNDS_MAX);
        self.queues.retain(|uid, queue| {
            let missed = (round - queue.last_round()) as usize;
            let is_kept = missed == 0 || missed < SAMPLES_MAX && !is_deleted(*uid);
            self.ring_count -= usize::from(!is_kept && queue.has_ring());
            is_kept
        });
    }

    /// The recent activity of a queue. `age_ms` is called only for a queue that is new on this node.
    pub(super) fn recent_activity(
        &mut self,
        uid: QueueUid,
        now: &Reading,
        age_ms: impl FnOnce() -> Option<u64>,
    ) -> RecentActivity {
        self.queue_or_new(uid, now, age_ms).recent_activity(now)
    }

    /// The rounds in which all these shards were sampled, and when each round began.
    pub(super) fn rounds_of_shards(&self, shards: &[RaftGroupId]) -> Vec<(Round, MonotonicMs)> {
        // The first round of a shard has no rates.
        let first_of = |shard| self.shards.get(shard).map_or(Round::MAX, |rounds| rounds.start() + 1);
        self.rounds_from(shards.iter().map(first_of).max().unwrap_or(Round::MAX)).collect()
    }

    /// The known samples of a queue, oldest first.
    pub(super) fn samples_of(&self, uid: QueueUid, now: Moment) -> Vec<v1::HistorySample> {
        let Some(queue) = self.queue(uid) else { return Vec::new() };
        let rounds = self.rounds_from(queue.first_round());
        rounds.map(|(round, at_ms)| queue.sample(round).to_proto(now.wall_ms_at(at_ms))).collect()
    }

    /// A queue's number of waiting messages at even intervals, oldest first, followed by `waiting_now`.
    pub(super) fn trend(&self, uid: QueueUid, waiting_now: u64) -> Vec<u64> {
        let mut points = Vec::with_capacity(TREND_POINTS_MAX);
        if let Some(queue) = self.queue(uid) {
            let rounds = queue.first_round().max(self.oldest_round())..=self.last_round;
            let step = rounds.clone().count().div_ceil(TREND_POINTS_MAX).max(1);
            let earlier = rounds.rev().skip(step - 1).step_by(step).take(TREND_POINTS_MAX - 1);
            points.extend(earlier.map(|round| u64::from(queue.sample(round).waiting)));
            points.reverse();
        }
        points.push(waiting_now);
        points
    }

    fn oldest_round(&self) -> Round {
        self.last_round + 1 - self.round_times.len() as u64
    }

    fn rounds_from(&self, first: Round) -> impl Iterator<Item = (Round, MonotonicMs)> + '_ {
        (self.oldest_round()..)
            .zip(self.round_times.iter().copied())
            .filter(move |(round, _)| *round >= first)
    }

    fn queue_or_new(
        &mut self,
        uid: QueueUid,
        now: &Reading,
        age_ms: impl FnOnce() -> Option<u64>,
    ) -> &mut QueueHistory {
        self.queues.entry(uid).or_insert_with(|| QueueHistory::new(now, age_ms(), self.last_round))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Moment = Moment { monotonic_ms: 0, wall_ms: 0 };

    /// A round over shard 1 in which each of these young queues has as many messages as the round's number.
    fn round(history: &mut NodeHistory, uids: RangeInclusive<QueueUid>, is_deleted: fn(QueueUid) -> bool) {
        let number = history.last_round() + 1;
        let now = Reading { at_ms: number as i64 * 30_000, waiting: number as u32, ..Reading::default() };
        uids.for_each(|uid| history.record(uid, &now, || Some(0)));
        history.finish_round(now.at_ms, &[1], is_deleted);
    }

    fn waiting(history: &NodeHistory, uid: QueueUid) -> Vec<u64> {
        history.samples_of(uid, NOW).iter().map(|sample| sample.waiting).collect()
    }

    #[test]
    fn a_queue_beyond_the_limit_has_only_its_last_sample_until_another_is_deleted() {
        let (mut history, last) = (NodeHistory::default(), RINGS_MAX as u64 + 1);
        (0..3).for_each(|_| round(&mut history, 1..=last, |_| false));
        assert_eq!((history.ring_count, waiting(&history, 1)), (RINGS_MAX, vec![1, 2, 3]));
        assert_eq!(waiting(&history, last), [3]);
        (0..3).for_each(|_| round(&mut history, 2..=last, |uid| uid == 1));
        assert_eq!((history.ring_count, waiting(&history, 1)), (RINGS_MAX, vec![]));
        assert_eq!(waiting(&history, last), [4, 5, 6]);
    }

    #[test]
    fn idle_queues_take_no_ring() {
        let mut history = NodeHistory::default();
        for at_ms in [0, 30_000, 60_000] {
            let now = Reading { at_ms, sent_total: 9, waiting: 9, consumers: 1, ..Reading::default() };
            (1..=100).for_each(|uid| history.record(uid, &now, || None));
            history.finish_round(at_ms, &[1], |_| false);
        }
        assert_eq!((history.ring_count, waiting(&history, 100)), (0, vec![9, 9]));
    }

    #[test]
    fn a_queue_that_went_to_other_nodes_is_forgotten_after_an_hour() {
        let mut history = NodeHistory::default();
        round(&mut history, 1..=2, |_| false);
        (0..SAMPLES_MAX).for_each(|_| round(&mut history, 2..=2, |_| false));
        assert_eq!((history.queues.len(), history.ring_count), (1, 1));
    }

    #[test]
    fn a_trend_has_at_most_24_points_and_ends_now() {
        let mut history = NodeHistory::default();
        assert_eq!(history.trend(1, 77), [77]);
        (0..3).for_each(|_| round(&mut history, 1..=1, |_| false));
        assert_eq!(history.trend(1, 77), [1, 2, 3, 77]);
        for _ in 3..200 {
            round(&mut history, 1..=1, |_| false);
            assert!(history.trend(1, 77).len() <= TREND_POINTS_MAX);
        }
        assert_eq!(history.trend(1, 77), (86..200).step_by(5).chain([77]).collect::<Vec<_>>());
        assert_eq!(waiting(&history, 1), (81..=200).collect::<Vec<_>>());
    }

    #[test]
    fn shards_are_known_together_as_far_back_as_the_newest_of_them() {
        let mut history = NodeHistory::default();
        for shards in [&[1][..], &[1], &[1, 2], &[1, 2]] {
            history.finish_round(0, shards, |_| false);
        }
        let known = |shards| history.rounds_of_shards(shards).len();
        assert_eq!([known(&[1]), known(&[1, 2]), known(&[1, 3])], [3, 1, 0]);
    }
}
