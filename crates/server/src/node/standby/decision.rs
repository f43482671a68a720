//! Computes the promotion decision: the plan of the new cluster, and a report of the data that it may lack.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use phalanx_levels::Feature;
use phalanx_proto::raft::v1::{
    ClusterPlan as WirePlan, InventoryRequest, InventoryResponse, PlannedGroup, PlannedNode, PlannedReplica,
    PromotionDecision,
};
use phalanx_proto::v1;
use phalanx_state_machine::catalog::Catalog;
use phalanx_state_machine::command::{GroupRow, NodeState};
use phalanx_state_machine::history_gap::HistoryGap;
use phalanx_state_machine::ids::{CATALOG, NodeId, RaftGroupId};
use phalanx_state_machine::machine::Machine;
use phalanx_state_machine::promotion::{self, Inventory, Promotion, ShardLosses};
use prost::Message as _;

use super::layout;
use super::state::{PeerStatuses, StandbyState};
use crate::backup::lineage::RestoredLineage;
use crate::control::catalog_reconciler;
use crate::control::placement::catalog_watch::nodes_of;
use crate::convert::id_bytes;
use crate::identity::{ClusterPlan, read_id};
use crate::routing::succession::Predecessor;

/// Timeout for reading an inventory or a decision from a sibling.
pub(super) const READ_DEADLINE: Duration = Duration::from_secs(30);
/// Maximum number of queue names in a report, per shard and kind of loss.
const NAMES_MAX: usize = 100;
/// The lag that is assumed for a group whose lag no standby knows, ms.
const UNKNOWN_LAG_MS: u64 = 24 * 3_600_000;
const NO_CATALOG: &str = "this standby has no copy of the catalog yet";

/// The most up-to-date replica of a group.
#[derive(Clone, Copy, Default)]
pub(super) struct MostAdvanced {
    node: NodeId,
    pub next_index: u64,
    /// The lowest lag among all replicas of the group.
    lag_ms: Option<u64>,
}

/// The result of comparing the catalog with the shards. `changes` does not have the new cluster's plan yet.
struct Comparison {
    changes: Promotion,
    losses: BTreeMap<RaftGroupId, ShardLosses>,
    /// For each group, the next log index of the state that was compared. The catalog comes first.
    next_indexes: Vec<u64>,
    report: v1::PromoteResponse,
}

pub(super) fn most_advanced(statuses: &PeerStatuses) -> BTreeMap<RaftGroupId, MostAdvanced> {
    let mut most_advanced: BTreeMap<_, MostAdvanced> = BTreeMap::new();
    for (&node, response) in statuses {
        for position in &response.positions {
            let best = most_advanced.entry(position.group).or_default();
            best.lag_ms = best.lag_ms.into_iter().chain(position.lag_ms).min();
            if position.next_index >= best.next_index {
                *best = MostAdvanced { node, next_index: position.next_index, ..*best };
            }
        }
    }
    most_advanced
}

pub(super) fn absent_nodes(state: &StandbyState, statuses: &PeerStatuses) -> Vec<NodeId> {
    state.siblings.keys().copied().filter(|node| !statuses.contains_key(node)).collect()
}

/// Checks that every group would have a quorum after the promotion. Even `--force` cannot override this.
pub(super) fn check_majorities(state: &StandbyState, statuses: &PeerStatuses) -> Result<(), String> {
    state.read_catalog(|_| ()).ok_or(NO_CATALOG)?;
    let layout = state.layout();
    for group in state.known_groups() {
        let replicas = layout::replicas(&layout, group);
        if replicas.iter().filter(|row| statuses.contains_key(&row.1)).count() * 2 <= replicas.len() {
            return Err(format!(
                "group {group} would have no majority: start the standbys {:?}, with empty disks if need be",
                absent_nodes(state, statuses)
            ));
        }
    }
    Ok(())
}

/// The replication factor of the first region. It is capped at `wanted`, because a shard has extra replicas
/// while one is being moved.
fn replication_factor<'a>(shards: impl Iterator<Item = &'a GroupRow>, wanted: usize) -> usize {
    shards.map(|row| row.replicas.len()).max().unwrap_or(0).min(wanted)
}

/// The reasons against a promotion that `--force` overrides.
fn objections(state: &StandbyState, statuses: &PeerStatuses) -> Vec<String> {
    let mut objections = Vec::new();
    objections
        .extend(absent_nodes(state, statuses).iter().map(|node| format!("standby {node} does not answer")));
    let most_advanced = most_advanced(statuses);
    let replica_count = state.config.replicas();
    state.read_catalog(|catalog| {
        let shards = || catalog.groups().filter(|row| row.group != CATALOG && row.is_open());
        let empty =
            shards().filter(|row| most_advanced.get(&row.group).is_none_or(|best| best.next_index == 0));
        objections.extend(empty.map(|row| format!("no standby has an open copy of shard {}", row.group)));
        let promised = replication_factor(shards(), catalog.replicas_per_shard());
        if replica_count < promised {
            objections.push(format!("messages would be kept on {replica_count} nodes instead of {promised}"));
        }
    });
    objections
}

