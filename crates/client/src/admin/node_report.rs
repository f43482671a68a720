//! All that one node reports: its status, and what is wrong with it.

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

/// All that one node reports.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeReport {
    /// The cluster as the node sees it.
    pub status: ClusterStatus,
    /// What is wrong with the node and its replicas; empty: nothing.
    pub conditions: Vec<NodeCondition>,
    /// The conditions were inferred from the status, and may be incomplete: the node runs an older version,
    /// or the one that asked it does.
    pub is_inferred: bool,
    /// Its scrubber and its repairs; `None`: it runs an older version.
    pub scrub: Option<ScrubStatus>,
    /// The machine of each node that has named one.
    pub machines: BTreeMap<u64, String>,
    /// Zones and machines whose loss would stop groups. An older node reports none.
    pub critical_domains: Vec<CriticalDomain>,
    /// The idle groups whose replicas on this node sleep.
    pub sleeping_groups: Vec<u64>,
    /// Loads and moves of queues; `None` below feature level 9.
    pub queue_balance: Option<QueueBalance>,
    /// The newest feature level that it knows; `None`: at most 9, or the node that asked it is that old.
    pub newest_level: Option<u32>,
}

/// A zone or a machine without which groups of three or more voters have no quorum.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CriticalDomain {
    /// `zone` or `machine`.
    pub kind: String,
    /// Its name.
    pub name: String,
    /// The groups; 0 is the catalog.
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
    /// The report of a node that tells only its status.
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
    /// Like [`Self::status`], with the conditions of the node that answers.
    ///
    /// # Errors
    /// None specific to this call.
    pub async fn report(&self) -> Result<NodeReport, Error> {
        self.report_by(self.to_any_node(Idempotency::ReadOnly)).await
    }

    /// Like [`Self::status_at`], with the conditions of that node.
    ///
    /// # Errors
    /// As [`Self::status_at`].
    pub async fn report_at(&self, address: &str) -> Result<NodeReport, Error> {
        let target = self.client.shared.router.target_at(address)?;
        self.report_by(Call { only_target: Some(&target), ..self.to_any_node(Idempotency::ReadOnly) }).await
    }

    /// Like [`Self::status_of`], with the conditions of that node.
    ///
    /// # Errors
    /// As [`Self::status_of`].
    pub async fn report_of(&self, node: u64) -> Result<NodeReport, Error> {
        let answer =
            self.client.shared.call(self.to_any_node(Idempotency::ReadOnly), |target, _| async move {
                match cluster_client(&target).status(v1::StatusRequest { node }).await {
                    Ok(answer) => Ok(answer.map(Ok)),
                    // That the node is silent is the answer, so the call is not repeated.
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
