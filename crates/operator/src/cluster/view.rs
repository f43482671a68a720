//! State of the cluster, combined from the status of every node. Each node is asked, because it knows its own
//! replicas best.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use phalanx_client::{
    Admin, ClusterStatus, ConditionKind, CriticalDomain, Error, GroupStatus, NodeCondition, NodeReport,
    NodeStatus, QueueBalance,
};
use tokio::time::Instant;

use super::ClusterTrouble;

/// Timeout for a node's status report. A node that exceeds it counts as silent.
const VIEW_DEADLINE: Duration = Duration::from_secs(3);
/// How long to wait for a leader in a group that has enough nodes to elect one.
const ELECTION_WAIT: Duration = Duration::from_secs(2);
/// Interval at which the nodes are polled during that wait.
const ELECTION_PAUSE: Duration = Duration::from_millis(200);
/// Maximum lag of a replica on an older node, in log entries. Under load there is always some lag.
const INFERRED_LAG_ENTRIES_MAX: u64 = 10_000;

/// The reports of all nodes that responded.
pub struct ClusterView {
    /// Status of the node that responded first.
    pub status: ClusterStatus,
    /// Reports by node number, that one included.
    pub reports: BTreeMap<u64, NodeReport>,
}

/// State of a Raft group, combined from all reports.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupView {
    /// Number of the group; 0 is the catalog.
    pub group: u64,
    /// The leader that a quorum confirms; `None`: the group is not served.
    pub leader_node: Option<u64>,
    /// The latest term that any node knows.
    pub term: u64,
    /// Last log index of the leader's replica or, without a leader, of the most advanced one.
    pub last_index: u64,
    /// Log entries that the slowest replica has not applied.
    pub lag: u64,
    /// Nodes whose replica is not healthy, with the state that they report.
    pub unhealthy: Vec<(u64, String)>,
    /// Nodes that have a replica and did not respond.
    pub silent: Vec<u64>,
}

impl ClusterView {
    /// Collects the reports of all nodes. They do not respond at the same moment, so a leadership that is
    /// being transferred may appear in no report, or only in some. In that case the nodes are polled briefly,
    /// just as clients would wait.
    ///
    /// # Errors
    /// No node responds.
    pub async fn take(admin: &Admin) -> Result<Self, Error> {
        let until = Instant::now() + ELECTION_WAIT;
        loop {
            let view = Self::take_once(admin).await?;
            if !view.may_be_electing() || Instant::now() >= until {
                return Ok(view);
            }
            tokio::time::sleep(ELECTION_PAUSE).await;
        }
    }

    /// Combines the report of the node that was asked first with those of the others.
    pub fn of(first: NodeReport, others: impl IntoIterator<Item = NodeReport>) -> Self {
        let status = first.status.clone();
        let reports = others.into_iter().chain([first]).map(|report| (report.status.node, report)).collect();
        let mut view = Self { status, reports };
        view.complete_older_reports();
        view
    }

    /// The machine of a node; empty if it has named none.
    pub fn machine(&self, node: u64) -> &str {
        let report = self.reports.get(&self.status.node);
        report.and_then(|report| report.machines.get(&node)).map_or("", String::as_str)
    }

    /// Zones and machines whose loss would stop groups. That is not reported as a problem, because many
    /// clusters have only one zone.
    pub fn critical_domains(&self) -> &[CriticalDomain] {
        self.reports.get(&self.status.node).map_or(&[], |report| &report.critical_domains)
    }

    /// The shards whose leaders sleep. A follower's sleep outlasts the first write, so it does not count.
    pub fn sleeping_shards(&self) -> BTreeSet<u64> {
        let of_leaders = self.reports.iter().flat_map(|(node, report)| {
            let led = report.status.groups.iter().filter(|row| row.leader_node == Some(*node));
            led.map(|row| row.group).filter(|group| *group != 0 && report.sleeping_groups.contains(group))
        });
        of_leaders.collect()
    }

