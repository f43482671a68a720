//! The status of a specific node, and its resource usage.

use std::time::{Duration, SystemTime};

use phalanx_proto::v1;

use super::types::{non_zero, system_time};
use super::{Admin, ClusterStatus};
use crate::error::Error;

/// A node's resource usage and recent latencies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeResources {
    /// Free bytes on the file system of the data directory, if known.
    pub disk_free_bytes: Option<u64>,
    /// Total bytes of the file system of the data directory, if known.
    pub disk_bytes: Option<u64>,
    /// Whether the node rejects messages because it is low on disk space.
    pub is_disk_nearly_full: bool,
    /// The size of the log segments that are still needed, in bytes.
    pub log_bytes: u64,
    /// The disk space that the log may use, in bytes.
    pub log_bytes_max: u64,
    /// The resident memory of the node's process in bytes, or 0 if it is unknown.
    pub memory_bytes: u64,
    /// The number of open client connections.
    pub connections: u64,
    /// The 99th percentile latency of the commits that the node led in about the last minute, or `None` if
    /// there were none.
    pub commit_p99: Option<Duration>,
    /// The 99th percentile latency of log writes, including their fsync, in about the last minute, or `None`
    /// if there were none.
    pub fsync_p99: Option<Duration>,
    /// When the node started.
    pub started: Option<SystemTime>,
    /// The free disk space below which the node rejects messages, in bytes, if known.
    pub disk_free_bytes_min: Option<u64>,
    /// The node's memory budget in bytes, if known.
    pub memory_bytes_max: Option<u64>,
    /// The id of the node's process, if known.
    pub pid: Option<u32>,
    /// The number of processors that the node may use, if known.
    pub processors: Option<u32>,
    /// The number of the node's open file descriptors, if known.
    pub open_files: Option<u64>,
    /// The value of `open_files` at which no descriptor is left for clients, if known.
    pub open_files_max: Option<u64>,
}

impl NodeResources {
    pub(super) fn from_wire(resources: v1::NodeResources) -> Self {
        let disk_bytes = non_zero(resources.disk_bytes);
        Self {
            disk_free_bytes: disk_bytes.map(|_| resources.disk_free_bytes),
            disk_bytes,
            is_disk_nearly_full: resources.is_disk_nearly_full,
            log_bytes: resources.log_bytes,
            log_bytes_max: resources.log_bytes_max,
            memory_bytes: resources.memory_bytes,
            connections: resources.connections,
            commit_p99: non_zero(resources.commit_p99_us).map(Duration::from_micros),
            fsync_p99: non_zero(resources.fsync_p99_us).map(Duration::from_micros),
            started: non_zero(resources.started_ms).map(system_time),
            disk_free_bytes_min: non_zero(resources.disk_free_bytes_min),
            memory_bytes_max: non_zero(resources.memory_bytes_max),
            pid: resources.process.map(|process| process.pid),
            processors: resources.process.map(|process| process.processors),
            open_files: resources.process.map(|process| process.open_files),
            open_files_max: resources.process.map(|process| process.open_files_max),
        }
    }
}

impl Admin {
    /// Returns the cluster's [status](Self::status) as seen by the node with this id. Any node relays the
    /// call, so the client need not be able to reach that node.
    ///
    /// # Errors
    /// Returns [`Error::Unavailable`] if that node is unreachable, which takes at most half a second once the
    /// other nodes have noticed. Returns [`Error::Invalid`] if there is no such node, and an
    /// [unsupported](Error::is_unsupported) error if the responding node is too old to relay the call.
    pub async fn status_of(&self, node: u64) -> Result<ClusterStatus, Error> {
        Ok(self.report_of(node).await?.status)
    }
}
