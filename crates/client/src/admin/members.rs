//! Members of the cluster: draining, replacing and removing nodes, and the placement of replicas.

use std::time::Duration;

use phalanx_proto::v1;

use super::Admin;
use super::types::non_zero;
use crate::call::Idempotency;
use crate::client::cluster_client;
use crate::error::Error;
use crate::id::Id;

/// Pause between two checks of a queue that is being moved.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Pause between two checks of shards that were added.
const SHARDS_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The result of [`Admin::upgrade`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Upgrade {
    /// The feature level of the cluster now.
    pub feature_level: u32,
    /// The highest feature level that any node supports.
    pub newest_level: u32,
    /// Nodes with an older version, which prevent a higher level.
    pub older_nodes: Vec<u64>,
}

/// A change to a node. See [`Admin::change_node`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeChange {
    /// Moves the node's replicas and leaderships to other nodes. It can be stopped once its
    /// [`NodeStatus::state`](super::NodeStatus::state) is `drained`.
    Drain,
    /// Lets a drained or draining node take part again.
    Resume,
    /// Declares the node's disk lost for good. The node can then start with an empty disk and rejoin.
    Replace,
    /// Removes the node from the cluster. Only for nodes that are drained or dead.
    Remove,
}

impl NodeChange {
    fn into_wire(self) -> v1::NodeChange {
        match self {
            Self::Drain => v1::NodeChange::Drain,
            Self::Resume => v1::NodeChange::Resume,
            Self::Replace => v1::NodeChange::Replace,
            Self::Remove => v1::NodeChange::Remove,
        }
    }
}

/// Where the replicas of a Raft group should be.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Placement {
    /// Id of the Raft group; 0: the catalog.
    pub group: u64,
    /// Nodes with a voting replica.
    pub nodes: Vec<u64>,
    /// Nodes with a replica that learns but does not vote.
    pub learner_nodes: Vec<u64>,
    /// Nodes whose replicas are being removed.
    pub leaving_nodes: Vec<u64>,
    /// The leader; `None` if unknown.
    pub leader_node: Option<u64>,
    /// Replicas that are missing because there are too few nodes, or that do not answer.
    pub missing: u32,
    /// The membership change that is in progress; empty: none.
    pub doing: String,
}

impl Placement {
    pub(super) fn from_wire(placement: v1::Placement) -> Self {
        Self {
            group: placement.group,
            nodes: placement.nodes,
            learner_nodes: placement.learner_nodes,
            leaving_nodes: placement.leaving_nodes,
            leader_node: non_zero(placement.leader_node),
            missing: placement.missing,
            doing: placement.doing,
        }
    }
}

impl Admin {
    /// Changes the state of a node. The cluster moves replicas in the background; [`Admin::status`] shows the
    /// progress.
    ///
    /// # Errors
    /// [`Error::Invalid`], with the reason, when the other nodes could not hold all replicas, or the node's
    /// state does not allow the change.
    pub async fn change_node(&self, node: u64, change: NodeChange) -> Result<(), Error> {
        // Names the disk, so that a delayed copy of this call cannot affect a disk that replaced it.
        let nodes = self.status().await?.nodes;
        let disk = nodes.iter().find(|known| known.node == node).and_then(|known| known.disk);
        let disk = disk.map(Id::to_bytes).unwrap_or_default();
        let request = v1::ChangeNodeRequest { node, change: change.into_wire().into(), disk };
        let call = self.client.shared.call(self.to_any_node(Idempotency::Idempotent), |target, _| {
            let request = request.clone();
            async move { cluster_client(&target).change_node(request).await }
        });
        call.await.map(drop)
    }

    /// Transfers the leadership of a shard, or of the catalog (0), to a node.
    ///
    /// # Errors
    /// When the node has no voting replica of the group, or its replica lags behind.
    pub async fn transfer_leader(&self, group: u64, node: u64) -> Result<(), Error> {
        let request = v1::TransferLeaderRequest { group, node };
        let call =
            self.client.shared.call(self.to_any_node(Idempotency::Idempotent), |target, _| async move {
                cluster_client(&target).transfer_leader(request).await
            });
        call.await.map(drop)
    }

