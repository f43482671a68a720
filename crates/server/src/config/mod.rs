//! The configuration of one node: a file, overlaid by `PHALANX_` variables, checked as a whole before
//! anything is opened.
//!
//! Every key is described in docs/operating/configuration.md (a test compares it with [`KEYS`]). Invariant: a
//! [`NodeConfig`] that came out of [`load`] satisfies every rule of `rules`.

mod console;
mod keys;
mod kubernetes;
mod memory;
mod oidc;
mod rules;
mod scrub;
mod tls;

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

pub use console::ConsoleSection;
pub use keys::{KEYS, Key, ValueKind, environment_names};
pub use kubernetes::KubernetesSection;
pub use oidc::OidcSection;
pub use rules::{ConfigError, split_address};
pub use scrub::ScrubSection;
pub use tls::TlsSection;

/// Largest gRPC message between nodes, bytes: a whole log entry with room for its frame.
pub const GRPC_MESSAGE_BYTES_MAX: usize = 24 * 1024 * 1024;
/// Largest request of a client unless configured, bytes: the largest batch, and what a frame adds to it.
pub const REQUEST_BYTES_DEFAULT: u64 = 21 * 1024 * 1024;
/// Most nodes of a cluster: each holds a replica of the catalog.
pub const NODES_MAX: usize = 7;
/// Most shards.
pub const SHARDS_MAX: u64 = 256;

/// The configuration of a node.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct NodeConfig {
    /// `insecure`: listeners may be reached from elsewhere without TLS.
    pub insecure: bool,
    /// `[node]`.
    pub node: NodeSection,
    /// `[client]`: the listener for clients.
    pub client: ClientListener,
    /// `[peer]`: the listener for other nodes.
    pub peer: PeerListener,
    /// `[admin]`: health checks and metrics.
    pub admin: AdminListener,
    /// `[console]`: the web console.
    pub console: ConsoleSection,
    /// `[tls]`: certificates. Without it, no listener is encrypted.
    pub tls: TlsSection,
    /// `[access]`: who may do what; without it everybody may do everything.
    pub access: AccessSection,
    /// `[audit]`.
    pub audit: AuditSection,
    /// `[gateway.NAME]`: sections of other protocols. The node does not read them; its host does.
    pub gateway: toml::Table,
    /// `[[peers]]`: every node of the cluster, this one included. Empty: a cluster of one.
    pub peers: Vec<PeerConfig>,
    /// `[cluster]`: read at the first start of a cluster only.
    pub cluster: ClusterSection,
    /// `[kubernetes]`.
    pub kubernetes: KubernetesSection,
    /// `[wal]`.
    pub wal: WalSection,
    /// `[checkpoint]`.
    pub checkpoint: CheckpointSection,
    /// `[scrub]`.
    pub scrub: ScrubSection,
    /// `[limits]`.
    pub limits: Limits,
    /// `[metrics]`.
    pub metrics: MetricsSection,
    /// `[traces]`.
    pub traces: TracesSection,
    /// No section: the program that starts the node sets it.
    #[serde(skip)]
    pub host: HostInfo,
}

/// What a node must know of the program that runs it.
#[derive(Clone, Debug)]
pub struct HostInfo {
    /// The version that operators are shown, with whatever tells its builds apart.
    pub version: String,
    /// Listeners that the program may open for gateways. Each has file descriptors kept for it.
    pub gateway_listeners: u64,
}

impl Default for HostInfo {
    fn default() -> Self {
        Self { version: env!("CARGO_PKG_VERSION").to_owned(), gateway_listeners: 0 }
    }
}

/// `[node]`.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct NodeSection {
    /// `node.id`: 1–65,535, unique in the cluster. There is no default.
    pub id: u64,
    /// `node.data_dir`. There is no default.
    pub data_dir: PathBuf,
    /// `node.zone`: failure domain. Empty: this node's `zone` in `peers`.
    pub zone: String,
    /// `node.machine`: the same for nodes that share one. Empty: `kubernetes.node_name`.
    pub machine: String,
    /// `node.preallocate`: the log and the reserve for checkpoints take their disk space ahead of need.
    pub preallocate: bool,
}

