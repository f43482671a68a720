//! `canaries`: runs a build with planted bugs, one bug at a time. Each must break a rule.
//!
//! Every canary gets the same seeds. The same build without a canary must then pass all seeds that were
//! needed.

use std::path::Path;
use std::process::ExitCode;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use phalanx_canary::Canary;
use serde::Serialize;

use super::processes::run_one;
use super::{Options, canary_build, print};
use crate::net::Transport;
use crate::report::{Report, Verdict};
use crate::run::{RunConfig, RunKind};

/// Seeds tried for each canary, unless `--seeds` says otherwise.
const SEEDS_MAX: u64 = 2_000;
/// How often the bar is drawn.
const DRAW_EVERY: Duration = Duration::from_millis(200);

/// The result for one canary.
#[derive(Debug, Serialize)]
struct Row {
    canary: &'static str,
    /// Seeds that were run, including the one that caught the canary.
    seeds: u64,
    /// The seed that caught it.
    seed: Option<u64>,
    /// The rules that this seed broke.
    caught_by: Vec<String>,
    /// Evidence of the first of these rules.
    evidence: String,
    replay: String,
}

/// Runs seeds with and without canaries.
struct CanaryRunner<'a> {
    program: &'a Path,
    transport: Transport,
    from: u64,
    seeds_max: u64,
    jobs: u64,
    bar: ProgressBar,
}

