//! The command line.

mod ailments;
mod beside_etcd;
mod canaries;
mod failover;
mod interrupt;
mod list;
mod mix;
mod processes;
mod progress;
mod run;
mod soak;
mod standby;

use std::io::Write as _;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, Parser, Subcommand, ValueEnum};

use crate::check::{self, Verdict};
use crate::report;
use crate::run::LeaderFault;

/// Set in the environment of a run that another `jepsen` process has started: it ends with that process.
const CHILD: &str = "PHALANX_JEPSEN_CHILD";
/// Exit code of a command that could not be carried out.
const EXIT_UNKNOWN: u8 = 2;

/// Real `phalanx` processes under real faults, judged by their histories.
///
/// Ends with 0 when every promise was kept, 1 when one was broken, 2 when that is unknown: nothing was put to
/// the test, or it could not be run here.
#[derive(Parser)]
#[command(name = "jepsen", version)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run a cluster, its clients and its faults once.
    Run(RunArgs),
    /// Judge a history again.
    Check {
        /// The `history.edn` of a run.
        history: PathBuf,
    },
    /// Strike the leader again and again, and measure how long sends have to wait.
    ///
    /// Ends with 0 when 99 of 100 trials are within the bound (isolated: 2 s, killed: 0.5 s) and every
    /// promise was kept.
    Failover(FailoverArgs),
    /// Measure Phalanx and etcd under the same slow syncs and round trips: the latency of a write, and the
    /// time from the leader's kill to the next one. Prints a table in Markdown.
    ///
    /// Ends with 0 when Phalanx recovers in every trial, and its median is nowhere above etcd's.
    BesideEtcd(beside_etcd::BesideEtcdArgs),
    /// Run all workloads in turn, under all faults that this machine can cause, until the time is over. From
    /// 45 minutes on, there must also have been enough strikes of each kind.
    Soak(SoakArgs),
    /// Run a cluster with a distant standby region, and check or measure that.
    Standby(standby::StandbyArgs),
    /// What every change must pass: three runs of half a minute each, with several workloads, kills,
    /// partitions and pauses; and one through the gateways.
    Smoke(ClusterOptions),
    /// Check that nodes heal while they run, and that `phalanx check` tells the truth meanwhile: six runs,
    /// about eight minutes.
    Ailments {
        /// Only these runs: `rot`, `rot-restart`, `hung-disk`, `descriptors`, `slow-copy`, `outage`.
        only: Vec<String>,
        #[command(flatten)]
        place: ClusterOptions,
    },
    /// Make an extra build with planted bugs, and check that each bug is caught.
    Canaries {
        /// Only these bugs, by their names.
        only: Vec<String>,
        #[command(flatten)]
        place: ClusterOptions,
    },
    /// Repeat the run of a results directory: the same workload, faults and seed. The timing depends on the
    /// machine.
    Replay {
        /// A directory that a run has written.
        dir: PathBuf,
        #[command(flatten)]
        place: ClusterOptions,
    },
    /// List workloads and faults, and what this machine cannot do.
    List(ClusterOptions),
}

/// Where it runs.
#[derive(Args, Clone, Debug)]
struct ClusterOptions {
    /// The server binary.
    #[arg(long, default_value = "target/release/phalanx")]
    binary: PathBuf,
    /// The program that runs `check` for the workload `health`, and the clusters into which `backups`
    /// restores. Default: --binary.
    #[arg(long)]
    cli: Option<PathBuf>,
    /// Another version of the server, for the fault `upgrade`. The cluster is founded by --binary: the older
    /// one.
    #[arg(long)]
    other: Option<PathBuf>,
    /// Directory of the results. It must not hold an earlier run.
    #[arg(long)]
    out: Option<PathBuf>,
    /// Do not use namespaces, even where they are allowed: links are proxies then.
    #[arg(long)]
    proxies: bool,
    /// A planted bug that a binary built with `--cfg phalanx_test` puts into force.
    #[arg(long)]
    canary: Option<String>,
}

#[derive(Args, Clone, Debug)]
struct RunArgs {
    /// The workload. Several, separated by commas, run at once.
    #[arg(long, short, default_value = "queue")]
    workload: String,
    /// Faults, separated by commas; also `none` and `all`.
    #[arg(long, short, default_value = "kill,partition,pause", value_delimiter = ',')]
    nemesis: Vec<String>,
    /// 3 or 5.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(3..=5))]
    nodes: u64,
    /// Seconds during which faults strike.
    #[arg(long, default_value_t = 60)]
    time: u64,
    /// Decides faults and clients. Default: from the clock.
    #[arg(long)]
    seed: Option<u64>,
    /// End earlier, when every fault has struck this often.
    #[arg(long)]
    rounds: Option<u64>,
    /// Pause between two messages of a producer, ms. Default: 8; 40 for `mixed`; 50 with a gateway.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=1000))]
    send_interval_ms: Option<u64>,
    /// Size of a log segment, KiB: a multiple of 4. The log has five. Default: 4096.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1024..=1_048_576))]
    segment_kib: Option<u64>,
    #[command(flatten)]
    place: ClusterOptions,
}

