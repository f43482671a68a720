//! `jepsen canaries`: runs an extra build with planted bugs, one bug at a time. Each must be caught.
//!
//! Cargo runs a wrapper in place of the compiler for the workspace's own crates only. This program is the
//! wrapper when [`WRAPPER_VARIABLE`] is set. So the dependencies are the normal ones, and nothing of the
//! normal build is replaced.

use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use phalanx_canary::Canary;

use super::list::obstacle;
use super::processes::ChildRun;
use super::run::results_dir;
use super::{ClusterOptions, interrupt, say};
use crate::check::Verdict;
use crate::edn::Edn;
use crate::nemesis::Fault;

/// Environment variable that makes this program act as the compiler wrapper.
const WRAPPER_VARIABLE: &str = "PHALANX_JEPSEN_WRAPS_RUSTC";
/// Arguments that the wrapper adds for the compiler.
const CFG: [&str; 2] = ["--cfg", "phalanx_test"];
/// The server that the build makes.
const BINARY: &str = "phalanx-canaries";
/// Most runs of each canary.
const SEEDS_MAX: u64 = 8;
/// Length of each run, s.
const SECONDS: u64 = 45;
/// Canaries that must also be caught through a gateway, with their workloads and faults.
const THROUGH_GATEWAYS: [(Canary, (&str, &str)); 1] = [(Canary::LeaseByWallClock, ("sqs", "skew,strobe"))];

/// The workload and the faults that show a canary; `None`: other tests look for it.
fn workload_and_faults(canary: Canary) -> Option<(&'static str, &'static str)> {
    Some(match canary {
        Canary::AckBeforeFsync => ("queue", "power-cut-all,power-cut-majority"),
        Canary::DedupNotInSnapshot => ("dedup", "kill-all,restart,kill"),
        Canary::LeaseByWallClock => ("pauses", "skew,strobe"),
        Canary::GroupOrderOnNack => ("groups", "kill"),
        Canary::RottenAsTorn => ("queue", "flip,flip,kill"),
        Canary::TokenReused => ("queue", "kill-all,restart,kill-majority"),
        Canary::EffectsTrusted => ("queue", "kill,isolated-leader,pause,restart"),
        Canary::FanOutSkips => ("fan-out", "kill"),
        Canary::StaleReads => ("reads", "isolated-leader,halves,pause"),
        Canary::UidConfusion => ("lives", "kill"),
        Canary::InboxForgets => ("fan-out", "kill,isolated-leader,pause"),
        Canary::ValueNotSynced => ("backlog", "power-cut-all"),
        Canary::DamageIgnored => ("backlog", "rot-value"),
        Canary::HungDiskLeads => ("backlog", "hung-disk"),
        Canary::DescriptorsUnbounded => ("backlog", "descriptors"),
        Canary::CopyWithoutLog => ("archive", "slow-copy"),
        Canary::ConditionsWithheld => ("health", "hung-disk"),
        Canary::ElectionTimerFixed => ("steady", "steady-disk"),
        Canary::LateHeartbeatDropped => ("steady", "steady-link"),
        Canary::BackupWithoutCut
        | Canary::StandbyTrustsIndex
        | Canary::MoveWithoutRoom
        | Canary::EntryBeyondLog
        | Canary::BrokenLinkIgnored
        | Canary::StreamEndsAtOnce
        | Canary::StandbyTakesAnyOrder
        | Canary::LinkNotSynced
        | Canary::LentSegmentReused
        | Canary::SpareNotReserved
        | Canary::SpareNotSynced
        | Canary::ReplacementNotSynced
        | Canary::StartTrustsNames
        | Canary::RemovedFileAdopted
        | Canary::RemovalNotSynced
        | Canary::InboxOutlivesSource
        | Canary::ProducersUncounted
        | Canary::ReplacedClusterServes => return None,
    })
}

