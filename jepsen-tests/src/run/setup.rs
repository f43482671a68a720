//! Sets up what a run needs: network, machines, cluster.

use std::path::PathBuf;

use super::Settings;
use crate::check::parts::PARTS;
use crate::cluster::{Cluster, ClusterConfig, Node};
use crate::machine::{ControlledMachines, Machines, PageCache};
use crate::nemesis::{DESCRIPTORS_MAX, Fault, Needs, SLOW_COPY_LOG_BYTES};
use crate::net::{self, Namespaces, Network, Proxies};
use crate::workload::gateways;

/// Number of shards: few, so that each has work.
pub const SHARDS: u64 = 2;
/// Replicas of each shard when nodes come and go.
const COPIES_WITH_SPARES: usize = 3;
/// The fewest segments with which a node starts.
const SEGMENTS_MIN: u64 = 5;
/// Half a segment must hold the largest request, and this much more.
const REQUEST_MARGIN_BYTES: u64 = 264 << 10;
/// The limit on requests where segments allow it, as in runs with the usual segments.
const REQUEST_BYTES_MAX: u64 = 1536 << 10;
/// Settings with which a scrubber makes a pass every few seconds.
const QUICK_SCRUB: [(&str, u64); 2] =
    [("PHALANX_SCRUB_BYTES_PER_SECOND", 16 << 20), ("PHALANX_SCRUB_INTERVAL_SECONDS", 3)];
/// Settings with which the log lasts 10 s of the workload `archive`, and a copy of that takes over 24 s.
const SLOW_COPY: [(&str, u64); 4] = [
    ("PHALANX_WAL_SEGMENT_BYTES", 1 << 20),
    ("PHALANX_WAL_BUDGET_BYTES", SLOW_COPY_LOG_BYTES),
    ("PHALANX_LIMITS_REQUEST_BYTES", 128 << 10),
    ("PHALANX_LIMITS_COPY_BYTES_PER_SECOND", 1 << 20),
];

/// The cluster, not started, and its machines.
pub async fn build(settings: &Settings) -> Result<(Cluster, Box<dyn Machines>), String> {
    let dir = std::path::absolute(&settings.dir).map_err(|error| error.to_string())?;
    let needs = |what| settings.faults.iter().any(|fault| fault.needs() == what);
    let has_standby = settings.has_workload("standby") || settings.has_workload("cold-copy");
    let hosts = settings.nodes + u64::from(has_standby);
    let network = if net::is_inside() {
        let made = Namespaces::new(hosts, settings.seed).await;
        Network::Namespaces(made.map_err(|error| format!("namespaces: {error}"))?)
    } else {
        let made = Proxies::new(hosts).await;
        Network::Proxies(made.map_err(|error| format!("proxies on 127.77.0.0/16: {error}"))?)
    };
    let data_dirs: Vec<PathBuf> =
        (1..=settings.nodes).map(|id| dir.join(format!("node-{id}/data"))).collect();
    let mut machines = ControlledMachines::default();
    if needs(Needs::Fuse) {
        machines
            .mount(&data_dirs, PageCache::Off)
            .map_err(|error| format!("a disk cannot be mounted: {error}"))?;
    }
    let engine = if settings.seed.is_multiple_of(4) { "redb" } else { "sled" };
    let nodes = data_dirs.len();
    // A node that leaves needs others that take over its replicas.
    let copies = if needs(Needs::SpareNodes) { COPIES_WITH_SPARES } else { nodes };
    let spec = ClusterConfig {
        binary: settings.binary.clone(),
        dir,
        data_dirs,
        shards: if settings.has_workload("parts") { PARTS.into() } else { SHARDS },
        copies,
        engine,
        gateways: gateways::needed_by(&settings.workload),
        has_standby,
    };
    let mut cluster = Cluster::prepare(&spec, network).map_err(|error| error.to_string())?;
    if needs(Needs::FakeTime) {
        let dirs: Vec<PathBuf> = cluster.nodes().iter().map(|node| node.dir().to_owned()).collect();
        let clocks = machines.make_clocks(&dirs).map_err(|error| format!("clocks: {error}"))?;
        for (node, variables) in cluster.nodes().iter_mut().zip(clocks) {
            for (name, value) in variables {
                node.set_environment(name, value);
            }
        }
    }
    for node in cluster.nodes_and_standby() {
        if let Some(canary) = &settings.canary {
            node.set_environment("CANARY", canary.clone());
        }
        if let Some(bytes) = settings.segment_bytes {
            size_log(node, bytes);
        }
        prepare_for_ailments(node, &settings.faults);
    }
    Ok((cluster, Box::new(machines)))
}

/// Gives a node the shortest log that is valid with these segments, and a limit on requests that fits.
fn size_log(node: &mut Node, segment_bytes: u64) {
    let request_bytes = (segment_bytes / 2 - REQUEST_MARGIN_BYTES).min(REQUEST_BYTES_MAX);
    node.set_environment("PHALANX_WAL_SEGMENT_BYTES", segment_bytes.to_string());
    node.set_environment("PHALANX_WAL_BUDGET_BYTES", (SEGMENTS_MIN * segment_bytes).to_string());
    node.set_environment("PHALANX_LIMITS_REQUEST_BYTES", request_bytes.to_string());
}

fn prepare_for_ailments(node: &mut Node, faults: &[Fault]) {
    let mut variables = Vec::new();
    if faults.iter().any(|fault| fault.is_rot()) {
        variables.extend(QUICK_SCRUB);
    }
    if faults.contains(&Fault::SlowCopy) {
        variables.extend(SLOW_COPY);
    }
    for (name, value) in variables {
        node.set_environment(name, value.to_string());
    }
    if faults.contains(&Fault::Descriptors) {
        node.limit_descriptors(DESCRIPTORS_MAX);
    }
}