    /// Loads and moves of queues; `None` below feature level 9.
    pub fn queue_balance(&self) -> Option<&QueueBalance> {
        self.reports.get(&self.status.node)?.queue_balance.as_ref()
    }

    /// Nodes that did not respond, and that no other node reaches.
    pub fn lost_nodes(&self) -> Vec<u64> {
        let nodes = self.status.nodes.iter().map(|node| node.node);
        nodes.filter(|node| !self.reports.contains_key(node) && !self.is_reached(*node)).collect()
    }

    /// The state of all Raft groups, including those of which no replica has responded.
    pub fn groups(&self) -> Vec<GroupView> {
        let mut rows: BTreeMap<u64, Vec<(u64, &GroupStatus)>> =
            self.status.placements.iter().map(|placement| (placement.group, Vec::new())).collect();
        for (node, report) in &self.reports {
            for group in &report.status.groups {
                rows.entry(group.group).or_default().push((*node, group));
            }
        }
        rows.into_iter().map(|(group, rows)| self.group(group, &rows)).collect()
    }

    /// Whether an election in progress could explain a problem.
    fn may_be_electing(&self) -> bool {
        let stopped = self.stopped_groups();
        let misses_leader = |trouble: &ClusterTrouble| {
            matches!(
                trouble,
                ClusterTrouble::Reported { kind: ConditionKind::NoLeader | ConditionKind::NoQuorum, .. }
            )
        };
        self.margins().iter().any(|(group, margin)| *margin >= 0 && stopped.contains(group))
            || self.troubles().iter().any(misses_leader)
    }

    /// Asks one node, then through it all nodes that it lists.
    async fn take_once(admin: &Admin) -> Result<Self, Error> {
        let first = admin.report().await?;
        let status = &first.status;
        let is_cut_off = status.nodes.iter().filter(|node| node.reachable).count() * 2 <= status.nodes.len();
        let asked = status.nodes.iter().filter(|node| node.node != status.node).map(|node| async move {
            let ask = async {
                match admin.report_of(node.node).await {
                    // An old node cannot ask another, and one that reaches no majority may be the one that
                    // is cut off.
                    Err(error) if error.is_unsupported() || is_cut_off => {
                        admin.report_at(&node.client_address).await
                    }
                    answer => answer,
                }
            };
            let report = tokio::time::timeout(VIEW_DEADLINE, ask).await;
            // A node that does not respond is reported as silent, whatever the reason.
            report.ok().and_then(Result::ok).filter(|report| report.status.node == node.node)
        });
        let others = join_all(asked).await;
        let view = Self::of(first, others.into_iter().flatten());
        // The link from the first node may be all that is broken.
        let is_missed = |node: &&NodeStatus| {
            !node.reachable && !view.reports.contains_key(&node.node) && view.is_reached(node.node)
        };
        let asked = view.status.nodes.iter().filter(is_missed).map(|node| async move {
            let report = tokio::time::timeout(VIEW_DEADLINE, admin.report_at(&node.client_address)).await;
            report.ok()?.ok().filter(|report| report.status.node == node.node)
        });
        let missed = join_all(asked).await;
        let Self { status, mut reports } = view;
        reports.extend(missed.into_iter().flatten().map(|report| (report.status.node, report)));
        Ok(Self { status, reports })
    }

    /// Adds the conditions that an older node does not report about itself, but that the other reports
    /// reveal.
    fn complete_older_reports(&mut self) {
        let groups = self.groups();
        let is_alone = |node: &u64| self.reports.len() > 2 && !self.is_reached(*node);
        let cut_off: Vec<u64> = self.reports.keys().copied().filter(is_alone).collect();
        for (node, report) in self.reports.iter_mut().filter(|(_, report)| report.is_inferred) {
            if cut_off.contains(node) {
                report.conditions.insert(0, NodeCondition::of_node(ConditionKind::CutOff));
            }
            for row in &report.status.groups {
                let last_index =
                    groups.iter().find(|view| view.group == row.group).map_or(0, |view| view.last_index);
                let is_named = report.conditions.iter().any(|condition| condition.group == Some(row.group));
                if !is_named && last_index.saturating_sub(row.applied_index) > INFERRED_LAG_ENTRIES_MAX {
                    report.conditions.push(NodeCondition::of_replica(ConditionKind::CatchingUp, row.group));
                }
            }
        }
    }

