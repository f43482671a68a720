//! Bit rot where it costs most: at the end of a log that an election is about to rely on.
//!
//! A minority is cut off while the others go on. Then the minority is back, one of the others restarts with a
//! damaged batch near the end of its log, and the rest are down. No undamaged log of this majority has what
//! was confirmed meanwhile. If the damaged node truncated its log at the damage it would be elected, and the
//! messages would be lost.

use super::{Fault, FaultTarget, Nemesis, PlannedFault};
use crate::random::Random;

/// Percentage of seeds that have this plan.
const PERCENT: u64 = 12;

/// Returns the plan for the seeds that have it.
pub fn log_rot_plan(seed: u64) -> Option<Vec<PlannedFault>> {
    let mut random = Random::new(seed, 8);
    if !random.chance(PERCENT) {
        return None;
    }
    let behind = PlannedFault {
        at_ms: random.within(600..2_000),
        fault: Fault::MinorityCutOff,
        lasts_ms: random.within(2_500..4_000),
    };
    let rot = PlannedFault {
        at_ms: behind.at_ms + behind.lasts_ms,
        fault: Fault::LogRot,
        lasts_ms: random.within(2_000..4_000),
    };
    Some(vec![behind, rot])
}

impl Nemesis {
    pub(super) fn cut_off_minority(&mut self, world: &mut dyn FaultTarget) -> String {
        let mut nodes: Vec<u64> = (1..=world.nodes()).collect();
        self.random.shuffle(&mut nodes);
        let others = nodes.split_off(nodes.len() / 2);
        for a in &nodes {
            for b in &others {
                world.cut(*a, *b);
                world.cut(*b, *a);
            }
        }
        self.minority = nodes;
        format!("{:?} | {others:?}", self.minority)
    }

    pub(super) fn rot(&mut self, at: usize, world: &mut dyn FaultTarget) -> String {
        let others: Vec<u64> = (1..=world.nodes()).filter(|node| !self.minority.contains(node)).collect();
        others.iter().for_each(|node| world.kill(*node));
        let rotten = *self.random.pick(&others);
        let damaged = *self.damaged.get_or_insert(rotten);
        let detail = world.damage_log_end(damaged, &mut self.random);
        world.start(damaged);
        let rest = others.into_iter().filter(|node| *node != damaged).collect();
        format!("{detail}; down: {}", self.keep_down(at, rest))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn some_seeds_have_it_and_those_of_the_regress_file_do_not() {
        let count = (0..1_000).filter(|seed| log_rot_plan(*seed).is_some()).count();
        assert!((60..200).contains(&count), "{count} of 1,000");
        assert_eq!(log_rot_plan(1204), None, "its plan is what shows its bug");
    }
}
