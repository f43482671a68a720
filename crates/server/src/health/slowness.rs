//! The conditions of a disk or a link that works, but is steadily slow. They only explain the latency that
//! clients see: the node stays ready, and may lead.

use std::sync::Arc;
use std::time::Duration;

use phalanx_proto::health::{ConditionKind, NodeCondition};
use phalanx_raft::Groups;

use crate::config::Limits;
use crate::net::peers::Peers;

/// Compares the times that the node's Raft groups measure with the configured limits.
pub struct SlownessWatch {
    groups: Arc<Groups>,
    slow_sync: Duration,
    slow_round_trip: Duration,
}

impl SlownessWatch {
    /// Watches the disk and the links that `groups` use.
    #[must_use]
    pub fn new(groups: Arc<Groups>, limits: &Limits) -> Self {
        Self {
            groups,
            slow_sync: Duration::from_millis(limits.slow_sync_ms),
            slow_round_trip: Duration::from_millis(limits.slow_round_trip_ms),
        }
    }

    pub(super) fn usual_sync_time(&self) -> Duration {
        self.groups.usual_sync_time()
    }

    pub(super) fn disk_condition(&self) -> Option<NodeCondition> {
        if self.groups.steady_sync_time() < self.slow_sync {
            return None;
        }
        let details = format!("each write to the log takes {} ms or more", self.slow_sync.as_millis());
        Some(NodeCondition::of_node(ConditionKind::SlowDisk).with_details(&details))
    }

    pub(super) fn link_condition(&self, peers: &Peers) -> Option<NodeCondition> {
        let mut distant = peers.others();
        distant.retain(|(_, peer)| {
            peer.is_reachable() && self.groups.steady_round_trip(&peer.peer_address) >= self.slow_round_trip
        });
        if distant.is_empty() {
            return None;
        }
        let nodes: Vec<String> = distant.iter().map(|(node, _)| format!("node {node}")).collect();
        let limit_ms = self.slow_round_trip.as_millis();
        let details = format!("each round trip to {} takes {limit_ms} ms or more", nodes.join(" and "));
        Some(NodeCondition::of_node(ConditionKind::SlowLink).with_details(&details))
    }
}
