//! `jepsen soak --mix`: what each seed draws, and which pairs have met.
//!
//! The draws are from [`workload::ALL`] and [`Fault::ALL`], so a new workload or fault takes part as soon as
//! it has a name. Only steady slowness is left out.

use std::collections::BTreeSet;

use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use super::processes::figure;
use crate::edn::Edn;
use crate::nemesis::{Fault, Needs};
use crate::workload;

/// Pause between two messages of a producer, unless the soak names one, ms.
const SEND_INTERVAL_MS: u64 = 200;
/// The same in a run with `kafka`. At 200 ms, every second strike waits up to 20 s for its transactions.
const KAFKA_SEND_INTERVAL_MS: u64 = 60;
/// Workloads that go beside the others, and the percentage of seeds that draw each. The balancer makes a run
/// over a minute longer.
const BESIDE: [(&str, u32); 4] = [("backups", 60), ("standby", 50), ("cold-copy", 20), ("balancer", 10)];
/// Workloads that count only if a figure shows that they had their effect: workload, checker, figure.
const EVIDENCE: [(&str, &str, &str); 6] = [
    ("backups", "backups", "due"),
    ("standby", "standby", "due"),
    ("cold-copy", "standby", "after-cold-copy"),
    ("balancer", "balancer", "moved"),
    ("forwarding", "forwarding", "carried"),
    ("selectors", "selectors", "selected"),
];
/// These two workloads have the same queues, so a run has at most one.
const BACKLOGS: [&str; 2] = ["backlog", "archive"];
/// Sizes of log segments, KiB, and their names in the table. The first is the least that is valid.
const SEGMENTS: [(u64, &str); 4] =
    [(1024, "segment-1024"), (1500, "segment-1500"), (4096, "segment-4096"), (16384, "segment-16384")];
/// Keeps these draws apart from those that a run makes with the same seed.
const SEED_MASK: u64 = 0x6d69_7800_0000_0000;

/// What one seed has drawn.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Mix {
    pub workloads: Vec<&'static str>,
    pub faults: Vec<Fault>,
    pub nodes: u64,
    pub segment_kib: u64,
}

impl Mix {
    /// Draws `workload_count` workloads with clients, and some of the `possible` faults.
    pub fn of(seed: u64, workload_count: usize, possible: &[Fault]) -> Self {
        let mut random = SmallRng::seed_from_u64(seed ^ SEED_MASK);
        let mut faults: Vec<Fault> = faults().collect();
        faults.retain(|fault| random.random_ratio(percent(*fault), 100) && possible.contains(fault));
        // An ailment that needs a backlog needs it on its victim, and a spare node may have no replica.
        if faults.iter().any(|fault| !fault.workloads().is_empty()) {
            faults.retain(|fault| fault.needs() != Needs::SpareNodes);
        }
        let with_clients: Vec<_> =
            workload_names().filter(|name| BESIDE.iter().all(|row| row.0 != *name)).collect();
        let mut workloads: Vec<_> = with_clients.sample(&mut random, workload_count).copied().collect();
        workloads.extend(BESIDE.iter().filter(|row| random.random_ratio(row.1, 100)).map(|row| row.0));
        if workloads.contains(&"cold-copy") && !workloads.contains(&"standby") {
            workloads.push("standby");
        }
        for needed in faults.iter().map(|fault| fault.workloads()) {
            if !needed.iter().any(|name| workloads.contains(name)) {
                workloads.extend(needed.first());
            }
        }
        if workloads.contains(&"archive") {
            workloads.retain(|name| *name != "backlog");
        }
        // An ailment chooses its victim by the first queue of the run.
        workloads.sort_by_key(|name| !BACKLOGS.contains(name));
        let needs_spares = faults.iter().any(|fault| fault.needs() == Needs::SpareNodes);
        let nodes = if random.random_bool(0.1) || needs_spares { 5 } else { 3 };
        // That ailment sets the least size itself.
        let choices = if faults.contains(&Fault::SlowCopy) { 1 } else { SEGMENTS.len() };
        Self { workloads, faults, nodes, segment_kib: SEGMENTS[random.random_range(0..choices)].0 }
    }

    pub fn send_interval_ms(&self) -> u64 {
        if self.workloads.contains(&"kafka") { KAFKA_SEND_INTERVAL_MS } else { SEND_INTERVAL_MS }
    }

    /// What really came up in a run with these results. Nothing did if it was not carried out.
    pub fn met(&self, results: &Edn) -> BTreeSet<&'static str> {
        if results.get("carried-out").is_some() || figure(results, "operations", "dequeue-ok") == 0 {
            return BTreeSet::new();
        }
        let workloads = self.workloads.iter().copied();
        let judged = workloads.filter(|name| had_effect(name, results));
        let faults = self.faults.iter().map(|fault| fault.name());
        let struck = faults.filter(|name| figure(results, "strikes", name) > 0);
        let size = SEGMENTS.iter().filter(|row| row.0 == self.segment_kib).map(|row| row.1);
        judged.chain(struck).chain(size).collect()
    }
}

