//! What a seed draws for a time of steady slowness.

use std::io;
use std::time::Duration;

use rand::RngExt as _;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;

use crate::machine::{DiskSpeed, Machines};
use crate::nemesis::Fault;
use crate::net::{LinkFaults, Network};

/// Half of the disks are like a busy network volume, and the others may be much worse, ms.
const SYNC_MS_MAX: [u64; 2] = [500, 2_000];
/// The round trip between the most distant regions, ms.
const ROUND_TRIP_MS_MAX: u64 = 400;
/// The least slowness of a sync or a round trip, ms.
const SLOWNESS_MS_MIN: u64 = 20;
/// The most by which a single sync or packet is faster than the slowest.
const JITTER_PERCENT_MAX: u64 = 50;
/// Bandwidths of a narrow disk. The workloads `backlog` and `bulk` write more than the lower ones.
const BYTES_PER_SECOND: [u64; 4] = [128 << 10, 256 << 10, 512 << 10, 2 << 20];
/// The bytes that one commit may have to wait for on a narrow disk.
const COMMIT_BYTES: u64 = 512 << 10;
/// The lengths of a quiet spell, ms: long enough for groups to fall asleep.
const QUIET_MS: std::ops::Range<u64> = 10_000..16_000;

/// How slow a node is. The default is a fast one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Slowness {
    /// The slowest sync, ms.
    pub sync_ms: u64,
    /// The slowest round trip to another node, ms.
    pub round_trip_ms: u64,
    /// A sync or a packet is faster by up to this share.
    pub jitter_percent: u64,
    /// The bandwidth of its disk, if that is limited.
    pub bytes_per_second: Option<u64>,
}

/// Something that happens to a slow cluster. Afterwards, it must serve.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Nothing is sent for this long.
    Quiet(Duration),
    /// The leader of a queue is killed, after a quiet spell of this length.
    Election(Duration),
}

impl Slowness {
    pub(super) fn draw(fault: Fault, random: &mut SmallRng) -> Self {
        if fault == Fault::NarrowDisk {
            return Self { bytes_per_second: BYTES_PER_SECOND.choose(random).copied(), ..Self::default() };
        }
        let sync_ms_max = SYNC_MS_MAX[random.random_range(0..SYNC_MS_MAX.len())];
        let sync_ms = random.random_range(SLOWNESS_MS_MIN..=sync_ms_max);
        let round_trip_ms = random.random_range(SLOWNESS_MS_MIN..=ROUND_TRIP_MS_MAX);
        Self {
            sync_ms: if fault == Fault::SteadyLink { 0 } else { sync_ms },
            round_trip_ms: if fault == Fault::SteadyDisk { 0 } else { round_trip_ms },
            jitter_percent: random.random_range(0..=JITTER_PERCENT_MAX),
            bytes_per_second: None,
        }
    }

    /// The longest time until a commit's bytes are durable, ms.
    pub(super) fn durable_ms(self) -> u64 {
        self.sync_ms + self.bytes_per_second.map_or(0, |bytes| 1_000 * COMMIT_BYTES / bytes)
    }

    /// Slows a node's disk and its links to other nodes, until both are healed.
    ///
    /// # Errors
    /// When the machine refuses.
    pub async fn apply(self, node: u64, machines: &mut dyn Machines, network: &Network) -> io::Result<()> {
        if self.durable_ms() > 0 {
            let jitter_ms = self.sync_ms * self.jitter_percent / 100;
            let sync_ms = self.sync_ms - jitter_ms;
            machines
                .slow_down(node, DiskSpeed { sync_ms, jitter_ms, bytes_per_second: self.bytes_per_second })?;
        }
        if self.round_trip_ms > 0 {
            let one_way_ms = self.round_trip_ms / 2;
            let jitter_ms = one_way_ms * self.jitter_percent / 100;
            let delay_ms = one_way_ms - jitter_ms;
            network
                .worsen(node, LinkFaults { delay_ms, jitter_ms, loss_percent: 0, keeps_order: true })
                .await?;
        }
        Ok(())
    }
}

/// An election and a quiet spell, in either order. One election in three finds the cluster at rest.
pub(super) fn draw_steps(random: &mut SmallRng) -> [Step; 2] {
    let quiet = Duration::from_millis(random.random_range(QUIET_MS));
    let before_election = if random.random_ratio(1, 3) { quiet } else { Duration::ZERO };
    let mut steps = [Step::Election(before_election), Step::Quiet(quiet)];
    steps.rotate_left(random.random_range(0..2));
    steps
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng as _;

    use super::*;

    #[test]
    fn seeds_cover_the_whole_range_of_slowness_and_no_more() {
        let draws =
            |fault| (0..1_000).map(move |seed| Slowness::draw(fault, &mut SmallRng::seed_from_u64(seed)));
        let slowest = |fault| {
            draws(fault).fold((0, 0), |most, one| (most.0.max(one.sync_ms), most.1.max(one.round_trip_ms)))
        };
        assert!(matches!(slowest(Fault::SteadyDisk), (1_900..=2_000, 0)));
        assert!(matches!(slowest(Fault::SteadyLink), (0, 390..=400)));
        assert!(matches!(slowest(Fault::SteadyBoth), (1_900..=2_000, 390..=400)));
        assert!(draws(Fault::SteadyDisk).filter(|one| (200..500).contains(&one.sync_ms)).count() > 200);
    }
}
