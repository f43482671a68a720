//! Arguments of `phalanx server`, `console`, `demo` and `bench`.

use std::path::PathBuf;

use clap::{Args, ValueEnum};

/// Arguments of `demo`.
#[derive(Debug, Args)]
pub struct DemoArgs {
    /// Number of messages to send.
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u64).range(1..=100_000_000))]
    pub messages: u64,
    /// Keep the nodes' data and logs in this directory instead of a temporary one.
    #[arg(long, value_name = "DIR")]
    pub data: Option<PathBuf>,
}

/// Arguments of `console`.
#[derive(Debug, Args)]
pub struct ConsoleArgs {
    /// Port or loopback address to listen on [default: 7720, or a free port if that is taken].
    #[arg(long, value_name = "ADDRESS")]
    pub listen: Option<String>,
    /// Cluster name to show at the top of each page [default: the name of the context, or the first server].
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
    /// Join an existing cluster instead of creating a new one, if this node has no data yet. Takes the peer
    /// addresses of its nodes, comma-separated.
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
    /// Latency: one producer with one send in flight.
    W1,
    /// Throughput: four producers and four consumers, each with a window of 256, and one ack per message.
    W2,
    /// Throughput of all shards: 16 queues, each with a producer and a consumer that have windows of 64.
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
    /// Size of a message body, such as 1KiB. The first 16 bytes hold the message's number and send time.
    #[arg(help_heading = "Load")]
    #[arg(long, default_value_t = 256, value_parser = super::bytes_in(16..=1_048_576))]
    pub size: u32,
    /// Start three nodes for the run, instead of using a running cluster.
    #[arg(long)]
    pub spawn: bool,
    /// Number of producers in W2.
    #[arg(help_heading = "Load")]
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..=64))]
    pub producers: u32,
    /// Number of consumers in W2; 0 leaves the messages in the queue.
    #[arg(help_heading = "Load")]
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u32).range(0..=64))]
    pub consumers: u32,
    /// Window of each producer and each consumer in W2, in messages.
    #[arg(help_heading = "Load")]
    #[arg(long, default_value_t = 256, value_parser = clap::value_parser!(u32).range(1..=16_384))]
    pub window: u32,
    /// Number of queues in W3.
    #[arg(help_heading = "Load")]
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u32).range(1..=1_024))]
    pub queues: u32,
    /// Use partitioned queues with this many parts. Message order is then not checked.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=64), help_heading = "Load")]
    pub parts: Option<u32>,
}