    /// Moves a queue, or a topic with its subscriptions and bindings, to another shard, and waits until that
    /// is done. Order, leases and deduplication windows are preserved. The queue stays open but for a
    /// moment, and the balancer leaves it there. Below feature level 9, calls for it wait during the whole
    /// move, up to five minutes. Dropping the future does not stop the move.
    ///
    /// # Errors
    /// [`Error::Invalid`], with the reason, when the queue was not moved. [`Error::OutcomeUnknown`] when the
    /// move has begun, and the cluster no longer answers.
    pub async fn move_queue(&self, name: &str, shard: u64) -> Result<(), Error> {
        if shard == 0 {
            return Err(Error::Invalid { message: "there is no shard 0: they begin at 1".to_owned() });
        }
        let mut request = v1::MoveQueueRequest { namespace: self.namespace(), name: name.to_owned(), shard };
        loop {
            let call = self.client.shared.call(self.to_any_node(Idempotency::Idempotent), |target, _| {
                let request = request.clone();
                async move { cluster_client(&target).move_queue(request).await }
            });
            let now =
                call.await.map_err(|error| if request.shard == 0 { while_waiting(error) } else { error })?;
            if !now.moving {
                let message =
                    if now.failure.is_empty() { "another move replaced it".to_owned() } else { now.failure };
                return if now.shard == shard { Ok(()) } else { Err(Error::Invalid { message }) };
            }
            // 0 only asks for the progress.
            request.shard = 0;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Raises the feature level as far as all nodes support it, which enables features of newer versions.
    /// After that no node can go back to an older version.
    ///
    /// # Errors
    /// [`Error::Unavailable`] when a node does not answer.
    pub async fn upgrade(&self) -> Result<Upgrade, Error> {
        let call =
            self.client.shared.call(self.to_any_node(Idempotency::Idempotent), |target, _| async move {
                cluster_client(&target).upgrade(v1::UpgradeRequest {}).await
            });
        let v1::UpgradeResponse { feature_level, newest_level, older_nodes } = call.await?;
        Ok(Upgrade { feature_level, newest_level, older_nodes })
    }

    /// Adds shards until the cluster has `total`, and waits until they take queues. Returns how many it has:
    /// a cluster with more stays as it is. Safe to repeat. Dropping the future keeps those added so far.
    ///
    /// # Errors
    /// [`Error::Invalid`] when `total` is not 1 to 256, or too few nodes answer for the replicas of a shard.
    /// [`Error::OutcomeUnknown`] when the cluster has begun, and no longer answers. It needs feature level 9.
    pub async fn add_shards(&self, total: u64) -> Result<u64, Error> {
        let mut has_begun = false;
        loop {
            let call =
                self.client.shared.call(self.to_any_node(Idempotency::Idempotent), |target, _| async move {
                    cluster_client(&target).add_shards(v1::AddShardsRequest { total }).await
                });
            let now = call.await.map_err(|error| if has_begun { while_waiting(error) } else { error })?;
            has_begun = true;
            if now.total >= total && now.founding.iter().all(|shard| *shard > total) {
                return Ok(now.total);
            }
            tokio::time::sleep(SHARDS_POLL_INTERVAL).await;
        }
    }

    /// Spreads replicas and leaders evenly over zones and nodes, in the background.
    ///
    /// # Errors
    /// None specific to this call.
    pub async fn rebalance(&self) -> Result<(), Error> {
        let call =
            self.client.shared.call(self.to_any_node(Idempotency::Idempotent), |target, _| async move {
                cluster_client(&target).rebalance(v1::RebalanceRequest {}).await
            });
        call.await.map(drop)
    }
}

/// The error of a call that waits for a change which the cluster has accepted. It must not say that nothing
/// was done.
fn while_waiting(error: Error) -> Error {
    if error.is_retryable() { error.into_unknown() } else { error }
}