impl Default for NodeSection {
    fn default() -> Self {
        Self {
            id: 0,
            data_dir: PathBuf::new(),
            zone: String::new(),
            machine: String::new(),
            preallocate: true,
        }
    }
}

/// `[client]`.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ClientListener {
    /// `client.listen`.
    pub listen: String,
    /// `client.advertise`: what clients are told. Empty: this node's `client` in `peers`, or `listen`.
    pub advertise: String,
}

impl Default for ClientListener {
    fn default() -> Self {
        Self { listen: "127.0.0.1:7420".to_owned(), advertise: String::new() }
    }
}

/// `[peer]`.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct PeerListener {
    /// `peer.listen`.
    pub listen: String,
    /// `peer.advertise`: what other nodes are told. Empty: this node's `peer` in `peers`, or `listen`.
    pub advertise: String,
}

impl Default for PeerListener {
    fn default() -> Self {
        Self { listen: "127.0.0.1:7520".to_owned(), advertise: String::new() }
    }
}

/// `[admin]`.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct AdminListener {
    /// `admin.listen`.
    pub listen: String,
}

impl Default for AdminListener {
    fn default() -> Self {
        Self { listen: "127.0.0.1:7620".to_owned() }
    }
}

/// One of `[[peers]]`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct PeerConfig {
    /// Its `node.id`.
    pub id: u64,
    /// Where the other nodes reach it, `host:port`.
    pub peer: String,
    /// Where clients reach it, `host:port`.
    pub client: String,
    /// Failure domain; may be empty.
    pub zone: String,
}

/// `[cluster]`.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ClusterSection {
    /// `cluster.shards`: groups that hold queues, at the first start.
    pub shards: u64,
    /// `cluster.replicas` of each; 0: three, or as many as there are nodes.
    pub replicas: u64,
    /// `cluster.join`: peer addresses of nodes of a cluster, separated by commas. An empty node joins it
    /// instead of founding one.
    pub join: String,
    /// `cluster.standby_of`: peer addresses of nodes of a cluster, separated by commas. This node and its
    /// peers follow it until they are promoted.
    pub standby_of: String,
    /// `cluster.repair_after_seconds`: after a node has not answered for this long, its replicas are replaced
    /// on others; 0: never.
    pub repair_after_seconds: u64,
    /// `cluster.auto_balance`: replicas and leaders are spread without `cluster rebalance`.
    pub auto_balance: bool,
    /// `cluster.auto_shards`: as nodes join, shards are added until there is one for each node. A
    /// configuration that names `cluster.shards` has to ask for that.
    pub auto_shards: bool,
    /// `cluster.idle_shards_sleep`: idle shards stop their timers and heartbeats.
    pub idle_shards_sleep: bool,
}

impl Default for ClusterSection {
    fn default() -> Self {
        Self {
            shards: 8,
            replicas: 0,
            join: String::new(),
            standby_of: String::new(),
            repair_after_seconds: 600,
            auto_balance: true,
            auto_shards: true,
            idle_shards_sleep: true,
        }
    }
}

/// `[wal]`.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct WalSection {
    /// `wal.segment_bytes`: a multiple of 4,096.
    pub segment_bytes: u64,
    /// `wal.budget_bytes`: disk that the log may use, at least five segments; pre-written.
    pub budget_bytes: u64,
}

impl Default for WalSection {
    fn default() -> Self {
        Self { segment_bytes: 64 * 1024 * 1024, budget_bytes: 512 * 1024 * 1024 }
    }
}

/// Which store holds the checkpoints.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum EngineKind {
    /// sled: the default on Linux, and refused elsewhere.
    Sled,
    /// redb: less disk, checksummed pages.
    Redb,
}

impl Default for EngineKind {
    fn default() -> Self {
        if phalanx_os::system().sled_barrier().is_some() { Self::Sled } else { Self::Redb }
    }
}

/// `[checkpoint]`.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct CheckpointSection {
    /// `checkpoint.engine`: fixed once the data directory exists.
    pub engine: EngineKind,
}

