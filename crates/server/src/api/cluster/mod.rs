//! `phalanx.v1.Cluster`: nodes, groups and their leaders as this node sees them, and operations on them.

pub mod access;
pub mod backups;
pub mod members;

mod access_check;
mod ask_node;
mod audit;

use std::sync::atomic::Ordering;

use phalanx_proto::v1;
use phalanx_proto::v1::cluster_server::Cluster;
use phalanx_state_machine::ids::RaftGroupId;
use tonic::{Request, Response, Status};

use super::admin_call::{AdminApi, RequestTarget};
use crate::auth::authorize;
use crate::convert;
use crate::platform::time_of_day::WallClockStatus;
use crate::replica::{CATALOG, Replica};
use crate::routing::node_state::NodeState;
use crate::routing::{resources, router};
use crate::status;

fn clock_to_proto(seen: WallClockStatus) -> v1::ClockStatus {
    let (stepped_ms, step_ms) = seen.last_step.map_or((0, 0), |step| (step.at_ms, step.by_ms));
    v1::ClockStatus { ahead_ms: seen.ahead_ms, stepped_ms, step_ms }
}

#[tonic::async_trait]
impl Cluster for AdminApi {
    async fn status(
        &self,
        request: Request<v1::StatusRequest>,
    ) -> Result<Response<v1::StatusResponse>, Status> {
        let call = self.admit(request, &authorize::STATUS, |_| RequestTarget::Cluster)?;
        let (state, node) = (call.state, call.request.node);
        if node != 0 && node != state.node() {
            if call.caller.is_forwarded {
                return Err(status::unavailable(format!(
                    "node {} has the address of node {node}",
                    state.node()
                )));
            }
            if state.peers.get(node).is_none() {
                return Err(status::invalid("node", format!("the cluster has no node {node}")));
            }
            return ask_node::ask(&call, &authorize::STATUS, node).await.map(Response::new);
        }
        Ok(Response::new(v1::StatusResponse {
            cluster_id: convert::id_bytes(state.cluster()),
            node: state.node(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            nodes: members::nodes(state),
            groups: group_statuses(state),
            placements: members::placements(state).await,
            rebalancing: members::is_balancing(state),
            feature_level: members::feature_level(state),
            clock: Some(clock_to_proto(state.catalog().clock.time_of_day().status())),
            resources: Some(resources::report(state)),
        }))
    }

    async fn topology(
        &self,
        request: Request<v1::TopologyRequest>,
    ) -> Result<Response<v1::TopologyResponse>, Status> {
        let call =
            self.admit(request, &authorize::TOPOLOGY, |asked| RequestTarget::Namespace(&asked.namespace))?;
        let nodes = call.state.peers.all().into_iter();
        let nodes = nodes
            .map(|(node, peer)| v1::NodeAddress { node, client_address: peer.client_address.clone() })
            .collect();
        if call.request.queue.is_empty() {
            return Ok(Response::new(v1::TopologyResponse { nodes, leader_node: 0, leader_term: 0 }));
        }
        let name = convert::queue_name("queue", &call.request.queue)?;
        if !call.is_visible(name) {
            return Err(status::queue_not_found(&call.namespace, name));
        }
        let entry = router::find_queue(call.state, &call.namespace, name).await?;
        let leader = match call.state.replica(entry.group) {
            Some(replica) => {
                let now = replica.group.leadership().borrow().clone();
                now.leader.map(|(_, node)| (now.term, node))
            }
            None => {
                let node = call.state.peers.ask_leader(entry.group).await;
                node.map(|node| (0, node))
            }
        };
        let (leader_term, leader_node) = leader.unwrap_or_default();
        Ok(Response::new(v1::TopologyResponse { nodes, leader_node, leader_term }))
    }

    async fn change_node(
        &self,
        request: Request<v1::ChangeNodeRequest>,
    ) -> Result<Response<v1::ChangeNodeResponse>, Status> {
        let call = self.admit(request, &authorize::CHANGE_NODE, |_| RequestTarget::Cluster)?;
        members::change_node(call.state, &call.request).await?;
        Ok(Response::new(v1::ChangeNodeResponse {}))
    }

    async fn transfer_leader(
        &self,
        request: Request<v1::TransferLeaderRequest>,
    ) -> Result<Response<v1::TransferLeaderResponse>, Status> {
        let call = self.admit(request, &authorize::TRANSFER_LEADER, |_| RequestTarget::Cluster)?;
        members::transfer_leader(call.state, call.request.group, call.request.node).await?;
        Ok(Response::new(v1::TransferLeaderResponse {}))
    }

    async fn rebalance(
        &self,
        request: Request<v1::RebalanceRequest>,
    ) -> Result<Response<v1::RebalanceResponse>, Status> {
        let call = self.admit(request, &authorize::REBALANCE, |_| RequestTarget::Cluster)?;
        members::rebalance(call.state).await?;
        Ok(Response::new(v1::RebalanceResponse {}))
    }

    async fn move_queue(
        &self,
        request: Request<v1::MoveQueueRequest>,
    ) -> Result<Response<v1::MoveQueueResponse>, Status> {
        let call = self.admit(request, &authorize::MOVE_QUEUE, |_| RequestTarget::Cluster)?;
        members::move_queue(call.state, call.request).await.map(Response::new)
    }

    async fn upgrade(
        &self,
        request: Request<v1::UpgradeRequest>,
    ) -> Result<Response<v1::UpgradeResponse>, Status> {
        let call = self.admit(request, &authorize::UPGRADE, |_| RequestTarget::Cluster)?;
        members::upgrade(call.state).await.map(Response::new)
    }
}

/// A replica that has not applied more committed entries than this is catching up.
const LAG_NORMAL: u64 = 1_000;

/// The status of each replica that this node should have, whether it is open or not.
fn group_statuses(state: &NodeState) -> Vec<v1::GroupStatus> {
    let node = state.node();
    let hosted = state.peers.groups_on(node).into_iter();
    hosted
        .map(|group| match state.replica(group) {
            Some(replica) => group_status(state, &replica),
            None => v1::GroupStatus {
                group,
                state: "not open: it is being started or refilled".to_owned(),
                ..Default::default()
            },
        })
        .collect()
}

/// Whether a replica has no vote on purpose. All nodes have a copy of the catalog, but not all of them vote.
fn is_learner(state: &NodeState, group: RaftGroupId, replica: u64) -> bool {
    state.catalog().group.read(|machine| {
        let row = machine.catalog_state().and_then(|catalog| catalog.group(group));
        row.is_some_and(|row| row.replicas.iter().any(|one| one.replica == replica && one.learner))
    })
}

fn group_status(state: &NodeState, shard: &Replica) -> v1::GroupStatus {
    let status = shard.group.status();
    let is_voter = status.voters.contains_key(&status.replica);
    let mut voter_nodes: Vec<_> = status.voters.values().map(|peer| peer.node).collect();
    voter_nodes.sort_unstable();
    let is_own_leader = status.leader.is_some_and(|(replica, _)| replica == status.replica);
    let state = match status.leader {
        None => "no leader known",
        Some(_) if is_own_leader && !status.is_leader => "leads without a quorum",
        Some(_) if !is_voter && !is_learner(state, shard.id(), status.replica) => "has no vote",
        Some(_) if shard.diverged_index.load(Ordering::Relaxed) > 0 => "differs from its leader",
        Some(_) if shard.group.is_silent() => "its Raft task does not answer",
        // Reported once for each node, because every node has a replica of the catalog.
        Some(_) if state.disk_monitor.is_low() && shard.id() == CATALOG => {
            "its disk is nearly full: no messages are taken"
        }
        Some(_) if status.committed.saturating_sub(status.applied) > LAG_NORMAL => "catching up",
        Some(_) => "healthy",
    };
    v1::GroupStatus {
        group: shard.id(),
        leader_node: status.leader.map_or(0, |(_, node)| node),
        term: status.term,
        voter_nodes,
        applied_index: status.applied,
        last_index: status.last_index,
        digest: status.digest,
        state: state.to_owned(),
    }
}
