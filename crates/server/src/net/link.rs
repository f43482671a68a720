//! Whether the link between this node and another one is broken, while both of them run.
//!
//! Each group may still have its quorum then. But the two cannot use each other's leaders, so they leave
//! the leaderships to nodes that all reach.

use std::time::Duration;

use phalanx_proto::raft::v1::HelloResponse;
use phalanx_state_machine::ids::NodeId;
use tokio::time::Instant;

/// A link is broken when third nodes have known better for this long. When a node stops or starts, they do
/// for a greeting or two.
const DISAGREEMENT_MIN: Duration = Duration::from_secs(4);

/// What this node knows of its link to another one.
#[derive(Clone, Debug, Default)]
pub struct Link {
    /// Whom the other node has reached, by its answer to the last greeting.
    reached_nodes: Vec<NodeId>,
    /// Whom it misses, by the same answer.
    missed_nodes: Vec<NodeId>,
    /// Since when it has not answered this node, but a third one.
    missed_since: Option<Instant>,
}

impl Link {
    /// Whether this node does not reach the other one, though a third one does.
    #[must_use]
    pub fn is_missed(&self) -> bool {
        self.missed_since.is_some_and(|since| since.elapsed() >= DISAGREEMENT_MIN)
    }

    /// Whether that is so in either direction.
    #[must_use]
    pub fn is_broken(&self, own_node: NodeId) -> bool {
        self.is_missed() || self.missed_nodes.contains(&own_node)
    }

    pub(super) fn reached_nodes(&self) -> &[NodeId] {
        &self.reached_nodes
    }

    pub(super) fn record_answer(&mut self, answer: Option<&HelloResponse>) {
        self.reached_nodes = answer.map(|answer| answer.reached_nodes.clone()).unwrap_or_default();
        self.missed_nodes = answer.map(|answer| answer.missed_nodes.clone()).unwrap_or_default();
    }

    /// Call it after each round of greetings.
    pub(super) fn record_round(&mut self, is_only_reached_by_others: bool) {
        self.missed_since = is_only_reached_by_others.then(|| self.missed_since.unwrap_or_else(Instant::now));
    }
}
