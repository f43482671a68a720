//! Applies the catalog's placement on every node: updates the addresses of the other nodes, opens the
//! replicas that are assigned to this node, and deletes those that were removed.
//!
//! This node's copy of the catalog may be stale. That is safe, because the catalog assigns slots in ascending
//! order and never reuses one. So a replica has been removed permanently if no row has its slot and the copy
//! knows a newer slot. Also, a disk never reopens a replica that it has removed.
//!
//! Invariant: the identity file names a replica before it is opened, and marks it as removed before any of
//! its data is deleted.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use phalanx_levels::LEVEL;
use phalanx_proto::raft::v1::HelloRequest;
use phalanx_state_machine::catalog::Catalog;
use phalanx_state_machine::command::{GroupRow, NodeState as Life, ReplicaRow};
use phalanx_state_machine::ids::{NodeId, RaftGroupId, ReplicaId, replica_slot};
use tokio::task::JoinSet;

use crate::control::replace_replica;
use crate::control::replica_manager::{HostedReplica, OpenReplicaError, ReplicaManager};
use crate::control::replica_tasks;
use crate::convert::id_bytes;
use crate::identity::{PlanNode, ReplicaRecord};
use crate::replica::CATALOG;
use crate::routing::node_state::NodeState;

/// Delay before a failed step is retried.
const RETRY: Duration = Duration::from_secs(1);
/// How long running calls may hold a removed replica.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval between checks whether running calls have released a removed replica.
const RELEASE_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// What has to change for this node's replica of one group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ReplicaChange {
    Keep,
    Open(ReplicaId),
    Remove(ReplicaRecord),
}

/// Follows the catalog until the node stops. Start it when the replicas that the node had at its start are
/// being opened.
pub async fn run(state: Arc<NodeState>, replica_manager: Arc<ReplicaManager>) {
    let stop = state.stop.clone();
    stop.run_until_cancelled(follow_catalog(&state, &replica_manager)).await;
}

async fn follow_catalog(state: &Arc<NodeState>, replica_manager: &ReplicaManager) {
    let mut applied = state.catalog().applied_index.clone();
    let mut tasks = JoinSet::new();
    // `None` at the start: data of a removed replica may be left from the last run.
    let mut applied_layout = None;
    let mut founded = BTreeSet::new();
    loop {
        applied.borrow_and_update();
        let layout =
            state.catalog().group.read(|machine| machine.catalog_state().map(Catalog::layout_digest));
        if layout != applied_layout {
            update_peers(state, replica_manager);
            let applied_rows = apply_rows(state, replica_manager, &mut tasks).await;
            let has_founded = initialize_new_shards(state, replica_manager, &mut founded);
            match applied_rows {
                Ok(true) if has_founded => applied_layout = layout,
                Ok(_) => tokio::time::sleep(RETRY).await,
                Err(error) => {
                    tracing::warn!(%error, "a replica could not be moved yet");
                    tokio::time::sleep(RETRY).await;
                }
            }
            continue;
        }
        if applied.changed().await.is_err() {
            return;
        }
    }
}

/// Initializes the Raft group of each new shard once. Returns `false` if a replica is still being opened.
fn initialize_new_shards(
    state: &NodeState,
    manager: &ReplicaManager,
    founded: &mut BTreeSet<RaftGroupId>,
) -> bool {
    let rows: Vec<GroupRow> = state.catalog().group.read(|machine| {
        let rows = machine.catalog_state().into_iter().flat_map(Catalog::groups);
        rows.filter(|row| !row.is_open() && !founded.contains(&row.group)).cloned().collect()
    });
    let mut is_complete = true;
    for row in rows {
        if let Some(replica) = state.replica(row.group) {
            manager.found(&replica, &row.founders);
            founded.insert(row.group);
        } else {
            is_complete &= manager.identity_store.last_replica(row.group).is_none_or(|last| last.is_removed);
        }
    }
    is_complete
}

/// Updates the known nodes, and the nodes that have replicas of each group.
pub fn update_peers(state: &NodeState, replica_manager: &ReplicaManager) {
    let known = state.catalog().group.read(|machine| {
        let catalog = machine.catalog_state().filter(|catalog| catalog.cluster().is_some())?;
        Some((nodes_of(catalog), nodes_by_group(catalog)))
    });
    let Some((nodes, nodes_by_group)) = known else { return };
    if let Err(error) = replica_manager.identity_store.store_nodes(&nodes) {
        // The next start begins with the old addresses and updates them again.
        tracing::warn!(%error, "the nodes' addresses could not be stored for the next start");
    }
    state.peers.update(&nodes, nodes_by_group);
}

