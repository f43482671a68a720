//! Steady slowness of disks and of the links between nodes, drawn from a seed.
//!
//! It is no fault that ends: every sync and every packet is slow, for as long as the run wants.

use std::fmt;
use std::time::Duration;

use crate::random::Random;

/// The slowest sync, ms, as on a throttled cloud volume.
const SYNC_MAX_MS: u64 = 2_000;
/// The longest round trip, ms, as between opposite sides of the earth.
const ROUND_TRIP_MAX_MS: u64 = 400;
/// A single sync or packet takes up to this percentage more or less than the usual time.
const JITTER_PERCENT_MAX: u64 = 25;
/// The purpose of the random numbers.
const PURPOSE: u64 = 98;

/// A time with jitter. The default is no time at all.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Delay {
    pub usual: Duration,
    jitter_percent: u32,
}

impl Delay {
    pub fn shortest(self) -> Duration {
        self.usual * (100 - self.jitter_percent) / 100
    }

    pub fn longest(self) -> Duration {
        self.usual * (100 + self.jitter_percent) / 100
    }

    /// The time of one sync or packet. Without jitter it draws no random number.
    pub fn draw(self, random: &mut Random) -> Duration {
        if self.shortest() == self.longest() {
            return self.usual;
        }
        let range_us = self.shortest().as_micros() as u64..self.longest().as_micros() as u64;
        Duration::from_micros(random.within(range_us))
    }
}

/// How slow a cluster is. The default is a fast cluster.
#[derive(Clone, Copy, Debug, Default)]
pub struct Slowness {
    sync: Delay,
    /// The only node whose disk is slow. `None`: all disks are.
    only_disk: Option<u64>,
    one_way: Delay,
    /// The only node whose links are slow. `None`: all links are.
    only_site: Option<u64>,
}

impl Slowness {
    /// The slowness of a seed whose cluster has `nodes` nodes: of disks, of links, or of both.
    pub fn of(seed: u64, nodes: u64) -> Self {
        let mut random = Random::new(seed, PURPOSE);
        let (has_slow_disks, has_slow_links) = *random.pick(&[(true, false), (false, true), (true, true)]);
        let mut draw = |is_slow: bool, longest_ms: u64| {
            // Most real slowness is mild, so half of the seeds stay within a quarter of the range.
            let longest_ms = if random.chance(50) { longest_ms / 4 } else { longest_ms };
            let usual_ms = random.within(longest_ms / 8..longest_ms + 1);
            let delay = Delay {
                usual: Duration::from_millis(if is_slow { usual_ms } else { 0 }),
                jitter_percent: random.within(0..JITTER_PERCENT_MAX + 1) as u32,
            };
            let only_node = random.chance(35).then(|| random.within(1..nodes + 1));
            (delay, only_node)
        };
        let (sync, only_disk) = draw(has_slow_disks, SYNC_MAX_MS);
        let (one_way, only_site) = draw(has_slow_links, ROUND_TRIP_MAX_MS / 2);
        Self { sync, only_disk, one_way, only_site }
    }

    /// What a sync on a node takes.
    pub fn sync_of(&self, node: u64) -> Delay {
        if self.only_disk.is_none_or(|only| only == node) { self.sync } else { Delay::default() }
    }

    /// What a packet between two nodes takes.
    pub fn one_way(&self, one: u64, other: u64) -> Delay {
        let is_slow = self.only_site.is_none_or(|only| only == one || only == other);
        if is_slow { self.one_way } else { Delay::default() }
    }

    /// One sync and one round trip, where they are slowest. No commit can be faster on every majority.
    pub fn commit_time(&self) -> Duration {
        self.sync.longest() + self.one_way.longest() * 2
    }

    /// The names under which reports count this slowness.
    pub fn kinds(&self) -> impl Iterator<Item = &'static str> + use<> {
        let disks = if self.only_disk.is_some() { "one slow disk" } else { "slow disks" };
        let links = if self.only_site.is_some() { "one distant node" } else { "slow links" };
        let kinds = [(self.sync, disks), (self.one_way, links)];
        kinds.into_iter().filter(|(delay, _)| !delay.usual.is_zero()).map(|(_, kind)| kind)
    }
}

impl fmt::Display for Slowness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let nodes = |only: Option<u64>| only.map_or("all nodes".to_owned(), |node| format!("node {node}"));
        write!(f, "syncs of {:?} on {}, ", self.sync.usual, nodes(self.only_disk))?;
        write!(f, "round trips of {:?} to {}", self.one_way.usual * 2, nodes(self.only_site))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn a_thousand_seeds_have_every_kind_and_reach_the_ends_of_the_ranges() {
        let all: Vec<Slowness> = (0..1_000).map(|seed| Slowness::of(seed, 3)).collect();
        assert!(all.iter().all(|one| one.kinds().count() > 0));
        assert_eq!(all.iter().flat_map(Slowness::kinds).collect::<BTreeSet<_>>().len(), 4);
        assert!(all.iter().any(|one| one.sync.usual.as_millis() > 1_950));
        assert!(all.iter().any(|one| one.one_way.usual.as_millis() > 195));
    }
}
