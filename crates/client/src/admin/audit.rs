//! Reads the latest entries of the audit log: who changed what, and who was denied access.

use std::time::{Duration, SystemTime};

use phalanx_proto::v1;

use super::Admin;
use crate::call::Idempotency;
use crate::client::access_client;
use crate::error::Error;

/// The filter for [`Admin::read_audit`]. The default selects the latest 100 entries that the caller may see.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct AuditQuery {
    /// Selects the entries about this queue, policy or topic (with its subscriptions) in the client's
    /// namespace. If it is empty, entries of all namespaces and of the cluster are selected.
    pub name: String,
    /// Selects the entries of this caller, such as `user:ann`. Empty means all callers.
    pub subject: String,
    /// Selects the entries before this time. For the next page, pass the last entry's `at`, including its
    /// microseconds.
    pub before: Option<SystemTime>,
    /// The maximum number of entries, up to 1,000. 0 means 100.
    pub limit: u32,
}

/// A page of audit entries, merged from all nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct AuditPage {
    /// The entries, newest first. A forwarded call appears only once.
    pub entries: Vec<AuditEntry>,
    /// The nodes whose entries are missing, because they did not respond or run an older version.
    pub silent_nodes: Vec<u64>,
    /// Whether there are older entries.
    pub has_more: bool,
}

/// An audited call: one that changed something or tried to, was denied, or read messages while `audit.browse`
/// was on.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AuditEntry {
    /// When the call ended, by the clock of its node.
    pub at: SystemTime,
    /// The node that the client called.
    pub node: u64,
    /// The caller, such as `user:ann`. Empty if the cluster has no access control.
    pub subject: String,
    /// The client's `host:port`. Empty for a call from the node's own process, such as a gateway's.
    pub address: String,
    /// The name of the RPC, such as `UpdateQueue`, or `log in`, or the name of a gateway's operation.
    pub call: String,
    /// The namespace of the resource. Empty if the call concerns the cluster.
    pub namespace: String,
    /// The queue, topic, `topic/subscription`, policy or access entry that the call concerns, if any.
    pub name: String,
    /// A human-readable description of the request.
    pub detail: String,
    /// The result: `ok`, or the reason of the error.
    pub outcome: String,
    /// The number of calls that the entry represents. The pages of a job share one entry, as do repeated
    /// denials.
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
    /// Returns the latest entries of the audit log from all nodes.
    ///
    /// Each node keeps up to 10,000 entries in memory, and loses them when it restarts. Permission to manage
    /// a queue or topic is enough to read the entries about it. All other entries need permission to
    /// administer the cluster.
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
    /// Returns [`Error::Denied`] if the caller has no permission at all in the client's namespace, or may not
    /// manage the named resource.
    pub async fn read_audit(&self, query: &AuditQuery) -> Result<AuditPage, Error> {
        // In the request, 0 means now, so the earliest time that can be set is 1 µs.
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
