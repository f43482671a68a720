//! The catalog's leader brings the members of all groups to the desired state. It decides where replicas go,
//! and asks the groups' leaders to follow.
//!
//! All state is in the catalog's rows, so a new leader of the catalog goes on where the last one stopped.
//! Invariant: only a bounded number of groups changes at a time. A change is confirmed in the catalog only
//! when the group's committed members are those of its row.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use phalanx_proto::raft::v1::{ArrangeRequest, WantedReplica};
use phalanx_state_machine::catalog::Catalog;
use phalanx_state_machine::command::{
    Balance, Command, CommandKind, ConfirmGroup, GroupRow, JoinNode, NodeState as Life,
};
use phalanx_state_machine::ids::{NodeId, RaftGroupId};
use phalanx_state_machine::reply::{Rejection, Reply};
use tonic::Status;

use super::arrange;
use super::plan::{PlacementInput, PlacementTarget};
use crate::replica::CATALOG;
use crate::routing::node_state::NodeState;
use crate::routing::remote_command::{reply_result, run_on_leader};

/// Most groups whose members change at the same time.
const CHANGES_MAX: usize = 4;
/// Groups that take a step at the same time. More than [`CHANGES_MAX`], so that a group that is stuck does
/// not hold up the others.
const STEPS_AT_ONCE: usize = 16;
/// Pause between two rounds of steps.
const STEP_PAUSE: Duration = Duration::from_millis(200);
/// Pause between two checks while nothing changes.
const IDLE_PAUSE: Duration = Duration::from_secs(1);
/// A leadership is transferred when a node leads more than this many groups more than another.
const LEADER_IMBALANCE_MAX: usize = 1;
/// Time that the catalog's leader has to store this node's addresses.
const ANNOUNCE_DEADLINE: Duration = Duration::from_secs(5);

/// Runs while this node leads the catalog, until the node stops.
pub async fn run(state: Arc<NodeState>) {
    let work = state.catalog().while_leading(|| run_as_leader(&state));
    state.stop.run_until_cancelled(work).await;
}

