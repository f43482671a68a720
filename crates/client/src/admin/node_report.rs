//! A node's full report: its view of the cluster, and its health.

use std::collections::BTreeMap;
use std::fmt;

use phalanx_proto::health::NodeCondition;
use phalanx_proto::v1;
use tonic::Response;
use tonic_types::StatusExt as _;

use super::queue_balance::QueueBalance;
use super::{Admin, ClusterStatus, ScrubStatus};
use crate::call::{Call, Idempotency};
use crate::client::cluster_client;
use crate::error::Error;

/// A node's view of the cluster, together with its health.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeReport {
    /// The cluster as the node sees it.
    pub status: ClusterStatus,
    /// The problems of the node and its replicas. Empty if the node is healthy.
    pub conditions: Vec<NodeCondition>,
    /// Whether the conditions were inferred from the status, and may thus be incomplete. That happens if the
    /// node, or the node that relayed the call, runs an older version.
    pub is_inferred: bool,
    /// The state of the node's scrubber and repairs, or `None` if the node is too old to report it.
    pub scrub: Option<ScrubStatus>,
    /// The machine names of the nodes that have one, by node id.
    pub machines: BTreeMap<u64, String>,
    /// The zones and machines whose loss would make Raft groups unavailable. An older node reports none.
    pub critical_domains: Vec<CriticalDomain>,
    /// The idle Raft groups whose replicas on this node are asleep.
    pub sleeping_groups: Vec<u64>,
    /// The state of the queue balancer, or `None` below feature level 9.
    pub queue_balance: Option<QueueBalance>,
    /// The highest feature level that the node supports. `None` means at most 9, or that the node that
    /// relayed the call is that old.
    pub newest_level: Option<u32>,
}

/// A zone or machine whose loss would cost Raft groups of three or more voters their quorum.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CriticalDomain {
    /// The kind of failure domain: `zone` or `machine`.
    pub kind: String,
    /// The name of the zone or machine.
    pub name: String,
    /// The affected Raft groups. Group 0 is the catalog.
    pub groups: Vec<u64>,
}

impl fmt::Display for CriticalDomain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the loss of {} {:?} would stop ", self.kind, self.name)?;
        let shards = self.groups.iter().filter(|group| **group != 0).count();
        let catalog = if shards < self.groups.len() { "the catalog and " } else { "" };
        match shards {
            0 => f.write_str("the catalog"),
            1 => write!(f, "{catalog}1 shard"),
            _ => write!(f, "{catalog}{shards} shards"),
        }
    }
}

impl NodeReport {
    /// Builds a report from the status alone, for a node that does not report its health.
    #[must_use]
    pub fn inferred_from(status: ClusterStatus) -> Self {
        let resources = status.resources.filter(|resources| !resources.is_disk_nearly_full);
        let of_disk = resources.and_then(|resources| {
            NodeCondition::of_disk_space(resources.disk_free_bytes?, resources.disk_bytes?)
        });
        let of_clock = NodeCondition::of_clock(status.clock.ahead_ms);
        let of_replicas =
            status.groups.iter().filter_map(|row| NodeCondition::of_state(row.group, &row.state));
        let mut conditions: Vec<_> = of_clock.into_iter().chain(of_disk).chain(of_replicas).collect();
        conditions.dedup();
        Self {
            status,
            conditions,
            is_inferred: true,
            scrub: None,
            queue_balance: None,
            newest_level: None,
            machines: BTreeMap::new(),
            critical_domains: Vec::new(),
            sleeping_groups: Vec::new(),
        }
    }

    fn from_wire(mut answer: v1::StatusResponse) -> Self {
        let health = answer.health.take();
        let named = answer.nodes.iter().filter(|node| !node.machine.is_empty());
        let machines = named.map(|node| (node.node, node.machine.clone())).collect();
        let domains = answer.critical_domains.drain(..);
        let critical_domains = domains
            .map(|v1::CriticalDomain { kind, name, groups }| CriticalDomain { kind, name, groups })
            .collect();
        let queue_balance = answer.queue_balance.take().map(QueueBalance::from_wire);
        let scrub = answer.scrub.take().map(ScrubStatus::from_wire);
        let mut report = Self {
            scrub,
            machines,
            critical_domains,
            newest_level: Some(answer.newest_level).filter(|level| *level != 0),
            sleeping_groups: std::mem::take(&mut answer.sleeping_groups),
            ..Self::inferred_from(ClusterStatus::from_wire(answer))
        };
        report.queue_balance = queue_balance;
        if let Some(health) = health {
            report.conditions = health.conditions.into_iter().map(NodeCondition::from_wire).collect();
            report.is_inferred = false;
        }
        report
    }
}

impl Admin {
    /// Returns the cluster's [status](Self::status) together with the health of the responding node.
    ///
    /// # Errors
    /// Returns only the errors that any call can return, such as [`Error::Unavailable`] and
    /// [`Error::Denied`].
    pub async fn report(&self) -> Result<NodeReport, Error> {
        self.report_by(self.to_any_node(Idempotency::ReadOnly)).await
    }

    /// Returns the status and health that the node at `address` reports. See [`Self::status_at`].
    ///
    /// # Errors
    /// Returns the same errors as [`Self::status_at`].
    pub async fn report_at(&self, address: &str) -> Result<NodeReport, Error> {
        let target = self.client.shared.router.target_at(address)?;
        self.report_by(Call { only_target: Some(&target), ..self.to_any_node(Idempotency::ReadOnly) }).await
    }

    /// Returns the status and health that the node with this id reports. See [`Self::status_of`].
    ///
    /// # Errors
    /// Returns the same errors as [`Self::status_of`].
    pub async fn report_of(&self, node: u64) -> Result<NodeReport, Error> {
        let answer =
            self.client.shared.call(self.to_any_node(Idempotency::ReadOnly), |target, _| async move {
                match cluster_client(&target).status(v1::StatusRequest { node }).await {
                    Ok(answer) => Ok(answer.map(Ok)),
                    // That the node is unreachable is the result, so do not retry the call.
                    Err(status)
                        if status
                            .get_details_error_info()
                            .is_some_and(|info| info.reason == "PEER_UNREACHABLE") =>
                    {
                        Ok(Response::new(Err(Error::Unavailable { message: status.message().to_owned() })))
                    }
                    Err(status) => Err(status),
                }
            });
        let status = answer.await??;
        if node != 0 && status.node != node {
            let message = format!("node {} runs an older version, which cannot ask node {node}", status.node);
            return Err(Error::Other { reason: "UNSUPPORTED".to_owned(), message, retry_after: None });
        }
        Ok(NodeReport::from_wire(status))
    }

    async fn report_by(&self, call: Call<'_>) -> Result<NodeReport, Error> {
        let answer = self.client.shared.call(call, |target, _| async move {
            cluster_client(&target).status(v1::StatusRequest::default()).await
        });
        Ok(NodeReport::from_wire(answer.await?))
    }
}