fn had_effect(workload: &str, results: &Edn) -> bool {
    let evidence = EVIDENCE.iter().find(|row| row.0 == workload);
    evidence.is_none_or(|(_, checker, name)| figure(results, checker, name) > 0)
}

/// The percentage of seeds that draw a fault. An ailment takes most of a run's time.
fn percent(fault: Fault) -> u32 {
    match fault {
        Fault::Move => 60,
        Fault::AddShards => 30,
        _ if fault.is_ailment() => 4,
        _ => 20,
    }
}

fn faults() -> impl Iterator<Item = Fault> {
    Fault::ALL.into_iter().map(|row| row.0).filter(|fault| !fault.is_steady())
}

/// All workloads but `mixed`, which only stands for others, `bulk`, which needs the log for itself, and
/// `steady`, which has no clients.
fn workload_names() -> impl Iterator<Item = &'static str> {
    workload::ALL.iter().map(|row| row.0).filter(|name| !["mixed", "bulk", "steady"].contains(name))
}

fn names() -> Vec<&'static str> {
    workload_names().chain(faults().map(Fault::name)).chain(SEGMENTS.map(|row| row.1)).collect()
}

/// Whether a seed can draw both.
fn may_meet(one: &str, other: &str) -> bool {
    let sizes = SEGMENTS.map(|row| row.1);
    let excludes = |one: &str, other: &str| match one {
        "archive" => other == "backlog",
        "rejoin" => Fault::ALL.iter().any(|row| row.1 == other && !row.0.workloads().is_empty()),
        "slow-copy" => other == "backlog" || sizes[1..].contains(&other),
        _ => sizes.contains(&one) && sizes.contains(&other),
    };
    one == other || !(excludes(one, other) || excludes(other, one))
}

/// A summary of the pairs that have met in these runs, and a table in CSV with the runs of each pair.
pub(super) fn pairs(runs: &[BTreeSet<&str>]) -> (String, String) {
    let names = names();
    let count = |one, other| runs.iter().filter(|run| run.contains(one) && run.contains(other)).count();
    let mut table = format!(",{}\n", names.join(","));
    let (mut possible_count, mut met_count) = (0, 0);
    for &one in &names {
        table += one;
        for &other in &names {
            table.push(',');
            if may_meet(one, other) {
                table += &count(one, other).to_string();
                possible_count += usize::from(one < other);
                met_count += usize::from(one < other && count(one, other) > 0);
            }
        }
        table.push('\n');
    }
    let absent: Vec<_> = names.iter().copied().filter(|name| count(*name, *name) == 0).collect();
    let absent = if absent.is_empty() { "nothing".to_owned() } else { absent.join(", ") };
    (format!("\n{met_count} of {possible_count} pairs met: see pairs.csv. In no run: {absent}.\n"), table)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mix(seed: u64) -> Mix {
        Mix::of(seed, 3, &Fault::ALL.map(|row| row.0))
    }

    fn results(struck: &[Fault], effects: u64) -> Edn {
        let figures = Edn::map(EVIDENCE.map(|row| (row.2, Edn::from(effects))));
        let evidence = EVIDENCE.map(|row| (row.1, figures.clone()));
        let tallies = [
            ("operations", Edn::map([("dequeue-ok", Edn::from(1_u64))])),
            ("strikes", Edn::map(struck.iter().map(|fault| (fault.name(), Edn::from(1_u64))))),
        ];
        Edn::map(tallies.into_iter().chain(evidence))
    }

    #[test]
    fn seeds_draw_exactly_the_pairs_that_may_meet_and_the_workloads_that_their_faults_need() {
        assert_eq!(mix(7), mix(7));
        let mut drawn = BTreeSet::new();
        for mix in (0..10_000).map(mix) {
            for needed in mix.faults.iter().map(|fault| fault.workloads()) {
                assert!(needed.is_empty() || needed.contains(&mix.workloads[0]), "{mix:?}");
            }
            let met = mix.met(&results(&mix.faults, 1));
            drawn.extend(met.iter().flat_map(|one| met.iter().map(|other| (*one, *other))));
        }
        for one in names() {
            for other in names() {
                assert_eq!(drawn.contains(&(one, other)), may_meet(one, other), "{one} and {other}");
            }
        }
    }

    #[test]
    fn steady_slowness_strikes_only_where_it_is_named() {
        let drawn = (0..1_000).flat_map(|seed| mix(seed).faults);
        assert!(!drawn.chain(Fault::parse("all").unwrap()).any(Fault::is_steady));
    }

    #[test]
    fn a_fault_that_never_struck_and_a_workload_without_effect_have_met_nothing() {
        let workloads = EVIDENCE.iter().map(|row| row.0).chain(["fifo"]).collect();
        let faults = vec![Fault::Kill, Fault::Move];
        let mix = Mix { workloads, faults, nodes: 3, segment_kib: 1024 };
        let met = mix.met(&results(&[Fault::Kill], 0));
        assert_eq!(met, BTreeSet::from(["fifo", "kill", "segment-1024"]));
        assert!(pairs(&[met, mix.met(&Edn::Nil)]).0.starts_with("\n3 of "));
    }
}
