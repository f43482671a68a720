//! What is wrong with a cluster. Pure: it follows from the reports of the nodes.

use std::fmt;
use std::time::SystemTime;

use phalanx_values::format::duration;

use super::ClusterView;

/// Largest difference between a node's clock and the others', ms. A node beyond it leads no shard.
const CLOCK_AHEAD_MS_MAX: u64 = 2_000;
/// A disk is reported when less than its size divided by this is free, and less than
/// [`DISK_FREE_BYTES_AMPLE`].
const DISK_FREE_DIVISOR: u64 = 10;
/// Free space that is never reported, bytes: a tenth of a large disk lasts long.
const DISK_FREE_BYTES_AMPLE: u64 = 4 << 30;
/// The state of a replica whose data is not that of its leader.
const DIVERGED: &str = "differs from its leader";

/// Something that an operator should look at. Its text is one clause, in lower case.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the fields are the numbers in the text of each variant")]
pub enum ClusterTrouble {
    /// Nobody reaches the node.
    NodeSilent { node: u64 },
    /// The node's clock is far from the others'.
    ClockWrong { node: u64, ahead_ms: i64 },
    /// The node will soon refuse sends. Once it does, its replica of the catalog reports that.
    DiskNearlyFull { node: u64, free_bytes: u64, bytes: u64 },
    /// The group serves no calls.
    NoLeader { group: u64 },
    /// A replica reports a problem.
    ReplicaUnhealthy { group: u64, node: u64, state: String },
    /// A replica has not applied this many entries.
    ReplicaBehind { group: u64, entries: u64 },
}

impl ClusterTrouble {
    /// Whether queues are not served, or a replica has wrong data.
    #[must_use]
    pub fn is_critical(&self) -> bool {
        match self {
            Self::NoLeader { .. } => true,
            Self::ReplicaUnhealthy { state, .. } => state == DIVERGED,
            _ => false,
        }
    }
}

impl fmt::Display for ClusterTrouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NodeSilent { node } => write!(f, "node {node} does not answer"),
            Self::ClockWrong { node, ahead_ms } => {
                let (by, direction) =
                    (duration(ahead_ms.unsigned_abs()), if *ahead_ms > 0 { "ahead of" } else { "behind" });
                write!(f, "the clock of node {node} is {by} {direction} the others'")
            }
            Self::DiskNearlyFull { node, free_bytes, bytes } => {
                let (free_mib, percent) = (free_bytes >> 20, free_bytes * 100 / bytes);
                write!(f, "the disk of node {node} is nearly full: {free_mib} MiB are free ({percent} %)")
            }
            Self::NoLeader { group } => {
                write!(f, "{} has no leader: its queues are not served", group_name(*group))
            }
            Self::ReplicaUnhealthy { group, node, state } => {
                write!(f, "{} on node {node}: {state}", group_name(*group))
            }
            Self::ReplicaBehind { group, entries } => {
                write!(f, "{}: a replica is {entries} entries behind", group_name(*group))
            }
        }
    }
}

/// `the catalog`, or `shard 4`.
#[must_use]
pub fn group_name(group: u64) -> String {
    if group == 0 { "the catalog".to_owned() } else { format!("shard {group}") }
}

impl ClusterView {
    /// All that is wrong. A replica may be `lag_max` entries behind.
    #[must_use]
    pub fn troubles(&self, lag_max: u64) -> Vec<ClusterTrouble> {
        let mut troubles: Vec<_> =
            self.lost_nodes().into_iter().map(|node| ClusterTrouble::NodeSilent { node }).collect();
        for (&node, status) in &self.status_by_node {
            if status.clock.ahead_ms.unsigned_abs() > CLOCK_AHEAD_MS_MAX {
                troubles.push(ClusterTrouble::ClockWrong { node, ahead_ms: status.clock.ahead_ms });
            }
            if let Some(resources) = status.resources.filter(|resources| !resources.is_disk_nearly_full)
                && let Some((free_bytes, bytes)) = resources.disk_free_bytes.zip(resources.disk_bytes)
                && free_bytes < DISK_FREE_BYTES_AMPLE.min(bytes / DISK_FREE_DIVISOR)
            {
                troubles.push(ClusterTrouble::DiskNearlyFull { node, free_bytes, bytes });
            }
        }
        for view in self.groups() {
            let group = view.group;
            if view.leader_node.is_none() {
                troubles.push(ClusterTrouble::NoLeader { group });
            }
            let unhealthy = view.unhealthy.into_iter();
            troubles.extend(unhealthy.map(|(node, state)| ClusterTrouble::ReplicaUnhealthy {
                group,
                node,
                state,
            }));
            if view.lag > lag_max {
                troubles.push(ClusterTrouble::ReplicaBehind { group, entries: view.lag });
            }
        }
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

    /// The Raft groups that serve no calls. Nodes go on naming a leader for a while after it has lost its
    /// majority.
    #[must_use]
    pub fn stopped_groups(&self) -> Vec<u64> {
        let without_leader =
            self.groups().into_iter().filter(|view| view.leader_node.is_none()).map(|view| view.group);
        let without_majority =
            self.margins().into_iter().filter(|(_, margin)| *margin < 0).map(|(group, _)| group);
        let mut groups: Vec<u64> = without_leader.chain(without_majority).collect();
        groups.sort_unstable();
        groups.dedup();
        groups
    }

    /// Since when no node has reached this one.
    #[must_use]
    pub fn silent_since(&self, node: u64) -> Option<SystemTime> {
        self.reports_about(node).filter_map(|report| report.silent_since).min()
    }

    /// When the replicas of this silent node will be made again on others; `None`: never by itself.
    #[must_use]
    pub fn repair_at(&self, node: u64) -> Option<SystemTime> {
        self.reports_about(node).filter_map(|report| report.repair_at).min()
    }

    fn reports_about(&self, node: u64) -> impl Iterator<Item = &phalanx_client::NodeStatus> {
        self.status_by_node
            .values()
            .flat_map(|status| &status.nodes)
            .filter(move |report| report.node == node)
    }
}
