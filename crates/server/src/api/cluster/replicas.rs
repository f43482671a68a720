//! The status of this node's replicas.

use phalanx_proto::health::{ConditionKind, HEALTHY, NodeCondition};
use phalanx_proto::v1;
use phalanx_state_machine::ids::RaftGroupId;

use crate::health;
use crate::replica::CATALOG;
use crate::routing::node_state::NodeState;

/// The status of each replica that this node should have, whether it is open or not.
pub(super) fn statuses(state: &NodeState, conditions: &[NodeCondition]) -> Vec<v1::GroupStatus> {
    let hosted = state.peers.groups_on(state.node()).into_iter();
    hosted.map(|group| status(state, group, conditions)).collect()
}

fn status(state: &NodeState, group: RaftGroupId, conditions: &[NodeCondition]) -> v1::GroupStatus {
    let text = state_text(group, conditions).to_owned();
    let Some(replica) = state.replica(group) else {
        return v1::GroupStatus { group, state: text, ..Default::default() };
    };
    let status = replica.group.status();
    let mut voter_nodes: Vec<_> = status.voters.values().map(|peer| peer.node).collect();
    voter_nodes.sort_unstable();
    let leader = status.leader.filter(|_| health::has_leader(conditions, group));
    v1::GroupStatus {
        group,
        leader_node: leader.map_or(0, |(_, node)| node),
        term: status.term,
        voter_nodes,
        applied_index: status.applied,
        last_index: status.last_index,
        digest: status.digest,
        state: text,
    }
}

/// The text of the most relevant condition of a replica. Older tools show only this.
fn state_text(group: RaftGroupId, conditions: &[NodeCondition]) -> &str {
    let of_kind = |kind| conditions.iter().find(|condition| condition.kind == kind);
    let condition = of_kind(ConditionKind::DiskHangs)
        .or_else(|| conditions.iter().find(|condition| condition.group == Some(group)))
        // Told once for each node, because every node has a replica of the catalog.
        .or_else(|| {
            of_kind(ConditionKind::Starting).or(of_kind(ConditionKind::DiskFull)).filter(|_| group == CATALOG)
        });
    condition.map_or(HEALTHY, |condition| &condition.text)
}