/// `[access]`. The same on all nodes.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct AccessSection {
    /// `access.enabled`: only what a rule allows is allowed.
    pub enabled: bool,
    /// `access.administrators`: names, separated by commas, of those who may do everything without a rule.
    pub administrators: String,
    /// `access.password_file`: holds the password of `user:administrator`, who may do everything, too.
    pub password_file: PathBuf,
    /// `access.token_keys`: public keys of those who sign tokens, read again while the node runs. Empty: no
    /// tokens are accepted.
    pub token_keys: PathBuf,
    /// `access.token_audience`: the audience that tokens must name. Empty: `phalanx`.
    pub token_audience: String,
    /// `access.token_issuer`: the issuer that tokens must name. Empty: any that signs with one of the keys.
    pub token_issuer: String,
    /// `access.key_secret`: a file with the secret from which those of access keys follow. Empty: there are
    /// no access keys.
    pub key_secret: PathBuf,
    /// `[access.oidc]`.
    pub oidc: OidcSection,
}

impl AccessSection {
    /// The names in `administrators`.
    pub fn administrators(&self) -> impl Iterator<Item = &str> {
        self.administrators.split(',').map(str::trim).filter(|name| !name.is_empty())
    }
}

/// `[audit]`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct AuditSection {
    /// `audit.file`: administration and refusals are appended to it. Empty: they are in the node's log.
    pub file: PathBuf,
    /// `audit.browse`: calls that read messages without receiving them are recorded, too.
    pub browse: bool,
}

/// `[limits]`.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Limits {
    /// `limits.memory_bytes`: the memory of the whole node. 0: see [`Self::detect_memory`].
    pub memory_bytes: u64,
    /// `limits.request_bytes`: largest request or stream frame of a client.
    pub request_bytes: u64,
    /// `limits.request_memory_bytes`: memory for the large requests of all clients together, from their
    /// arrival until they are carried out.
    pub request_memory_bytes: u64,
    /// `limits.payload_memory_bytes`: payloads that the node keeps in memory. Others are read back when they
    /// are delivered.
    pub payload_memory_bytes: u64,
    /// `limits.connections`: most client connections.
    pub connections: u64,
    /// `limits.streams`: most concurrent calls of one connection.
    pub streams: u32,
    /// `limits.copy_bytes_per_second`: what this node sends to empty replicas, all of them together; 0:
    /// unlimited.
    pub copy_bytes_per_second: u64,
    /// `limits.disk_free_bytes`: messages are refused while less is free on the data directory's file system;
    /// 0: 256 MiB, or a sixteenth of a small one.
    pub disk_free_bytes: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            memory_bytes: 0,
            request_bytes: REQUEST_BYTES_DEFAULT,
            request_memory_bytes: 64 * 1024 * 1024,
            payload_memory_bytes: 64 * 1024 * 1024,
            connections: 4096,
            streams: 256,
            copy_bytes_per_second: 64 * 1024 * 1024,
            disk_free_bytes: 0,
        }
    }
}

/// `[metrics]`.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct MetricsSection {
    /// `metrics.queues_max`: queues with series of their own. 0: only sums over all queues.
    pub queues_max: u64,
}

/// `[traces]`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct TracesSection {
    /// `traces.endpoint`: a collector that speaks OTLP over gRPC, `http://` or `https://`. Empty: no traces.
    pub endpoint: String,
}

impl NodeConfig {
    /// Where clients reach this node.
    #[must_use]
    pub fn client_address(&self) -> String {
        self.advertised_address(&self.client.advertise, |peer| &peer.client, &self.client.listen)
    }

    /// Where other nodes reach this node.
    #[must_use]
    pub fn peer_address(&self) -> String {
        self.advertised_address(&self.peer.advertise, |peer| &peer.peer, &self.peer.listen)
    }

    /// Whether health checks and metrics are behind TLS. On the loopback interface they are not, so that
    /// checks on the machine itself stay simple.
    #[must_use]
    pub fn admin_speaks_tls(&self) -> bool {
        let host = split_address(&self.admin.listen).map(|(host, _)| host);
        self.tls.is_enabled() && !host.is_some_and(rules::is_loopback)
    }

