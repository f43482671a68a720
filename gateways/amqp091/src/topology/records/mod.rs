//! What the gateway stores in the records of a namespace, as JSON. Fields are only ever added.
//!
//! [`RecordStore`] reads and changes the records, and has this gateway's copy of them: the [`Table`].

mod store;
mod table;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use phalanx_client::Queue;
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::arguments::Arguments;
pub(super) use store::RecordStore;
pub(super) use table::{StoredEntry, Table};

/// The kind of all these records. By its prefix, ordinary callers cannot change them.
pub(crate) const KIND: &str = "~gateway.amqp";

/// The value of a record.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Entry {
    Host { name: String, settings: HostSettings },
    Exchange(Exchange),
    Binding(Binding),
    Policy(Policy),
    DeadLetterRoute(DeadLetterRoute),
    GlobalParameter { name: String, value: Value },
    DeletionProtection { host: String },
    ClientLimit { limit: ClientLimit, subject: String, value: u64 },
}

/// A limit on the clients of one virtual host or one user, in the whole cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ClientLimit {
    HostConnections,
    UserConnections,
    UserChannels,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct HostSettings {
    pub(crate) description: String,
    pub(crate) tags: Vec<String>,
    /// Whether queues that are declared without a type are quorum queues.
    pub(crate) is_quorum_default: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Exchange {
    pub(crate) name: String,
    #[serde(rename = "type")]
    pub(crate) kind: String,
    pub(crate) durable: bool,
    pub(crate) auto_delete: bool,
    pub(crate) internal: bool,
    pub(crate) arguments: Arguments,
    /// With `auto_delete`: it was declared when it had no binding, or only those to queues that had ended or
    /// were about to. So it stays until it has had another binding.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_redeclared: bool,
}

/// Where a binding leads.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Destination {
    Queue(String),
    Exchange(String),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Binding {
    pub(crate) source: String,
    pub(crate) destination: Destination,
    pub(crate) routing_key: String,
    pub(crate) arguments: Arguments,
    /// Creation time of the bound queue (see [`created_ms`]), or 0 if the destination is an exchange.
    pub(crate) queue_created_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Policy {
    pub(crate) name: String,
    /// An operator policy applies in addition to an ordinary one.
    pub(crate) is_operator: bool,
    pub(crate) pattern: String,
    pub(crate) apply_to: String,
    pub(crate) priority: i64,
    pub(crate) definition: Arguments,
    /// The feature level at which it was written, if it has a key that earlier releases only stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) set_at_level: Option<u32>,
}

/// Where the dead letters of a queue go. It outlives the queue until the last of them is routed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct DeadLetterRoute {
    pub(super) queue: String,
    /// Creation time of the queue (see [`created_ms`]).
    pub(super) queue_created_ms: u64,
    pub(super) exchange: String,
    pub(super) routing_key: Option<String>,
    /// The caller who must be allowed to send to the targets. `None`: the route is of somebody who could send
    /// to every queue.
    pub(super) declared_by: Option<String>,
    /// The hashed names of the targets that were checked, and no longer depend on that caller.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) allowed: Vec<u64>,
    /// Dead letters name their queue by this.
    #[serde(default)]
    pub(super) queue_uid: u64,
    /// For a native queue whose route follows the policies: the type of queue that they are looked up for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) policies_of: Option<String>,
    /// The routes of deleted queues of this name, newest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) earlier: Vec<DeadLetterRoute>,
}

impl Entry {
    pub(super) fn key(&self) -> String {
        match self {
            Self::Host { name, .. } => host_key(name),
            Self::Exchange(exchange) => exchange_key(&exchange.name),
            Self::Binding(binding) => binding.key(),
            Self::Policy(policy) => policy_key(&policy.name, policy.is_operator),
            Self::DeadLetterRoute(route) => dead_letter_key(&route.queue),
            Self::GlobalParameter { name, .. } => parameter_key(name),
            Self::DeletionProtection { host } => protection_key(host),
            Self::ClientLimit { limit, subject, .. } => limit.key(subject),
        }
    }
}

impl ClientLimit {
    pub(super) fn key(self, subject: &str) -> String {
        match self {
            Self::HostConnections => format!("host-connections/{subject}"),
            Self::UserConnections => format!("user-connections/{subject}"),
            Self::UserChannels => format!("user-channels/{subject}"),
        }
    }
}

impl Destination {
    pub(crate) fn name(&self) -> &str {
        let (Self::Queue(name) | Self::Exchange(name)) = self;
        name
    }
}

impl Binding {
    /// Returns an id that is equal for bindings that clients cannot tell apart.
    pub(crate) fn id(&self) -> String {
        let identity = json!([self.source, self.destination, self.routing_key, self.arguments]).to_string();
        URL_SAFE_NO_PAD.encode(digest(&SHA256, identity.as_bytes()))
    }

    pub(super) fn key(&self) -> String {
        format!("binding/{}", self.id())
    }
}

pub(super) fn host_key(name: &str) -> String {
    format!("host/{name}")
}

pub(super) fn parameter_key(name: &str) -> String {
    format!("global-parameter/{name}")
}

pub(super) fn protection_key(host: &str) -> String {
    format!("deletion-protection/{host}")
}

pub(super) fn exchange_key(name: &str) -> String {
    format!("exchange/{name}")
}

pub(super) fn policy_key(name: &str, is_operator: bool) -> String {
    format!("{}/{name}", if is_operator { "operator-policy" } else { "policy" })
}

pub(super) fn dead_letter_key(queue: &str) -> String {
    format!("dead-letters/{queue}")
}

/// Tells a queue from an earlier one of its name. Unlike the uid, it stays when a backup is restored.
pub(super) fn created_ms(queue: &Queue) -> u64 {
    phalanx_client::unix_ms(queue.created)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_records_stay_readable_under_their_keys() {
        let files = [
            include_str!("../../../tests/golden/records.txt"),
            include_str!("../../../tests/golden/records-10.txt"),
            include_str!("../../../tests/golden/records-10-grants.txt"),
            include_str!("../../../tests/golden/records-11.txt"),
            include_str!("../../../tests/golden/records-11-exchanges.txt"),
            include_str!("../../../tests/golden/records-11-limits.txt"),
        ];
        for line in files.into_iter().flat_map(str::lines) {
            let (key, value) = line.split_once(' ').unwrap();
            assert_eq!(serde_json::from_str::<Entry>(value).unwrap().key(), key);
        }
    }
}
