//! Asks the other voters of a group for payloads, and whether they could refill this replica.

use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use phalanx_proto::raft::v1;
use phalanx_state_machine::ids::{NodeId, QueueUid, Sequence};
use tonic::Code;

use crate::group::Group;
use crate::transport::wire::RpcRoute;

/// The timeout for another replica's response.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) enum PeerAnswer {
    Answered(NodeId, v1::ReadPayloadsResponse),
    /// The peer runs an older version, which can only send whole snapshots.
    Older,
    /// The peer is down, slow, or being refilled.
    Silent,
}

impl Group {
    /// Asks all other voters in parallel, and yields their responses as they arrive.
    pub(super) fn ask_voters(
        &self,
        uid: QueueUid,
        sequences: &[Sequence],
    ) -> FuturesUnordered<BoxFuture<'static, PeerAnswer>> {
        let others = self.status().voters.into_iter().filter(|(replica, _)| *replica != self.replica());
        let ask = |(to, peer): (u64, crate::PeerNode)| -> BoxFuture<'static, PeerAnswer> {
            let route =
                RpcRoute { cluster: self.context.cluster, group: self.id(), from: self.replica(), to };
            let request =
                v1::ReadPayloadsRequest { peer: Some(route.encode()), uid, sequences: sequences.to_vec() };
            let mut bulk = self.connections.to(&peer.address).bulk.clone();
            Box::pin(async move {
                match tokio::time::timeout(ANSWER_TIMEOUT, bulk.read_payloads(request)).await {
                    Ok(Ok(response)) => PeerAnswer::Answered(peer.node, response.into_inner()),
                    Ok(Err(status)) if status.code() == Code::Unimplemented => PeerAnswer::Older,
                    Ok(Err(_)) | Err(_) => PeerAnswer::Silent,
                }
            })
        };
        others.map(ask).collect()
    }

    /// Sets whether this replica reports to its peers that it needs a refill itself.
    pub fn mark_for_refill(&self, needs_refill: bool) {
        self.is_marked_for_refill.store(needs_refill, Ordering::Relaxed);
    }

    /// Whether this replica may be closed for a refill: another replica is healthy, and the others keep a
    /// quorum meanwhile. In a group of two they cannot, so a healthy peer is enough.
    pub fn can_be_refilled(&self) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            let answers: Vec<PeerAnswer> = self.ask_voters(0, &[]).collect().await;
            let open_count = answers.iter().filter(|answer| !matches!(answer, PeerAnswer::Silent)).count();
            let has_source = answers.iter().any(|answer| match answer {
                PeerAnswer::Answered(_, response) => !response.needs_refill,
                PeerAnswer::Older => true,
                PeerAnswer::Silent => false,
            });
            // If two replicas need a refill, the one with the lower node id goes first.
            let must_wait = answers.iter().any(|answer| {
                matches!(answer, PeerAnswer::Answered(node, response) if response.needs_refill && *node < self.context.node)
            });
            has_source && !must_wait && (open_count == answers.len() || 2 * open_count > answers.len() + 1)
        })
    }
}
