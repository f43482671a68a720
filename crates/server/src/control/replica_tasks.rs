//! Starts and stops the background tasks of an open replica.

use std::sync::Arc;

use futures::future::BoxFuture;
use phalanx_state_machine::ids::RaftGroupId;
use tokio::task::JoinSet;

use crate::control::replica_manager::ReplicaManager;
use crate::leader_tasks::{absent_consumers, deleted_sources, due_messages, outbox, queue_tasks};
use crate::replica::{Replica, leader_loop};
use crate::routing::node_state::NodeState;

/// Runs the tasks of a replica until it is closed or the node stops. Dropping the future cancels them.
pub fn run(state: Arc<NodeState>, replica: Arc<Replica>) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let mut tasks = JoinSet::new();
        tasks.spawn(queue_tasks::run(Arc::clone(&state), Arc::clone(&replica)));
        tasks.spawn(due_messages::run(Arc::clone(&state), Arc::clone(&replica)));
        tasks.spawn(absent_consumers::run(Arc::clone(&state), Arc::clone(&replica)));
        tasks.spawn(outbox::run(Arc::clone(&state), Arc::clone(&replica)));
        tasks.spawn(deleted_sources::run(Arc::clone(&state), Arc::clone(&replica)));
        tasks.spawn(leader_loop::run(replica, Arc::clone(&state.dispatcher), state.stop.clone()));
        while tasks.join_next().await.is_some() {}
    })
}

/// Unregisters a replica, so that no new call can reach it. Only the caller that gets it may [`close`] it.
#[must_use]
pub fn take(state: &NodeState, group: RaftGroupId) -> Option<Arc<Replica>> {
    state.replicas.write().remove(&group)
}

/// Shuts down an unregistered replica. Its data is kept.
pub async fn close(manager: &ReplicaManager, replica: &Replica) {
    manager.groups.close(replica.id()).await;
    replica.stop.cancel();
    manager.effect_router.forget(replica.id());
}
