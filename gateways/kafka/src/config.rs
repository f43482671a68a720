//! The `[gateway.kafka]` section of the configuration, and the settings that the gateway takes from its node.

use std::ops::RangeInclusive;
use std::time::Duration;

use phalanx_gateway::MemoryShare;
use phalanx_gateway::config::{
    ConfigError, NodeSettings, comma_separated, is_unspecified, milliseconds, require, require_namespace,
    require_within, split_address,
};
use serde::{Deserialize, Serialize};

use crate::brokers::Network;
use crate::coordinator::consumers::{Assignor, MigrationPolicy};
use crate::group_configs::GroupSettings;
use crate::limits::{BATCH_BYTES_MAX, MIB, RETENTION_MS};
use crate::topics::configs::TopicConfigs;
use crate::topics::defaults::TopicDefaults;

/// Maximum bytes of the advertised host, or of both hosts together. They are part of the gateway's name in
/// the election, which is a consumer name.
const HOST_BYTES_MAX: usize = 235;
/// Bytes that the external address takes in the election name, in addition to its host.
const EXTERNAL_OVERHEAD_BYTES: usize = 7;
/// Maximum of `partitions`.
const PARTITIONS_MAX: i128 = 10_000;
/// Maximum of `initial_rebalance_delay_ms`.
const INITIAL_REBALANCE_DELAY_MS_MAX: i128 = 300_000;
/// The range of `consumer_session_timeout_ms`.
const SESSION_TIMEOUT_MS: RangeInclusive<i128> = 100..=1_800_000;
/// Minimum of `consumer_heartbeat_interval_ms`.
const HEARTBEAT_INTERVAL_MS_MIN: i128 = 50;
/// The range of `idle_timeout_ms`: a second to a year.
const IDLE_TIMEOUT_MS: RangeInclusive<i128> = 1_000..=365 * 86_400_000;
/// Maximum of `connections`.
const CONNECTIONS_MAX: i128 = 1_000_000;
/// Maximum of `transactional_ids`.
const TRANSACTIONAL_IDS_MAX: i128 = 100_000;
/// Minimum of `memory_bytes`: room for two of the largest requests.
const MEMORY_BYTES_MIN: i128 = 64 << 20;

