//! The workloads, the same for every system.

mod fill;
mod full_window;
mod idle;
mod kill_leader;
mod many_connections;
mod overload;

use std::time::Duration;

use clap::ValueEnum;
use phalanx_bench::load::{Load, LoadPlan, LoadResult, Quantiles, StopAfter};
use phalanx_bench::machine::ResourceMonitor;
use serde::{Deserialize, Serialize};

use crate::report::Record;
use crate::system::{ClientOptions, RunPaths, System, SystemName};
use crate::target::Target as _;
use crate::{Error, disk, limits};

/// The workloads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[value(rename_all = "kebab-case")]
pub enum Workload {
    /// One producer, one send in flight, one consumer: latency.
    W1,
    /// One queue, 4 producers and 4 consumers with windows of 256, one ack per message: throughput.
    W2,
    /// W2 with bodies of 1 KiB.
    #[value(name = "w2-1k")]
    #[serde(rename = "w2-1k")]
    W2Large,
    /// W2 through AMQP 0-9-1, with four headers and the usual properties.
    W2Headers,
    /// 16 queues, each with a producer and a consumer. As many messages are in flight as in W2.
    W3,
    /// W3 through AMQP 0-9-1, with four headers and the usual properties.
    W3Headers,
    /// Fill a queue, then drain it.
    W4,
    /// Kill the leader with `kill -9` during W2.
    W5,
    /// Offer three times the throughput of W2.
    W6,
    /// W2 with thousands of other connections whose consumers wait.
    W7,
    /// No load.
    Idle,
}

impl Workload {
    /// Name on the command line and in reports.
    pub fn text(self) -> &'static str {
        match self {
            Self::W1 => "w1",
            Self::W2 => "w2",
            Self::W2Large => "w2-1k",
            Self::W2Headers => "w2-headers",
            Self::W3 => "w3",
            Self::W3Headers => "w3-headers",
            Self::W4 => "w4",
            Self::W5 => "w5",
            Self::W6 => "w6",
            Self::W7 => "w7",
            Self::Idle => "idle",
        }
    }

    /// Whether the workload is run on this system.
    pub fn runs_on(self, system: SystemName) -> bool {
        match self {
            Self::W1 | Self::W2 | Self::W2Large | Self::W3 => true,
            Self::W2Headers | Self::W3Headers => {
                matches!(system, SystemName::PhalanxAmqp | SystemName::Rabbitmq)
            }
            // A million messages synced one by one take an hour.
            Self::W4 => !matches!(system, SystemName::NatsFsync | SystemName::NatsBatchFsync),
            // Redis runs as a single node, and the clients for NATS's batches, Pub/Sub and AMQP 1.0 do not
            // reconnect.
            Self::W5 => !matches!(
                system,
                SystemName::Redis
                    | SystemName::NatsBatch
                    | SystemName::NatsBatchFsync
                    | SystemName::PhalanxPubsub
                    | SystemName::PhalanxServicebus
                    | SystemName::RabbitmqAmqp10
            ),
            // These workloads check the limits of Phalanx alone.
            Self::W6 => matches!(system, SystemName::Phalanx | SystemName::PhalanxAmqp),
            Self::Idle => system == SystemName::Phalanx,
            Self::W7 => matches!(system, SystemName::Phalanx | SystemName::PhalanxPubsub),
        }
    }
}

/// Sizes of the workloads.
#[derive(Clone, Copy, Debug)]
pub struct Sizes {
    /// Time of W2 before the workload.
    pub warm_up: Duration,
    /// Counted time of timed workloads.
    pub span: Duration,
    /// W5: counted time, long enough for the slowest failover.
    pub kill_span: Duration,
    /// W6: duration of the overload.
    pub overload_span: Duration,
    /// W4: number of messages.
    pub messages: u64,
    /// W4: size of a message body, bytes.
    pub body_bytes: usize,
    /// W7: number of idle connections.
    pub connections: usize,
}

/// A running system, and the measurement of its processes.
struct WorkloadRun<S: System> {
    system: S,
    watch: ResourceMonitor,
    sizes: Sizes,
}

