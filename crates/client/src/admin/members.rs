//! Cluster membership: draining, replacing and removing nodes, and the placement of replicas.

use std::time::Duration;

use phalanx_proto::v1;

use super::Admin;
use super::types::non_zero;
use crate::call::Idempotency;
use crate::client::cluster_client;
use crate::error::Error;
use crate::id::Id;

/// Polling interval while a queue is being moved.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Polling interval while shards are being added.
const SHARDS_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The result of [`Admin::upgrade`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Upgrade {
    /// The cluster's feature level after the call.
    pub feature_level: u32,
    /// The highest feature level that any node supports.
    pub newest_level: u32,
    /// The nodes that run an older version, and thus prevent a higher level.
    pub older_nodes: Vec<u64>,
}

/// A membership change for a node. See [`Admin::change_node`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeChange {
    /// Moves the node's replicas and leaderships to other nodes. The node can be stopped once its
    /// [`NodeStatus::state`](super::NodeStatus::state) is `drained`.
    Drain,
    /// Returns a drained or draining node to service.
    Resume,
    /// Declares the node's disk permanently lost. The node can then rejoin with an empty disk.
    Replace,
    /// Removes the node from the cluster. The node must be drained or dead.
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

/// The desired placement of a Raft group's replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Placement {
    /// Id of the Raft group. Group 0 is the catalog.
    pub group: u64,
    /// Nodes with a voting replica.
    pub nodes: Vec<u64>,
    /// Nodes with a learner, which is a replica that does not vote.
    pub learner_nodes: Vec<u64>,
    /// Nodes whose replicas are being removed.
    pub leaving_nodes: Vec<u64>,
    /// The leader's node, or `None` if it is unknown.
    pub leader_node: Option<u64>,
    /// The number of replicas that are unresponsive, or missing because there are too few nodes.
    pub missing: u32,
    /// A description of the membership change in progress. Empty if there is none.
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
    /// Drains, resumes, replaces or removes a node. The cluster moves replicas in the background, and
    /// [`Admin::status`] shows the progress.
    ///
    /// # Errors
    /// Returns [`Error::Invalid`], with the reason, if the other nodes could not hold all replicas or the
    /// node's state does not allow the change.
    pub async fn change_node(&self, node: u64, change: NodeChange) -> Result<(), Error> {
        // Name the disk, so that a delayed copy of this call cannot affect a replacement disk.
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

    /// Transfers the leadership of a shard, or of the catalog (group 0), to a node.
    ///
    /// # Errors
    /// Returns an error if the node has no voting replica of the group, or if its replica has not caught up.
    pub async fn transfer_leader(&self, group: u64, node: u64) -> Result<(), Error> {
        let request = v1::TransferLeaderRequest { group, node };
        let call =
            self.client.shared.call(self.to_any_node(Idempotency::Idempotent), |target, _| async move {
                cluster_client(&target).transfer_leader(request).await
            });
        call.await.map(drop)
    }

    /// Moves a queue, or a topic with its subscriptions and bindings, to another shard, and waits until the
    /// move is complete.
    ///
    /// Order, leases and deduplication windows are preserved. The queue stays available except for a brief
    /// pause, and the balancer does not move it again. Below feature level 9, calls to the queue wait during
    /// the whole move, for up to five minutes. Dropping the future does not cancel the move.
    ///
    /// # Errors
    /// Returns [`Error::Invalid`], with the reason, if the queue was not moved. Returns
    /// [`Error::OutcomeUnknown`] if the cluster stops responding after the move has begun.
    pub async fn move_queue(&self, name: &str, shard: u64) -> Result<(), Error> {
        if shard == 0 {
            return Err(Error::Invalid {
                message: "there is no shard 0: shards are numbered from 1".to_owned(),
            });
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
                let replaced = "another move replaced it, or its name was deleted and created again";
                let message = if now.failure.is_empty() { replaced.to_owned() } else { now.failure };
                return if now.shard == shard { Ok(()) } else { Err(Error::Invalid { message }) };
            }
            // With shard 0, the call only polls the progress.
            request.shard = 0;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Raises the feature level to the highest that all nodes support, which enables the features of newer
    /// versions. Afterwards, no node can be rolled back to an older version.
    ///
    /// # Errors
    /// Returns [`Error::Unavailable`] if a node does not respond.
    pub async fn upgrade(&self) -> Result<Upgrade, Error> {
        let call =
            self.client.shared.call(self.to_any_node(Idempotency::Idempotent), |target, _| async move {
                cluster_client(&target).upgrade(v1::UpgradeRequest {}).await
            });
        let v1::UpgradeResponse { feature_level, newest_level, older_nodes } = call.await?;
        Ok(Upgrade { feature_level, newest_level, older_nodes })
    }

    /// Adds shards until the cluster has `total`, waits until they accept queues, and returns the number of
    /// shards. Requires feature level 9.
    ///
    /// A cluster that already has more shards is unchanged, so the call is safe to retry. Dropping the future
    /// keeps the shards that were added so far.
    ///
    /// # Errors
    /// Returns [`Error::Invalid`] if `total` is not in the range 1 to 256, or too few nodes are available for
    /// a shard's replicas. Returns [`Error::OutcomeUnknown`] if the cluster stops responding after it has
    /// begun.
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

    /// Starts spreading replicas and leaders evenly over zones and nodes, in the background.
    ///
    /// # Errors
    /// Returns only the errors that any call can return, such as [`Error::Unavailable`] and
    /// [`Error::Denied`].
    pub async fn rebalance(&self) -> Result<(), Error> {
        let call =
            self.client.shared.call(self.to_any_node(Idempotency::Idempotent), |target, _| async move {
                cluster_client(&target).rebalance(v1::RebalanceRequest {}).await
            });
        call.await.map(drop)
    }
}

/// Converts an error that occurs while polling a change that the cluster has accepted. The error must not
/// claim that the call had no effect.
fn while_waiting(error: Error) -> Error {
    if error.is_retryable() { error.into_unknown() } else { error }
}
