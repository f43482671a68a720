//! The status of one certain node, and what it uses of its machine.

use std::time::{Duration, SystemTime};

use phalanx_proto::v1;

use super::types::{non_zero, system_time};
use super::{Admin, ClusterStatus};
use crate::error::Error;

/// What a node uses of its machine, and how fast it has been of late.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeResources {
    /// Free on the file system of its data directory; `None`: not known.
    pub disk_free_bytes: Option<u64>,
    /// Size of that file system; `None`: not known.
    pub disk_bytes: Option<u64>,
    /// Whether it refuses messages for want of disk space.
    pub is_disk_nearly_full: bool,
    /// Segments of its log that hold something needed.
    pub log_bytes: u64,
    /// Disk space that its log may use.
    pub log_bytes_max: u64,
    /// Resident memory of its process; 0: not known.
    pub memory_bytes: u64,
    /// Open connections of clients.
    pub connections: u64,
    /// 99th percentile of the commits that it led in about the last minute; `None`: there were none.
    pub commit_p99: Option<Duration>,
    /// The same for writes to its log, each with its fsync.
    pub fsync_p99: Option<Duration>,
    /// When it started.
    pub started: Option<SystemTime>,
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
        }
    }
}

impl Admin {
    /// Like [`Self::status`], as this node sees it. Whichever node answers asks it, so the client need not
    /// reach it.
    ///
    /// # Errors
    /// [`Error::Unavailable`] when that node is silent, after half a second at most once the others have
    /// noticed; [`Error::Invalid`] when there is no such node; an error that
    /// [`is_unsupported`](Error::is_unsupported) when the node that answers is too old to ask another.
    pub async fn status_of(&self, node: u64) -> Result<ClusterStatus, Error> {
        Ok(self.report_of(node).await?.status)
    }
}