/// As the wrapper, replaces this process by the compiler that the arguments name. Returns `None` if this
/// process is no wrapper, and an exit code if the compiler cannot be run.
pub fn run_as_rustc_wrapper() -> Option<ExitCode> {
    std::env::var_os(WRAPPER_VARIABLE)?;
    let mut words = std::env::args_os().skip(1);
    let Some(compiler) = words.next() else {
        eprintln!("jepsen: {WRAPPER_VARIABLE} is set, and no compiler is named");
        return Some(ExitCode::FAILURE);
    };
    let error = Command::new(&compiler).args(words).args(CFG).exec();
    eprintln!("jepsen: {}: {error}", compiler.display());
    Some(ExitCode::FAILURE)
}

/// Makes the build beside this program, with the same profile, and returns the path of its binary.
fn build() -> Result<PathBuf, String> {
    let program = std::env::current_exe().map_err(|error| error.to_string())?;
    let place = program.parent().ok_or("this program is in no directory")?;
    let target = place.parent().ok_or("this program is in no target directory")?;
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.args(["build", "--locked", "--package", env!("CARGO_PKG_NAME")]);
    command.args(["--bin", BINARY, "--features", "canaries"]);
    if !cfg!(debug_assertions) {
        command.arg("--release");
    }
    command.arg("--manifest-path").arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("Cargo.toml"));
    command.arg("--target-dir").arg(target);
    command.env("RUSTC_WORKSPACE_WRAPPER", &program).env(WRAPPER_VARIABLE, "1");
    let status = command.status().map_err(|error| format!("cargo: {error}"))?;
    if status.success() { Ok(place.join(BINARY)) } else { Err(format!("the build with canaries: {status}")) }
}

/// Checkers that found something wrong.
fn caught_by(results: &Edn) -> String {
    let Edn::Map(rows) = results else { return String::new() };
    let wrong = rows.iter().filter(|(_, finding)| finding.get("valid?") == Some(&Edn::Bool(false)));
    wrong.filter_map(|(name, _)| name.as_str()).collect::<Vec<_>>().join(", ")
}

/// Makes the build, and runs each canary until a checker catches it.
pub fn canaries(only: &[String], place: &ClusterOptions) -> Result<Verdict, String> {
    // The build has only the server, so the normal program runs `check`.
    let cli = place.cli.clone().unwrap_or_else(|| place.binary.clone());
    let place = ClusterOptions { binary: build()?, cli: Some(cli), ..place.clone() };
    let dir = place.out.clone().unwrap_or_else(|| results_dir("canaries"));
    let mut worst = Verdict::Valid;
    interrupt::listen()?;
    let native = Canary::ALL.into_iter().filter_map(|canary| Some((canary, workload_and_faults(canary)?)));
    for (canary, (workload, nemesis)) in native.chain(THROUGH_GATEWAYS) {
        let name = canary.name();
        if !only.is_empty() && !only.iter().any(|word| word == name) {
            continue;
        }
        let faults = nemesis.split(',').map(Fault::parse).collect::<Result<Vec<_>, _>>()?.concat();
        if let Some(why) = faults.iter().find_map(|fault| obstacle(fault.needs(), &place)) {
            say(&format!("{name}: cannot be run here: {why}\n"));
            worst = worst.max(Verdict::Unknown);
            continue;
        }
        if !is_caught(name, workload, nemesis, &dir, &place)? {
            say(&format!("{name}: NOT CAUGHT in {SEEDS_MAX} runs of {workload}\n"));
            worst = Verdict::Invalid;
        }
    }
    Ok(worst)
}

fn is_caught(
    name: &str,
    workload: &str,
    nemesis: &str,
    dir: &Path,
    place: &ClusterOptions,
) -> Result<bool, String> {
    for seed in 1..=SEEDS_MAX {
        if interrupt::is_interrupted() {
            return Err("interrupted".to_owned());
        }
        let part = ChildRun {
            workload: workload.to_owned(),
            nemesis: nemesis.to_owned(),
            nodes: 3,
            time: SECONDS,
            seed,
            rounds: None,
            dir: dir.join(format!("{name}-{workload}-{seed}")),
        };
        let (verdict, results) =
            part.run(&ClusterOptions { canary: Some(name.to_owned()), ..place.clone() })?;
        if verdict == Verdict::Invalid {
            say(&format!("{name}: caught by {} in {workload} with seed {seed}\n", caught_by(&results)));
            return Ok(true);
        }
    }
    Ok(false)
}
