//! The `[gateway.amqp]` configuration section, and the settings that come from the node.

use std::net::SocketAddr;
use std::time::Duration;

use phalanx_gateway::MemoryShare;
use phalanx_gateway::config::{ConfigError, comma_separated, require, require_namespace, require_within};
use serde::{Deserialize, Serialize, Serializer};

/// Most `connections`.
const CONNECTIONS_MAX: i128 = 1_000_000;
/// Least `memory_bytes`: room for a few of the largest messages.
const MEMORY_BYTES_MIN: usize = 64 << 20;
/// RabbitMQ's default consumer timeout.
const QUORUM_CONSUMER_TIMEOUT_MS: u64 = 30 * 60 * 1_000;

/// The release of RabbitMQ whose defaults hold here, and with which the gateway is compared.
const MODEL_VERSION: &str = "4.2.5";

/// Settings of the gateway. Those that serde skips are no keys.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Settings {
    /// The product that clients are told. Celery chooses by it and by `version` how it limits prefetching:
    /// with anything but RabbitMQ 3, tasks with a countdown block their worker.
    #[serde(skip)]
    pub product: String,
    /// The version that clients of AMQP 0-9-1 are told.
    pub version: String,
    /// The name of the cluster that clients are told, until the management API sets another.
    #[serde(skip)]
    pub cluster_name: String,
    /// Makes the ids of messages differ between clusters.
    #[serde(skip)]
    pub id_salt: u64,
    /// Whether this is `phalanx dev`, which checks no password and so accepts weak ones.
    #[serde(skip)]
    pub is_dev: bool,
    /// The memory share from which the gateway takes its pools.
    #[serde(skip)]
    pub memory: MemoryShare,
    /// `node.id`.
    #[serde(skip)]
    pub node_id: u64,
    /// Where the console of this node listens, and whether with TLS.
    #[serde(skip)]
    pub console: Option<(SocketAddr, bool)>,
    /// The name of this node in the management API.
    #[serde(skip)]
    pub node_name: String,
    /// What the management API lists as listeners, with protocols as RabbitMQ names them.
    #[serde(skip)]
    pub listeners: Vec<(&'static str, SocketAddr)>,
    /// Virtual hosts that exist without being created, in addition to `/`.
    #[serde(with = "comma_separated")]
    pub virtual_hosts: Vec<String>,
    /// The heartbeat interval that clients are offered, in whole seconds. Each client decides.
    #[serde(skip)]
    pub heartbeat: Duration,
    /// Open connections. Further ones are closed at once.
    #[serde(rename = "connections")]
    pub connections_max: usize,
    /// Published messages that are not stored yet, bytes. Beyond it, publishers are slowed down. Messages
    /// that are still arriving, open transactions and direct replies may take as much again. Deliveries
    /// that wait for their clients have a limit of the same size.
    pub memory_bytes: usize,
    /// How long a client may hold a delivery unless its queue says otherwise, ms; 0: without a limit.
    /// `None`: 30 minutes in a quorum queue, and no limit in others, as in RabbitMQ 4.3.
    #[serde(serialize_with = "serialize_timeout")]
    pub consumer_timeout_ms: Option<u64>,
    /// Whether clients of AMQP 1.0 are offered direct reply-to. Requesters in Java and .NET then use it
    /// unasked, although their responders may lack the permission to it, or reply in transactions.
    pub amqp10_direct_reply_to: bool,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            product: "RabbitMQ".to_owned(),
            version: "3.13.7".to_owned(),
            cluster_name: "phalanx".to_owned(),
            id_salt: 0,
            is_dev: false,
            memory: MemoryShare::default(),
            node_id: 1,
            console: None,
            node_name: node_name(1),
            listeners: Vec::new(),
            virtual_hosts: Vec::new(),
            heartbeat: Duration::from_secs(60),
            connections_max: 16_384,
            memory_bytes: 256 * 1024 * 1024,
            consumer_timeout_ms: None,
            amqp10_direct_reply_to: false,
        }
    }
}

/// The host learns a key and its type from the serialized defaults, which cannot have a `None`.
fn serialize_timeout<S: Serializer>(timeout_ms: &Option<u64>, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_u64(timeout_ms.unwrap_or(QUORUM_CONSUMER_TIMEOUT_MS))
}

impl Settings {
    pub(crate) fn consumer_timeout(&self, is_quorum: bool) -> Option<Duration> {
        let timeout_ms = self.consumer_timeout_ms.or(is_quorum.then_some(QUORUM_CONSUMER_TIMEOUT_MS))?;
        (timeout_ms > 0).then(|| Duration::from_millis(timeout_ms))
    }

    /// The version that the management API and the metrics name. From one below 4, tools would conclude that
    /// quorum queues have no delivery limit.
    pub(crate) fn management_version(&self) -> &str {
        let major = self.version.split('.').next().and_then(|major| major.parse::<u16>().ok());
        if major >= Some(4) { &self.version } else { MODEL_VERSION }
    }

    pub(crate) fn check(&self) -> Result<(), ConfigError> {
        for name in &self.virtual_hosts {
            require_namespace("gateway.amqp.virtual_hosts", name)?;
        }
        let version = &self.version;
        let numbers: Result<Vec<u16>, _> = version.split('.').map(str::parse).collect();
        require(numbers.is_ok_and(|numbers| numbers.len() == 3), "gateway.amqp.version", || {
            format!("gateway.amqp.version is {version:?}, must be like 3.13.7")
        })?;
        require_within("gateway.amqp.connections", self.connections_max as i128, 1..=CONNECTIONS_MAX)?;
        let bytes = self.memory_bytes;
        require(bytes >= MEMORY_BYTES_MIN, "gateway.amqp.memory_bytes", || {
            format!("gateway.amqp.memory_bytes is {bytes}, must be at least {MEMORY_BYTES_MIN}")
        })
    }
}

/// The name of a node in the management API. Dashboards and probes select nodes by it.
pub(crate) fn node_name(id: u64) -> String {
    format!("phalanx@node-{id}")
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn read(section: Value) -> Settings {
        serde_json::from_value(section).unwrap()
    }

    #[test]
    fn virtual_hosts_are_separated_by_commas() {
        let settings = read(json!({ "virtual_hosts": "shop, /billing," }));
        assert_eq!(settings.virtual_hosts, ["shop", "/billing"]);
        assert_eq!(settings.check(), Ok(()));
    }

    #[test]
    fn each_wrong_key_fails_its_own_rule() {
        for (key, value) in [
            ("virtual_hosts", json!("a\tb")),
            ("version", json!("four")),
            ("connections", json!(0)),
            ("memory_bytes", json!(1000)),
        ] {
            let error = read(json!({ key: value })).check().unwrap_err();
            assert_eq!(error.rule, format!("gateway.amqp.{key}"));
        }
    }
}