pub(super) fn command(words: &[&str]) -> Result<ExitCode, String> {
    let mut options = Options::new(words);
    let seeds_max = options.number("--seeds")?.unwrap_or(SEEDS_MAX);
    let from = options.number("--from")?.unwrap_or(1);
    let jobs = options.jobs()?;
    let transport = options.transport()?;
    let only = options.value("--only")?;
    let json = options.flag("--json");
    options.end()?;
    let is_simulated = |canary: &Canary| {
        !canary.needs_real_processes() && !canary.needs_crash_at_each_step() && !canary.needs_age()
    };
    let all = Canary::ALL.into_iter().filter(is_simulated).collect();
    let canaries = only.map_or(Ok(all), |name| find(name).map(|canary| vec![canary]))?;
    let program = canary_build::build()?;
    let runner = CanaryRunner { program: &program, transport, from, seeds_max, jobs, bar: bar() };
    let rows = runner.all(&canaries);
    // A canary that nobody caught fails the command anyway, so the clean build need not run all of its seeds.
    let needed_of = |kind| {
        let of_kind = canaries.iter().zip(&rows).filter(|(canary, _)| kind_for(**canary) == kind);
        of_kind.filter(|(_, row)| row.seed.is_some()).map(|(_, row)| row.seeds).max().unwrap_or(0)
    };
    let needed = needed_of(RunKind::Mix) + needed_of(RunKind::Slow);
    let broken =
        [RunKind::Mix, RunKind::Slow].map(|kind| runner.run_without_canary(needed_of(kind), kind)).concat();
    runner.bar.finish_and_clear();
    if json {
        print(&serde_json::to_string(&rows).map_err(|error| error.to_string())?);
    } else {
        print(&table(&rows));
    }
    for report in &broken {
        let why: Vec<&str> = report.violations.iter().map(|violation| violation.evidence.as_str()).collect();
        eprintln!("without a canary, seed {} is broken: {}", report.seed, why.join("; "));
    }
    if !json {
        print(&format!("without a canary: {} of {needed} seeds are sound", needed - broken.len() as u64));
    }
    let all_caught = rows.iter().all(|row| row.seed.is_some());
    Ok(if all_caught && broken.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Looks up a canary by its name.
pub(super) fn find(name: &str) -> Result<Canary, String> {
    let found = Canary::ALL.into_iter().find(|canary| canary.name() == name);
    found.ok_or_else(|| format!("no canary {name:?}; there are {}", Canary::ALL.map(Canary::name).join(", ")))
}

/// The kind of run that shows this bug.
fn kind_for(canary: Canary) -> RunKind {
    match canary {
        Canary::ElectionTimerFixed | Canary::LateHeartbeatDropped => RunKind::Slow,
        _ => RunKind::Mix,
    }
}

fn bar() -> ProgressBar {
    let bar = ProgressBar::with_draw_target(None, ProgressDrawTarget::stderr());
    if let Ok(style) = ProgressStyle::with_template("{pos} runs in {elapsed}, {per_sec}; last: {msg}") {
        bar.set_style(style);
    }
    bar.enable_steady_tick(DRAW_EVERY);
    bar
}

impl CanaryRunner<'_> {
    /// Runs every canary, `jobs` at a time.
    fn all(&self, canaries: &[Canary]) -> Vec<Row> {
        let (next, rows) = (AtomicUsize::new(0), Mutex::new(Vec::new()));
        self.side_by_side(|| {
            while let Some(canary) = canaries.get(next.fetch_add(1, Relaxed)) {
                let row = self.run_canary(*canary);
                rows.lock().expect("no thread panics with it").push(row);
            }
        });
        let mut rows = rows.into_inner().expect("no thread panics with it");
        rows.sort_by_key(|row| Canary::ALL.iter().position(|canary| canary.name() == row.canary));
        rows
    }

    fn run_canary(&self, canary: Canary) -> Row {
        let name = canary.name();
        let kind = kind_for(canary);
        for seed in self.from..self.from + self.seeds_max {
            let report = self.run(seed, kind, Some(name));
            if report.verdict() == Verdict::Broken {
                return Row {
                    canary: name,
                    seeds: seed - self.from + 1,
                    seed: Some(seed),
                    evidence: report.violations[0].evidence.clone(),
                    caught_by: report.violations.into_iter().map(|violation| violation.invariant).collect(),
                    replay: format!(
                        "{} run --seed {seed} --transport {} --canary {name}{}",
                        self.program.display(),
                        self.transport.name(),
                        kind.flag().map(|flag| format!(" {flag}")).unwrap_or_default()
                    ),
                };
            }
        }
        Row {
            canary: name,
            seeds: self.seeds_max,
            seed: None,
            caught_by: Vec::new(),
            evidence: String::new(),
            replay: String::new(),
        }
    }

    /// Runs the first `count` seeds without a canary, and returns the reports of those that broke a rule.
    fn run_without_canary(&self, count: u64, kind: RunKind) -> Vec<Report> {
        let (next, broken) = (AtomicU64::new(self.from), Mutex::new(Vec::new()));
        self.side_by_side(|| {
            loop {
                let seed = next.fetch_add(1, Relaxed);
                if seed >= self.from + count {
                    return;
                }
                let report = self.run(seed, kind, None);
                if report.verdict() == Verdict::Broken {
                    broken.lock().expect("no thread panics with it").push(report);
                }
            }
        });
        broken.into_inner().expect("no thread panics with it")
    }

    fn run(&self, seed: u64, kind: RunKind, canary: Option<&str>) -> Report {
        let order = RunConfig { kind, ..RunConfig::new(seed, self.transport) };
        let report = match canary {
            Some(name) => run_one(self.program, &order, &["--canary", name]),
            None => run_one(self.program, &order, &[]),
        };
        self.bar.set_message(format!("{}, seed {seed}", canary.unwrap_or("no canary")));
        self.bar.inc(1);
        report
    }

    fn side_by_side(&self, work: impl Fn() + Sync) {
        std::thread::scope(|scope| {
            for _ in 0..self.jobs {
                scope.spawn(&work);
            }
        });
    }
}

fn table(rows: &[Row]) -> String {
    let mut lines = vec![format!("{:<24}{:>6}  caught by", "canary", "seeds")];
    for row in rows {
        let by = if row.seed.is_some() { row.caught_by.join(", ") } else { "NOT CAUGHT".to_owned() };
        lines.push(format!("{:<24}{:>6}  {by}", row.canary, row.seeds));
    }
    lines.extend(rows.iter().filter(|row| row.seed.is_some()).map(|row| format!("replay: {}", row.replay)));
    let caught = rows.iter().filter(|row| row.seed.is_some()).count();
    lines.push(format!("{caught} of {} caught", rows.len()));
    lines.join("\n")
}
