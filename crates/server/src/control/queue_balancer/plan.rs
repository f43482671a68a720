//! Decides which queue moves where. Pure: its time is the number of measurements.
//!
//! It compares the *lowest* recent load of a source with the *highest* of a destination, so bursts move
//! nothing. A move shrinks the gap between the two to a third or less if it overshoots, so with steady loads
//! the moves end.

use std::collections::{BTreeMap, VecDeque};

use phalanx_proto::raft::v1::{QueueLoad, ShardLoad};
use phalanx_state_machine::catalog::QUEUE_LOAD_MIN;
use phalanx_state_machine::ids::{QueueUid, RaftGroupId};

/// Measurements for which an imbalance must last.
const LASTING_ROUNDS: usize = 6;
/// Measurements until a queue may be chosen again, even if its move has failed.
const REST_ROUNDS: u64 = 360;
/// The least gap between two shards that is worth a move. It must also be a third of the higher load.
const GAP_MIN: u64 = 200;
/// Queues that together have less than this part of their shard's load are not worth their pauses.
const SHARE_DIVISOR: u64 = 200;

#[derive(Default)]
pub(super) struct Planner {
    round: u64,
    shards: BTreeMap<RaftGroupId, ShardHistory>,
    /// Queues that were chosen, with the round in which their rest ends.
    resting: BTreeMap<QueueUid, u64>,
}

#[derive(Default)]
struct ShardHistory {
    /// The newest last.
    loads: VecDeque<u64>,
    movable: Vec<QueueLoad>,
}

impl ShardHistory {
    /// The lowest and the highest load, once there are enough.
    fn range(&self) -> Option<(u64, u64)> {
        let range = (*self.loads.iter().min()?, *self.loads.iter().max()?);
        (self.loads.len() == LASTING_ROUNDS).then_some(range)
    }
}

impl Planner {
    /// Lets time pass without a measurement.
    pub(super) fn skip_round(&mut self) {
        self.round += 1;
        self.resting.retain(|_, until| *until > self.round);
    }

    /// Takes a measurement of all shards.
    pub(super) fn observe(&mut self, shards: Vec<ShardLoad>) {
        self.skip_round();
        for now in shards {
            let history = self.shards.entry(now.shard).or_default();
            if history.loads.len() == LASTING_ROUNDS {
                history.loads.pop_front();
            }
            history.loads.push_back(now.load);
            history.movable = now.movable;
        }
    }

    /// The lasting loads, if one is a quarter off its recorded value. An idle cluster writes nothing.
    pub(super) fn loads_to_record(
        &self,
        recorded: &BTreeMap<RaftGroupId, u64>,
    ) -> Option<BTreeMap<RaftGroupId, u64>> {
        let mut loads = BTreeMap::new();
        let mut has_changed = false;
        for (shard, history) in &self.shards {
            let before = recorded.get(shard).copied().unwrap_or(0);
            let lasting = history.range().map_or(before, |(lowest, _)| lowest);
            let now = if lasting < QUEUE_LOAD_MIN { 0 } else { lasting };
            has_changed |= now.abs_diff(before) > before / 4;
            loads.extend((now > 0).then_some((*shard, now)));
        }
        has_changed.then_some(loads)
    }

    /// The move that lowers a load most. `avoided` names the shards that a queue must not go to.
    pub(super) fn next_move(
        &mut self,
        avoided: &dyn Fn(QueueUid) -> Vec<RaftGroupId>,
    ) -> Option<(QueueUid, RaftGroupId)> {
        let mut destinations: Vec<_> =
            self.shards.iter().filter_map(|(shard, history)| Some((history.range()?.1, *shard))).collect();
        destinations.sort_unstable();
        let mut best = None;
        for (from, history) in &self.shards {
            let Some((load, _)) = history.range().filter(|(load, _)| *load >= GAP_MIN) else { continue };
            let mut best_here = None;
            let mut movable_load = 0_u64;
            for queue in history.movable.iter().filter(|queue| !self.resting.contains_key(&queue.uid)) {
                let avoided = avoided(queue.uid);
                let Some((other, to)) = destinations.iter().find(|(_, to)| !avoided.contains(to)) else {
                    continue;
                };
                if let Some(gain) = gain(load, *other, queue.load) {
                    movable_load += queue.load;
                    best_here = best_here.max(Some((gain, queue.uid, *from, *to)));
                }
            }
            if movable_load > load / SHARE_DIVISOR {
                best = best.max(best_here);
            }
        }
        let (_, uid, from, to) = best?;
        self.resting.insert(uid, self.round + REST_ROUNDS);
        // Both are measured anew before they take part in another move.
        self.shards.retain(|shard, _| ![from, to].contains(shard));
        Some((uid, to))
    }
}