/// The nodes that are members of the cluster.
#[must_use]
pub fn nodes_of(catalog: &Catalog) -> Vec<PlanNode> {
    let members = catalog.nodes().filter(|row| row.state() != Life::Removed);
    let nodes = members.map(|row| PlanNode {
        node: row.node,
        store_id: row.disk_id,
        client_address: row.client_address.clone(),
        peer_address: row.peer_address.clone(),
        zone: row.zone.clone(),
    });
    nodes.collect()
}

fn nodes_by_group(catalog: &Catalog) -> BTreeMap<RaftGroupId, Vec<NodeId>> {
    let nodes_of_group = |row: &GroupRow| {
        let replicas =
            row.replicas.iter().chain(&row.leaving).filter(|replica| catalog.is_on_current_disk(replica));
        replicas.map(|replica| replica.node).collect()
    };
    catalog.groups().map(|row| (row.group, nodes_of_group(row))).collect()
}

/// Opens and removes replicas according to the rows. Returns `false` if something is left to retry.
async fn apply_rows(
    state: &Arc<NodeState>,
    replica_manager: &ReplicaManager,
    tasks: &mut JoinSet<()>,
) -> Result<bool, OpenReplicaError> {
    for entry in replica_manager.identity_store.removed_with_data() {
        delete_data(replica_manager, entry).await?;
    }
    let own = state.node();
    let since = state.identity.slots_above;
    let changes: Vec<(RaftGroupId, ReplicaChange)> = state.catalog().group.read(|machine| {
        let Some(catalog) = machine.catalog_state() else { return Vec::new() };
        // A node has its replica of the catalog for as long as it is a member of the cluster.
        let shards = catalog.groups().filter(|row| row.group != CATALOG);
        let to_change = |row: &GroupRow| {
            let last_replica = replica_manager.identity_store.last_replica(row.group);
            (row.group, change_for(row, catalog.last_slot(), own, since, last_replica))
        };
        shards.map(to_change).filter(|(_, change)| *change != ReplicaChange::Keep).collect()
    });
    let mut is_complete = true;
    for (group, change) in changes {
        match change {
            ReplicaChange::Keep => {}
            ReplicaChange::Open(replica) => open(state, replica_manager, group, replica, tasks).await?,
            ReplicaChange::Remove(replica_record) => {
                is_complete &= close_and_remove(state, replica_manager, replica_record).await?
            }
        }
    }
    Ok(is_complete)
}

fn change_for(
    row: &GroupRow,
    last_place: u64,
    own: NodeId,
    since: u64,
    last_replica: Option<ReplicaRecord>,
) -> ReplicaChange {
    let is_mine = |replica: ReplicaId, node| node == own && replica_slot(replica) > since;
    // A founder that is already scheduled to leave may still be needed for the first election.
    let is_founder = |one: &&ReplicaRow| row.founders.iter().any(|founder| founder.replica == one.replica);
    let mut needed = row.replicas.iter().chain(row.leaving.iter().filter(is_founder));
    let wanted = needed.find(|one| is_mine(one.replica, one.node)).map(|one| one.replica);
    if let Some(open_replica) = last_replica.filter(|entry| !entry.is_removed) {
        let slot = replica_slot(open_replica.replica);
        let mut listed = row.replicas.iter().chain(&row.leaving);
        let is_gone = slot <= last_place && listed.all(|one| replica_slot(one.replica) != slot);
        return if is_gone { ReplicaChange::Remove(open_replica) } else { ReplicaChange::Keep };
    }
    let last_slot = last_replica.map_or(since, |entry| replica_slot(entry.replica));
    match wanted {
        // An older replica was removed, but this copy of the catalog does not say so yet.
        Some(replica) if replica_slot(replica) > last_slot => ReplicaChange::Open(replica),
        _ => ReplicaChange::Keep,
    }
}

/// Opens a new, empty replica that was assigned to this node.
async fn open(
    state: &Arc<NodeState>,
    replica_manager: &ReplicaManager,
    group: RaftGroupId,
    replica: ReplicaId,
    tasks: &mut JoinSet<()>,
) -> Result<(), OpenReplicaError> {
    replica_manager.identity_store.set_replica_record(ReplicaRecord {
        group,
        replica,
        has_log: false,
        is_removed: false,
    })?;
    tracing::info!(group_id = group, replica, "opening a replica that was assigned to this node");
    let opened = replica_manager.open(&HostedReplica { group, replica, committed_at_start: 0 }).await?;
    state.replicas.write().insert(group, Arc::clone(&opened));
    tasks.spawn(replica_tasks::run(Arc::clone(state), opened));
    while tasks.try_join_next().is_some() {}
    Ok(())
}

