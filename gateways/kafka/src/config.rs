//! Settings of the gateway.

use std::time::Duration;

use crate::limits::MIB;

/// Settings of the gateway.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Settings {
    /// The id of the broker that this gateway is for clients: that of its node.
    pub broker_id: i32,
    /// The host at which clients reach this very gateway.
    pub host: String,
    /// The port at which they do.
    pub port: u16,
    /// The cluster has no other gateway for Kafka, so this one does not look for any.
    pub is_alone: bool,
    /// The id of the cluster that clients are told.
    pub cluster_id: String,
    /// The namespace of all topics.
    pub namespace: String,
    /// Whether a topic is created when a client asks for it.
    pub creates_topics: bool,
    /// Partitions of a topic whose creator names no number.
    pub partitions: i32,
    /// How long a group without members waits for further ones after the first has joined.
    pub initial_rebalance_delay: Duration,
    /// Open connections. Further ones are closed at once.
    pub connections_max: usize,
    /// Requests that are not answered yet, bytes. Beyond it, connections are not read. Responses to fetches
    /// and opened batches may each take half as much again.
    pub memory_bytes: usize,
    /// The largest request that the nodes take, bytes.
    pub request_bytes_max: usize,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            broker_id: 1,
            host: "127.0.0.1".to_owned(),
            port: 9092,
            is_alone: false,
            cluster_id: "phalanx".to_owned(),
            namespace: "default".to_owned(),
            creates_topics: true,
            partitions: 1,
            initial_rebalance_delay: Duration::from_secs(3),
            connections_max: 16_384,
            memory_bytes: 256 * MIB,
            request_bytes_max: 21 * MIB,
        }
    }
}

impl Settings {
    /// Batches, or rows of the coordinator, share a call up to this many bytes.
    pub(crate) fn call_bytes_max(&self) -> usize {
        (self.request_bytes_max / 2).min(4 * MIB)
    }
}
