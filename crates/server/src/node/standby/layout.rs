//! Assigns replicas to standby nodes. The layout is derived from the configuration alone, so the nodes need
//! no consensus before a promotion.

use phalanx_proto::raft::v1::{FollowResponse, StandbyLayout};
use phalanx_state_machine::catalog::GROUPS_MAX;
use phalanx_state_machine::ids::{CATALOG, NodeId, RaftGroupId, ReplicaId};

use crate::config::NodeConfig;

/// The range of replica slots per cluster, which is larger than a cluster uses. A standby takes its slots
/// from the next range, because it must never find its own replica id among a group's members.
const SLOTS_PER_CLUSTER: u64 = 1 << 24;
const SLOTS_PER_GROUP: u64 = 64;
const _: () = assert!(GROUPS_MAX as u64 * SLOTS_PER_GROUP < SLOTS_PER_CLUSTER / 2);

/// Creates the layout for following the cluster that has sent `response`.
pub(super) fn new(config: &NodeConfig, response: &FollowResponse) -> StandbyLayout {
    StandbyLayout {
        cluster_id: response.cluster_id.clone(),
        first_slot: (response.last_slot / SLOTS_PER_CLUSTER + 1) * SLOTS_PER_CLUSTER,
        nodes: config.members().iter().map(|member| member.id).collect(),
        replicas_per_shard: config.replicas() as u32,
    }
}

pub(super) fn fits(layout: &StandbyLayout, config: &NodeConfig) -> bool {
    config.members().iter().map(|member| &member.id).eq(&layout.nodes)
        && config.replicas() == layout.replicas_per_shard as usize
}

/// The replicas of a group, and their nodes. Each replica prefers to fetch from those before it in the list,
/// so that an entry usually crosses between the regions only once.
pub(super) fn replicas(layout: &StandbyLayout, group: RaftGroupId) -> Vec<(ReplicaId, NodeId)> {
    let nodes = layout.nodes.iter().copied().cycle().skip(group as usize).take(layout.nodes.len());
    let count = if group == CATALOG { layout.nodes.len() } else { layout.replicas_per_shard as usize };
    (layout.first_slot + group * SLOTS_PER_GROUP..).zip(nodes).take(count).collect()
}

/// The siblings from which a node prefers to fetch shards that depend on other shards.
///
/// If two standbys waited for each other's entries, every dependency would cost a poll interval. So all such
/// shards are replicated along the same chain of standbys, or directly from the first region if no standby
/// has all shards.
pub(super) fn common_suppliers(layout: &StandbyLayout, own: NodeId) -> Vec<NodeId> {
    let has_all_shards = layout.replicas_per_shard as usize >= layout.nodes.len();
    layout.nodes.iter().copied().take_while(|node| has_all_shards && *node != own).collect()
}
