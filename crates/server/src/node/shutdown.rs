//! Graceful shutdown: transfers leaderships, drains client calls, and stops.
//!
//! Whatever is not done within [`HANDOVER_MAX`] and [`DRAIN_MAX`] is aborted. No acknowledged data depends on
//! a graceful shutdown.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use phalanx_state_machine::ids::NodeId;

use crate::node::RunningNode;
use crate::replica::Replica;
use crate::routing::node_state::NodeState;

/// Timeout for transferring all leaderships on a fast cluster.
pub const HANDOVER_MAX: Duration = Duration::from_secs(3);
/// Timeout for client calls to finish, after the leaderships have been transferred.
pub const DRAIN_MAX: Duration = Duration::from_secs(2);
/// Timeout for the Raft groups to stop.
const STOP_MAX: Duration = Duration::from_secs(3);
/// Timeout for the log's lock to be released. Cancelled tasks and running disk jobs hold it until they end,
/// which can take a while on a busy machine. A program that restarts the node in the same process needs the
/// lock.
const LOG_RELEASE_MAX: Duration = Duration::from_secs(15);
/// Interval between checks whether the log's lock has been released.
const LOG_RELEASE_POLL: Duration = Duration::from_millis(5);

impl RunningNode {
    /// Stops accepting connections, transfers leaderships to up-to-date peers, drains calls, and stops the
    /// node.
    pub fn shutdown(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let state = Arc::clone(self.state());
            tracing::info!(node = state.node(), "stops");
            self.runtime.health.begin_stop();
            self.runtime.reporter.set_service_status("", tonic_health::ServingStatus::NotServing).await;
            self.runtime.clients.drain.cancel();
            hand_over_all(&state).await;
            // This ends streams and long polls. Their clients find the new leaders through the other nodes.
            self.runtime.stop.cancel();
            if tokio::time::timeout(DRAIN_MAX, self.runtime.clients_done.cancelled()).await.is_err() {
                tracing::info!("aborting client calls that did not finish in time");
            }
            let node = state.node();
            drop(state);
            self.stop_all().await;
            tracing::info!(node, "stopped");
        })
    }

    /// Stops immediately without transferring leaderships, like a crash. Unlike after a drop, the data
    /// directory is unlocked when this returns.
    pub fn abort(self) -> BoxFuture<'static, ()> {
        Box::pin(self.stop_all())
    }

    async fn stop_all(mut self) {
        self.runtime.stop.cancel();
        self.runtime.clients.abort.cancel();
        self.runtime.peers.abort.cancel();
        self.runtime.clients.drain.cancel();
        self.runtime.peers.drain.cancel();
        if tokio::time::timeout(STOP_MAX, self.state().groups.shutdown()).await.is_err() {
            tracing::warn!("the groups did not stop in time");
        }
        self.runtime.tasks.shutdown().await;
        let wal_lock = self.runtime.wal_lock.clone();
        drop(self);
        let freed = async {
            while !wal_lock.is_free() {
                tokio::time::sleep(LOG_RELEASE_POLL).await;
            }
        };
        if tokio::time::timeout(LOG_RELEASE_MAX, freed).await.is_err() {
            tracing::warn!("something still holds the log of the stopped node");
        }
    }
}

pub(super) async fn hand_over_all(state: &NodeState) {
    state.peers.own_presence().is_stopping = true;
    hand_over_leaderships(state, |_| true).await;
}

/// Transfers all of this node's leaderships concurrently, to nodes for which `may_lead` is true.
pub(crate) async fn hand_over_leaderships(state: &NodeState, may_lead: impl Fn(NodeId) -> bool) {
    let shards = state.replicas();
    let led: Vec<_> = shards.iter().filter(|shard| shard.is_leader()).collect();
    let work = join_all(led.iter().map(|shard| hand_over_leadership(state, shard, &may_lead)));
    if tokio::time::timeout(HANDOVER_MAX + state.groups.pace().round(), work).await.is_err() {
        tracing::warn!("not every leadership was handed over in time");
    }
}

/// Transfers the leadership of one group to a healthy node for which `may_lead` is true.
pub(crate) async fn hand_over_leadership(
    state: &NodeState,
    shard: &Replica,
    may_lead: impl Fn(NodeId) -> bool,
) {
    let own = state.node();
    let reachable = |node: NodeId| state.peers.get(node).is_some_and(|known| known.is_reachable());
    let mut voters: Vec<_> = shard.group.status().voters.into_iter().collect();
    // A node that is also stopping, or is still catching up, is the last resort.
    voters.sort_by_cached_key(|(_, voter)| {
        !state.peers.get(voter.node).is_some_and(|peer| peer.presence.lock().is_steady_for(Duration::ZERO))
    });
    let is_fit = |node: NodeId| !state.peers.is_unfit(node, shard.id());
    let candidate = |node: NodeId| node != own && may_lead(node) && reachable(node) && is_fit(node);
    for (replica, to) in voters.into_iter().filter(|(_, peer)| candidate(peer.node)) {
        match shard.group.transfer_leader(replica).await {
            Ok(()) => {
                tracing::info!(group_id = shard.id(), to = to.node, "leadership handed over");
                return;
            }
            // A replica whose log hangs cannot store its vote for the successor, and never sees it lead.
            Err(_) if !shard.is_leader() => {
                return tracing::info!(group_id = shard.id(), to = to.node, "leadership given up");
            }
            Err(error) => {
                tracing::info!(group_id = shard.id(), to = to.node, %error, "leadership not handed over");
            }
        }
    }
}
