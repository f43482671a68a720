//! The servers of a message system: real processes on loopback, with their data in the directory of the run.
//!
//! Each run starts its own servers, so that no run is affected by the data of another. They are ended on
//! drop.

#[cfg(feature = "clients")]
mod gateway;
#[cfg(feature = "clients")]
mod nats;
#[cfg(feature = "clients")]
mod peer;
mod phalanx;
#[cfg(feature = "clients")]
mod rabbitmq;
#[cfg(feature = "clients")]
mod redis;

pub use phalanx::PhalanxCluster;
#[cfg(feature = "clients")]
pub use {gateway::GatewayCluster, nats::NatsCluster, rabbitmq::RabbitMqCluster, redis::RedisServer};

use std::path::PathBuf;

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

use crate::Error;
use crate::target::Target;

/// The systems that can be measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SystemName {
    /// Phalanx: three nodes. A majority syncs before a message is confirmed.
    Phalanx,
    /// The same through its AMQP gateway, with the client that RabbitMQ gets.
    PhalanxAmqp,
    /// The same through its Pub/Sub gateway, with a plain gRPC client.
    PhalanxPubsub,
    /// The same through its Service Bus gateway, with a plain client of AMQP 1.0.
    PhalanxServicebus,
    /// RabbitMQ: three nodes, a quorum queue, default settings for syncing.
    Rabbitmq,
    /// The same through AMQP 1.0, with the client that the Service Bus gateway gets. Needs RabbitMQ 4.
    RabbitmqAmqp10,
    /// NATS JetStream: three replicas on disk, synced every two minutes, as by default.
    Nats,
    /// NATS JetStream: three replicas on disk, with a sync for each write.
    NatsFsync,
    /// As `nats`, but producers send fast-ingest batches. Needs NATS 2.14.
    NatsBatch,
    /// As `nats-fsync`, but producers send fast-ingest batches. Needs NATS 2.14.
    NatsBatchFsync,
    /// Redis streams: one node, with a sync for each write.
    Redis,
}

impl SystemName {
    /// Name on the command line and in reports.
    pub fn text(self) -> &'static str {
        match self {
            Self::Phalanx => "phalanx",
            Self::PhalanxAmqp => "phalanx-amqp",
            Self::PhalanxPubsub => "phalanx-pubsub",
            Self::PhalanxServicebus => "phalanx-servicebus",
            Self::Rabbitmq => "rabbitmq",
            Self::RabbitmqAmqp10 => "rabbitmq-amqp10",
            Self::Nats => "nats",
            Self::NatsFsync => "nats-fsync",
            Self::NatsBatch => "nats-batch",
            Self::NatsBatchFsync => "nats-batch-fsync",
            Self::Redis => "redis",
        }
    }
}

/// Paths of the binaries, and of the files that a run may write.
#[derive(Clone, Debug)]
pub struct RunPaths {
    /// Directory of the run, which is deleted after it.
    pub dir: PathBuf,
    /// The `phalanx` binary.
    pub phalanx: PathBuf,
    /// The `nats-server` binary.
    pub nats_server: PathBuf,
    /// The directory with `rabbitmq-server` and `rabbitmqctl`.
    pub rabbitmq_scripts: PathBuf,
    /// File to which the process id of each peer is appended, so that a script can clean up after a killed
    /// run.
    pub pids: PathBuf,
}

/// What a workload asks of its clients.
#[derive(Clone, Copy, Debug, Default)]
pub struct ClientOptions {
    /// A node that will be killed. Clients that cannot handle a dead node by themselves do not use it.
    pub avoid: Option<usize>,
    /// Whether messages have four headers and the usual properties. Only for AMQP 0-9-1.
    pub has_properties: bool,
}

/// The processes of one system.
pub trait System: Sized + Send {
    /// The system as its clients see it.
    type Target: Target;

    /// Starts the servers without data, and waits until they are ready.
    fn start(place: &RunPaths) -> impl Future<Output = Result<Self, Error>> + Send;

    /// Product and version, as the system reports them.
    fn version(&self) -> &str;

    /// Process ids by node; `None`: the node was killed.
    fn pids(&self) -> Vec<Option<u32>>;

    /// Data directories of its nodes.
    fn data_dirs(&self) -> Vec<PathBuf>;

    /// Connects a target for a load.
    fn connect(&self, options: ClientOptions) -> impl Future<Output = Result<Self::Target, Error>> + Send;

    /// The node that leads a queue; `None`: no other node could take over.
    fn leader(
        &self,
        target: &Self::Target,
        queue: &str,
    ) -> impl Future<Output = Result<Option<usize>, Error>> + Send;

    /// Kills a node with `kill -9`.
    fn kill(&mut self, node: usize) -> impl Future<Output = Result<(), Error>> + Send;

    /// Ends all running processes.
    fn stop(self) -> impl Future<Output = Result<(), Error>> + Send;
}