/// By how much a move lowers the higher of two loads; `None` if it is not worthwhile.
fn gain(source: u64, destination: u64, queue: u64) -> Option<u64> {
    let gap = source.checked_sub(destination).filter(|gap| *gap >= GAP_MIN.max(source / 3))?;
    (queue > 0 && queue <= gap / 3 * 2).then(|| queue.min(gap - queue))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Shard and load of each queue. Its position is its uid.
    type Layout = [(RaftGroupId, u64)];

    fn measure(layout: &Layout) -> Vec<ShardLoad> {
        let of = |shard| {
            let own = (0..).zip(layout).filter(|(_, queue)| queue.0 == shard);
            let movable: Vec<_> = own.map(|(uid, queue)| QueueLoad { uid, load: queue.1 }).collect();
            ShardLoad { shard, load: movable.iter().map(|queue| queue.load).sum(), movable }
        };
        (1..=4).map(of).collect()
    }

    /// Returns the number of moves.
    fn balance(planner: &mut Planner, layout: &mut Layout, rounds: usize, avoided: &[RaftGroupId]) -> usize {
        let moves = (0..rounds).filter_map(|_| {
            planner.observe(measure(layout));
            planner.next_move(&|_| avoided.to_vec()).map(|(uid, to)| layout[uid as usize].0 = to)
        });
        moves.count()
    }

    #[test]
    fn busy_queues_spread_over_empty_shards_and_then_stay() {
        let mut layout = [(1, 1_000); 8];
        assert_eq!(balance(&mut Planner::default(), &mut layout, 2_000, &[]), 6);
        assert!(measure(&layout).iter().all(|shard| shard.load == 2_000), "{layout:?}");
    }

    #[test]
    fn hundreds_of_equal_queues_spread_and_then_stay() {
        let planner = &mut Planner::default();
        let mut layout = [(1, 100); 240];
        assert!(balance(planner, &mut layout, 1_500, &[]) <= 180);
        assert!(measure(&layout).iter().all(|shard| shard.load >= 4_000), "{layout:?}");
        assert_eq!(balance(planner, &mut layout, 500, &[]), 0);
    }

    #[test]
    fn bursts_small_loads_and_a_single_busy_queue_move_nothing() {
        let planner = &mut Planner::default();
        for _ in 0..20 {
            assert_eq!(balance(planner, &mut [(1, 9_000); 2], LASTING_ROUNDS - 1, &[]), 0);
            assert_eq!(balance(planner, &mut [(1, 0); 2], 1, &[]), 0);
            assert_eq!(planner.loads_to_record(&BTreeMap::new()), None);
        }
        assert_eq!(balance(planner, &mut [(1, 90); 2], 50, &[]), 0);
        assert_eq!(balance(planner, &mut [(1, 90_000), (1, 3)], 50, &[]), 0);
        assert_eq!(planner.loads_to_record(&BTreeMap::new()), Some([(1, 90_003)].into()));
        assert_eq!(planner.loads_to_record(&[(1, 80_000)].into()), None);
    }

    #[test]
    fn a_part_avoids_the_shards_of_its_siblings() {
        let mut layout = [(1, 1_000); 2];
        assert_eq!(balance(&mut Planner::default(), &mut layout, 50, &[1, 2, 3]), 1);
        assert_eq!(layout.map(|queue| queue.0), [1, 4]);
    }

    #[test]
    fn a_queue_whose_move_fails_is_left_alone() {
        let planner = &mut Planner::default();
        let tried: usize = (0..REST_ROUNDS).map(|_| balance(planner, &mut [(1, 1_000); 2], 1, &[])).sum();
        assert_eq!(tried, 2);
    }
}
