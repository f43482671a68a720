//! A node's resource usage and recent latencies, for `Cluster.Status`.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::Mutex;
use phalanx_os::descriptors;
use phalanx_proto::v1;

use super::node_state::NodeState;
use crate::net::descriptors::DescriptorBudget;
use crate::platform::histogram::{Histogram, HistogramTotals};

/// Interval between two samples of the histograms. Percentiles cover the last one to two intervals.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(30);

/// The inputs of [`report`] that no other part of the node provides.
pub struct ResourceMonitor {
    /// The node's monotonic time at its start.
    started: Duration,
    /// The latencies of writes to the log.
    log_writes: Arc<Histogram>,
    /// Reads the resident memory of the process, if the platform reports it.
    pub(crate) resident_bytes: fn() -> Option<u64>,
    descriptors: Option<Arc<DescriptorBudget>>,
    /// The last two samples, the older one first.
    samples: Mutex<[LatencySample; 2]>,
}

/// A snapshot of the latency histograms. They are cumulative, so recent latencies are the difference of two
/// snapshots.
#[derive(Clone, Default)]
struct LatencySample {
    commits: HistogramTotals,
    log_writes: HistogramTotals,
}

impl ResourceMonitor {
    /// Creates the monitor of a node that started at the monotonic time `started`.
    pub(crate) fn new(
        started: Duration,
        log_writes: Arc<Histogram>,
        resident_bytes: fn() -> Option<u64>,
        descriptors: Option<Arc<DescriptorBudget>>,
    ) -> Self {
        Self { started, log_writes, resident_bytes, descriptors, samples: Mutex::default() }
    }
}

/// Samples the histograms until the node stops.
pub async fn run(state: Arc<NodeState>) {
    while state.stop.run_until_cancelled(tokio::time::sleep(SAMPLE_INTERVAL)).await.is_some() {
        let sample = take_sample(&state);
        let mut samples = state.resources.samples.lock();
        samples[0] = std::mem::replace(&mut samples[1], sample);
    }
}

/// Reports this node's current resource usage.
#[must_use]
pub fn report(state: &NodeState) -> v1::NodeResources {
    let monitor = &state.resources;
    let earlier = monitor.samples.lock()[0].clone();
    let now = take_sample(state);
    let uptime = state.clock.monotonic().saturating_sub(monitor.started);
    let (disk_free_bytes, disk_bytes) =
        state.disk_monitor.free_bytes().map_or((0, 0), |free| (free, state.disk_monitor.total_bytes()));
    let memory_bytes = (monitor.resident_bytes)();
    v1::NodeResources {
        disk_free_bytes,
        disk_bytes,
        is_disk_nearly_full: state.disk_monitor.is_low(),
        log_bytes: state.groups.disk_usage().log_bytes,
        log_bytes_max: state.config.wal.budget_bytes,
        memory_bytes: memory_bytes.unwrap_or(0),
        connections: state.call_metrics.connections.load(Ordering::Relaxed),
        commit_p99_us: now.commits.p99_us_since(&earlier.commits).unwrap_or(0),
        fsync_p99_us: now.log_writes.p99_us_since(&earlier.log_writes).unwrap_or(0),
        started_ms: state.clock.wall_ms().saturating_sub(uptime.as_millis() as u64),
        disk_free_bytes_min: state.disk_monitor.free_bytes_min(),
        memory_bytes_max: state.config.limits.memory_budget_bytes(),
        // A simulated node has no memory figure, because it has no process of its own.
        process: memory_bytes.and_then(|_| describe_process(monitor.descriptors.as_deref()?)),
    }
}

fn describe_process(budget: &DescriptorBudget) -> Option<v1::NodeProcess> {
    let open_files = descriptors::open_count()?;
    Some(v1::NodeProcess {
        pid: std::process::id(),
        processors: std::thread::available_parallelism().ok()?.get() as u32,
        open_files,
        // Not the process's limit: the budget refuses clients long before it, so no alert would fire.
        open_files_max: open_files + budget.free_for_clients(),
    })
}

fn take_sample(state: &NodeState) -> LatencySample {
    let mut sample = LatencySample::default();
    state.resources.log_writes.add_to(&mut sample.log_writes);
    for replica in state.replicas() {
        replica.batcher.traffic().commit_times.add_to(&mut sample.commits);
    }
    sample
}
