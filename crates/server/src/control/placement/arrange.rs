//! Changes the members of a group to those in the catalog, one step at a time, on the group's leader.

use std::collections::BTreeSet;
use std::time::Duration;

use phalanx_proto::raft::v1::{ArrangeRequest, ArrangeResponse};
use phalanx_raft::{ChangeStep, PeerNode, TargetReplica};
use phalanx_state_machine::ids::{NodeId, RaftGroupId, ReplicaId, replica_slot};
use tonic::Status;

use crate::net::forward;
use crate::replica::Replica;
use crate::routing::node_state::NodeState;
use crate::routing::router::{self, Leader};
use crate::status::{self, Reason};

/// Timeout for a group's leader to complete one step: a membership change or a leadership transfer.
const STEP_DEADLINE: Duration = Duration::from_secs(15);

/// Asks a group's leader, local or remote, to take one step.
///
/// # Errors
/// The leader could not be reached, or rejected the request.
pub async fn request_step(state: &NodeState, request: ArrangeRequest) -> Result<ArrangeResponse, Status> {
    match router::find_leader_for_node(state, request.group).await? {
        Leader::Local(replica) => take_step(state, &replica, request).await,
        Leader::Remote(remote) => {
            forward::node_call(&remote, STEP_DEADLINE, remote.client().arrange(request)).await
        }
    }
}

/// Takes one step for a group that this node leads.
///
/// # Errors
/// `NOT_LEADER`; `VERSION_MISMATCH` if this node knows a newer placement; or the error of Raft.
pub async fn take_step(
    state: &NodeState,
    replica: &Replica,
    request: ArrangeRequest,
) -> Result<ArrangeResponse, Status> {
    let group = request.group;
    let newest =
        state.catalog().group.read(|machine| machine.catalog_state()?.group(group).map(|row| row.epoch));
    if !request.replicas.is_empty() && newest.is_some_and(|newest| newest > request.epoch) {
        return Err(status::new(Reason::VersionMismatch, "the catalog has a newer placement of this group"));
    }
    let outcome = if request.replicas.is_empty() {
        Ok(ChangeStep::Done)
    } else {
        replica.group.arrange(&target_replicas(state, replica, &request)).await
    };
    let outcome = match outcome {
        Ok(ChangeStep::Done) => {
            transfer_to_node(state, replica, request.leader_node).await?;
            None
        }
        Ok(ChangeStep::Working(step)) => Some(step),
        Err(error) => {
            state.membership_steps.lock().insert(group, error.to_string());
            return Err(status::from_change(&error));
        }
    };
    let mut steps = state.membership_steps.lock();
    match &outcome {
        Some(step) => drop(steps.insert(group, step.clone())),
        None => drop(steps.remove(&group)),
    }
    Ok(ArrangeResponse { done: outcome.is_none(), doing: outcome.unwrap_or_default() })
}

/// The requested replicas, with their current ids: one whose log was damaged has a successor in its slot.
fn target_replicas(state: &NodeState, replica: &Replica, request: &ArrangeRequest) -> Vec<TargetReplica> {
    let status = replica.group.status();
    let members: BTreeSet<ReplicaId> = status.voters.into_keys().chain(status.learners.into_keys()).collect();
    let current_id = |replica: ReplicaId| {
        let same = members.iter().filter(|member| replica_slot(**member) == replica_slot(replica));
        same.max().copied().unwrap_or(replica)
    };
    let is_unfit = |node| state.peers.is_unfit(node, replica.id());
    let wanted = request.replicas.iter().map(|row| TargetReplica {
        replica: current_id(row.replica),
        node: PeerNode { node: row.node, address: row.peer_address.clone() },
        votes: !row.learner,
        may_lead: !is_unfit(row.node) || is_unfit(state.node()),
    });
    wanted.collect()
}

/// Transfers the leadership to `node`. Does nothing if `node` is 0 or already leads.
async fn transfer_to_node(state: &NodeState, replica: &Replica, node: NodeId) -> Result<(), Status> {
    let status = replica.group.status();
    if node == 0 || status.leader.is_some_and(|(_, leader)| leader == node) {
        return Ok(());
    }
    let new_leader =
        status.voters.into_iter().find(|(_, peer)| peer.node == node).map(|(replica, _)| replica);
    let new_leader = new_leader.ok_or_else(|| {
        status::invalid("node", format!("node {node} has no vote in group {}", replica.id()))
    })?;
    if state.peers.is_unfit(node, replica.id()) {
        let why = format!("node {node} is not fit to lead group {}: `phalanx check` says why", replica.id());
        return Err(status::invalid("node", why));
    }
    replica.group.transfer_leader(new_leader).await.map_err(|error| status::from_change(&error))?;
    tracing::info!(group_id = replica.id(), to = node, "leadership handed over, as asked");
    Ok(())
}

/// Transfers the leadership of a group to a node.
///
/// # Errors
/// Why the node does not lead the group.
pub async fn transfer_leadership(state: &NodeState, group: RaftGroupId, node: NodeId) -> Result<(), Status> {
    let request = ArrangeRequest { group, epoch: 0, replicas: Vec::new(), leader_node: node };
    request_step(state, request).await.map(drop)
}