/// Works on groups whose members change. Never returns: the caller drops it when the leadership ends.
async fn run_as_leader(state: &NodeState) {
    let mut first = 0;
    loop {
        let rows = changing_groups(state);
        if rows.is_empty() && !write_next_change(state).await {
            tokio::time::sleep(IDLE_PAUSE).await;
            continue;
        }
        // Take turns, so that groups that are stuck do not keep others waiting.
        let batch = (0..rows.len().min(STEPS_AT_ONCE)).map(|at| &rows[(first + at) % rows.len()]);
        join_all(batch.map(|row| take_step(state, row))).await;
        first = first.wrapping_add(STEPS_AT_ONCE);
        if rows.len() < CHANGES_MAX {
            write_next_change(state).await;
        }
        tokio::time::sleep(STEP_PAUSE).await;
    }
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
            tracing::info!(group_id = group, epoch = row.epoch, "the replicas are on their nodes now");
        }
        Ok::<_, Status>(())
    };
    if let Err(error) = stepped.await {
        tracing::debug!(group_id = group, message = error.message(), "a change of replicas waits");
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

/// Writes the next change into the catalog. `false` if there is none, or it was not written.
async fn write_next_change(state: &NodeState) -> bool {
    let Some(input) = placement_input(state) else { return false };
    let command = match input.next_change() {
        Some(change) => {
            let nodes: Vec<NodeId> = change.replicas.iter().map(|replica| replica.node).collect();
            tracing::info!(group_id = change.group, ?nodes, "replicas are to be on these nodes");
            CommandKind::PlaceGroup(change)
        }
        None if input.is_balancing && input.groups.values().all(GroupRow::is_settled) => {
            if spread_leaders(state, &input).await {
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

fn placement_input(state: &NodeState) -> Option<PlacementInput> {
    let repair_after = Duration::from_secs(state.config.cluster.repair_after_seconds);
    let to_target = |node: NodeId, zone: &str, member_state: Life| {
        let peer = state.peers.get(node);
        let silence = peer.as_ref().map_or(Duration::ZERO, |peer| peer.silent_for());
        PlacementTarget {
            zone: zone.to_owned(),
            state: member_state,
            is_reachable: peer.is_some_and(|peer| peer.is_reachable()),
            is_lost: !repair_after.is_zero() && silence > repair_after,
        }
    };
    state.catalog().group.read(|machine| {
        let catalog = machine.catalog_state().filter(|catalog| catalog.cluster().is_some())?;
        Some(PlacementInput {
            targets: catalog
                .nodes()
                .map(|row| (row.node, to_target(row.node, &row.zone, row.state())))
                .collect(),
            groups: catalog.groups().map(|row| (row.group, row.clone())).collect(),
            replica_count: catalog.replicas_per_shard(),
            is_balancing: catalog.is_balancing(),
        })
    })
}

/// Transfers a leadership from the node that leads most groups to the one that leads fewest. `false` if they
/// are even, or the transfer failed.
async fn spread_leaders(state: &NodeState, input: &PlacementInput) -> bool {
    let asked = input.groups.keys().map(|group| async { (*group, state.peers.ask_leader(*group).await) });
    let leaders: BTreeMap<RaftGroupId, Option<NodeId>> = join_all(asked).await.into_iter().collect();
    let is_fit = |node, group| !state.peers.is_unfit(node, group);
    let Some((group, node)) = next_transfer(input, &leaders, &is_fit) else { return false };
    match arrange::transfer_leadership(state, group, node).await {
        Ok(()) => true,
        Err(error) => {
            // An even spread is not essential, so a node that cannot lead now does not hold up the rest.
            tracing::info!(group_id = group, node, message = error.message(), "leadership stays where it is");
            false
        }
    }
}

fn next_transfer(
    input: &PlacementInput,
    leaders: &BTreeMap<RaftGroupId, Option<NodeId>>,
    is_fit: &dyn Fn(NodeId, RaftGroupId) -> bool,
) -> Option<(RaftGroupId, NodeId)> {
    let led_count = |node: NodeId| leaders.values().filter(|leader| **leader == Some(node)).count();
    let moves = input.groups.values().flat_map(|row| {
        let from = leaders.get(&row.group).copied().flatten();
        let candidates =
            row.replicas.iter().filter(move |replica| !replica.learner && is_fit(replica.node, row.group));
        candidates.filter_map(move |candidate| {
            Some((led_count(from?), led_count(candidate.node), row.group, candidate.node))
        })
    });
    let uneven = moves.filter(|(from, to, ..)| *from > to + LEADER_IMBALANCE_MAX);
    uneven.max_by_key(|(from, to, ..)| from - to).map(|(_, _, group, node)| (group, node))
}

async fn propose(state: &NodeState, command: CommandKind) -> Result<(), Status> {
    match state.catalog().batcher.submit(Command::from(command)).await? {
        // The row has changed since the decision. The next round decides again.
        Reply::Rejected(Rejection::VersionMismatch { .. }) => Ok(()),
        reply => reply_result(&reply).map(drop),
    }
}

/// Updates this node's addresses and zone in the catalog, if they have changed.
pub async fn announce_addresses(state: Arc<NodeState>) {
    let stop = state.stop.clone();
    let announced = async {
        loop {
            let row = state
                .catalog()
                .wait_until(|machine| machine.catalog_state()?.node(state.node()).cloned())
                .await;
            let Some(row) = row.filter(|row| row.disk_id == state.identity.store_id) else { return };
            let own = state.config.own_member();
            let join = JoinNode {
                node: row.node,
                disk_id: row.disk_id,
                client_address: own.client,
                peer_address: own.peer,
                zone: own.zone,
                is_new: false,
            };
            let known = (&row.client_address, &row.peer_address, &row.zone);
            if known == (&join.client_address, &join.peer_address, &join.zone) {
                return;
            }
            let command = Command::from(CommandKind::JoinNode(join));
            match run_on_leader(&state, CATALOG, command, ANNOUNCE_DEADLINE).await {
                Ok(_) => return tracing::info!("the cluster knows where this node is reached now"),
                Err(error) => {
                    tracing::info!(message = error.message(), "this node's addresses are not known yet")
                }
            }
            tokio::time::sleep(IDLE_PAUSE).await;
        }
    };
    stop.run_until_cancelled(announced).await;
}

#[cfg(test)]
mod tests {
    use phalanx_state_machine::command::ReplicaRow;

    use super::*;

    /// The groups that each of three nodes leads after the spreading, if node 1 led all nine.
    fn spread(is_fit: &dyn Fn(NodeId, RaftGroupId) -> bool) -> [usize; 3] {
        let replicas: Vec<_> =
            (1..=3).map(|node| ReplicaRow { replica: node, node, learner: false }).collect();
        let row = |group| GroupRow { group, replicas: replicas.clone(), ..GroupRow::default() };
        let input = PlacementInput {
            groups: (0..=8).map(|group| (group, row(group))).collect(),
            ..PlacementInput::default()
        };
        let mut leaders: BTreeMap<RaftGroupId, Option<NodeId>> =
            (0..=8).map(|group| (group, Some(1))).collect();
        let mut moves = 0;
        while let Some((group, node)) = next_transfer(&input, &leaders, is_fit) {
            leaders.insert(group, Some(node));
            moves += 1;
            assert!(moves < 20, "it never ends");
        }
        let led = |node| leaders.values().filter(|leader| **leader == Some(node)).count();
        [1, 2, 3].map(led)
    }

    #[test]
    fn leaders_are_spread_until_none_leads_two_more_than_another() {
        assert_eq!(spread(&|_, _| true).map(|count| (2..=4).contains(&count)), [true; 3]);
    }

    #[test]
    fn leaders_are_spread_only_over_nodes_that_are_fit() {
        assert_eq!(spread(&|node, _| node != 2), [5, 0, 4]);
    }
}
