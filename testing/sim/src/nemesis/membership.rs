//! Membership changes: a node joins, another one's disk is replaced, and a third is drained, while processes
//! die and messages are lost.
//!
//! The last node of such a world did not found the cluster, and is down until it joins. No other disk is
//! damaged, so each group has all its replicas but the one on the emptied disk.

use super::{Fault, FaultTarget, Nemesis, PartitionShape, PlannedFault, VictimCount};
use crate::random::Random;

/// Percentage of seeds that have this plan.
const PERCENT: u64 = 10;

/// Returns the plan for the seeds that have it.
pub fn membership_plan(seed: u64, during_ms: u64) -> Option<Vec<PlannedFault>> {
    let mut random = Random::new(seed, 10);
    if !random.chance(PERCENT) {
        return None;
    }
    let mut changes = [Fault::Join, Fault::Replace, Fault::Drain];
    random.shuffle(&mut changes);
    let gap_ms = during_ms / changes.len() as u64;
    let mut planned = Vec::new();
    for (number, change) in (0..).zip(changes) {
        let at_ms = number * gap_ms + random.within(200..gap_ms / 2);
        planned.push(PlannedFault { at_ms, fault: change, lasts_ms: 1 });
        // Another fault strikes while the change is in progress.
        let fault = *random.pick(&[
            Fault::Kill(VictimCount::One),
            Fault::Partition(PartitionShape::Leader),
            Fault::Partition(PartitionShape::OneWay),
            Fault::Partition(PartitionShape::Halves),
            Fault::Reset,
            Fault::Transfer,
            Fault::Delay(100),
        ]);
        let at_ms = at_ms + random.within(100..gap_ms / 2);
        planned.push(PlannedFault { at_ms, fault, lasts_ms: random.within(300..gap_ms) });
    }
    Some(planned)
}

impl Nemesis {
    pub(super) fn change_members(&mut self, fault: Fault, world: &mut dyn FaultTarget) -> String {
        let joiner = world.nodes();
        let node = match fault {
            Fault::Replace => {
                // One of the founders. No other node may lose data.
                let random = self.random.within(1..joiner);
                *self.damaged.get_or_insert(random)
            }
            Fault::Drain => {
                let others: Vec<u64> = (1..joiner).filter(|node| Some(*node) != self.damaged).collect();
                *self.random.pick(&others)
            }
            _ => joiner,
        };
        match fault {
            Fault::Replace => world.replace_disk(node),
            Fault::Drain => world.drain(node),
            _ => world.start(node),
        }
        format!("node {node}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn some_seeds_have_it_with_every_change_and_those_of_the_regress_file_do_not() {
        let plans: Vec<_> = (0..1_000).filter_map(|seed| membership_plan(seed, 5_000)).collect();
        assert!((50..160).contains(&plans.len()), "{} of 1,000", plans.len());
        for plan in plans {
            let changes = [Fault::Join, Fault::Replace, Fault::Drain];
            assert!(changes.iter().all(|change| plan.iter().any(|planned| planned.fault == *change)));
        }
        assert!(
            [4, 1204, 3073].iter().all(|seed| membership_plan(*seed, 5_000).is_none()),
            "their plans show their bugs"
        );
    }
}