    /// Whether another node reaches this one.
    fn is_reached(&self, node: u64) -> bool {
        let others = self.reports.values().filter(|report| report.status.node != node);
        others.flat_map(|report| &report.status.nodes).any(|seen| seen.node == node && seen.reachable)
    }

    fn group(&self, group: u64, rows: &[(u64, &GroupStatus)]) -> GroupView {
        let leader_node = self.confirmed_leader(rows);
        let leader_report = rows.iter().find(|(node, _)| Some(*node) == leader_node);
        let last_index = leader_report.map_or_else(
            || rows.iter().map(|(_, row)| row.last_index).max().unwrap_or(0),
            |(_, row)| row.last_index,
        );
        let lag = rows.iter().map(|(_, row)| last_index.saturating_sub(row.applied_index)).max().unwrap_or(0);
        let voters = rows.iter().flat_map(|(_, row)| &row.voter_nodes).copied();
        let mut silent: Vec<u64> = voters.filter(|node| !self.reports.contains_key(node)).collect();
        silent.sort_unstable();
        silent.dedup();
        let unhealthy = rows.iter().filter_map(|(node, _)| {
            let mut conditions = self.reports.get(node)?.conditions.iter();
            let named =
                conditions.find(|one| one.group == Some(group) || one.kind == ConditionKind::DiskHangs)?;
            Some((*node, named.text.clone()))
        });
        GroupView {
            group,
            leader_node,
            term: rows.iter().map(|(_, row)| row.term).max().unwrap_or(0),
            last_index,
            lag,
            unhealthy: unhealthy.collect(),
            silent,
        }
    }

    /// The leader of a group, if it is confirmed. A leader that reports counts if it has its quorum. One that
    /// does not report must be named by a majority and reachable from some node, because followers keep
    /// naming a dead leader.
    fn confirmed_leader(&self, rows: &[(u64, &GroupStatus)]) -> Option<u64> {
        let is_confirmed = |leader: u64, row: &GroupStatus| match self.reports.get(&leader) {
            Some(report) => {
                let lacks_quorum =
                    |one: &NodeCondition| one.group == Some(row.group) && one.kind == ConditionKind::NoQuorum;
                rows.iter().any(|(node, own)| *node == leader && own.leader_node == Some(leader))
                    && !report.conditions.iter().any(lacks_quorum)
            }
            None => {
                let follows = |(node, other): &&(u64, &GroupStatus)| {
                    other.leader_node == Some(leader) && row.voter_nodes.contains(node)
                };
                self.is_reached(leader) && rows.iter().filter(follows).count() * 2 > row.voter_nodes.len()
            }
        };
        let confirmed =
            rows.iter().filter(|(_, row)| row.leader_node.is_some_and(|leader| is_confirmed(leader, row)));
        confirmed.max_by_key(|(_, row)| row.term)?.1.leader_node
    }
}

#[cfg(test)]
mod tests {
    use super::super::samples::{cluster_view, group, view};
    use super::*;

    #[test]
    fn nodes_are_asked_again_while_one_has_not_heard_of_a_new_leader() {
        for (state, is_electing) in [
            ("no leader known", true),
            ("leads without a quorum", true),
            ("catching up", false),
            ("healthy", false),
        ] {
            let late = GroupStatus { state: state.into(), ..group(1, Some(3), 7, 9) };
            let cluster = cluster_view(vec![
                view(1, [true; 3], vec![group(1, Some(1), 8, 9)]),
                view(2, [true; 3], vec![group(1, Some(1), 8, 9)]),
                view(3, [true; 3], vec![late]),
            ]);
            assert_eq!(cluster.may_be_electing(), is_electing, "{state}");
        }
    }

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
