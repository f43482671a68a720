//! Decides which queue moves to which shard. The logic is pure, and counts time in measurements.
//!
//! It compares the *lowest* recent load of a source with the *highest* recent load of a destination, so that
//! bursts cause no moves. If a move overshoots, it still shrinks the gap between the two shards to a third or
//! less, so with steady loads the balancer converges. Between shards on the same nodes only rates count,
//! because the stored bytes would stay on the same disks.

use std::collections::{BTreeMap, VecDeque};

use phalanx_proto::raft::v1::{QueueLoad, ShardLoad};
use phalanx_state_machine::catalog::QUEUE_LOAD_MIN;
use phalanx_state_machine::ids::{NodeId, QueueUid, RaftGroupId};

/// Number of measurements for which an imbalance must last.
const LASTING_ROUNDS: usize = 6;
/// Cool-down of a queue after it was chosen, in measurements. It also applies if the move failed.
const COOLDOWN_ROUNDS: u64 = 360;
/// The least gap between two shards that is worth a move. It must also be a third of the higher load.
const GAP_MIN: u64 = 200;
/// If a shard's movable queues together have less than its load divided by this, moving them is not worth the
/// pauses.
const SHARE_DIVISOR: u64 = 200;

#[derive(Default)]
pub(super) struct Planner {
    round: u64,
    shards: BTreeMap<RaftGroupId, ShardHistory>,
    /// The queues in cool-down, each with the round in which it ends.
    cooldowns: BTreeMap<QueueUid, u64>,
}

/// The nodes of a shard, and their free disk space.
#[derive(Clone, Default)]
pub(super) struct ShardSite {
    /// The shard's nodes, sorted by id.
    pub nodes: Vec<NodeId>,
    /// The size of the largest copy that fits on all of these nodes, in bytes, if known.
    pub room_bytes: Option<u64>,
}

#[derive(Default)]
struct ShardHistory {
    /// Recent measurements as pairs of load and stored MiB, the newest last.
    loads: VecDeque<(u64, u64)>,
    movable: Vec<QueueLoad>,
}

impl ShardHistory {
    /// The lowest and the highest recent load, once there are enough measurements.
    fn range(&self, counts_bytes: bool) -> Option<(u64, u64)> {
        let loads = || self.loads.iter().map(|&(load, stored_mib)| counted(load, stored_mib, counts_bytes));
        (self.loads.len() == LASTING_ROUNDS).then_some((loads().min()?, loads().max()?))
    }
}

fn counted(load: u64, stored_mib: u64, counts_bytes: bool) -> u64 {
    if counts_bytes { load } else { load.saturating_sub(stored_mib) }
}

impl Planner {
    /// Lets time pass without a measurement.
    pub(super) fn skip_round(&mut self) {
        self.round += 1;
        self.cooldowns.retain(|_, until| *until > self.round);
    }

    /// Takes a measurement of all shards.
    pub(super) fn observe(&mut self, shards: Vec<ShardLoad>) {
        self.skip_round();
        for now in shards {
            let history = self.shards.entry(now.shard).or_default();
            if history.loads.len() == LASTING_ROUNDS {
                history.loads.pop_front();
            }
            history.loads.push_back((now.load, now.stored_mib));
            history.movable = now.movable;
        }
    }

    /// The sustained loads, if any differs from its recorded value by more than a quarter. So an idle cluster
    /// writes nothing.
    pub(super) fn loads_to_record(
        &self,
        recorded: &BTreeMap<RaftGroupId, u64>,
    ) -> Option<BTreeMap<RaftGroupId, u64>> {
        let mut loads = BTreeMap::new();
        let mut has_changed = false;
        for (shard, history) in &self.shards {
            let before = recorded.get(shard).copied().unwrap_or(0);
            let lasting = history.range(true).map_or(before, |(lowest, _)| lowest);
            let now = if lasting < QUEUE_LOAD_MIN { 0 } else { lasting };
            has_changed |= now.abs_diff(before) > before / 4;
            loads.extend((now > 0).then_some((*shard, now)));
        }
        has_changed.then_some(loads)
    }

