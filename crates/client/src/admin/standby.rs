//! A standby region: its lag, and its promotion.

use std::time::{Duration, SystemTime};

use phalanx_proto::v1::standby_client::StandbyClient;
use phalanx_proto::{STANDBY_RECORD_KIND, v1};

use super::Admin;
use super::types::system_time;
use crate::Id;
use crate::call::Idempotency;
use crate::error::Error;

/// The standby nodes of a cluster, as one of them or a member sees them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Standbys {
    /// The cluster that they follow; `None`: the standby has not reached it yet.
    pub cluster_id: Option<Id>,
    /// The node that answered is a standby.
    pub is_standby: bool,
    /// Empty if nobody follows the cluster.
    pub nodes: Vec<StandbyNode>,
    /// From a standby: what hinders it, for people.
    pub problems: Vec<String>,
}

/// A standby node.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StandbyNode {
    /// Its id in its own region.
    pub node: u64,
    /// Its address for other nodes.
    pub peer_address: String,
    /// Its replicas have all that was confirmed until so long ago; `None`: not known.
    pub lag: Option<Duration>,
}

/// How [`Admin::promote`] proceeds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum PromoteMode {
    /// Changes nothing, and reports what a promotion would do.
    DryRun,
    /// Refuses if there are [objections](Promotion::objections).
    Checked,
    /// Promotes in spite of them.
    Forced,
}

/// The progress or the result of a promotion.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Promotion {
    /// What it waits for, for people; `None`: it is done, or this is a dry run.
    pub waits_for: Option<String>,
    /// The new cluster, once it exists.
    pub cluster_id: Option<Id>,
    /// The cluster of the first region.
    pub former_cluster_id: Option<Id>,
    /// The catalog and all shards.
    pub groups: Vec<PromotedGroup>,
    /// Standbys that take no part. They join with an empty data directory.
    pub absent_nodes: Vec<u64>,
    /// Of a dry run: why a promotion would have to be forced.
    pub objections: Vec<String>,
}

/// What a promoted group may lack.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PromotedGroup {
    /// 0 is the catalog.
    pub group: u64,
    /// It has all that was confirmed until then, by a standby's clock; `None`: it may lack everything.
    pub complete_until: Option<SystemTime>,
    /// Up to 100 queues that were newer than the catalog, and are gone.
    pub dropped_queues: Vec<String>,
    /// How many there are in all.
    pub dropped_count: u64,
    /// Up to 100 queues that were between two shards, and have lost all their messages.
    pub emptied_queues: Vec<String>,
    /// How many there are in all.
    pub emptied_count: u64,
}

impl Admin {
    /// The standby nodes and their lag. Members and standbys answer. A client for a standby is made with
    /// [`build`](crate::ClientBuilder::build), because `connect` waits for a node that serves.
    ///
    /// # Errors
    /// An error that [`is_unsupported`](Error::is_unsupported) for an older version.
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

    /// Makes the standby region that this client calls a cluster of its own. That cannot be undone. Repeat
    /// the call until [`Promotion::waits_for`] is `None`; later calls return the same report.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the node is no standby, or the promotion is refused.
    pub async fn promote(&self, mode: PromoteMode) -> Result<Promotion, Error> {
        let request =
            v1::PromoteRequest { dry_run: mode == PromoteMode::DryRun, force: mode == PromoteMode::Forced };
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
        })
    }

    /// Has the cluster stop reporting a standby that is gone. One that still follows is listed again.
    ///
    /// # Errors
    /// As for deleting a record.
    pub async fn forget_standby(&self, peer_address: &str) -> Result<(), Error> {
        let records = self.client.in_namespace("default").records();
        records.delete(STANDBY_RECORD_KIND, peer_address, None).await
    }
}
