//! The newest entries of the audit log: who changed what, and who was refused.

use std::time::{Duration, SystemTime};

use phalanx_proto::v1;

use super::Admin;
use crate::call::Idempotency;
use crate::client::access_client;
use crate::error::Error;

/// Which entries [`Admin::read_audit`] returns. The default: the newest 100 that the caller may see.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct AuditQuery {
    /// Only entries about this queue, policy, or topic with its subscriptions, of the client's namespace.
    /// Empty: entries of all namespaces and of the cluster.
    pub name: String,
    /// Only entries of this caller, such as `user:ann`; empty: of all.
    pub subject: String,
    /// Only entries before this time. For the next page, give the last entry's `at` with its microseconds.
    pub before: Option<SystemTime>,
    /// Most entries, up to 1,000; 0: 100.
    pub limit: u32,
}

/// Entries of all nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct AuditPage {
    /// Newest first. A call that was forwarded is there once.
    pub entries: Vec<AuditEntry>,
    /// Nodes whose entries are missing: they did not answer, or run an older version.
    pub silent_nodes: Vec<u64>,
    /// Whether there are older entries.
    pub has_more: bool,
}

/// A call that changed something or tried to, that was refused, or that read messages while `audit.browse`
/// was on.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AuditEntry {
    /// When the call ended, by the clock of its node.
    pub at: SystemTime,
    /// The node that the client called.
    pub node: u64,
    /// Who called, such as `user:ann`. Empty without access control.
    pub subject: String,
    /// The client's `host:port`. Empty for a call from the node's own process, such as a gateway's.
    pub address: String,
    /// The name of the RPC, such as `UpdateQueue`; `log in`; or an operation of a gateway.
    pub call: String,
    /// Empty: it is about the cluster.
    pub namespace: String,
    /// The queue, topic, `topic/subscription`, policy or access entry, if it is about one.
    pub name: String,
    /// What was asked for, as a text for people.
    pub detail: String,
    /// `ok`, or the reason of the error.
    pub outcome: String,
    /// Calls that the entry stands for: the pages of a job and repeated refusals share one.
    pub count: u64,
}

impl Default for AuditEntry {
    fn default() -> Self {
        Self::from_wire(v1::AuditEntry::default())
    }
}

impl AuditEntry {
    fn from_wire(entry: v1::AuditEntry) -> Self {
        let v1::AuditEntry { at_us, node, subject, address, call, namespace, name, detail, outcome, count } =
            entry;
        let at = SystemTime::UNIX_EPOCH + Duration::from_micros(at_us);
        Self { at, node, subject, address, call, namespace, name, detail, outcome, count }
    }
}

impl Admin {
    /// The newest entries of the audit log, from the memory of all nodes. A node has up to 10,000, and none
    /// from before its start. Who may manage a queue or topic gets the entries about it; all others need the
    /// right to administer the cluster.
    ///
    /// ```
    /// # phalanx_memory::example(async |client| {
    /// use phalanx_client::{AuditQuery, QueueSettings};
    ///
    /// client.admin().create_queue("orders", QueueSettings::default()).await?;
    /// let mut query = AuditQuery::default();
    /// query.name = "orders".into();
    /// assert_eq!(client.admin().read_audit(&query).await?.entries[0].call, "CreateQueue");
    /// # Ok(())
    /// # });
    /// ```
    ///
    /// # Errors
    /// [`Error::Denied`] for a caller without any right in the client's namespace, and for a name that it may
    /// not manage.
    pub async fn read_audit(&self, query: &AuditQuery) -> Result<AuditPage, Error> {
        // 0 stands for now in the request, so the earliest time that can be set is 1 µs.
        let before_us = query.before.map_or(0, |before| {
            let since_epoch = before.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
            u64::try_from(since_epoch.as_micros()).unwrap_or(u64::MAX).max(1)
        });
        let request = v1::ReadAuditRequest {
            namespace: self.namespace(),
            name: query.name.clone(),
            subject: query.subject.clone(),
            before_us,
            limit: query.limit,
        };
        let answer = self.client.shared.call(self.to_any_node(Idempotency::ReadOnly), |target, _| {
            let request = request.clone();
            async move { access_client(&target).read_audit(request).await }
        });
        let v1::ReadAuditResponse { entries, silent_nodes, has_more } = answer.await?;
        Ok(AuditPage {
            entries: entries.into_iter().map(AuditEntry::from_wire).collect(),
            silent_nodes,
            has_more,
        })
    }
}
