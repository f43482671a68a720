//! Admits new disks to the cluster, and rejects disks that were retired.
//!
//! A new disk may ask any member, and the catalog decides.
//!
//! Invariant: a disk gets a node id only if no other disk has it, or if an administrator has retired the
//! previous disk (`phalanx cluster replace` or `remove`). Every node that knows of a retirement rejects that
//! disk permanently.

use std::time::Duration;

use phalanx_proto::raft::v1::{HelloRequest, JoinRequest, JoinResponse};
use phalanx_state_machine::catalog::Catalog;
use phalanx_state_machine::command::{Command, CommandKind, JoinNode, NodeState as Life};
use phalanx_state_machine::ids::{Id128, NodeId};
use tonic::Status;

use super::catalog_watch::nodes_of;
use crate::identity::{ClusterPlan, PlanGroup, read_id};
use crate::replica::CATALOG;
use crate::routing::node_state::NodeState;
use crate::routing::remote_command::run_on_leader;
use crate::status;

/// Timeout for the catalog's leader to decide.
const DECIDE_DEADLINE: Duration = Duration::from_secs(5);

/// Asks the catalog to admit a disk. Returns the cluster plan for that disk.
///
/// # Errors
/// The reason why the disk is rejected, or why no decision is possible at the moment.
pub async fn admit(state: &NodeState, request: JoinRequest) -> Result<JoinResponse, Status> {
    let store = read_id(&request.store_id).ok_or_else(|| status::invalid("store_id", "is malformed"))?;
    let has_cluster = state.catalog().wait_until(|machine| machine.catalog_state()?.cluster());
    if !matches!(tokio::time::timeout(DECIDE_DEADLINE, has_cluster).await, Ok(Some(_))) {
        return Err(status::unavailable("the cluster is being founded, or has no leader"));
    }
    if let Some(why) =
        state.catalog().group.read(|machine| version_problem(machine.catalog_state()?, request.level))
    {
        return Err(status::invalid("level", why));
    }
    let node = request.node;
    let peer_address = request.peer_address.clone();
    let join = JoinNode {
        node,
        disk_id: store,
        client_address: request.client_address,
        peer_address: request.peer_address,
        zone: request.zone,
        // The node announces its machine once it knows the feature level.
        machine: String::new(),
        is_new: request.is_new,
    };
    run_on_leader(state, CATALOG, Command::from(CommandKind::JoinNode(join)), DECIDE_DEADLINE).await?;
    let known = state.catalog().wait_until(|machine| {
        let catalog = machine.catalog_state()?;
        let row = catalog.node(node).filter(|row| row.disk_id == store)?;
        Some((current_plan(catalog, state.cluster()), row.slots_above))
    });
    match tokio::time::timeout(state.groups.pace().allow(DECIDE_DEADLINE), known).await {
        Ok(Some((plan, since))) => {
            tracing::info!(node, %store, peer_address, "a disk has joined the cluster");
            Ok(JoinResponse { plan: Some(plan.to_proto()), since })
        }
        Ok(None) | Err(_) => {
            Err(status::unavailable("the node is admitted, but this node does not know it yet"))
        }
    }
}

/// The reason to reject a node whose version is too old to apply all commands of the cluster's feature level.
fn version_problem(catalog: &Catalog, level: u32) -> Option<String> {
    let level = level.max(1);
    let needed = catalog.level();
    (level < needed).then(|| {
        format!(
            "this version knows feature level {level}, and the cluster uses level {needed}: start a newer \
             version"
        )
    })
}

/// The current cluster, as a plan for a new node.
fn current_plan(catalog: &Catalog, cluster: Id128) -> ClusterPlan {
    let groups = catalog.groups().map(|row| PlanGroup {
        group: row.group,
        replicas: row.replicas.iter().map(|replica| (replica.replica, replica.node)).collect(),
    });
    ClusterPlan { cluster, nodes: nodes_of(catalog), groups: groups.collect(), level: catalog.level() }
}

/// The reason to reject a disk that sends `Hello`, if any. A stale copy of the catalog is harmless, because
/// `since` only increases with each new disk of a node.
#[must_use]
pub fn refusal_reason(catalog: &Catalog, hello: &HelloRequest) -> Option<String> {
    let node = hello.node;
    let row = catalog.node(node)?;
    if let Some(why) = version_problem(catalog, hello.level) {
        return Some(why);
    }
    if row.slots_above > hello.since {
        return Some(format!(
            "another disk has taken the place of this one as node {node}: wipe the data directory before \
             this machine joins again"
        ));
    }
    let is_same = row.slots_above == hello.since && read_id(&hello.store_id) == Some(row.disk_id);
    match row.state() {
        Life::Removed if is_same => Some(removal_notice(node)),
        Life::Lost if is_same => Some(format!(
            "the disk of node {node} was given up with `phalanx cluster replace`: wipe the data directory, \
             and the node takes its place again"
        )),
        _ => None,
    }
}

/// The rejection of a node that was removed. The text must not change: nodes of all versions send it, and the
/// receiver compares it.
#[must_use]
pub fn removal_notice(node: NodeId) -> String {
    format!("node {node} was removed from the cluster")
}

/// Whether the catalog will admit the new disk that sends `Hello`, once the catalog has a leader.
#[must_use]
pub fn expects_disk(catalog: &Catalog, hello: &HelloRequest) -> bool {
    let row = catalog.node(hello.node);
    row.is_some_and(|row| row.state() == Life::Lost || read_id(&hello.store_id) == Some(row.disk_id))
}