/// Queue of the workloads that use a single one.
const QUEUE: &str = "bench";
const WARM_UP_QUEUE: &str = "warm-up";

/// Starts the system, runs the workload on it, ends the system, and returns the results.
///
/// # Errors
/// When the system cannot run, or does not do what the workload needs.
pub async fn run<S: System>(
    name: SystemName,
    workload: Workload,
    sizes: Sizes,
    paths: &RunPaths,
) -> Result<Record, Error> {
    let probe = disk::measure_sync_latency(&paths.dir)?;
    let system = S::start(paths).await?;
    if !sizes.warm_up.is_zero() {
        warm_up(&system, sizes.warm_up).await?;
    }
    let watch = ResourceMonitor::start(pids(&system));
    let mut record = Record::new(name, system.version(), workload, probe);
    let mut stage = WorkloadRun { system, watch, sizes };
    match workload {
        Workload::W1
        | Workload::W2
        | Workload::W2Large
        | Workload::W2Headers
        | Workload::W3
        | Workload::W3Headers => {
            full_window::run(&mut stage, workload, &mut record).await?;
        }
        Workload::W4 => fill::run(&mut stage, &mut record).await?,
        Workload::W5 => kill_leader::run(&mut stage, &mut record).await?,
        Workload::W6 => overload::run(&mut stage, &mut record).await?,
        Workload::W7 => many_connections::run(&mut stage, &mut record).await?,
        Workload::Idle => idle::run(&mut stage, &mut record).await?,
    }
    let WorkloadRun { system, mut watch, .. } = stage;
    let usage = watch.finish();
    record.peak_mb = Some(usage.server_peak_mb);
    record.other_percent = usage.other_percent;
    record.generator_cpu_seconds = usage.own_cpu_seconds;
    record.server_cpu_seconds = usage.server_cpu_seconds;
    record.ended_nodes = usage.ended;
    if record.confirmed > 0 {
        record.cpu_seconds_per_million = Some(usage.server_cpu_seconds / record.confirmed as f64 * 1e6);
    }
    // The other workloads build no backlog, so they would only measure the size of empty logs.
    if matches!(workload, Workload::W4 | Workload::W6) {
        tokio::time::sleep(limits::DISK_SETTLE).await;
        let bytes: u64 = system.data_dirs().iter().map(|dir| disk::bytes_on_disk(dir)).sum();
        record.disk_mb = Some(bytes as f64 / 1e6);
    }
    system.stop().await?;
    Ok(record)
}

/// Lets new servers load their code and grow their heaps, and leaves them without a queue.
async fn warm_up<S: System>(system: &S, span: Duration) -> Result<(), Error> {
    let target = system.connect(ClientOptions::default()).await?;
    target.create_queue(WARM_UP_QUEUE).await?;
    let plan = LoadPlan::full(StopAfter::Time(span));
    Load::start(&target, &[WARM_UP_QUEUE.to_owned()], plan).await?.finish().await?;
    Ok(target.delete_queue(WARM_UP_QUEUE).await?)
}

fn pids<S: System>(system: &S) -> Vec<u32> {
    system.pids().into_iter().flatten().collect()
}

impl Record {
    /// Copies the results of the main load of a workload.
    fn set_results(&mut self, outcome: &LoadResult) {
        self.confirmed += outcome.confirmed;
        self.sent_per_second = Some(outcome.sent_per_second());
        self.consumed_per_second = Some(outcome.consumed_per_second());
        self.send_ms = Quantiles::of(&outcome.send_latencies);
        self.end_to_end_ms = Quantiles::of(&outcome.end_to_end_latencies);
        self.gap_seconds = Some(outcome.gap.as_secs_f64());
        self.refused = outcome.refused;
        self.refused_without_delay = outcome.refused_without_delay;
        self.unknown = outcome.unknown;
        self.held_back = outcome.held_back;
        self.first_error.clone_from(&outcome.first_error);
        self.verdict = outcome.verdict;
    }
}