/// Closes a replica that was removed from its group, and deletes its data. Returns `false` if the replica is
/// still being opened.
async fn close_and_remove(
    state: &NodeState,
    replica_manager: &ReplicaManager,
    replica_record: ReplicaRecord,
) -> Result<bool, OpenReplicaError> {
    let group = replica_record.group;
    let Some(closed) = replica_tasks::take(state, group) else { return Ok(false) };
    tracing::info!(
        group_id = group,
        replica = replica_record.replica,
        "a replica has been moved elsewhere and is removed here"
    );
    let removed = ReplicaRecord { has_log: true, is_removed: true, ..replica_record };
    if let Err(error) = replica_manager.identity_store.set_replica_record(removed) {
        state.replicas.write().insert(group, closed);
        return Err(error.into());
    }
    replica_tasks::close(replica_manager, &closed).await;
    let replica = Arc::downgrade(&closed.group);
    drop(closed);
    let let_go = async {
        while replica.strong_count() > 0 {
            tokio::time::sleep(RELEASE_POLL_INTERVAL).await;
        }
    };
    if tokio::time::timeout(RELEASE_TIMEOUT, let_go).await.is_err() {
        tracing::warn!(group_id = group, "a removed replica is still in use");
    }
    delete_data(replica_manager, removed).await?;
    Ok(true)
}

/// Deletes the data of a removed replica from this disk.
async fn delete_data(
    replica_manager: &ReplicaManager,
    replica_record: ReplicaRecord,
) -> Result<(), OpenReplicaError> {
    for replica in replace_replica::predecessors(replica_record.replica).chain([replica_record.replica]) {
        replica_manager.groups.discard(replica_record.group, replica).await?;
    }
    replica_manager.identity_store.set_replica_record(ReplicaRecord {
        has_log: false,
        is_removed: true,
        ..replica_record
    })?;
    Ok(())
}

/// The `Hello` request with which this node introduces itself to the others.
#[must_use]
pub fn hello_request(state: &NodeState) -> HelloRequest {
    let identity = &state.identity;
    HelloRequest {
        node: identity.node,
        cluster_id: id_bytes(identity.plan.cluster),
        store_id: id_bytes(identity.store_id),
        since: identity.slots_above,
        level: LEVEL,
        wants_hello: false,
    }
}

#[cfg(test)]
mod tests {
    use phalanx_state_machine::command::Founder;

    use super::*;

    fn row(replicas: &[(u64, u64)], leaving: &[(u64, u64)]) -> GroupRow {
        let rows = |all: &[(u64, u64)]| {
            all.iter().map(|&(replica, node)| ReplicaRow { replica, node, learner: false }).collect()
        };
        GroupRow { group: 1, replicas: rows(replicas), leaving: rows(leaving), ..GroupRow::default() }
    }

    fn replica_record(replica: u64, left: bool) -> Option<ReplicaRecord> {
        Some(ReplicaRecord { group: 1, replica, has_log: true, is_removed: left })
    }

    #[test]
    fn founder_that_is_to_leave_is_opened_but_not_on_a_later_disk() {
        let mut moved = row(&[(10, 1)], &[(9, 2)]);
        assert_eq!(change_for(&moved, 10, 2, 0, None), ReplicaChange::Keep);
        moved.founders.push(Founder { replica: 9, node: 2, peer_address: String::new() });
        assert_eq!(change_for(&moved, 10, 2, 0, None), ReplicaChange::Open(9));
        assert_eq!(change_for(&moved, 10, 2, 9, None), ReplicaChange::Keep);
    }

    #[test]
    fn replica_is_opened_once_and_never_again_after_it_has_left() {
        let placed = row(&[(4, 1), (9, 2)], &[]);
        assert_eq!(change_for(&placed, 9, 2, 0, None), ReplicaChange::Open(9));
        assert_eq!(change_for(&placed, 9, 2, 0, replica_record(9, false)), ReplicaChange::Keep);
        assert_eq!(
            change_for(&placed, 9, 2, 0, replica_record(9, true)),
            ReplicaChange::Keep,
            "the copy is old"
        );
        assert_eq!(change_for(&placed, 9, 2, 9, None), ReplicaChange::Keep, "it was on an earlier disk");
        assert_eq!(
            change_for(&row(&[(4, 1), (12, 2)], &[]), 12, 2, 0, replica_record(9, true)),
            ReplicaChange::Open(12)
        );
    }

    #[test]
    fn replica_leaves_only_when_the_catalog_knew_it_and_its_group_has_let_go() {
        let mine = replica_record(9, false);
        let gone = ReplicaChange::Remove(mine.unwrap());
        assert_eq!(change_for(&row(&[(4, 1)], &[]), 8, 2, 0, mine), ReplicaChange::Keep, "not heard of yet");
        assert_eq!(change_for(&row(&[(4, 1)], &[(9, 2)]), 10, 2, 0, mine), ReplicaChange::Keep);
        assert_eq!(change_for(&row(&[(4, 1)], &[]), 10, 2, 0, mine), gone);
        let successor = replica_record(replace_replica::next_replica(9), false);
        assert_eq!(
            change_for(&row(&[(9, 2)], &[]), 10, 2, 0, successor),
            ReplicaChange::Keep,
            "it has the place"
        );
    }
}