/// Settings of the gateway. Fields that serde skips are not configuration keys: they are set at startup.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Settings {
    /// The address of the listener. Empty disables it.
    pub listen: String,
    /// The address that this gateway advertises to clients. If empty, `listen` is advertised.
    pub advertise: String,
    /// The address of a second listener, for clients in another network. Empty disables it.
    pub external_listen: String,
    /// The address advertised to clients of the second listener. If empty, `external_listen` is advertised.
    pub external_advertise: String,
    /// The host and port advertised to clients of the second listener.
    #[serde(skip)]
    pub(crate) external: Option<(String, u16)>,
    /// The broker id of this gateway, which is the id of its node.
    #[serde(skip)]
    pub broker_id: i32,
    /// The advertised host of this gateway.
    #[serde(skip)]
    pub host: String,
    /// The advertised port of this gateway.
    #[serde(skip)]
    pub port: u16,
    /// Whether this is the cluster's only Kafka gateway, so that it does not look for others.
    #[serde(skip)]
    pub is_alone: bool,
    /// The cluster id reported to clients.
    #[serde(skip)]
    pub cluster_id: String,
    /// The namespace of all topics.
    pub namespace: String,
    /// Whether an unauthenticated client acts as `user:ANONYMOUS` when access control is enabled.
    #[serde(rename = "allow_anonymous")]
    pub allows_anonymous: bool,
    /// Whether a missing topic is created automatically when a client requests its metadata.
    #[serde(rename = "auto_create_topics")]
    pub creates_topics: bool,
    /// The default number of partitions of a new topic.
    pub partitions: i32,
    /// The default `retention.ms` of a new topic. -1 means no limit.
    pub retention_ms: i64,
    /// The default `retention.bytes` of a new topic. -1 means no limit.
    pub retention_bytes: i64,
    /// The default `max.message.bytes` of a new topic.
    #[serde(rename = "message_bytes")]
    pub message_bytes_max: usize,
    /// The defaults of the other topic configs.
    #[serde(flatten)]
    pub(crate) topic_defaults: TopicDefaults,
    /// How much longer than `retention.ms` a record stays.
    pub retention_check_interval_ms: u64,
    /// Whether Kafka clients may delete topics.
    #[serde(rename = "delete_topics")]
    pub deletes_topics: bool,
    /// A connection without requests is closed after this time.
    #[serde(rename = "idle_timeout_ms", with = "milliseconds")]
    pub idle_timeout: Duration,
    /// How long the offsets of a group without members are kept.
    pub offsets_retention_ms: u64,
    /// How long an empty group delays its first rebalance, to wait for more members.
    #[serde(rename = "initial_rebalance_delay_ms", with = "milliseconds")]
    pub initial_rebalance_delay: Duration,
    /// A member of the consumer protocol is removed after this time without a heartbeat.
    #[serde(rename = "consumer_session_timeout_ms", with = "milliseconds")]
    pub consumer_session_timeout: Duration,
    /// The heartbeat interval that members of the consumer protocol are told to use.
    #[serde(rename = "consumer_heartbeat_interval_ms", with = "milliseconds")]
    pub consumer_heartbeat_interval: Duration,
    /// The assignors that members of the consumer protocol may ask for. The first is the default.
    #[serde(with = "comma_separated")]
    pub(crate) consumer_assignors: Vec<String>,
    /// In which directions a group may change its protocol while it has members.
    pub(crate) consumer_migration_policy: MigrationPolicy,
    /// The other numeric settings of groups.
    #[serde(flatten)]
    pub(crate) groups: GroupSettings,
    /// The prefix that the name of a share group's dead-letter topic must have.
    pub dead_letter_topic_prefix: String,
    /// Whether a missing dead-letter topic is created for its first dead letter.
    #[serde(rename = "auto_create_dead_letter_topics")]
    pub creates_dead_letter_topics: bool,
    /// Maximum number of transactional ids. Beyond it, the id that has been idle longest is evicted.
    #[serde(rename = "transactional_ids")]
    pub transactional_ids_max: usize,
    /// A transactional id is forgotten after this time without a transaction.
    pub transactional_id_expiration_ms: u64,
    /// The longest `transaction.timeout.ms` that a producer may ask for.
    pub transaction_max_timeout_ms: i32,
    /// Maximum number of open connections. Further connections are closed immediately.
    #[serde(rename = "connections")]
    pub connections_max: usize,
    /// Memory for requests in flight, in bytes. When it is used up, connections are not read. Fetch responses
    /// and decompressed batches may each use another half of this amount.
    pub memory_bytes: usize,
    /// The largest request that the nodes accept, in bytes.
    #[serde(skip)]
    pub request_bytes_max: usize,
    /// The share of the node's memory from which the gateway takes its pools.
    #[serde(skip)]
    pub memory: MemoryShare,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            listen: String::new(),
            advertise: String::new(),
            external_listen: String::new(),
            external_advertise: String::new(),
            external: None,
            broker_id: 1,
            host: "127.0.0.1".to_owned(),
            port: 9092,
            is_alone: false,
            cluster_id: "phalanx".to_owned(),
            namespace: "default".to_owned(),
            creates_topics: true,
            allows_anonymous: false,
            partitions: 1,
            retention_ms: RETENTION_MS as i64,
            retention_bytes: -1,
            message_bytes_max: 1_048_588,
            topic_defaults: TopicDefaults::default(),
            retention_check_interval_ms: 300_000,
            deletes_topics: true,
            idle_timeout: Duration::from_secs(600),
            offsets_retention_ms: RETENTION_MS,
            initial_rebalance_delay: Duration::from_secs(3),
            consumer_session_timeout: Duration::from_secs(45),
            consumer_heartbeat_interval: Duration::from_secs(5),
            consumer_assignors: vec!["uniform".to_owned(), "range".to_owned()],
            consumer_migration_policy: MigrationPolicy::Bidirectional,
            groups: GroupSettings::default(),
            dead_letter_topic_prefix: "dlq.".to_owned(),
            creates_dead_letter_topics: false,
            transactional_ids_max: 10_000,
            transactional_id_expiration_ms: RETENTION_MS,
            transaction_max_timeout_ms: 900_000,
            connections_max: 16_384,
            memory_bytes: 256 * MIB,
            request_bytes_max: 21 * MIB,
            memory: MemoryShare::default(),
        }
    }
}

