//! Translates the reports of nodes into Kafka's replica states. Does no I/O.

use std::collections::BTreeMap;
use std::time::Duration;

use phalanx_client::ConditionKind::*;
use phalanx_client::{ClusterStatus, GroupStatus, NodeCondition, NodeReport, NodeStatus, Placement};
use tokio::time::Instant;

/// The Raft group of the catalog, which corresponds to Kafka's metadata log.
pub(crate) const CATALOG: u64 = 0;
/// A shard keeps its last leader for this long, so that an election causes no error for clients.
const ELECTION_MAX: Duration = Duration::from_secs(5);

type Reports<'a> = BTreeMap<u64, &'a NodeReport>;

#[derive(Debug, Default)]
pub(crate) struct ClusterHealth {
    pub(crate) nodes: Vec<NodeStatus>,
    pub(super) own_node: u64,
    pub(super) feature_level: Option<u32>,
    pub(super) shards: BTreeMap<u64, ShardHealth>,
}

/// The state of a shard, and so of every partition on it. The numbers are node ids, whether or not the node
/// runs a gateway.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ShardHealth {
    /// All replicas, sorted, including those that are being added or removed.
    pub(crate) replicas: Vec<i32>,
    pub(crate) in_sync: Vec<i32>,
    pub(crate) offline: Vec<i32>,
    pub(crate) adding: Vec<i32>,
    pub(crate) removing: Vec<i32>,
    /// Whether the shard has been leaderless for longer than an election takes.
    pub(crate) is_unavailable: bool,
    pub(super) last_leader: Option<i32>,
    leaderless_since: Option<Instant>,
}

impl ClusterHealth {
    /// The smallest target replica count of any shard. `None` if no shard is known yet.
    pub(crate) fn replication_factor(&self) -> Option<usize> {
        self.shards.values().map(|shard| shard.replicas.len() - shard.removing.len()).min()
    }

    pub(crate) fn node(&self, id: i32) -> Option<&NodeStatus> {
        self.nodes.iter().find(|node| node.node as i32 == id)
    }

    pub(crate) fn rack_of(&self, id: i32) -> Option<String> {
        self.node(id).map(|node| node.zone.clone()).filter(|zone| !zone.is_empty())
    }

    /// Whether the node has a replica that is out of sync or has no leader.
    pub(super) fn is_unsettled(&self, id: i32) -> bool {
        let mut own = self.shards.values().filter(|shard| shard.replicas.contains(&id));
        own.any(|shard| !shard.in_sync.contains(&id) || shard.leaderless_since.is_some())
    }

    /// Computes the next state from new reports. `reports` contains only nodes that respond.
    pub(super) fn next(&self, status: &ClusterStatus, reports: &Reports<'_>, now: Instant) -> Self {
        let shards = status.placements.iter().filter(|placement| placement.group != CATALOG);
        let next = |placement: &Placement| {
            (placement.group, ShardHealth::new(placement, reports, self.shards.get(&placement.group), now))
        };
        Self {
            nodes: status.nodes.clone(),
            own_node: status.node,
            // A node that does not know its cluster yet reports level 1.
            feature_level: self.feature_level.max(Some(status.feature_level).filter(|level| *level > 1)),
            shards: shards.map(next).collect(),
        }
    }
}

impl ShardHealth {
    pub(crate) fn is_moving(&self) -> bool {
        !self.adding.is_empty() || !self.removing.is_empty()
    }

    fn new(placement: &Placement, reports: &Reports<'_>, before: Option<&Self>, now: Instant) -> Self {
        let Placement { group, nodes, leaving_nodes, .. } = placement;
        let mut replicas = [&nodes[..], leaving_nodes].concat();
        replicas.sort_unstable();
        replicas.dedup();
        let row_of = |node: u64| replica_in(reports.get(&node)?, *group);
        // The local node may be the only one that cannot reach the leader.
        let leader =
            placement.leader_node.or_else(|| replicas.iter().find_map(|node| row_of(*node)?.leader_node));
        let leaderless_since =
            leader.is_none().then(|| before.and_then(|shard| shard.leaderless_since).unwrap_or(now));
        let lacks_vote = |node| leader.and_then(row_of).is_some_and(|row| !row.voter_nodes.contains(&node));
        let is_in_sync = |node| {
            let is_well =
                |report: &&NodeReport| leader == Some(node) || keeps_up(report, *group, leader.is_some());
            reports.get(&node).is_some_and(is_well) && !lacks_vote(node)
        };
        let those = |has: &dyn Fn(u64) -> bool| {
            replicas.iter().filter(|node| has(**node)).map(|node| *node as i32).collect()
        };
        let is_changing = !placement.doing.is_empty();
        Self {
            replicas: those(&|_| true),
            in_sync: those(&is_in_sync),
            offline: those(&|node| !reports.contains_key(&node)),
            // Tools do not count adding replicas as under-replicated, so one that replaces a lost disk must
            // not be listed here.
            adding: those(&|node| is_changing && lacks_vote(node) && !leaving_nodes.contains(&node)),
            removing: those(&|node| !nodes.contains(&node)),
            is_unavailable: leaderless_since.is_some_and(|since| now - since >= ELECTION_MAX),
            last_leader: placement.leader_node.map(|node| node as i32).or_else(|| before?.last_leader),
            leaderless_since,
        }
    }
}

