//! All that one node reports: its status, and what is wrong with it.

use phalanx_proto::health::NodeCondition;
use phalanx_proto::v1;
use tonic::Response;
use tonic_types::StatusExt as _;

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
        Self { status, conditions, is_inferred: true, scrub: None }
    }

    fn from_wire(mut answer: v1::StatusResponse) -> Self {
        let health = answer.health.take();
        let scrub = answer.scrub.take().map(ScrubStatus::from_wire);
        let mut report = Self { scrub, ..Self::inferred_from(ClusterStatus::from_wire(answer)) };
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
