//! Sample node reports, for the tests of this crate and of the command line.

use phalanx_client::{ClockStatus, ClusterStatus, GroupStatus, NodeReport, NodeStatus};

use super::ClusterView;

/// A healthy group with replicas on three nodes.
pub fn group(group: u64, leader_node: Option<u64>, term: u64, applied_index: u64) -> GroupStatus {
    GroupStatus {
        group,
        leader_node,
        term,
        voter_nodes: vec![1, 2, 3],
        applied_index,
        last_index: applied_index,
        digest: 0,
        state: "healthy".into(),
    }
}

/// The status that one of three nodes reports.
pub fn view(node: u64, reachable: [bool; 3], groups: Vec<GroupStatus>) -> ClusterStatus {
    let seen = |(node, reachable): (u64, bool)| NodeStatus {
        node,
        client_address: format!("127.0.0.1:742{}", node - 1),
        peer_address: String::new(),
        zone: "zone-a".into(),
        reachable,
        state: "up".into(),
        replicas: 0,
        disk: None,
        version: "0.1.0".into(),
        silent_since: None,
        repair_at: None,
    };
    ClusterStatus {
        cluster_id: None,
        node,
        version: "0.1.0".into(),
        nodes: (1..).zip(reachable).map(seen).collect(),
        groups,
        placements: Vec::new(),
        rebalancing: false,
        feature_level: 2,
        clock: ClockStatus::default(),
        resources: None,
    }
}

/// The reports of older nodes. The first one is that of the node that was asked.
pub fn cluster_view(views: Vec<ClusterStatus>) -> ClusterView {
    let mut reports = views.into_iter().map(NodeReport::inferred_from);
    ClusterView::of(reports.next().expect("some node was asked"), reports)
}