    fn advertised_address(
        &self,
        advertise: &str,
        listed: impl Fn(&PeerConfig) -> &String,
        listen: &str,
    ) -> String {
        if !advertise.is_empty() {
            return advertise.to_owned();
        }
        self.peers.iter().find(|peer| peer.id == self.node.id).map_or(listen, |peer| listed(peer)).to_owned()
    }

    /// This node's addresses and zone, as other nodes learn them.
    #[must_use]
    pub fn own_member(&self) -> PeerConfig {
        let listed = self.peers.iter().find(|peer| peer.id == self.node.id);
        let zone = listed.map(|peer| &peer.zone).filter(|_| self.node.zone.is_empty());
        PeerConfig {
            id: self.node.id,
            peer: self.peer_address(),
            client: self.client_address(),
            zone: zone.unwrap_or(&self.node.zone).clone(),
        }
    }

    /// Peer addresses of the cluster to join. Empty: this node founds a cluster with its peers.
    pub fn seeds(&self) -> impl Iterator<Item = &str> {
        self.cluster.join.split(',').map(str::trim).filter(|seed| !seed.is_empty())
    }

    /// Peer addresses of the cluster that this node follows as a standby.
    pub fn standby_sources(&self) -> impl Iterator<Item = &str> {
        self.cluster.standby_of.split(',').map(str::trim).filter(|source| !source.is_empty())
    }

    /// Every node of the cluster in the order of their ids, this one included.
    #[must_use]
    pub fn members(&self) -> Vec<PeerConfig> {
        let mut members = self.peers.clone();
        if members.is_empty() {
            members.push(self.own_member());
        }
        members.sort_by_key(|member| member.id);
        members
    }

    /// Replicas of each shard: as configured, or three where there are as many nodes.
    #[must_use]
    pub fn replicas(&self) -> usize {
        let nodes = self.peers.len().max(1);
        match self.cluster.replicas as usize {
            0 if nodes >= 3 => 3,
            0 => 1,
            replicas => replicas,
        }
    }

    /// Checks the address of a listener that the node's host opens.
    ///
    /// # Errors
    /// It is malformed, or can be reached from elsewhere without TLS although `insecure` is not set.
    pub fn check_listener(&self, key: &str, address: &str) -> Result<(), ConfigError> {
        rules::check_listener(self, key, address)
    }

    /// Checks every rule; [`load`] has done so.
    ///
    /// # Errors
    /// The first rule that fails.
    pub fn validate(&self) -> Result<(), ConfigError> {
        rules::check(self)
    }
}

/// Makes the configuration from the text of a TOML file (may be empty) and the environment, and checks it.
///
/// # Errors
/// What could not be read, or the rule that failed.
pub fn load(
    toml_text: &str,
    environment: impl IntoIterator<Item = (String, String)>,
) -> Result<NodeConfig, ConfigError> {
    let table = toml_text.parse().map_err(|error: toml::de::Error| ConfigError::file(&error))?;
    read(table, environment.into_iter().collect(), KEYS)
}

/// Like [`load`], for a file that the host has read: `values` has the full names of keys. Those of `keys`
/// that belong to gateways end up in [`NodeConfig::gateway`].
///
/// # Errors
/// What could not be read, or the rule that failed.
pub fn load_values(
    values: BTreeMap<String, toml::Value>,
    environment: Vec<(String, String)>,
    keys: &[Key<'_>],
) -> Result<NodeConfig, ConfigError> {
    let mut table = toml::Table::new();
    for (name, value) in values {
        keys::set(&mut table, &name, value)?;
    }
    read(table, environment, keys)
}

/// Not generic, so that the deserializers of all sections are compiled once (docs/adr/0026).
fn read(
    mut table: toml::Table,
    environment: Vec<(String, String)>,
    keys: &[Key<'_>],
) -> Result<NodeConfig, ConfigError> {
    keys::overlay(&mut table, environment, keys)?;
    let is_written = |key| table.get("cluster").is_some_and(|section| section.get(key).is_some());
    let keeps_shard_count = is_written("shards") && !is_written("auto_shards");
    let mut config: NodeConfig =
        table.try_into().map_err(|error: toml::de::Error| ConfigError::file(&error))?;
    config.cluster.auto_shards &= !keeps_shard_count;
    config.validate()?;
    Ok(config)
}
