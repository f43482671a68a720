//! The conditions of a disk or a link that works, but is steadily slow. They only explain the latency that
//! clients see: the node stays ready, and may lead.

use std::time::Duration;

use phalanx_proto::health::{ConditionKind, NodeCondition};

use super::NodeHealth;

/// A disk is slow if all recent writes to the log took this long. A busy hard disk stays below it.
const SLOW_SYNC: Duration = Duration::from_millis(200);
/// A link is slow if all recent round trips took this long. Links between neighbouring regions stay below it.
const SLOW_ROUND_TRIP: Duration = Duration::from_millis(150);

impl NodeHealth {
    pub(super) fn slow_disk_condition(&self) -> Option<NodeCondition> {
        if self.groups.steady_sync_time() < SLOW_SYNC {
            return None;
        }
        let details = format!("each write to the log takes more than {} ms", SLOW_SYNC.as_millis());
        Some(NodeCondition::of_node(ConditionKind::SlowDisk).with_details(&details))
    }

    pub(super) fn slow_link_condition(&self) -> Option<NodeCondition> {
        let mut distant = self.peers.others();
        distant.retain(|(_, peer)| {
            peer.is_reachable() && self.groups.steady_round_trip(&peer.peer_address) >= SLOW_ROUND_TRIP
        });
        if distant.is_empty() {
            return None;
        }
        let nodes: Vec<String> = distant.iter().map(|(node, _)| format!("node {node}")).collect();
        let details = format!(
            "each round trip to {} takes more than {} ms",
            nodes.join(", "),
            SLOW_ROUND_TRIP.as_millis()
        );
        Some(NodeCondition::of_node(ConditionKind::SlowLink).with_details(&details))
    }
}
