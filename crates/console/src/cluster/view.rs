//! State of the cluster, combined from the status of every node. Each node is asked, because it knows its own
//! replicas best.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use phalanx_client::{Admin, ClusterStatus, Error, GroupStatus};

/// A node that does not report its status within this time counts as silent.
const VIEW_DEADLINE: Duration = Duration::from_secs(3);

/// The status reports of all nodes that answered.
pub struct ClusterView {
    /// Report of the node that answered first.
    pub status: ClusterStatus,
    /// Reports by node number, that one included.
    pub status_by_node: BTreeMap<u64, ClusterStatus>,
}

/// State of a Raft group, combined from all reports.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupView {
    /// Number of the group; 0 is the catalog.
    pub group: u64,
    /// Leader in the latest term that any node knows; `None`: there is none.
    pub leader_node: Option<u64>,
    /// The latest term that any node knows.
    pub term: u64,
    /// Last log index of the leader's replica or, without a leader, of the most advanced one.
    pub last_index: u64,
    /// Log entries that the slowest replica has not applied.
    pub lag: u64,
    /// Nodes whose replica is not healthy, with the state that they report.
    pub unhealthy: Vec<(u64, String)>,
    /// Nodes that have a replica and did not answer.
    pub silent: Vec<u64>,
}

impl ClusterView {
    /// Asks one node for its status, then through it all nodes that it lists.
    ///
    /// # Errors
    /// When no node answers.
    pub async fn take(admin: &Admin) -> Result<Self, Error> {
        let status = admin.status().await?;
        let is_cut_off = status.nodes.iter().filter(|node| node.reachable).count() * 2 <= status.nodes.len();
        let asked = status.nodes.iter().filter(|node| node.node != status.node).map(|node| async move {
            let ask = async {
                match admin.status_of(node.node).await {
                    // An old node cannot ask another, and one that reaches no majority may be the one that
                    // is cut off.
                    Err(error) if error.is_unsupported() || is_cut_off => {
                        admin.status_at(&node.client_address).await
                    }
                    answer => answer,
                }
            };
            let view = tokio::time::timeout(VIEW_DEADLINE, ask).await;
            // A node that does not answer is reported as silent, whatever the reason.
            view.ok().and_then(Result::ok).filter(|view| view.node == node.node)
        });
        let mut status_by_node: BTreeMap<u64, ClusterStatus> =
            join_all(asked).await.into_iter().flatten().map(|view| (view.node, view)).collect();
        status_by_node.insert(status.node, status.clone());
        Ok(Self { status, status_by_node })
    }

    /// Nodes that did not answer, and that no other node reaches.
    pub fn lost_nodes(&self) -> Vec<u64> {
        let reached = |node: u64| {
            self.status_by_node.contains_key(&node)
                || self
                    .status_by_node
                    .values()
                    .any(|view| view.nodes.iter().any(|seen| seen.node == node && seen.reachable))
        };
        self.status.nodes.iter().map(|node| node.node).filter(|node| !reached(*node)).collect()
    }

    /// The state of all Raft groups.
    pub fn groups(&self) -> Vec<GroupView> {
        let mut rows: BTreeMap<u64, Vec<(u64, &GroupStatus)>> = BTreeMap::new();
        for (node, view) in &self.status_by_node {
            for group in &view.groups {
                rows.entry(group.group).or_default().push((*node, group));
            }
        }
        rows.into_iter().map(|(group, rows)| self.group(group, &rows)).collect()
    }

    fn group(&self, group: u64, rows: &[(u64, &GroupStatus)]) -> GroupView {
        let latest_term = rows.iter().map(|(_, row)| row.term).max().unwrap_or(0);
        let leader_node =
            rows.iter().filter(|(_, row)| row.term == latest_term).find_map(|(_, row)| row.leader_node);
        let leader_report = rows.iter().find(|(node, _)| Some(*node) == leader_node);
        let last_index = leader_report.map_or_else(
            || rows.iter().map(|(_, row)| row.last_index).max().unwrap_or(0),
            |(_, row)| row.last_index,
        );
        let lag = rows.iter().map(|(_, row)| last_index.saturating_sub(row.applied_index)).max().unwrap_or(0);
        let voters = rows.iter().flat_map(|(_, row)| &row.voter_nodes).copied();
        let mut silent: Vec<u64> = voters.filter(|node| !self.status_by_node.contains_key(node)).collect();
        silent.sort_unstable();
        silent.dedup();
        let unhealthy = rows.iter().filter(|(_, row)| row.state != "healthy");
        GroupView {
            group,
            leader_node,
            term: latest_term,
            last_index,
            lag,
            unhealthy: unhealthy.map(|(node, row)| (*node, row.state.clone())).collect(),
            silent,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::samples::{cluster_view, group, view};
    use super::*;

    #[test]
    fn the_latest_term_says_who_leads_and_the_slowest_replica_how_far_behind() {
        let mut odd = group(1, Some(1), 7, 90);
        odd.state = "catching up".into();
        let cluster = cluster_view(vec![
            view(1, [true; 3], vec![odd]),
            view(2, [true; 3], vec![group(1, Some(2), 8, 100)]),
        ]);
        let expected = GroupView {
            group: 1,
            leader_node: Some(2),
            term: 8,
            last_index: 100,
            lag: 10,
            unhealthy: vec![(1, "catching up".into())],
            silent: vec![3],
        };
        assert_eq!(cluster.groups(), [expected]);
        assert!(cluster.lost_nodes().is_empty(), "node 3 is reached by others");
    }

    #[test]
    fn a_node_that_nobody_reaches_is_lost() {
        let reach = [true, true, false];
        let cluster = cluster_view(vec![view(1, reach, vec![]), view(2, reach, vec![])]);
        assert_eq!(cluster.lost_nodes(), [3]);
    }
}
