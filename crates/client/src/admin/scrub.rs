//! The scrubber of a node, which reads all its stored data, and the damage that the node has found.

use std::time::SystemTime;

use phalanx_proto::v1;

use super::Admin;
use super::types::{non_zero, system_time};
use crate::call::Idempotency;
use crate::client::cluster_client;
use crate::error::Error;

/// What a node says of its scrubber and its repairs. Counts are since its start.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ScrubStatus {
    /// Passes that have ended.
    pub passes: u64,
    /// Whether a pass is under way.
    pub is_running: bool,
    /// What that pass has read, or else the last one.
    pub read_bytes: u64,
    /// What was stored when it began.
    pub total_bytes: u64,
    /// When the last pass ended.
    pub finished: Option<SystemTime>,
    /// Rows and files that were found damaged, by the scrubber or by any other reader.
    pub found: u64,
    /// Those that were repaired.
    pub repaired: u64,
    /// Those that wait for their repair now.
    pub pending: u64,
    /// The newest findings, oldest first.
    pub findings: Vec<ScrubFinding>,
    /// Messages that no replica can read.
    pub unreadable_count: u64,
    /// The first 100 of them.
    pub unreadable: Vec<UnreadableMessage>,
}

/// Something that was damaged, and what was done about it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ScrubFinding {
    /// When.
    pub time: SystemTime,
    /// The group of the replica; `None`: it concerns the whole node.
    pub group: Option<u64>,
    /// For people.
    pub text: String,
}

/// A message that no replica can read.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct UnreadableMessage {
    /// Namespace of its queue.
    pub namespace: String,
    /// Its queue or topic.
    pub queue: String,
    /// Its position there.
    pub sequence: u64,
    /// All replicas have wrong bytes, so its body was given up. Otherwise a disk or a node may yet come back.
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
    /// Has a node check all its stored data now. Returns the number of that pass: it has ended when
    /// [`ScrubStatus::passes`] in the node's [report](Self::report_of) reaches it.
    ///
    /// # Errors
    /// [`Error::Unavailable`] when the node is silent; [`Error::Invalid`] when there is no such node; an error
    /// that [`is_unsupported`](Error::is_unsupported) for an older version.
    pub async fn start_scrub(&self, node: u64) -> Result<u64, Error> {
        let call =
            self.client.shared.call(self.to_any_node(Idempotency::Idempotent), |target, _| async move {
                cluster_client(&target).start_scrub(v1::StartScrubRequest { node }).await
            });
        Ok(call.await?.pass_number)
    }
}
