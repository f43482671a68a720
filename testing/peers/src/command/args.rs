//! The command line of `phalanx-bench`.

use std::path::PathBuf;

use clap::{Parser, Subcommand};

use crate::limits;
use crate::system::SystemName;
use crate::workload::Workload;

/// Measure Phalanx and other message systems.
#[derive(Debug, Parser)]
#[command(name = "phalanx-bench", version)]
pub struct Cli {
    /// The command to run.
    #[command(subcommand)]
    pub command: Command,
}

/// Commands of `phalanx-bench`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Run workloads on the systems in turn, and report the results.
    Run(Box<RunArgs>),
    /// Report the results of earlier runs again.
    Report {
        /// Files of JSON lines that `run` has written.
        #[arg(required = true)]
        files: Vec<PathBuf>,
        /// Write the chart to this file.
        #[arg(long, value_name = "FILE")]
        chart: Option<PathBuf>,
    },
}

/// Arguments of `run`.
#[derive(Debug, clap::Args)]
pub struct RunArgs {
    /// Systems to measure. All but `phalanx` need the feature `clients`.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "phalanx")]
    pub systems: Vec<SystemName>,
    /// Workloads to run.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "w1,w2,w2-1k,w3,w4,w5,w6,w7,idle")]
    pub workloads: Vec<Workload>,
    /// Runs of each workload on each system. Default 3; with --quick 1.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=100))]
    pub repeats: Option<u32>,
    /// Counted time of each timed workload, in seconds. Default 10; with --quick 3.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=3600))]
    pub seconds: Option<u64>,
    /// Run W2 on the new servers for this long before each workload, without counting it.
    #[arg(long, value_name = "SECONDS", default_value_t = 0)]
    #[arg(value_parser = clap::value_parser!(u64).range(0..=3600))]
    pub warm_up: u64,
    /// W4: number of messages. Default 1,000,000; with --quick 100,000.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=100_000_000))]
    pub messages: Option<u64>,
    /// W4: size of the message bodies. Default 256.
    #[arg(long, value_name = "BYTES", value_parser = clap::value_parser!(u32).range(limits::STAMP_BYTES as i64..=limits::FILL_BODY_BYTES_MAX))]
    pub body_bytes: Option<u32>,
    /// W7: number of idle connections. Default 5,000; with --quick 500.
    #[arg(long)]
    pub connections: Option<usize>,
    /// Small sizes, shorter W5 and W6, and one run each. Repeat it before you trust a result.
    #[arg(long)]
    pub quick: bool,
    /// Drop runs in which other processes used more of the machine than this.
    #[arg(long, value_name = "PERCENT", default_value_t = limits::OTHER_PERCENT_MAX)]
    pub other_max: f64,
    /// Write `runs.jsonl`, `tables.md` and `chart.svg` to this directory. New runs are appended to an
    /// existing `runs.jsonl`.
    #[arg(long, value_name = "DIR")]
    pub out: Option<PathBuf>,
    /// Keep the servers' data below this directory, and the process ids of peers in its file `pids`. Default:
    /// a temporary directory.
    #[arg(long, value_name = "DIR")]
    pub work: Option<PathBuf>,
    /// The `phalanx` binary. Default: the one next to this binary.
    #[arg(long, value_name = "FILE")]
    pub phalanx: Option<PathBuf>,
    /// The `nats-server` binary. Default: the one on the PATH.
    #[arg(long, value_name = "FILE", default_value = "nats-server")]
    pub nats_server: PathBuf,
    /// The directory with `rabbitmq-server` and `rabbitmqctl`; Erlang must be on the PATH. Default: that of
    /// Debian's package, whose scripts on the PATH switch to another user.
    #[arg(long, value_name = "DIR", default_value = "/usr/lib/rabbitmq/bin")]
    pub rabbitmq_scripts: PathBuf,
}