    /// The move that lowers a load most. `avoided` names the shards that a queue must not go to.
    pub(super) fn next_move(
        &mut self,
        sites: &BTreeMap<RaftGroupId, ShardSite>,
        avoided: &dyn Fn(QueueUid) -> Vec<RaftGroupId>,
    ) -> Option<(QueueUid, RaftGroupId)> {
        let searches = self.shards.keys().flat_map(|from| [(*from, true), (*from, false)]);
        let moves =
            searches.filter_map(|(from, counts_bytes)| self.best_move(from, counts_bytes, sites, avoided));
        let (_, uid, from, to) = moves.max()?;
        self.cooldowns.insert(uid, self.round + COOLDOWN_ROUNDS);
        // Both shards must be measured again before they take part in another move.
        self.shards.retain(|shard, _| ![from, to].contains(shard));
        Some((uid, to))
    }

    /// The best move away from a shard, and its gain. With `counts_bytes` it considers shards on other nodes,
    /// otherwise shards on the same nodes.
    fn best_move(
        &self,
        from: RaftGroupId,
        counts_bytes: bool,
        sites: &BTreeMap<RaftGroupId, ShardSite>,
        avoided: &dyn Fn(QueueUid) -> Vec<RaftGroupId>,
    ) -> Option<(u64, QueueUid, RaftGroupId, RaftGroupId)> {
        let history = self.shards.get(&from)?;
        let nodes = &sites.get(&from)?.nodes;
        let (load, _) = history.range(counts_bytes).filter(|(load, _)| *load >= GAP_MIN)?;
        let candidates = sites.iter().filter(|(_, site)| (site.nodes != *nodes) == counts_bytes);
        let mut destinations: Vec<_> = candidates
            .filter_map(|(to, site)| {
                Some((self.shards.get(to)?.range(counts_bytes)?.1, *to, site.room_bytes))
            })
            .collect();
        destinations.sort_unstable();
        let mut best = None;
        let mut movable_load = 0_u64;
        for queue in history.movable.iter().filter(|queue| !self.cooldowns.contains_key(&queue.uid)) {
            let avoided = avoided(queue.uid);
            let takes_it = |(_, to, room_bytes): &&(u64, RaftGroupId, Option<u64>)| {
                !avoided.contains(to) && room_bytes.is_none_or(|bytes| bytes >> 20 > queue.stored_mib)
            };
            let Some((other, to, _)) = destinations.iter().find(takes_it) else { continue };
            let queue_load = counted(queue.load, queue.stored_mib, counts_bytes);
            if let Some(gain) = gain(load, *other, queue_load) {
                movable_load += queue_load;
                best = best.max(Some((gain, queue.uid, from, *to)));
            }
        }
        best.filter(|_| movable_load > load / SHARE_DIVISOR)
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
            let movable: Vec<_> =
                own.map(|(uid, queue)| QueueLoad { uid, load: queue.1, stored_mib: 0 }).collect();
            ShardLoad { shard, load: movable.iter().map(|queue| queue.load).sum(), movable, stored_mib: 0 }
        };
        (1..=4).map(of).collect()
    }

    /// Returns the number of moves.
    fn balance(planner: &mut Planner, layout: &mut Layout, rounds: usize, avoided: &[RaftGroupId]) -> usize {
        let sites = (1..=4).map(|shard| (shard, ShardSite::default())).collect();
        let moves = (0..rounds).filter_map(|_| {
            planner.observe(measure(layout));
            planner.next_move(&sites, &|_| avoided.to_vec()).map(|(uid, to)| layout[uid as usize].0 = to)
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
    fn a_backlog_moves_only_to_other_disks_and_only_if_it_fits_there() {
        let moves = |nodes: &[NodeId], room_mib: u64| {
            let mut planner = Planner::default();
            let movable = [1, 2].map(|uid| QueueLoad { uid, load: 300, stored_mib: 300 }).to_vec();
            let full = ShardLoad { shard: 1, load: 600, movable, stored_mib: 600 };
            let empty = ShardLoad { shard: 2, ..ShardLoad::default() };
            (0..LASTING_ROUNDS).for_each(|_| planner.observe(vec![full.clone(), empty.clone()]));
            let site =
                |nodes: &[NodeId]| ShardSite { nodes: nodes.to_vec(), room_bytes: Some(room_mib << 20) };
            planner.next_move(&[(1, site(&[1])), (2, site(nodes))].into(), &|_| Vec::new()).is_some()
        };
        assert_eq!([moves(&[2], 400), moves(&[2], 200), moves(&[1], 400)], [true, false, false]);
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
        let tried: usize = (0..COOLDOWN_ROUNDS).map(|_| balance(planner, &mut [(1, 1_000); 2], 1, &[])).sum();
        assert_eq!(tried, 2);
    }
}
