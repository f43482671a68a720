//! Reconciles the members of all groups with the desired state. Runs on the catalog's leader, which decides
//! where replicas go, and asks each group's leader to apply the decision.
//!
//! All state is in the catalog's rows, so a new leader of the catalog continues where the previous one
//! stopped.
//!
//! Invariants: only a bounded number of groups change at a time. A change is confirmed in the catalog only
//! when the group's committed membership matches its row.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{join, join_all};
use phalanx_levels::Feature;
use phalanx_proto::raft::v1::{ArrangeRequest, WantedReplica};
use phalanx_state_machine::catalog::Catalog;
use phalanx_state_machine::command::{Balance, Command, CommandKind, ConfirmGroup, GroupRow, NodeRow};
use phalanx_state_machine::ids::NodeId;
use phalanx_state_machine::reply::{Rejection, Reply};
use tonic::Status;

use super::plan::{PlacementInput, PlacementTarget};
use super::{arrange, leaders};
use crate::routing::node_state::NodeState;
use crate::routing::remote_command::reply_result;

/// Maximum number of concurrent membership changes.
const CHANGES_MAX: usize = 4;
/// Maximum number of groups that take a step concurrently. It exceeds [`CHANGES_MAX`], so that a stuck group
/// does not block the others.
const STEPS_AT_ONCE: usize = 16;
/// Pause between two rounds of steps.
const STEP_PAUSE: Duration = Duration::from_millis(200);
/// Pause between two checks while nothing changes.
const IDLE_PAUSE: Duration = Duration::from_secs(1);

/// Runs while this node leads the catalog, until the node stops.
pub async fn run(state: Arc<NodeState>) {
    let work = state.catalog().while_leading(|| async {
        join(run_as_leader(&state), leaders::keep_balanced(&state)).await;
    });
    state.stop.run_until_cancelled(work).await;
}

/// Works on groups whose members change. Never returns: the caller drops it when the leadership ends.
async fn run_as_leader(state: &NodeState) {
    let mut first = 0;
    loop {
        let rows = changing_groups(state);
        if rows.is_empty() && !write_next_change(state).await {
            phalanx_raft::sleep_about(IDLE_PAUSE).await;
            continue;
        }
        // Round-robin, so that stuck groups do not starve the others.
        let batch = (0..rows.len().min(STEPS_AT_ONCE)).map(|at| &rows[(first + at) % rows.len()]);
        join_all(batch.map(|row| take_step(state, row))).await;
        first = first.wrapping_add(STEPS_AT_ONCE);
        if rows.iter().filter(|row| may_copy(state, row)).count() < CHANGES_MAX {
            write_next_change(state).await;
        }
        tokio::time::sleep(STEP_PAUSE).await;
    }
}

/// Whether the node of a group's newest replica is reachable. If it is not, the change copies nothing, and
/// must not count towards the limit that would block its own repair.
fn may_copy(state: &NodeState, row: &GroupRow) -> bool {
    let newest = row.replicas.iter().max_by_key(|replica| replica.replica);
    newest.and_then(|replica| state.peers.get(replica.node)).is_some_and(|peer| peer.is_reachable())
}

fn changing_groups(state: &NodeState) -> Vec<GroupRow> {
    state.catalog().group.read(|machine| {
        let rows = machine.catalog_state().into_iter().flat_map(Catalog::groups);
        rows.filter(|row| !row.is_settled()).cloned().collect()
    })
}

/// Takes one step for one group. After the last step, confirms it in the catalog.
async fn take_step(state: &NodeState, row: &GroupRow) {
    let group = row.group;
    let stepped = async {
        if arrange::request_step(state, arrange_request(state, row, 0)).await?.done {
            let confirm = CommandKind::ConfirmGroup(ConfirmGroup { group, epoch: row.epoch });
            propose(state, confirm).await?;
            tracing::info!(group_id = group, epoch = row.epoch, "the membership change is complete");
        }
        Ok::<_, Status>(())
    };
    if let Err(error) = stepped.await {
        tracing::debug!(
            group_id = group,
            message = error.message(),
            "a step of a membership change failed: will retry"
        );
    }
}