impl Settings {
    /// Maximum bytes of batches, or of coordinator rows, that are combined into one call to the node.
    pub(crate) fn call_bytes_max(&self) -> usize {
        (self.request_bytes_max / 2).min(4 * MIB)
    }

    /// Maximum bytes of one batch's messages that are sent in a single call to the node.
    pub(crate) fn batch_bytes_max(&self) -> usize {
        (self.request_bytes_max - self.request_bytes_max / 8).min(BATCH_BYTES_MAX)
    }

    /// Adds the gateway's defaults to the configs of a new topic.
    pub(crate) fn with_defaults(&self, mut configs: TopicConfigs) -> TopicConfigs {
        configs.inherit("retention.ms", self.retention_ms.to_string());
        configs.inherit("retention.bytes", self.retention_bytes.to_string());
        configs.inherit("max.message.bytes", self.message_bytes_max.to_string());
        self.topic_defaults.pass_on(&mut configs);
        configs
    }

    /// The advertised host and port: `advertise`, or else `listen`. A wildcard host is replaced by the host
    /// that the node advertises to its native clients.
    pub(crate) fn advertised(&self, network: Network, node: &NodeSettings) -> Option<(String, u16)> {
        let (listen, advertise) = match network {
            Network::Internal => (&self.listen, &self.advertise),
            Network::External => (&self.external_listen, &self.external_advertise),
        };
        let address = if advertise.is_empty() { listen } else { advertise };
        let (host, port) = split_address(address)?;
        let host = if is_unspecified(host) { &node.client_host } else { host };
        Some((host.to_owned(), port))
    }

    fn check_addresses(&self, node: &NodeSettings) -> Result<(), ConfigError> {
        for (key, advertise) in
            [("advertise", &self.advertise), ("external_advertise", &self.external_advertise)]
        {
            let is_reachable =
                split_address(advertise).is_some_and(|(host, port)| !is_unspecified(host) && port != 0);
            require(advertise.is_empty() || is_reachable, "advertise.address", || {
                format!("gateway.kafka.{key} = {advertise:?} is not a host:port that others can reach")
            })?;
        }
        let is_served = self.external_advertise.is_empty() || !self.external_listen.is_empty();
        require(is_served, "gateway.kafka.external_advertise", || {
            "gateway.kafka.external_advertise needs gateway.kafka.external_listen".to_owned()
        })?;
        let bytes = |network, more| self.advertised(network, node).map_or(0, |(host, _)| host.len() + more);
        let host_bytes = bytes(Network::Internal, 0) + bytes(Network::External, EXTERNAL_OVERHEAD_BYTES);
        require(host_bytes <= HOST_BYTES_MAX, "gateway.kafka.advertise", || {
            format!("the advertised hosts for Kafka take {host_bytes} bytes, at most {HOST_BYTES_MAX}")
        })
    }