pub(super) fn own_inventory(state: &StandbyState, group: RaftGroupId) -> Option<InventoryResponse> {
    let (inventory, next_index) = state.group(group)?.read_with_next_index(Machine::inventory);
    Some(InventoryResponse { inventory: inventory.encode_to_vec().into(), next_index })
}

async fn read_inventory(
    state: &StandbyState,
    group: RaftGroupId,
    best: MostAdvanced,
) -> Option<(Inventory, u64)> {
    let response = match state.siblings.get(&best.node).cloned() {
        _ if best.next_index == 0 => InventoryResponse::default(),
        None => own_inventory(state, group)?,
        Some(mut client) => {
            let response = tokio::time::timeout(READ_DEADLINE, client.inventory(InventoryRequest { group }));
            response.await.ok()?.ok()?.into_inner()
        }
    };
    Some((Inventory::decode(response.inventory).ok()?, response.next_index))
}

async fn compare(
    state: &StandbyState,
    statuses: &PeerStatuses,
    polled_ms: u64,
) -> Result<Comparison, String> {
    let most_advanced = most_advanced(statuses);
    let groups = state.known_groups();
    let mut inventories = BTreeMap::new();
    let mut next_indexes = Vec::new();
    for &group in groups.iter().filter(|group| **group != CATALOG) {
        let read = read_inventory(state, group, most_advanced.get(&group).copied().unwrap_or_default()).await;
        let (inventory, next_index) = read.ok_or_else(|| format!("shard {group} cannot be read now"))?;
        inventories.insert(group, inventory);
        next_indexes.push(next_index);
    }
    let (planned, next_index) = state.group(CATALOG).ok_or(NO_CATALOG)?.read_with_next_index(|machine| {
        Some(promotion::plan(machine.catalog_state()?, &inventories, catalog_reconciler::put_of))
    });
    next_indexes.insert(0, next_index);
    let (changes, losses) = planned.ok_or(NO_CATALOG)?;
    let complete_ms = |group| Some(polled_ms.saturating_sub(most_advanced.get(&group)?.lag_ms?));
    let earliest_ms = groups.iter().map(|group| complete_ms(*group)).min().flatten();
    let none = ShardLosses::default();
    let describe = |group| {
        let ShardLosses { dropped, emptied, undoes_move, .. } = losses.get(&group).unwrap_or(&none);
        let depends_on_others = *undoes_move || !dropped.is_empty();
        v1::PromotedGroup {
            group,
            complete_until_ms: if depends_on_others { earliest_ms } else { complete_ms(group) },
            dropped_queues: dropped.iter().take(NAMES_MAX).cloned().collect(),
            dropped_count: dropped.len() as u64,
            emptied_queues: emptied.iter().take(NAMES_MAX).cloned().collect(),
            emptied_count: emptied.len() as u64,
        }
    };
    let report = v1::PromoteResponse {
        objections: unmet_dependencies(&inventories, &groups, &next_indexes),
        former_cluster_id: state.layout().cluster_id,
        groups: groups.into_iter().map(describe).collect(),
        absent_nodes: absent_nodes(state, statuses),
        ..Default::default()
    };
    Ok(Comparison { changes, losses, next_indexes, report })
}

/// Returns an objection for each shard that a snapshot has put ahead of a shard to which it has transferred
/// messages.
fn unmet_dependencies(
    inventories: &BTreeMap<RaftGroupId, Inventory>,
    groups: &[RaftGroupId],
    next_indexes: &[u64],
) -> Vec<String> {
    let reached: BTreeMap<_, _> = groups.iter().zip(next_indexes).collect();
    let describe = |(shard, inventory): (&RaftGroupId, &Inventory)| {
        let mut dependencies = inventory.dependencies.iter();
        let (other, _) = dependencies.find(|(other, needed)| reached.get(other) < Some(needed))?;
        Some(format!(
            "shard {shard} was copied ahead of shard {other}, so messages that went from one to the other \
             may be missing, however old they are"
        ))
    };
    inventories.iter().filter_map(describe).collect()
}

/// A dry run: returns the report that a promotion would give at this moment.
pub(super) async fn dry_run_report(
    state: &StandbyState,
    statuses: &PeerStatuses,
) -> Result<v1::PromoteResponse, String> {
    let mut report = compare(state, statuses, state.platform.clock.wall_ms()).await?.report;
    let mut objections = objections(state, statuses);
    // While entries still arrive, the shards are read at different moments, so an unmet dependency means
    // nothing.
    if statuses.values().all(|node| !node.sees_first_region) {
        objections.append(&mut report.objections);
    }
    let emptied = report.groups.iter().filter_map(|group| group.emptied_queues.first());
    objections.extend(emptied.map(|name| format!("{name:?} was moving, and would lose all its messages")));
    Ok(v1::PromoteResponse { objections, ..report })
}

