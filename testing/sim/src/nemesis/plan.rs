//! A schedule of faults, drawn from a seed.

use super::{Fault, PartitionShape, VictimCount};
use crate::random::Random;

/// A fault and its time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlannedFault {
    /// Beginning, ms since the start of the faults.
    pub at_ms: u64,
    pub fault: Fault,
    /// How long it lasts, ms.
    pub lasts_ms: u64,
}

/// Wall clocks are off by at most this, ms.
const CLOCK_OFF_MAX_MS: u64 = 600_000;
/// A message is delayed by at most this, ms.
pub const DELAY_MAX_MS: u64 = 200;

/// Percentage of runs with moves in which a queue that is worth it moves in any case.
const WANTED_MOVE_PERCENT: u64 = 75;
/// The time for which the sends after a hand-over count as being made during it, ms.
const HAND_OVER_MS: u64 = 400;

/// Draws the faults of a run of `during_ms`. A seed has a few kinds of faults, each more than once, so that
/// they overlap.
pub fn plan(seed: u64, during_ms: u64) -> Vec<PlannedFault> {
    let mut random = Random::new(seed, 3);
    let mut kinds: Vec<usize> = (0..KINDS).collect();
    random.shuffle(&mut kinds);
    kinds.truncate(random.within(2..5) as usize);
    let mut planned = Vec::new();
    let mut at_ms = random.within(500..2_000);
    while at_ms < during_ms {
        let fault = draw(*random.pick(&kinds), &mut random);
        let lasts_ms = random.within(300..4_000).min(during_ms - at_ms);
        planned.push(PlannedFault { at_ms, fault, lasts_ms });
        // Mostly one fault at a time, with time to recover in between. Sometimes they overlap.
        at_ms +=
            if random.chance(30) { random.within(50..1_000) } else { lasts_ms + random.within(300..2_500) };
    }
    planned
}

/// Moves of queues. Those that are `wanted` are the ones for which a move is hardest.
pub fn moves(seed: u64, during_ms: u64, wanted: &[&'static str]) -> Vec<PlannedFault> {
    let mut random = Random::new(seed, 16);
    let mut faults: Vec<Fault> = (0..random.within(1..5)).map(|_| Fault::Move(random.next())).collect();
    for name in wanted {
        faults.extend(random.chance(WANTED_MOVE_PERCENT).then(|| Fault::MoveOf(name, random.next())));
    }
    faults
        .into_iter()
        .map(|fault| PlannedFault { at_ms: random.within(0..during_ms), fault, lasts_ms: 1 })
        .collect()
}

/// A plan without any fault, in which leaderships are handed over.
pub fn hand_overs(seed: u64, during_ms: u64) -> Vec<PlannedFault> {
    let mut random = Random::new(seed, 17);
    let times: Vec<u64> =
        (0..random.within(1..16)).map(|_| random.within(0..during_ms - HAND_OVER_MS)).collect();
    times
        .into_iter()
        .map(|at_ms| PlannedFault { at_ms, fault: Fault::Transfer, lasts_ms: HAND_OVER_MS })
        .collect()
}

/// One fault from the beginning that leaves every group its quorum, and the time that the cluster has to work
/// around it, ms.
pub fn lasting_fault(seed: u64) -> (Fault, u64) {
    let link = (Fault::Partition(PartitionShape::Link), 9_000);
    *Random::new(seed, 18).pick(&[
        link,
        link,
        (Fault::Kill(VictimCount::One), 3_000),
        (Fault::PowerCut(VictimCount::One), 4_000),
    ])
}

/// A plan in which every boundary of a persist comes up: leaders write entries that are never committed,
/// replicas fall far behind, and there are elections.
pub fn fail_point_plan(during_ms: u64) -> Vec<PlannedFault> {
    const ROUND_MS: u64 = 6_000;
    let round = [
        PlannedFault { at_ms: 500, fault: Fault::Partition(PartitionShape::Leader), lasts_ms: 1_500 },
        PlannedFault { at_ms: 2_500, fault: Fault::Kill(VictimCount::One), lasts_ms: 2_000 },
        PlannedFault { at_ms: 5_500, fault: Fault::Transfer, lasts_ms: 300 },
    ];
    let rounds = (0..).map(|number| number * ROUND_MS);
    let all =
        rounds.flat_map(|from| round.map(|planned| PlannedFault { at_ms: planned.at_ms + from, ..planned }));
    all.take_while(|planned| planned.at_ms < during_ms).collect()
}

const KINDS: usize = 13;

fn draw(kind: usize, random: &mut Random) -> Fault {
    let reach = |random: &mut Random| {
        *random.pick(&[VictimCount::One, VictimCount::One, VictimCount::Majority, VictimCount::All])
    };
    match kind {
        0 => Fault::Partition(PartitionShape::Halves),
        1 => Fault::Partition(PartitionShape::Leader),
        2 => Fault::Partition(PartitionShape::OneWay),
        3 => Fault::Partition(PartitionShape::Bridge),
        4 => Fault::Partition(PartitionShape::Clients),
        5 => Fault::Reset,
        6 => Fault::Delay(random.within(20..DELAY_MAX_MS + 1)),
        7 => Fault::Kill(reach(random)),
        8 => Fault::PowerCut(reach(random)),
        9 => {
            let off = random.within(0..2 * CLOCK_OFF_MAX_MS + 1);
            Fault::Clock(off as i64 - CLOCK_OFF_MAX_MS as i64)
        }
        10 => *random.pick(&[Fault::FailingSync, Fault::FullDisk]),
        11 => Fault::BitFlips,
        _ => Fault::Transfer,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn a_thousand_seeds_have_every_fault() {
        let mut kinds = BTreeSet::new();
        for seed in 0..1_000 {
            let planned = plan(seed, 15_000);
            assert_eq!(planned, plan(seed, 15_000));
            assert!(!planned.is_empty(), "seed {seed} has no fault");
            kinds.extend(planned.iter().map(|planned| planned.fault.kind()));
        }
        assert_eq!(kinds.len(), 18, "{kinds:?}");
    }
}
