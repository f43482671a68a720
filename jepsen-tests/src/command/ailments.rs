//! `jepsen ailments`: a run for each kind of fault that a node must deal with while it runs.

use super::list::obstacle;
use super::processes::ChildRun;
use super::run::{fresh_seed, results_dir};
use super::{ClusterOptions, interrupt, say};
use crate::check::Verdict;
use crate::nemesis::Fault;

/// A run ends when its rounds are over: long before this, s.
const SECONDS_MAX: u64 = 900;

/// One run.
struct Scenario {
    /// A fault, or a group of faults.
    nemesis: &'static str,
    workload: &'static str,
    /// The first round strikes a leader, the second a follower.
    rounds: u64,
}

const SCENARIOS: [Scenario; 6] = [
    Scenario { nemesis: "rot", workload: "backlog,health", rounds: 2 },
    Scenario { nemesis: "rot-restart", workload: "backlog", rounds: 2 },
    Scenario { nemesis: "hung-disk", workload: "backlog,health", rounds: 1 },
    Scenario { nemesis: "descriptors", workload: "backlog,health", rounds: 1 },
    Scenario { nemesis: "slow-copy", workload: "archive,health", rounds: 1 },
    Scenario { nemesis: "outage", workload: "health", rounds: 2 },
];

/// Makes the runs that `only` names, or all.
pub fn ailments(only: &[String], place: &ClusterOptions) -> Result<Verdict, String> {
    let names = SCENARIOS.map(|scenario| scenario.nemesis);
    if let Some(word) = only.iter().find(|word| !names.contains(&word.as_str())) {
        return Err(format!("there is no ailment {word:?}; there are {}", names.join(", ")));
    }
    let dir = place.out.clone().unwrap_or_else(|| results_dir("ailments"));
    let mut worst = Verdict::Valid;
    interrupt::listen()?;
    for Scenario { nemesis, workload, rounds } in SCENARIOS {
        if !only.is_empty() && !only.iter().any(|word| word == nemesis) {
            continue;
        }
        if interrupt::is_interrupted() {
            return Ok(worst.max(Verdict::Unknown));
        }
        if let Some(why) = Fault::parse(nemesis)?.iter().find_map(|fault| obstacle(fault.needs(), place)) {
            say(&format!("{nemesis}: cannot be run here: {why}\n"));
            worst = worst.max(Verdict::Unknown);
            continue;
        }
        let part = ChildRun {
            workload: workload.to_owned(),
            nemesis: nemesis.to_owned(),
            nodes: 3,
            time: SECONDS_MAX,
            seed: fresh_seed(),
            rounds: Some(rounds),
            dir: dir.join(nemesis),
        };
        worst = worst.max(part.run(place)?.0);
    }
    Ok(worst)
}
