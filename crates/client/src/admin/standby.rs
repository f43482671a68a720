//! Disaster recovery with a standby region: its replication lag, and its promotion.

use std::time::{Duration, SystemTime};

use phalanx_proto::v1::standby_client::StandbyClient;
use phalanx_proto::{STANDBY_RECORD_KIND, v1};

use super::Admin;
use super::replace::unsupported;
use super::types::system_time;
use crate::Id;
use crate::call::Idempotency;
use crate::error::Error;

/// The standby nodes of a cluster, as seen by one of them or by a member of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Standbys {
    /// The id of the cluster that the standbys follow, or `None` if the standby has not reached it yet.
    pub cluster_id: Option<Id>,
    /// Whether the responding node is a standby.
    pub is_standby: bool,
    /// The standby nodes. Empty if none follows the cluster.
    pub nodes: Vec<StandbyNode>,
    /// Human-readable descriptions of the problems of the responding standby.
    pub problems: Vec<String>,
}

/// A standby node.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StandbyNode {
    /// The node's id in its own region.
    pub node: u64,
    /// The address at which other nodes reach the node.
    pub peer_address: String,
    /// The replication lag, if it is known: the node's replicas have everything that was confirmed at least
    /// this long ago.
    pub lag: Option<Duration>,
}

/// How [`Admin::promote`] proceeds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum PromoteMode {
    /// Changes nothing, and reports what a promotion would do.
    DryRun,
    /// Promotes unless there are [objections](Promotion::objections).
    Checked,
    /// Promotes despite objections, except that the first region serves: see [`FirstRegion`].
    Forced,
}

/// What a promotion does to the first region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FirstRegion {
    /// The promotion is rejected while the region serves. If the region comes back later, it is stopped.
    Lost,
    /// The region is stopped permanently, even if it serves.
    Stop,
    /// The promotion is a rehearsal, which never stops the region. Both clusters deliver the same messages.
    Keep,
}

/// The progress or the result of a promotion.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Promotion {
    /// A human-readable description of what the promotion is waiting for. `None` if it is complete, or if
    /// this is a dry run.
    pub waits_for: Option<String>,
    /// The id of the new cluster, once it exists.
    pub cluster_id: Option<Id>,
    /// The id of the cluster that the standby region followed. `None` in a rehearsal.
    pub former_cluster_id: Option<Id>,
    /// The state of the catalog and of each shard.
    pub groups: Vec<PromotedGroup>,
    /// The standbys that do not take part. They must join with an empty data directory.
    pub absent_nodes: Vec<u64>,
    /// The reasons why a promotion would be rejected. Only a dry run reports them.
    pub objections: Vec<String>,
    /// Whether the first objection is that the first region serves. Force overrides only the others.
    pub needs_consent: bool,
    /// Whether the promotion leaves the first region running.
    pub is_rehearsal: bool,
}

/// The data that a promoted Raft group may have lost.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PromotedGroup {
    /// Id of the Raft group. Group 0 is the catalog.
    pub group: u64,
    /// The time, by a standby's clock, up to which the group has everything that was confirmed. `None` means
    /// that it may lack everything.
    pub complete_until: Option<SystemTime>,
    /// Up to 100 queues that were dropped because they were newer than the catalog.
    pub dropped_queues: Vec<String>,
    /// The total number of dropped queues.
    pub dropped_count: u64,
    /// Up to 100 queues that lost all their messages because they were being moved between shards.
    pub emptied_queues: Vec<String>,
    /// The total number of emptied queues.
    pub emptied_count: u64,
}

impl Admin {
    /// Returns the standby nodes and their replication lag.
    ///
    /// Both cluster members and standbys serve this call. Create a client for a standby with
    /// [`build`](crate::ClientBuilder::build), because `connect` waits for a node that serves queues.
    ///
    /// # Errors
    /// Returns an [unsupported](Error::is_unsupported) error if the node runs an older version.
    pub async fn standbys(&self) -> Result<Standbys, Error> {
        let call =
            self.client.shared.call(self.to_any_node(Idempotency::Idempotent), |target, _| async move {
                StandbyClient::new(target.channel.clone()).get_standbys(v1::GetStandbysRequest {}).await
            });
        let response = call.await?;
        let node = |wire: v1::StandbyNode| StandbyNode {
            node: wire.node,
            peer_address: wire.peer_address,
            lag: wire.lag_ms.map(Duration::from_millis),
        };
        Ok(Standbys {
            cluster_id: Id::from_slice(&response.cluster_id),
            is_standby: response.is_standby,
            nodes: response.nodes.into_iter().map(node).collect(),
            problems: response.problems,
        })
    }

    /// Promotes the standby region that this client is connected to into an independent cluster. This cannot
    /// be undone.
    ///
    /// Call it repeatedly until [`Promotion::waits_for`] is `None`. Later calls return the same report.
    ///
    /// # Errors
    /// Returns [`Error::Invalid`] if the node is not a standby, or if the promotion is rejected.
    pub async fn promote(&self, mode: PromoteMode) -> Result<Promotion, Error> {
        self.promote_with(mode, FirstRegion::Lost).await
    }

    /// Like [`Self::promote`], with a choice of what becomes of the first region.
    ///
    /// # Errors
    /// Also returns an [unsupported](Error::is_unsupported) error if the node is too old for a rehearsal.
    pub async fn promote_with(&self, mode: PromoteMode, first: FirstRegion) -> Result<Promotion, Error> {
        let request = v1::PromoteRequest {
            dry_run: mode == PromoteMode::DryRun,
            force: mode == PromoteMode::Forced,
            stop_first_region: first == FirstRegion::Stop,
            rehearsal: first == FirstRegion::Keep,
        };
        // An older node would ignore the field, and stop the first region.
        if request.rehearsal
            && !self.call_promote(v1::PromoteRequest { dry_run: true, ..request }).await?.is_rehearsal
        {
            return Err(unsupported("this standby runs a version that cannot rehearse a promotion"));
        }
        self.call_promote(request).await
    }

    async fn call_promote(&self, request: v1::PromoteRequest) -> Result<Promotion, Error> {
        let call =
            self.client.shared.call(self.to_any_node(Idempotency::Idempotent), |target, _| async move {
                let client = StandbyClient::new(target.channel.clone());
                client.max_decoding_message_size(target.decode_bytes_max).promote(request).await
            });
        let response = call.await?;
        let group = |wire: v1::PromotedGroup| PromotedGroup {
            group: wire.group,
            complete_until: wire.complete_until_ms.map(system_time),
            dropped_queues: wire.dropped_queues,
            dropped_count: wire.dropped_count,
            emptied_queues: wire.emptied_queues,
            emptied_count: wire.emptied_count,
        };
        Ok(Promotion {
            waits_for: Some(response.waits_for).filter(|text| !text.is_empty()),
            cluster_id: Id::from_slice(&response.cluster_id),
            former_cluster_id: Id::from_slice(&response.former_cluster_id),
            groups: response.groups.into_iter().map(group).collect(),
            absent_nodes: response.absent_nodes,
            objections: response.objections,
            needs_consent: response.needs_consent,
            is_rehearsal: response.is_rehearsal,
        })
    }

    /// Removes a decommissioned standby from the cluster's reports. A standby that still follows the cluster
    /// is listed again.
    ///
    /// # Errors
    /// Returns the same errors as [`crate::Records::delete`].
    pub async fn forget_standby(&self, peer_address: &str) -> Result<(), Error> {
        let records = self.client.in_namespace("default").records();
        records.delete(STANDBY_RECORD_KIND, peer_address, None).await
    }
}
