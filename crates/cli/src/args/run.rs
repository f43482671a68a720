//! Arguments of `phalanx server`, `console`, `demo` and `bench`.

use std::path::PathBuf;

use clap::{Args, ValueEnum};

/// Arguments of `demo`.
#[derive(Debug, Args)]
pub struct DemoArgs {
    /// Messages to send.
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u64).range(1..=100_000_000))]
    pub messages: u64,
    /// Keep the nodes' data and logs in this directory instead of a temporary one.
    #[arg(long, value_name = "DIR")]
    pub data: Option<PathBuf>,
}

/// Arguments of `console`.
#[derive(Debug, Args)]
pub struct ConsoleArgs {
    /// Port, or address on loopback, to serve it on [default: 7720, or a free port if that is taken].
    #[arg(long, value_name = "ADDRESS")]
    pub listen: Option<String>,
    /// Name of the cluster at the top of each page [default: that of the context, or the first server].
    #[arg(long)]
    pub name: Option<String>,
}

/// Arguments of `server`.
#[derive(Debug, Args)]
pub struct ServerArgs {
    /// Configuration file (TOML, YAML or JSON). `PHALANX_` environment variables override it.
    #[arg(long, short = 'c', value_name = "FILE")]
    pub config: PathBuf,
    /// Check the configuration, and exit.
    #[arg(long)]
    pub check: bool,
    /// Allow unencrypted connections on addresses other than loopback.
    #[arg(long)]
    pub insecure: bool,
    /// If this node is empty, join the cluster of these nodes instead of founding one: their peer addresses,
    /// comma-separated.
    #[arg(long, value_name = "HOST:PORT")]
    pub join: Option<String>,
    /// Stop when standard input closes, so that the node does not outlive the program that started it.
    #[arg(long, hide = true)]
    pub until_stdin_closes: bool,
    /// Write the log as JSON lines. `PHALANX_LOG` sets what is logged, such as `info` or
    /// `phalanx_raft=debug`.
    #[arg(long)]
    pub log_json: bool,
}

/// Workloads of `bench`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Workload {
    /// One producer with one send in flight: latency.
    W1,
    /// Four producers with windows of 256, four consumers with windows of 256, one ack per message:
    /// throughput.
    W2,
    /// 16 queues, each with a producer and a consumer with windows of 64: throughput of all shards.
    W3,
}

/// Arguments of `bench`.
#[derive(Debug, Args)]
pub struct BenchArgs {
    /// Workloads to run. Default: w1 and w2.
    #[arg(value_enum)]
    pub workloads: Vec<Workload>,
    /// Duration of each workload, such as 30s.
    #[arg(long, default_value_t = 10, visible_alias = "duration", value_parser = super::seconds_in(1..=3600))]
    pub seconds: u64,
    /// Size of a message body, such as 1KiB. The first 16 bytes hold its number and the time of the send.
    #[arg(long, default_value_t = 256, value_parser = super::bytes_in(16..=1_048_576))]
    pub size: u32,
    /// Start three nodes for the run, instead of using a running cluster.
    #[arg(long)]
    pub spawn: bool,
    /// Producers of W2.
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..=64))]
    pub producers: u32,
    /// Consumers of W2; 0 to leave the messages in the queue.
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u32).range(0..=64))]
    pub consumers: u32,
    /// Window of each producer and each consumer of W2, in messages.
    #[arg(long, default_value_t = 256, value_parser = clap::value_parser!(u32).range(1..=16_384))]
    pub window: u32,
    /// Queues of W3.
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u32).range(1..=1_024))]
    pub queues: u32,
    /// Use partitioned queues with this many parts. Their messages have no order to check.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=64))]
    pub parts: Option<u32>,
}