#[derive(Args, Clone, Debug)]
struct SoakArgs {
    /// Minutes in all.
    #[arg(long, default_value_t = 60)]
    minutes: u64,
    /// Seconds of each run.
    #[arg(long, default_value_t = 90)]
    time: u64,
    /// Faults, separated by commas. Default: four sets in turn, with all that this machine can cause. With
    /// --mix, runs draw from these.
    #[arg(long, short, value_delimiter = ',')]
    nemesis: Vec<String>,
    /// Only these workloads.
    #[arg(long, short, value_delimiter = ',')]
    workload: Vec<String>,
    /// Each run draws from its seed this many workloads (3 without a number), and backups, a standby, faults,
    /// actions of an operator and sizes. There are no quotas then.
    #[arg(long, value_name = "WORKLOADS", num_args = 0..=1, default_missing_value = "3")]
    #[arg(conflicts_with = "workload")]
    mix: Option<NonZeroUsize>,
    /// Pause between two messages of a producer, ms. Default: as for `run`; with --mix 200, or 60 with Kafka.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=1000))]
    send_interval_ms: Option<u64>,
    /// Seed of the first run. Each later run uses the next number.
    #[arg(long)]
    seed: Option<u64>,
    #[command(flatten)]
    place: ClusterOptions,
}

/// How results are printed.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum Output {
    /// For people.
    Text,
    /// One object.
    Json,
}

#[derive(Args, Clone, Debug)]
struct FailoverArgs {
    /// What strikes the leader.
    #[arg(long, value_enum, default_value = "isolate")]
    fault: LeaderFault,
    /// Number of trials.
    #[arg(long, default_value_t = 50)]
    trials: u64,
    /// 3 or 5.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(3..=5))]
    nodes: u64,
    /// The clients' stall timeout, ms. A call leaves a node that owes it an answer for twice as long, or when
    /// another one leads.
    #[arg(long, default_value_t = phalanx_client::limits::STALL_TIMEOUT.as_millis() as u64)]
    stall_ms: u64,
    /// Decides what clients do. Default: from the clock.
    #[arg(long)]
    seed: Option<u64>,
    /// How results are printed.
    #[arg(long, value_enum, default_value = "text")]
    output: Output,
    #[command(flatten)]
    place: ClusterOptions,
}

/// Runs the program.
pub fn main() -> ExitCode {
    if let Some(code) = canaries::run_as_rustc_wrapper() {
        return code;
    }
    if std::env::var_os(CHILD).is_some() {
        // Does not fail on any supported system. If it did, a run would just go on to its end.
        let _ = rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::KILL));
    }
    let outcome = match Cli::parse().command {
        Command::Run(args) => run::run(&args),
        Command::Check { history } => judge(&history),
        Command::Failover(args) => failover::failover(&args),
        Command::BesideEtcd(args) => beside_etcd::beside_etcd(&args),
        Command::Standby(args) => standby::standby(args),
        Command::Soak(args) => soak::soak(&args),
        Command::Canaries { only, place } => canaries::canaries(&only, &place),
        Command::Ailments { only, place } => ailments::ailments(&only, &place),
        Command::Smoke(place) => processes::smoke(&place),
        Command::Replay { dir, place } => run::replay(&dir, place),
        Command::List(place) => list::list(&place),
    };
    match outcome {
        Ok(verdict) => ExitCode::from(verdict.exit_code()),
        Err(why) => {
            eprintln!("jepsen: {why}");
            ExitCode::from(EXIT_UNKNOWN)
        }
    }
}

fn judge(history: &std::path::Path) -> Result<Verdict, String> {
    let text = std::fs::read_to_string(history).map_err(|error| format!("{}: {error}", history.display()))?;
    let results = check::check(&crate::history::from_text(&text)?);
    say(&report::summary(&results));
    Ok(results.verdict())
}

/// Prints to standard output. Errors are ignored: a closed pipe is no failure of the run.
fn say(text: &str) {
    let _ = std::io::stdout().write_all(text.as_bytes());
    let _ = std::io::stdout().flush();
}
