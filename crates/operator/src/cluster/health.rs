//! Derives the health of a cluster from the reports of its nodes, without any I/O.
//!
//! Each node diagnoses itself. This module adds what no node can know alone: which nodes are missing, and
//! which Raft groups are unavailable.

use std::time::SystemTime;

use phalanx_client::{ConditionKind, NodeCondition, NodeReport};

use super::{ClusterTrouble, ClusterView};

impl ClusterView {
    /// All problems of the cluster, the worst first.
    #[must_use]
    pub fn troubles(&self) -> Vec<ClusterTrouble> {
        let stopped = self.stopped_groups();
        let lost = self.lost_nodes();
        let mut troubles = Vec::new();
        if !stopped.is_empty() {
            troubles.push(ClusterTrouble::NotServed { groups: stopped.clone() });
        }
        let missing =
            self.status.nodes.iter().map(|row| row.node).filter(|node| !self.reports.contains_key(node));
        troubles.extend(missing.map(|node| {
            if lost.contains(&node) {
                ClusterTrouble::NodeSilent { node }
            } else {
                ClusterTrouble::NoReport { node }
            }
        }));
        for report in self.reports.values() {
            for condition in report.conditions.iter().filter(|one| !is_explained(one, report, &stopped)) {
                add_trouble(&mut troubles, report, condition);
            }
        }
        troubles.sort_by_key(|trouble| !trouble.is_critical());
        troubles
    }

    /// For each Raft group: how many more of its nodes may fail before it stops. Negative: it has stopped.
    #[must_use]
    pub fn margins(&self) -> Vec<(u64, i64)> {
        let lost = self.lost_nodes();
        let margin = |voters: &[u64]| {
            let answering = voters.iter().filter(|node| !lost.contains(node)).count();
            answering as i64 - (voters.len() / 2 + 1) as i64
        };
        self.status.placements.iter().map(|placement| (placement.group, margin(&placement.nodes))).collect()
    }

    /// The Raft groups that serve no calls.
    #[must_use]
    pub fn stopped_groups(&self) -> Vec<u64> {
        self.groups().into_iter().filter(|view| view.leader_node.is_none()).map(|view| view.group).collect()
    }

    /// The time since which no other node has reached this one.
    #[must_use]
    pub fn silent_since(&self, node: u64) -> Option<SystemTime> {
        self.reports_about(node).filter_map(|report| report.silent_since).min()
    }

    /// When the replicas of this unreachable node will be recreated on other nodes; `None`: not
    /// automatically.
    #[must_use]
    pub fn repair_at(&self, node: u64) -> Option<SystemTime> {
        self.reports_about(node).filter_map(|report| report.repair_at).min()
    }

    fn reports_about(&self, node: u64) -> impl Iterator<Item = &phalanx_client::NodeStatus> {
        self.reports.values().flat_map(|report| &report.status.nodes).filter(move |row| row.node == node)
    }
}

/// Whether a replica's warning is only a consequence of a problem that is reported anyway.
fn is_explained(condition: &NodeCondition, report: &NodeReport, stopped: &[u64]) -> bool {
    let Some(group) = condition.group else { return false };
    let has = |kind| report.conditions.iter().any(|one| one.kind == kind);
    match condition.kind {
        ConditionKind::NoLeader | ConditionKind::NoQuorum => {
            let causes = [ConditionKind::CutOff, ConditionKind::LeaderUnreached, ConditionKind::DiskHangs];
            stopped.contains(&group) || causes.into_iter().any(has)
        }
        ConditionKind::CatchingUp | ConditionKind::ReplicaSilent => has(ConditionKind::DiskHangs),
        _ => false,
    }
}

/// Adds a node's condition. One that affects a replica usually affects all replicas of that node, so equal
/// conditions are merged.
fn add_trouble(troubles: &mut Vec<ClusterTrouble>, report: &NodeReport, condition: &NodeCondition) {
    let node = report.status.node;
    let same = troubles.iter_mut().find_map(|trouble| match trouble {
        ClusterTrouble::Reported { node: of, groups, text, .. } if *of == node && *text == condition.text => {
            Some(groups)
        }
        _ => None,
    });
    if let Some(groups) = same {
        return groups.extend(condition.group);
    }
    let resources = report.status.resources.unwrap_or_default();
    troubles.push(match condition.kind {
        ConditionKind::ClockWrong => {
            ClusterTrouble::ClockWrong { node, ahead_ms: report.status.clock.ahead_ms }
        }
        ConditionKind::DiskNearlyFull => ClusterTrouble::DiskNearlyFull {
            node,
            free_bytes: resources.disk_free_bytes.unwrap_or(0),
            bytes: resources.disk_bytes.unwrap_or(0),
        },
        kind => ClusterTrouble::Reported {
            node,
            kind,
            is_critical: condition.is_critical,
            groups: condition.group.into_iter().collect(),
            text: condition.text.clone(),
        },
    });
}