/// Whether a node's replica of the Raft group is caught up: it has everything that was committed a few
/// seconds ago.
pub(crate) fn keeps_up(report: &NodeReport, group: u64, has_leader: bool) -> bool {
    let holds_back = |condition: &NodeCondition| match condition.kind {
        _ if condition.group.is_some_and(|other| other != group) => false,
        // Without any leader there is nothing to miss.
        NoLeader | NoQuorum | CutOff => has_leader,
        Starting | DiskHangs | NotOpen | NoVote | ReplicaSilent | CatchingUp => true,
        Damaged | Unrepaired | Diverged => true,
        _ => false,
    };
    replica_in(report, group).is_some() && !report.conditions.iter().any(holds_back)
}

fn replica_in(report: &NodeReport, group: u64) -> Option<&GroupStatus> {
    report.status.groups.iter().find(|row| row.group == group)
}

#[cfg(test)]
mod tests {
    use phalanx_operator::cluster::samples::{group, view};

    use super::*;

    /// The reports of three nodes that have shard 1.
    fn reports(leader_node: Option<u64>) -> [NodeReport; 3] {
        [1, 2, 3].map(|node| {
            let mut status = view(node, [true; 3], vec![group(1, leader_node, 1, 9)]);
            status.placements =
                vec![Placement { group: 1, nodes: vec![1, 2, 3], leader_node, ..Placement::default() }];
            NodeReport::inferred_from(status)
        })
    }

    fn after(before: &ClusterHealth, reports: &[NodeReport], now: Instant) -> ClusterHealth {
        before.next(&reports[0].status, &reports.iter().map(|one| (one.status.node, one)).collect(), now)
    }

    fn health(reports: &[NodeReport]) -> ClusterHealth {
        after(&ClusterHealth::default(), reports, Instant::now())
    }

    #[test]
    fn a_silent_node_stays_a_replica_and_is_offline() {
        let shard = &health(&reports(Some(1))[..2]).shards[&1];
        assert_eq!(shard.replicas, [1, 2, 3]);
        assert_eq!(shard.in_sync, [1, 2]);
        assert_eq!(shard.offline, [3]);
    }

    #[test]
    fn a_replica_that_lags_is_out_of_sync_only_in_its_shard() {
        let mut reports = reports(Some(1));
        reports[1].conditions.push(NodeCondition::of_replica(CatchingUp, 1));
        reports[2].conditions.push(NodeCondition::of_replica(CatchingUp, 2));
        let shard = &health(&reports).shards[&1];
        assert_eq!(shard.in_sync, [1, 3]);
        assert!(shard.offline.is_empty());
    }

    #[test]
    fn a_shard_is_unavailable_only_after_the_time_of_an_election() {
        let now = Instant::now();
        let electing = after(&health(&reports(Some(2))), &reports(None), now);
        assert_eq!(electing.shards[&1].last_leader, Some(2));
        assert!(!electing.shards[&1].is_unavailable);
        assert!(after(&electing, &reports(None), now + ELECTION_MAX).shards[&1].is_unavailable);
    }

    #[test]
    fn a_replica_that_moves_is_a_reassignment_and_leaves_the_factor() {
        let mut reports = reports(Some(1));
        let placement = &mut reports[0].status.placements[0];
        placement.nodes = vec![1, 2, 4];
        placement.leaving_nodes = vec![3];
        placement.doing = "waits for its turn".into();
        let health = health(&reports);
        assert_eq!(health.replication_factor(), Some(3));
        assert_eq!(health.shards[&1].replicas, [1, 2, 3, 4]);
        assert_eq!(health.shards[&1].in_sync, [1, 2, 3]);
        assert_eq!(health.shards[&1].adding, [4]);
        assert_eq!(health.shards[&1].removing, [3]);
    }
}
