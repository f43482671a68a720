//! The resource usage of nodes, and how long unreachable ones have been silent, for `phalanx cluster status`.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use phalanx_client::{ClusterStatus, NodeResources, NodeStatus};
use phalanx_operator::cluster::ClusterView;
use serde::Serialize;

use crate::terminal::messages::print::unix_ms;
use crate::terminal::output::{duration, millis, table, thousands};

/// The resource usage of each node that has reported it.
pub(super) type ResourcesByNode = BTreeMap<u64, NodeResources>;

/// The resource usage of a node, as `--output json` shows it.
#[derive(Serialize)]
pub(super) struct ResourcesJson {
    disk_free_bytes: Option<u64>,
    disk_bytes: Option<u64>,
    disk_nearly_full: bool,
    log_bytes: u64,
    log_bytes_max: u64,
    memory_bytes: u64,
    connections: u64,
    commit_p99_us: Option<u128>,
    fsync_p99_us: Option<u128>,
    started_ms: Option<u64>,
}

impl From<&NodeResources> for ResourcesJson {
    fn from(resources: &NodeResources) -> Self {
        Self {
            disk_free_bytes: resources.disk_free_bytes,
            disk_bytes: resources.disk_bytes,
            disk_nearly_full: resources.is_disk_nearly_full,
            log_bytes: resources.log_bytes,
            log_bytes_max: resources.log_bytes_max,
            memory_bytes: resources.memory_bytes,
            connections: resources.connections,
            commit_p99_us: resources.commit_p99.map(|took| took.as_micros()),
            fsync_p99_us: resources.fsync_p99.map(|took| took.as_micros()),
            started_ms: resources.started.map(unix_ms),
        }
    }
}

/// Collects the resource usage. A node that is silent or too old reports none.
pub(super) fn collect(cluster: &ClusterView) -> ResourcesByNode {
    cluster.reports.iter().filter_map(|(node, report)| Some((*node, report.status.resources?))).collect()
}

/// The table of the numbers, and a line for each silent node. Each begins on a new line.
pub(super) fn text(status: &ClusterStatus, resources: &ResourcesByNode) -> String {
    let now = SystemTime::now();
    let head = ["node", "disk free", "log", "memory", "connections", "fsync p99", "commit p99", "up for"];
    let rows: Vec<_> = resources.iter().map(|(node, resources)| row(*node, resources, now)).collect();
    let numbers = (!rows.is_empty()).then(|| table(&head, rows));
    let silences = status.nodes.iter().filter_map(|node| silence(node, now));
    numbers.into_iter().chain(silences).flat_map(|part| ["\n".to_owned(), part]).collect()
}

fn row(node: u64, resources: &NodeResources, now: SystemTime) -> Vec<String> {
    let mib = |bytes: u64| format!("{} MiB", thousands(bytes >> 20));
    let share = |part: u64, whole: u64| format!("{} ({} %)", mib(part), part * 100 / whole.max(1));
    let latency = |took: Duration| format!("{:.1} ms", took.as_secs_f64() * 1e3);
    let disk = resources.disk_free_bytes.zip(resources.disk_bytes).map(|(free, size)| share(free, size));
    vec![
        node.to_string(),
        disk.unwrap_or_default() + if resources.is_disk_nearly_full { ", FULL" } else { "" },
        share(resources.log_bytes, resources.log_bytes_max),
        if resources.memory_bytes > 0 { mib(resources.memory_bytes) } else { String::new() },
        thousands(resources.connections),
        resources.fsync_p99.map(latency).unwrap_or_default(),
        resources.commit_p99.map(latency).unwrap_or_default(),
        resources.started.map(|started| span(started, now)).unwrap_or_default(),
    ]
}

fn silence(node: &NodeStatus, now: SystemTime) -> Option<String> {
    let repair = match node.repair_at {
        Some(at) if at > now => format!("; its replicas are created on other nodes in {}", span(now, at)),
        Some(_) => "; its replicas are being created on other nodes".to_owned(),
        None => String::new(),
    };
    Some(format!("node {} has not answered for {}{repair}", node.node, span(node.silent_since?, now)))
}

fn span(from: SystemTime, until: SystemTime) -> String {
    duration(millis(until.duration_since(from).unwrap_or_default()))
}