    pub(crate) fn check(&self, node: &NodeSettings) -> Result<(), ConfigError> {
        self.check_addresses(node)?;
        self.groups.check()?;
        let are_known = self.consumer_assignors.iter().all(|name| Assignor::named(name).is_some());
        require(
            are_known && !self.consumer_assignors.is_empty(),
            "gateway.kafka.consumer_assignors",
            || "gateway.kafka.consumer_assignors must name uniform, range or both".to_owned(),
        )?;
        require_namespace("gateway.kafka.namespace", &self.namespace)?;
        require_within("gateway.kafka.partitions", self.partitions.into(), 1..=PARTITIONS_MAX)?;
        let any = i128::from(i64::MAX);
        self.topic_defaults.check()?;
        require_within(
            "gateway.kafka.idle_timeout_ms",
            self.idle_timeout.as_millis() as i128,
            IDLE_TIMEOUT_MS,
        )?;
        require_within("gateway.kafka.retention_ms", self.retention_ms.into(), -1..=any)?;
        require_within("gateway.kafka.retention_bytes", self.retention_bytes.into(), -1..=any)?;
        require_within(
            "gateway.kafka.message_bytes",
            self.message_bytes_max as i128,
            1..=BATCH_BYTES_MAX as i128,
        )?;
        require_within("gateway.kafka.offsets_retention_ms", self.offsets_retention_ms.into(), 1..=any)?;
        require_within(
            "gateway.kafka.initial_rebalance_delay_ms",
            self.initial_rebalance_delay.as_millis() as i128,
            0..=INITIAL_REBALANCE_DELAY_MS_MAX,
        )?;
        require_within(
            "gateway.kafka.transactional_ids",
            self.transactional_ids_max as i128,
            1..=TRANSACTIONAL_IDS_MAX,
        )?;
        for (key, time_ms) in [
            ("gateway.kafka.transaction_max_timeout_ms", self.transaction_max_timeout_ms.into()),
            ("gateway.kafka.transactional_id_expiration_ms", self.transactional_id_expiration_ms.into()),
        ] {
            require_within(key, time_ms, 1..=i32::MAX.into())?;
        }
        let session_ms = self.consumer_session_timeout.as_millis() as i128;
        require_within("gateway.kafka.consumer_session_timeout_ms", session_ms, SESSION_TIMEOUT_MS)?;
        require_within(
            "gateway.kafka.consumer_heartbeat_interval_ms",
            self.consumer_heartbeat_interval.as_millis() as i128,
            HEARTBEAT_INTERVAL_MS_MIN..=session_ms / 2,
        )?;
        require_within("gateway.kafka.connections", self.connections_max as i128, 1..=CONNECTIONS_MAX)?;
        require_within(
            "gateway.kafka.memory_bytes",
            self.memory_bytes as i128,
            MEMORY_BYTES_MIN..=u32::MAX.into(),
        )
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn read(section: Value) -> Settings {
        serde_json::from_value(section).unwrap()
    }

    #[test]
    fn clients_are_told_an_address_that_they_can_reach() {
        let mut node = NodeSettings::default();
        node.client_host = "node-1".to_owned();
        let told = |section| read(section).advertised(Network::Internal, &node);
        assert_eq!(told(json!({})), None);
        assert_eq!(told(json!({ "listen": "127.0.0.2:9092" })), Some(("127.0.0.2".to_owned(), 9092)));
        assert_eq!(told(json!({ "listen": "0.0.0.0:9092" })), Some(("node-1".to_owned(), 9092)));
        let behind_proxy = json!({ "listen": "127.0.0.1:9092", "advertise": "outside:1" });
        assert_eq!(told(behind_proxy), Some(("outside".to_owned(), 1)));
    }

    #[test]
    fn each_wrong_key_fails_its_own_rule() {
        for (key, value, rule) in [
            ("advertise", json!("0.0.0.0:9092"), "advertise.address"),
            ("advertise", json!(format!("{}:1", "h".repeat(236))), "gateway.kafka.advertise"),
            ("external_advertise", json!("h:1"), "gateway.kafka.external_advertise"),
            ("namespace", json!(""), "gateway.kafka.namespace"),
            ("partitions", json!(0), "gateway.kafka.partitions"),
            ("initial_rebalance_delay_ms", json!(300_001), "gateway.kafka.initial_rebalance_delay_ms"),
            ("cleanup_policy", json!("keep"), "gateway.kafka.cleanup_policy"),
            ("timestamp_after_max_ms", json!(-2), "gateway.kafka.timestamp_after_max_ms"),
            ("idle_timeout_ms", json!(0), "gateway.kafka.idle_timeout_ms"),
            ("retention_ms", json!(-2), "gateway.kafka.retention_ms"),
            ("retention_bytes", json!(-2), "gateway.kafka.retention_bytes"),
            ("message_bytes", json!(17 * MIB), "gateway.kafka.message_bytes"),
            ("offsets_retention_ms", json!(0), "gateway.kafka.offsets_retention_ms"),
            ("consumer_session_timeout_ms", json!(99), "gateway.kafka.consumer_session_timeout_ms"),
            ("consumer_heartbeat_interval_ms", json!(30_000), "gateway.kafka.consumer_heartbeat_interval_ms"),
            ("consumer_assignors", json!("sticky"), "gateway.kafka.consumer_assignors"),
            ("classic_session_timeout_ms_max", json!(999), "gateway.kafka.classic_session_timeout_ms_max"),
            ("share_delivery_count", json!(1), "gateway.kafka.share_delivery_count"),
            ("share_session_timeout_ms", json!(5_000), "gateway.kafka.share_heartbeat_interval_ms"),
            ("connections", json!(0), "gateway.kafka.connections"),
            ("memory_bytes", json!(1000), "gateway.kafka.memory_bytes"),
        ] {
            assert_eq!(read(json!({ key: value })).check(&NodeSettings::default()).unwrap_err().rule, rule);
        }
    }
}
