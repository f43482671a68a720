//! `jepsen run` and `replay`.

use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use super::failover::failover;
use super::list::obstacle;
use super::progress::Progress;
use super::{ClusterOptions, FailoverArgs, RunArgs, interrupt, say};
use crate::check::Verdict;
use crate::nemesis::{Fault, Needs};
use crate::net;
use crate::report;
use crate::run::{Settings, run as run_once};
use crate::workload::{self, gateways};

/// Three replicas need three nodes beside the one that leaves.
const SPARES_NODES_MIN: u64 = 4;

/// Ends when the program is interrupted.
pub(super) type Interrupted = Pin<Box<dyn Future<Output = ()>>>;

/// The seed of a run that names none.
pub(super) fn fresh_seed() -> u64 {
    UNIX_EPOCH.elapsed().map_or(1, |since| since.as_secs() % 1_000_000)
}

/// Moves this process into namespaces of its own if that is possible, since links can be cut there. Returns
/// when it is inside, or when links must be proxies.
pub(super) fn enter_namespaces(place: &ClusterOptions) {
    if !place.proxies && !net::is_inside() {
        let why = net::enter();
        eprintln!("jepsen: no namespaces here ({why}); links are proxies");
    }
}

fn faults(args: &RunArgs) -> Result<Vec<Fault>, String> {
    let mut faults = Vec::new();
    for word in &args.nemesis {
        faults.extend(Fault::parse(word)?);
    }
    for fault in &faults {
        if fault.needs() == Needs::SpareNodes && args.nodes < SPARES_NODES_MIN {
            return Err(format!("nemesis {} needs spare nodes: --nodes 5", fault.name()));
        }
        let needed = fault.workloads();
        if !needed.is_empty() && !args.workload.split(',').any(|workload| needed.contains(&workload)) {
            return Err(format!("nemesis {} needs the workload {}", fault.name(), needed.join(" or ")));
        }
        if let Some(why) = obstacle(fault.needs(), &args.place) {
            return Err(format!("nemesis {} is not possible here: {why}", fault.name()));
        }
    }
    Ok(faults)
}

fn check_workloads(names: &str) -> Result<(), String> {
    let is_unknown = |name: &&str| workload::ALL.iter().all(|(known, _)| known != name);
    match names.split(',').find(is_unknown) {
        Some(name) => Err(format!("there is no workload {name:?}; see `jepsen list`")),
        None if names.contains("backlog") && names.contains("archive") => {
            Err("the workloads backlog and archive have the same queues: name one of them".to_owned())
        }
        None => Ok(()),
    }
}

pub(super) fn runtime() -> Result<tokio::runtime::Runtime, String> {
    tokio::runtime::Builder::new_multi_thread().enable_all().build().map_err(|error| error.to_string())
}

pub(super) fn require_binary(binary: &Path) -> Result<(), String> {
    if !binary.is_file() {
        return Err(format!("{} is not there: build it, or name it with --binary", binary.display()));
    }
    Ok(())
}

/// Runs `act` with a progress bar, and with a future that ends on an interrupt.
pub(super) fn execute<T>(
    settings: &Settings,
    unit: &'static str,
    length: u64,
    act: impl AsyncFnOnce(&mut Progress, Interrupted) -> Result<T, String>,
) -> Result<T, String> {
    require_binary(&settings.binary)?;
    let runtime = runtime()?;
    interrupt::listen()?;
    let title = format!("{} seed {}", settings.workload, settings.seed);
    let mut progress = Progress::new(&title, unit, length);
    let results = runtime.block_on(act(&mut progress, Box::pin(interrupt::interrupted())));
    progress.finish();
    // Tasks may wait for answers that do not come.
    runtime.shutdown_timeout(Duration::from_secs(1));
    results
}

/// Settings of a run without planned faults.
pub(super) fn settings_of(
    place: &ClusterOptions,
    workload: &str,
    nodes: u64,
    seed: u64,
    dir: PathBuf,
    words: Vec<String>,
) -> Result<Settings, String> {
    let binary = std::path::absolute(&place.binary).map_err(|error| error.to_string())?;
    Ok(Settings {
        workload: workload.to_owned(),
        faults: Vec::new(),
        nodes,
        time: Duration::ZERO,
        rounds: None,
        send_interval: None,
        segment_bytes: None,
        seed,
        cli: place.cli.clone().unwrap_or_else(|| binary.clone()),
        binary,
        other: place
            .other
            .as_ref()
            .map(std::path::absolute)
            .transpose()
            .map_err(|error| error.to_string())?,
        dir,
        canary: place.canary.clone(),
        words,
    })
}

fn settings(args: &RunArgs, seed: u64, dir: PathBuf) -> Result<Settings, String> {
    check_workloads(&args.workload)?;
    let words =
        ["run", "--workload", &args.workload, "--nemesis", &args.nemesis.join(",")].map(str::to_owned);
    let mut words = Vec::from(words);
    for (name, number) in [("--nodes", args.nodes), ("--time", args.time), ("--seed", seed)] {
        words.extend([name.to_owned(), number.to_string()]);
    }
    for (name, number) in [
        ("--rounds", args.rounds),
        ("--send-interval-ms", args.send_interval_ms),
        ("--segment-kib", args.segment_kib),
    ] {
        words.extend(number.into_iter().flat_map(|number| [name.to_owned(), number.to_string()]));
    }
    Ok(Settings {
        faults: faults(args)?,
        time: Duration::from_secs(args.time),
        rounds: args.rounds,
        send_interval: args.send_interval_ms.map(Duration::from_millis),
        segment_bytes: args.segment_kib.map(|kib| kib << 10),
        ..settings_of(&args.place, &args.workload, args.nodes, seed, dir, words)?
    })
}

pub(super) fn results_dir(name: &str) -> PathBuf {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs());
    PathBuf::from(format!("target/jepsen/{name}-{now}"))
}

/// One run.
pub fn run(args: &RunArgs) -> Result<Verdict, String> {
    let seed = args.seed.unwrap_or_else(fresh_seed);
    let dir = args.place.out.clone().unwrap_or_else(|| results_dir(&format!("{}-{seed}", args.workload)));
    let settings = settings(args, seed, dir.clone())?;
    if !net::is_inside() && !gateways::needed_by(&args.workload).is_empty() {
        gateways::install()?;
    }
    enter_namespaces(&args.place);
    let results = execute(&settings, "s", args.time, async |watch, interrupted| {
        run_once(&settings, watch, interrupted).await
    })?;
    say(&report::summary(&results));
    let verdict = results.verdict();
    say(&format!("{verdict:?}: {}; seed {seed}; again: jepsen replay {}\n", dir.display(), dir.display()));
    Ok(verdict)
}

/// Repeats the run of a results directory.
pub fn replay(dir: &Path, place: ClusterOptions) -> Result<Verdict, String> {
    let path = dir.join("command");
    let text = std::fs::read_to_string(&path).map_err(|error| format!("{}: {error}", path.display()))?;
    let words = std::iter::once("jepsen").chain(text.lines());
    let cli = <super::Cli as clap::Parser>::try_parse_from(words).map_err(|error| error.to_string())?;
    match cli.command {
        super::Command::Run(args) => run(&RunArgs { place, ..args }),
        super::Command::Failover(args) => failover(&FailoverArgs { place, ..args }),
        _ => Err(format!("{} is not of a run", path.display())),
    }
}
