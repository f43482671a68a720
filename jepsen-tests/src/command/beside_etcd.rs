//! `jepsen beside-etcd`. Each cluster is measured by a process of its own, in namespaces of its own.

use std::path::{Path, PathBuf};
use std::process::Stdio;

use clap::{Args, ValueEnum as _};
use futures::{StreamExt as _, TryStreamExt as _};
use tokio::process::Command;

use super::run::{require_binary, results_dir, runtime};
use super::{CHILD, say};
use crate::beside_etcd::{Row, System, Trial, measure, table};
use crate::check::Verdict;
use crate::nemesis::Slowness;
use crate::net;
use crate::workload::gateways::source;

#[derive(Args)]
pub struct BesideEtcdArgs {
    /// The server binary.
    #[arg(long, default_value = "target/release/phalanx")]
    binary: PathBuf,
    /// A row for each of these durations of a sync, with fast links.
    #[arg(long, value_delimiter = ',', default_value = "0,100,400,1000")]
    syncs_ms: Vec<u64>,
    /// A row for each of these round trips between nodes, with fast disks.
    #[arg(long, value_delimiter = ',', default_value = "0,30,90,300")]
    round_trips_ms: Vec<u64>,
    /// Kills of each system in each row.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..))]
    trials: u64,
    /// Rows that are measured at the same time. Each has two clusters, whose disks take 1.5 GiB of memory.
    #[arg(long, default_value = "2")]
    jobs: std::num::NonZeroUsize,
    /// Directory for the nodes' logs.
    #[arg(long)]
    out: Option<PathBuf>,
    /// Measure one cluster of this system with the first sync and round trip, and print its trials.
    #[arg(long, hide = true, requires = "out")]
    only: Option<System>,
}

pub fn beside_etcd(args: &BesideEtcdArgs) -> Result<Verdict, String> {
    require_binary(&args.binary)?;
    let dir = args.out.clone().unwrap_or_else(|| results_dir("beside-etcd"));
    let dir = std::path::absolute(dir).map_err(|error| error.to_string())?;
    if let Some(system) = args.only {
        return measure_one(args, system, &dir);
    }
    let etcd = install_etcd()?;
    let rows = futures::stream::iter(cases(args)).map(async |slowness| {
        let (phalanx, etcd) = tokio::try_join!(
            measure_in_child(System::Phalanx, &args.binary, slowness, args.trials, &dir),
            measure_in_child(System::Etcd, &etcd, slowness, args.trials, &dir),
        )?;
        Ok::<_, String>(Row { slowness, phalanx, etcd })
    });
    let mut rows: Vec<Row> = runtime()?.block_on(rows.buffer_unordered(args.jobs.get()).try_collect())?;
    rows.sort_by_key(|row| (row.slowness.round_trip_ms, row.slowness.sync_ms));
    say(&table(&rows));
    let verdict = if rows.iter().all(Row::holds) { Verdict::Valid } else { Verdict::Invalid };
    say(&format!("\n{verdict:?}: {}\n", dir.display()));
    Ok(verdict)
}

fn cases(args: &BesideEtcdArgs) -> Vec<Slowness> {
    let disks = args.syncs_ms.iter().map(|&sync_ms| Slowness { sync_ms, ..Slowness::default() });
    let links =
        args.round_trips_ms.iter().map(|&round_trip_ms| Slowness { round_trip_ms, ..Slowness::default() });
    let mut cases: Vec<Slowness> = disks.chain(links).collect();
    // The slowest take longest, so they begin first.
    cases.sort_by_key(|case| std::cmp::Reverse((case.sync_ms + case.round_trip_ms, case.sync_ms)));
    cases.dedup();
    cases
}

fn install_etcd() -> Result<PathBuf, String> {
    let mut command = std::process::Command::new(source("../testing/harness/install"));
    let output = command.args(["original", "etcd"]).stderr(Stdio::inherit()).output();
    let output = output.map_err(|error| format!("testing/harness/install: {error}"))?;
    if !output.status.success() {
        return Err(format!("etcd cannot be installed: {}", output.status));
    }
    Ok(Path::new(String::from_utf8_lossy(&output.stdout).trim()).join("bin/etcd"))
}

async fn measure_in_child(
    system: System,
    binary: &Path,
    slowness: Slowness,
    trials: u64,
    dir: &Path,
) -> Result<Vec<Trial>, String> {
    let name = system.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default();
    let Slowness { sync_ms, round_trip_ms, .. } = slowness;
    let dir = dir.join(format!("{name}-sync-{sync_ms}-round-trip-{round_trip_ms}"));
    let mut command = Command::new(std::env::current_exe().map_err(|error| error.to_string())?);
    command.env(CHILD, "1").args(["beside-etcd", "--only", &name]).arg(format!("--trials={trials}"));
    command.args([format!("--syncs-ms={sync_ms}"), format!("--round-trips-ms={round_trip_ms}")]);
    command.arg("--binary").arg(binary).arg("--out").arg(&dir);
    let output = command.kill_on_drop(true).output().await.map_err(|error| error.to_string())?;
    if !output.status.success() {
        return Err(format!("{}: {}", dir.display(), String::from_utf8_lossy(&output.stderr).trim()));
    }
    let trial = |line: &str| {
        let (write_ms, recovery_ms) = line.split_once(',')?;
        Some(Trial { write_ms: write_ms.parse().ok(), recovery_ms: recovery_ms.parse().ok() })
    };
    Ok(String::from_utf8_lossy(&output.stdout).lines().filter_map(trial).collect())
}

/// Prints a line for each trial, in which a time that was never reached is empty.
fn measure_one(args: &BesideEtcdArgs, system: System, dir: &Path) -> Result<Verdict, String> {
    if !net::is_inside() {
        return Err(format!("the comparison needs namespaces: {}", net::enter()));
    }
    let slowness =
        Slowness { sync_ms: args.syncs_ms[0], round_trip_ms: args.round_trips_ms[0], ..Slowness::default() };
    let trials = runtime()?.block_on(measure(system, &args.binary, dir, slowness, args.trials));
    for trial in trials.map_err(|error| error.to_string())? {
        let cells =
            [trial.write_ms, trial.recovery_ms].map(|ms| ms.map_or(String::new(), |ms| ms.to_string()));
        say(&(cells.join(",") + "\n"));
    }
    Ok(Verdict::Valid)
}
