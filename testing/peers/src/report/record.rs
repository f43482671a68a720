//! The result of a run, which is stored as a line of JSON.

use phalanx_bench::load::Quantiles;
use phalanx_bench::load::check::Violations;
use serde::{Deserialize, Serialize};

use crate::disk::SyncLatency;
use crate::system::SystemName;
use crate::workload::Workload;

/// Results of one run of one workload on one system. `None`: the workload does not measure this.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Record {
    /// The system.
    pub system: SystemName,
    /// Product and version, as the system reports them.
    pub version: String,
    /// The workload.
    pub workload: Workload,
    /// Number of the run among its repetitions, from 1.
    pub repeat: u32,
    /// Size of a message body, bytes.
    pub body_bytes: usize,
    /// Latency of the disk just before the run.
    pub probe: SyncLatency,
    /// All confirmed messages.
    pub confirmed: u64,
    /// Confirmations per second.
    pub sent_per_second: Option<f64>,
    /// Deliveries per second.
    pub consumed_per_second: Option<f64>,
    /// Latency from send to confirmation.
    pub send_ms: Option<Quantiles>,
    /// Latency from send to delivery.
    pub end_to_end_ms: Option<Quantiles>,
    /// CPU time of all server processes per million messages, seconds.
    pub cpu_seconds_per_million: Option<f64>,
    /// CPU time of all server processes, seconds.
    pub server_cpu_seconds: f64,
    /// CPU time of the load generator, seconds.
    pub generator_cpu_seconds: f64,
    /// Peak resident memory of all server processes, MB.
    pub peak_mb: Option<f64>,
    /// W4 and W6: disk space of the servers' data at the end, MB.
    pub disk_mb: Option<f64>,
    /// Longest time without a confirmation; in W5, after the kill.
    pub gap_seconds: Option<f64>,
    /// Sends that were refused.
    pub refused: u64,
    /// Refused sends for which the system did not say when to try again.
    pub refused_without_delay: u64,
    /// Sends with an unknown outcome.
    pub unknown: u64,
    /// W6: sends that were due, but did not fit into the window.
    pub held_back: u64,
    /// W6: throughput of W2 just before, messages per second.
    pub capacity_per_second: Option<f64>,
    /// W6: 99th percentile of the send latency in that measurement, ms.
    pub capacity_p99_ms: Option<f64>,
    /// W6: offered load, messages per second.
    pub offered_per_second: Option<f64>,
    /// W7: idle connections.
    pub connections: Option<usize>,
    /// W7: additional resident memory of all servers per idle connection, KiB.
    pub kib_per_connection: Option<f64>,
    /// Idle: CPU time of all servers, percent of one core.
    pub idle_core_percent: Option<f64>,
    /// Server processes that ended unexpectedly.
    pub ended_nodes: usize,
    /// Broken guarantees.
    #[serde(flatten)]
    pub verdict: Violations,
    /// Error message of the first failed send.
    pub first_error: Option<String>,
    /// Share of the machine that other processes used, percent.
    pub other_percent: f64,
    /// Whether the run counts, because other processes used little enough of the machine.
    pub is_kept: bool,
}

impl Record {
    /// Creates a record without results.
    pub fn new(system: SystemName, version: &str, workload: Workload, probe: SyncLatency) -> Self {
        Self {
            system,
            version: version.to_owned(),
            workload,
            repeat: 1,
            body_bytes: crate::limits::BODY_BYTES,
            probe,
            confirmed: 0,
            sent_per_second: None,
            consumed_per_second: None,
            send_ms: None,
            end_to_end_ms: None,
            cpu_seconds_per_million: None,
            server_cpu_seconds: 0.0,
            generator_cpu_seconds: 0.0,
            peak_mb: None,
            disk_mb: None,
            gap_seconds: None,
            refused: 0,
            refused_without_delay: 0,
            unknown: 0,
            held_back: 0,
            capacity_per_second: None,
            capacity_p99_ms: None,
            offered_per_second: None,
            connections: None,
            kib_per_connection: None,
            idle_core_percent: None,
            ended_nodes: 0,
            verdict: Violations::default(),
            first_error: None,
            other_percent: 0.0,
            is_kept: true,
        }
    }

    /// Messages per second that were both sent and delivered.
    pub fn throughput_per_second(&self) -> Option<f64> {
        Some(self.sent_per_second?.min(self.consumed_per_second?))
    }

    /// Whether a guarantee was broken that every system gives: confirmed messages arrive unchanged.
    pub fn has_failed(&self) -> bool {
        self.verdict.lost > 0 || self.verdict.foreign > 0 || self.ended_nodes > 0
    }
}
