//! Serializes the shutdowns of nodes that are told to stop at the same time, so that every group keeps its
//! quorum.
//!
//! A node first announces that it is stopping, and then queries the others. If two nodes do so concurrently,
//! at least one sees the other's announcement, withdraws its own, and retries later.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use phalanx_state_machine::ids::{NodeId, RaftGroupId};

use super::RunningNode;
use super::shutdown::hand_over_all;
use crate::control::placement::catalog_watch::hello_request;
use crate::routing::node_state::NodeState;

/// Delay before a retry.
const RETRY_PAUSE: Duration = Duration::from_millis(300);
/// Added to the delay for each node with a lower id, so that two nodes do not collide again.
const RETRY_STAGGER: Duration = Duration::from_millis(70);

impl RunningNode {
    /// Keeps serving until no group needs this node for its quorum. Its peers then treat it as stopping.
    /// Groups that have no quorum anyway, or fewer than three voters, are not waited for.
    pub fn wait_for_turn_to_stop(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let state = self.state();
            let rank = state.peers.nodes().iter().filter(|node| **node < state.node()).count() as u32;
            let mut reported = None;
            while let Some(group) = self.try_turn_to_stop().await {
                if reported.replace(group).is_none() {
                    tracing::warn!(group_id = group, "shutdown is delayed: this group would lose its quorum");
                }
                tokio::time::sleep(RETRY_PAUSE + RETRY_STAGGER * rank).await;
            }
        })
    }

    /// One attempt of [`Self::wait_for_turn_to_stop`]. Returns a group that needs this node, or `None` if the
    /// node may stop.
    pub fn try_turn_to_stop(&self) -> BoxFuture<'_, Option<RaftGroupId>> {
        Box::pin(async move {
            let state = self.state();
            state.peers.own_presence().is_stopping = true;
            // A node that cannot write contributes to no quorum, and a restart may fix it.
            if self.health().restart_reason().is_some() {
                return None;
            }
            let group = dependent_group(state).await?;
            state.peers.own_presence().is_stopping = false;
            Some(group)
        })
    }

    /// Marks the node as not ready and transfers its leaderships. It still serves clients.
    pub fn step_back(&self) -> BoxFuture<'_, ()> {
        self.health().begin_stop();
        Box::pin(hand_over_all(self.state()))
    }
}

/// Finds a group that has a quorum with this node, but may lose it if this node stops.
async fn dependent_group(state: &NodeState) -> Option<RaftGroupId> {
    let asked = state.peers.others().into_iter().map(|(node, peer)| async move {
        (node, state.peers.hello(node, hello_request(state)).await, peer.contact())
    });
    let mut running = BTreeSet::from([state.node()]);
    let mut staying = BTreeSet::new();
    for (node, response, contact) in join_all(asked).await {
        // One slow response must not make a group look as if it had already lost its quorum.
        if response.is_some() || contact.answers() {
            running.insert(node);
        }
        if response
            .is_some_and(|response| !(response.is_opening || response.is_unready || response.is_stopping))
        {
            staying.insert(node);
        }
    }
    let dependent = state.replicas().into_iter().find(|replica| {
        let voters: Vec<NodeId> = replica.group.status().voters.values().map(|voter| voter.node).collect();
        let is_quorum = |nodes: &BTreeSet<NodeId>| {
            voters.iter().filter(|voter| nodes.contains(voter)).count() * 2 > voters.len()
        };
        // With one or two voters, no wait would help.
        voters.len() > 2 && voters.contains(&state.node()) && is_quorum(&running) && !is_quorum(&staying)
    });
    dependent.map(|replica| replica.id())
}
