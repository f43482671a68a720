//! Detects a partial network partition: this node and a peer are both running, but cannot reach each other.
//!
//! Each group may still have its quorum. But neither node can use the other's leaders, so both leave the
//! leaderships to nodes that everyone can reach.

use std::time::Duration;

use phalanx_proto::raft::v1::HelloResponse;
use phalanx_state_machine::ids::NodeId;
use tokio::time::Instant;

/// A link counts as broken when third nodes have reached the peer for this long while this node has not. When
/// a node stops or starts, such a disagreement lasts for a probe or two.
const DISAGREEMENT_MIN: Duration = Duration::from_secs(4);

/// What this node knows about its link to a peer.
#[derive(Clone, Debug, Default)]
pub struct Link {
    /// The nodes that the peer reaches, according to its last `Hello` response.
    reached_nodes: Vec<NodeId>,
    /// The nodes that the peer cannot reach although others can, according to the same response.
    missed_nodes: Vec<NodeId>,
    /// Since when the peer has responded to a third node, but not to this one.
    missed_since: Option<Instant>,
}

impl Link {
    /// Whether this node cannot reach the peer, although a third node can.
    #[must_use]
    pub fn is_missed(&self) -> bool {
        self.missed_since.is_some_and(|since| since.elapsed() >= DISAGREEMENT_MIN)
    }

    /// Whether the link is broken in either direction.
    #[must_use]
    pub fn is_broken(&self, own_node: NodeId) -> bool {
        self.is_missed() || self.missed_nodes.contains(&own_node)
    }

    pub(super) fn reached_nodes(&self) -> &[NodeId] {
        &self.reached_nodes
    }

    pub(super) fn record_response(&mut self, response: Option<&HelloResponse>) {
        self.reached_nodes = response.map(|response| response.reached_nodes.clone()).unwrap_or_default();
        self.missed_nodes = response.map(|response| response.missed_nodes.clone()).unwrap_or_default();
    }

    /// Updates the link's state. Call it after each round of probes.
    pub(super) fn record_round(&mut self, is_only_reached_by_others: bool) {
        self.missed_since = is_only_reached_by_others.then(|| self.missed_since.unwrap_or_else(Instant::now));
    }
}