#[cfg(test)]
mod tests {
    use phalanx_client::GroupStatus;

    use super::super::samples::{cluster_view, group, view};
    use super::*;

    fn texts(cluster: &ClusterView) -> Vec<String> {
        cluster.troubles().iter().map(ToString::to_string).collect()
    }

    #[test]
    fn an_older_node_that_is_left_alone_serves_nothing_whatever_leader_it_names() {
        let mut led = group(2, Some(3), 4, 9);
        led.state = "leads without a quorum".into();
        let groups = vec![group(0, Some(1), 4, 9), group(1, Some(2), 4, 9), led];
        // It has not even noticed yet.
        let cluster = cluster_view(vec![view(3, [true; 3], groups)]);
        assert_eq!(cluster.stopped_groups(), [0, 1, 2]);
        assert_eq!(
            texts(&cluster)[0],
            "the catalog and shards 1 and 2 have no leader: their queues are not served"
        );
    }

    #[test]
    fn a_leader_that_tells_no_status_serves_if_a_majority_follows_it() {
        let cluster =
            cluster_view([2, 3].map(|node| view(node, [true; 3], vec![group(1, Some(1), 4, 9)])).into());
        assert_eq!(texts(&cluster), ["node 1 does not tell its status"]);
    }

    #[test]
    fn older_nodes_are_seen_to_be_cut_off_or_far_behind() {
        let node = |node, reachable, applied| view(node, reachable, vec![group(1, Some(1), 4, applied)]);
        let behind =
            cluster_view(vec![node(1, [true; 3], 50_000), node(2, [true; 3], 49_000), node(3, [true; 3], 5)]);
        assert_eq!(texts(&behind), ["shard 1 on node 3: catching up"]);
        let most = [true, true, false];
        let alone = [false, false, true];
        let parted = cluster_view(vec![node(1, most, 5), node(2, most, 5), node(3, alone, 5)]);
        assert_eq!(texts(&parted), ["node 3: it is cut off from most other nodes"]);
    }

    #[test]
    fn a_newer_node_is_understood_when_an_older_one_passes_its_status_on() {
        let in_state = |id, state: &str| GroupStatus { state: state.into(), ..group(id, Some(1), 4, 9) };
        let hangs = "its disk hangs: the log makes no progress";
        let cluster = cluster_view(vec![
            view(
                1,
                [true; 3],
                vec![in_state(0, "healthy"), in_state(1, "damaged, and being repaired: a row")],
            ),
            view(2, [true; 3], vec![in_state(0, hangs), in_state(1, hangs)]),
            view(3, [true; 3], vec![in_state(0, "its disk is nearly full: no messages are taken")]),
        ]);
        let troubles = cluster.troubles();
        let kinds: Vec<_> = troubles.iter().map(|trouble| (trouble.kind(), trouble.groups())).collect();
        assert_eq!(kinds, [("damaged", &[1][..]), ("disk_hangs", &[]), ("disk_full", &[])]);
    }

    #[test]
    fn conditions_are_told_once_for_each_node_without_their_consequences_and_the_worst_first() {
        let groups = || vec![group(1, Some(1), 4, 9), group(2, Some(1), 4, 9)];
        let mut reports = [1, 2, 3].map(|node| NodeReport::inferred_from(view(node, [true; 3], groups())));
        let behind = |group| NodeCondition::of_replica(ConditionKind::CatchingUp, group);
        reports[0].conditions = vec![behind(1), behind(2)];
        reports[1].conditions = vec![NodeCondition::of_node(ConditionKind::DiskHangs), behind(1)];
        reports[2].conditions =
            vec![NodeCondition::of_replica(ConditionKind::MessagesLost, 2).with_details("7 of q")];
        let [first, others @ ..] = reports;
        let expected = [
            "shard 2 on node 3: has damaged messages of which no good copy exists: 7 of q",
            "shards 1 and 2 on node 1: catching up",
            "node 2: its disk hangs",
        ];
        assert_eq!(texts(&ClusterView::of(first, others)), expected);
    }
}