/// The request to a group's leader.
fn arrange_request(state: &NodeState, row: &GroupRow, leader_node: NodeId) -> ArrangeRequest {
    let replicas = state.catalog().group.read(|machine| {
        let address = |node| {
            let row = machine.catalog_state().and_then(|catalog| catalog.node(node));
            row.map(|row| row.peer_address.clone()).unwrap_or_default()
        };
        let wanted = row.replicas.iter().map(|replica| WantedReplica {
            replica: replica.replica,
            node: replica.node,
            peer_address: address(replica.node),
            learner: replica.learner,
        });
        wanted.collect()
    });
    ArrangeRequest { group: row.group, epoch: row.epoch, replicas, leader_node }
}

/// Writes the next change to the catalog. Returns `false` if there is none, or if the write failed.
async fn write_next_change(state: &NodeState) -> bool {
    let Some(input) = placement_input(state) else { return false };
    let command = match input.next_change() {
        Some(change) => {
            let nodes: Vec<NodeId> = change.replicas.iter().map(|replica| replica.node).collect();
            tracing::info!(group_id = change.group, ?nodes, "starting a membership change");
            CommandKind::PlaceGroup(change)
        }
        None if is_rebalance_requested(state)
            && input.is_balancing
            && input.groups.values().all(GroupRow::is_settled) =>
        {
            if leaders::balance_now(state, &input).await {
                return true;
            }
            if !input.is_every_node_present() {
                return false;
            }
            tracing::info!("replicas and leaders are spread evenly");
            CommandKind::Balance(Balance { begin: false })
        }
        None => return false,
    };
    match propose(state, command).await {
        Ok(()) => true,
        Err(error) => {
            tracing::debug!(message = error.message(), "a change of replicas was not written");
            false
        }
    }
}

/// Whether `cluster rebalance` was called, and is not finished.
pub(super) fn is_rebalance_requested(state: &NodeState) -> bool {
    state.catalog().group.read(|machine| machine.catalog_state().is_some_and(Catalog::is_balancing))
}

/// Whether replicas are being rebalanced, on request or automatically.
#[must_use]
pub fn is_rebalancing(state: &NodeState) -> bool {
    is_rebalance_requested(state)
        || placement_input(state).is_some_and(|input| input.is_balancing && input.next_change().is_some())
}

/// The cluster as this node sees it, or `None` while it is being bootstrapped.
#[must_use]
pub fn placement_input(state: &NodeState) -> Option<PlacementInput> {
    let repair_after = Duration::from_secs(state.config.cluster.repair_after_seconds);
    let to_target = |row: &NodeRow, has_level: bool| {
        let peer = state.peers.get(row.node);
        let silence = peer.as_ref().map_or(Duration::ZERO, |peer| peer.silent_for());
        PlacementTarget {
            zone: row.zone.clone(),
            machine: row.machine.clone(),
            state: row.state(),
            is_reachable: peer.as_ref().is_some_and(|peer| peer.is_reachable()),
            is_lost: !repair_after.is_zero() && silence > repair_after,
            is_unready: !peer.is_some_and(|peer| peer.presence.lock().is_steady_for(Duration::ZERO)),
            is_disk_low: !state.health.has_space(row.node),
            room_bytes: state.health.room_bytes(row.node),
            keeps_slots_above: has_level.then_some(row.slots_above),
        }
    };
    let mut group_bytes = leaders::led_sizes(state);
    for (_, peer) in state.peers.others() {
        let presence = peer.presence.lock();
        group_bytes.extend(presence.led_groups.iter().zip(&presence.led_bytes));
    }
    state.catalog().group.read(|machine| {
        let catalog = machine.catalog_state().filter(|catalog| catalog.cluster().is_some())?;
        let has_level = Feature::AutoBalance.is_in(catalog.level());
        Some(PlacementInput {
            targets: catalog.nodes().map(|row| (row.node, to_target(row, has_level))).collect(),
            groups: catalog.groups().map(|row| (row.group, row.clone())).collect(),
            group_bytes,
            replica_count: catalog.replicas_per_shard(),
            is_balancing: catalog.is_balancing() || has_level && state.config.cluster.auto_balance,
        })
    })
}

async fn propose(state: &NodeState, command: CommandKind) -> Result<(), Status> {
    match state.catalog().batcher.submit(Command::from(command)).await? {
        // The row has changed since the decision. The next round decides again.
        Reply::Rejected(Rejection::VersionMismatch { .. }) => Ok(()),
        reply => reply_result(&reply).map(drop),
    }
}