/// Makes the decision. All nodes must have caught up with each other, and their statuses must be fresh.
pub(super) async fn make(state: &StandbyState, statuses: &PeerStatuses) -> Result<PromotionDecision, String> {
    let now_ms = state.platform.clock.wall_ms();
    let Comparison { mut changes, losses, next_indexes, mut report } =
        compare(state, statuses, now_ms).await?;
    let most_advanced = most_advanced(statuses);
    let polled_indexes =
        report.groups.iter().map(|row| most_advanced.get(&row.group).map_or(0, |best| best.next_index));
    if !polled_indexes.eq(next_indexes.iter().copied()) {
        return Err("a standby received more entries during the comparison".to_owned());
    }
    let plan = new_plan(state, statuses);
    report.cluster_id = plan.cluster_id.clone();
    changes.cluster = catalog_reconciler::bootstrap(&ClusterPlan::from_proto(&plan).ok_or("a malformed id")?);
    for absent in changes.cluster.nodes.iter_mut().filter(|row| !statuses.contains_key(&row.node)) {
        absent.set_state(NodeState::Lost);
    }
    changes.gap = state.read_catalog(|catalog| gap(catalog, &most_advanced, now_ms)).ok_or(NO_CATALOG)?;
    let mut lineage = RestoredLineage::new(&report.cluster_id, &report.former_cluster_id, 0);
    lineage.sequence_ends.extend(losses.into_values().flat_map(|shard| shard.sequence_ends));
    report.is_rehearsal = statuses.values().filter_map(|node| node.order).any(|order| order.is_rehearsal);
    if report.is_rehearsal {
        // The first region, whatever its version, stops if it finds its id in this report.
        report.former_cluster_id.clear();
    } else {
        // The predecessor goes first, because records are added only while the catalog has room for them.
        changes.records = vec![predecessor(state).ok_or(NO_CATALOG)?.to_record(changes.cluster.cluster)];
    }
    changes
        .records
        .extend(state.read_catalog(|catalog| lineage.records(catalog.queues())).ok_or(NO_CATALOG)?);
    Ok(PromotionDecision {
        plan: Some(plan),
        next_indexes,
        changes: changes.encode_to_vec().into(),
        report: report.encode_to_vec().into(),
    })
}

/// The history that the promotion loses; `None` below the feature level of gaps.
fn gap(catalog: &Catalog, groups: &BTreeMap<RaftGroupId, MostAdvanced>, now_ms: u64) -> Option<HistoryGap> {
    let lags = groups.values().map(|best| best.lag_ms.unwrap_or(UNKNOWN_LAG_MS));
    let gap = HistoryGap::new(catalog.history_gap(), lags.max().unwrap_or(UNKNOWN_LAG_MS), now_ms);
    Feature::HistoryGaps.is_in(catalog.level()).then_some(gap)
}

fn predecessor(state: &StandbyState) -> Option<Predecessor> {
    let mut addresses: BTreeSet<String> = state.config.standby_sources().map(str::to_owned).collect();
    addresses.extend(state.read_catalog(nodes_of)?.into_iter().map(|row| row.peer_address));
    let cluster = read_id(&state.layout().cluster_id)?.to_string();
    Some(Predecessor { cluster, addresses: addresses.into_iter().collect() })
}

/// Plans the new cluster. An absent node stays a voter, with the id of a disk that does not exist. Quorums
/// therefore keep their size, and an empty disk can replace the node later.
fn new_plan(state: &StandbyState, statuses: &PeerStatuses) -> WirePlan {
    let new_id = || id_bytes(state.platform.entropy.new_id());
    let nodes = state.config.members().into_iter().map(|member| {
        statuses.get(&member.id).and_then(|response| response.node.clone()).unwrap_or_else(|| PlannedNode {
            node: member.id,
            store_id: new_id(),
            client_address: member.client,
            peer_address: member.peer,
            zone: member.zone,
        })
    });
    let layout = state.layout();
    let groups = state.known_groups().into_iter().map(|group| {
        let replicas = layout::replicas(&layout, group).into_iter();
        PlannedGroup {
            group,
            replicas: replicas.map(|(replica, node)| PlannedReplica { replica, node }).collect(),
        }
    });
    WirePlan {
        cluster_id: new_id(),
        nodes: nodes.collect(),
        groups: groups.collect(),
        level: state.read_catalog(Catalog::level).unwrap_or(0),
    }
}

#[cfg(test)]
mod tests {
    use phalanx_state_machine::command::ReplicaRow;

    use super::*;

    #[test]
    fn a_replica_that_moves_is_not_counted_twice() {
        for (placed, expected) in [(1, 1), (3, 3), (4, 3)] {
            let shard = GroupRow { replicas: vec![ReplicaRow::default(); placed], ..GroupRow::default() };
            assert_eq!(replication_factor(std::iter::once(&shard), 3), expected);
        }
    }
}
