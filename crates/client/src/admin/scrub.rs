//! A node's scrubber, which verifies all its stored data, and the corruption that the node has found.

use std::time::SystemTime;

use phalanx_proto::v1;

use super::Admin;
use super::types::{non_zero, system_time};
use crate::call::Idempotency;
use crate::client::cluster_client;
use crate::error::Error;

/// The state of a node's scrubber and repairs. The counts start at 0 when the node starts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ScrubStatus {
    /// The number of completed passes.
    pub passes: u64,
    /// Whether a pass is in progress.
    pub is_running: bool,
    /// The bytes read by the current pass, or by the last one if none is running.
    pub read_bytes: u64,
    /// The bytes that were stored when that pass began.
    pub total_bytes: u64,
    /// When the last pass ended.
    pub finished: Option<SystemTime>,
    /// The number of rows and files that were found corrupt, by the scrubber or by any other reader.
    pub found: u64,
    /// The number of corrupt rows and files that were repaired.
    pub repaired: u64,
    /// The number of corrupt rows and files that are waiting for repair.
    pub pending: u64,
    /// The newest findings, oldest first.
    pub findings: Vec<ScrubFinding>,
    /// The number of messages that no replica can read.
    pub unreadable_count: u64,
    /// The first 100 messages that no replica can read.
    pub unreadable: Vec<UnreadableMessage>,
}

/// A case of corruption, and what was done about it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ScrubFinding {
    /// When the finding was recorded.
    pub time: SystemTime,
    /// The Raft group of the affected replica, or `None` if the finding concerns the whole node.
    pub group: Option<u64>,
    /// A human-readable description.
    pub text: String,
}

/// A message that no replica can read.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct UnreadableMessage {
    /// The namespace of the message's queue.
    pub namespace: String,
    /// The queue or topic that holds the message.
    pub queue: String,
    /// The message's position in its queue or topic.
    pub sequence: u64,
    /// Whether the body is permanently lost, because it is corrupt on all replicas. Otherwise a disk or node
    /// may still come back.
    pub is_lost: bool,
}

impl ScrubStatus {
    pub(super) fn from_wire(wire: v1::ScrubStatus) -> Self {
        let finding = |v1::ScrubFinding { time_ms, group, text }| ScrubFinding {
            time: system_time(time_ms),
            group,
            text,
        };
        let message = |v1::UnreadableMessage { namespace, queue, sequence, is_lost }| UnreadableMessage {
            namespace,
            queue,
            sequence,
            is_lost,
        };
        Self {
            passes: wire.passes,
            is_running: wire.is_running,
            read_bytes: wire.read_bytes,
            total_bytes: wire.total_bytes,
            finished: non_zero(wire.finished_ms).map(system_time),
            found: wire.found,
            repaired: wire.repaired,
            pending: wire.pending,
            findings: wire.findings.into_iter().map(finding).collect(),
            unreadable_count: wire.unreadable_count,
            unreadable: wire.unreadable.into_iter().map(message).collect(),
        }
    }
}

impl Admin {
    /// Starts a pass in which a node verifies all its stored data, and returns the number of that pass.
    ///
    /// The pass is complete when [`ScrubStatus::passes`] in the node's [report](Self::report_of) reaches this
    /// number.
    ///
    /// # Errors
    /// Returns [`Error::Unavailable`] if the node is unreachable, [`Error::Invalid`] if there is no such
    /// node, and an [unsupported](Error::is_unsupported) error if it runs an older version.
    pub async fn start_scrub(&self, node: u64) -> Result<u64, Error> {
        let call =
            self.client.shared.call(self.to_any_node(Idempotency::Idempotent), |target, _| async move {
                cluster_client(&target).start_scrub(v1::StartScrubRequest { node }).await
            });
        Ok(call.await?.pass_number)
    }
}
