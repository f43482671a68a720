//! Several runs in turn, each in a process and namespaces of its own, and `jepsen smoke`.

use std::path::PathBuf;
use std::process::Command;

use super::list::obstacle;
use super::run::{fresh_seed, results_dir};
use super::{CHILD, ClusterOptions, interrupt, say};
use crate::check::Verdict;
use crate::edn::Edn;
use crate::nemesis::Needs;

/// Faults of the smoke level. Each strikes as often as it is named.
const SMOKE: &str = "kill,kill,kill-majority,halves,one-way,isolated-leader,ring,pause,pause";
/// A run of the smoke level ends when every fault has had its turn: long before this, s.
const SMOKE_SECONDS_MAX: u64 = 300;
/// Workloads of each run of the smoke level. Those of one run work at once.
const SMOKE_WORKLOADS: [&str; 3] =
    ["queue,expiry,deferral", "groups,states,schedules,backups", "fifo,overflow,tenants,owned"];
/// Fewest strikes of each kind in a run of the smoke level.
const SMOKE_LEAST: [(&str, u64); 3] = [("kill", 3), ("partition", 3), ("pause", 2)];
/// The last run of the smoke level. The gateways share a cluster, and so the time of its faults.
const SMOKE_GATEWAYS: &str = "kafka,amqp,sqs,pubsub";
/// Fewest strikes of each kind in that run.
const SMOKE_GATEWAYS_LEAST: [(&str, u64); 3] = [("kill", 1), ("partition", 1), ("pause", 1)];

/// One run of several.
pub(super) struct ChildRun {
    /// Workloads, separated by commas.
    pub workload: String,
    /// Faults, separated by commas.
    pub nemesis: String,
    /// 3 or 5.
    pub nodes: u64,
    /// How long faults strike, s.
    pub time: u64,
    /// Decides faults and clients.
    pub seed: u64,
    /// Ends the run earlier, after this many rounds of faults.
    pub rounds: Option<u64>,
    /// The directory of its results.
    pub dir: PathBuf,
}

impl ChildRun {
    /// Runs it; its verdict, and its results as far as there are any.
    pub fn run(&self, place: &ClusterOptions) -> Result<(Verdict, Edn), String> {
        self.run_with(place, &[])
    }

    /// Like [`ChildRun::run`], with those of these options that have a value.
    pub fn run_with(
        &self,
        place: &ClusterOptions,
        options: &[(&str, Option<u64>)],
    ) -> Result<(Verdict, Edn), String> {
        let program = std::env::current_exe().map_err(|error| error.to_string())?;
        let mut command = Command::new(program);
        command.env(CHILD, "1").args(["run", "--workload", &self.workload, "--nemesis", &self.nemesis]);
        for (name, number) in [("--nodes", self.nodes), ("--time", self.time), ("--seed", self.seed)] {
            command.arg(name).arg(number.to_string());
        }
        for (name, number) in [("--rounds", self.rounds)].iter().chain(options) {
            command.args(number.map(|number| format!("{name}={number}")));
        }
        command.arg("--binary").arg(&place.binary);
        if let Some(cli) = &place.cli {
            command.arg("--cli").arg(cli);
        }
        if let Some(other) = &place.other {
            command.arg("--other").arg(other);
        }
        if place.proxies {
            command.arg("--proxies");
        }
        if let Some(canary) = &place.canary {
            command.args(["--canary", canary]);
        }
        let words = std::iter::once(command.get_program()).chain(command.get_args());
        let again = words.map(|word| word.to_string_lossy()).collect::<Vec<_>>().join(" ");
        let status = command.arg("--out").arg(&self.dir).status().map_err(|error| error.to_string())?;
        let verdict = match status.code() {
            Some(0) => Verdict::Valid,
            Some(1) => Verdict::Invalid,
            _ => Verdict::Unknown,
        };
        if verdict != Verdict::Valid {
            say(&format!("again, with the same server: {again}\n"));
        }
        let results = std::fs::read_to_string(self.dir.join("results.edn")).unwrap_or_default();
        Ok((verdict, Edn::parse(&results).unwrap_or(Edn::Nil)))
    }
}

/// A figure of a checker.
pub(super) fn figure(results: &Edn, checker: &str, name: &str) -> u64 {
    results.get(checker).and_then(|finding| finding.get(name)).and_then(Edn::as_u64).unwrap_or_default()
}

/// What every change must pass.
pub fn smoke(place: &ClusterOptions) -> Result<Verdict, String> {
    let dir = place.out.clone().unwrap_or_else(|| results_dir("smoke"));
    let first = fresh_seed();
    let mut worst = Verdict::Valid;
    interrupt::listen()?;
    let outage = obstacle(Needs::Fuse, place).map_or("power-cut-all", |why| {
        say(&format!("{SMOKE_GATEWAYS}: a kill stands in for the power cut: {why}\n"));
        "kill-all"
    });
    let native = SMOKE_WORKLOADS.map(|workload| (workload, SMOKE.to_owned(), SMOKE_LEAST));
    let gateways = (SMOKE_GATEWAYS, format!("kill,isolated-leader,pause,{outage}"), SMOKE_GATEWAYS_LEAST);
    for (number, (workload, nemesis, quotas)) in native.into_iter().chain([gateways]).enumerate() {
        if interrupt::is_interrupted() {
            return Ok(worst.max(Verdict::Unknown));
        }
        let part = ChildRun {
            workload: workload.to_owned(),
            nemesis,
            nodes: 3,
            time: SMOKE_SECONDS_MAX,
            seed: first + number as u64,
            rounds: Some(1),
            dir: dir.join(workload),
        };
        let (mut verdict, results) = part.run(place)?;
        for (kind, least) in quotas {
            let seen = figure(&results, "coverage", kind);
            if seen < least {
                say(&format!("{workload}: {seen} of {kind}, {least} are needed\n"));
                verdict = verdict.max(Verdict::Unknown);
            }
        }
        worst = worst.max(verdict);
    }
    Ok(worst)
}
