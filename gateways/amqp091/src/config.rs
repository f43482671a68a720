//! Settings of the gateway.

use std::net::SocketAddr;
use std::time::Duration;

/// Settings of the gateway.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Settings {
    /// The product that clients are told. Celery chooses by it and by `version` how it limits prefetching:
    /// with anything but RabbitMQ 3, tasks with a countdown block their worker.
    pub product: String,
    /// The version that clients are told.
    pub version: String,
    /// The name of the cluster that clients are told.
    pub cluster_name: String,
    /// The name of this node in the management API.
    pub node_name: String,
    /// What the management API lists as listeners, with protocols as RabbitMQ names them.
    pub listeners: Vec<(&'static str, SocketAddr)>,
    /// Virtual hosts that exist without being created, beside `/`.
    pub virtual_hosts: Vec<String>,
    /// The heartbeat interval that clients are offered, in whole seconds. Each client decides.
    pub heartbeat: Duration,
    /// Open connections. Further ones are closed at once.
    pub connections_max: usize,
    /// Published messages that are not stored yet, bytes. Beyond it, publishers are slowed down. Messages
    /// that are still arriving, open transactions and direct replies may take as much again. Deliveries
    /// that wait for their clients have a limit of the same size.
    pub memory_bytes: usize,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            product: "RabbitMQ".to_owned(),
            version: "3.13.7".to_owned(),
            cluster_name: "phalanx".to_owned(),
            node_name: node_name(1),
            listeners: Vec::new(),
            virtual_hosts: Vec::new(),
            heartbeat: Duration::from_secs(60),
            connections_max: 16_384,
            memory_bytes: 256 * 1024 * 1024,
        }
    }
}

/// The name of a node in the management API.
#[must_use]
pub fn node_name(id: u64) -> String {
    format!("phalanx@node-{id}")
}
