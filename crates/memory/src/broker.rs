//! The broker: one node whose disk and network are in memory.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use phalanx_client::{Client, ClientBuilder, Error};
use phalanx_raft::{Executor, RaftOptions};
use phalanx_server::auth::access::AccessControl;
use phalanx_server::auth::authorize::AllowAll;
use phalanx_server::config::{NodeConfig, PeerConfig};
use phalanx_server::node::platform::Platform;
use phalanx_server::platform::SystemEntropy;
use phalanx_server::platform::clock::TokioClock;
use phalanx_server::platform::threads::{TaskExecutor, TaskLogDriver};
use phalanx_server::{Node, RunningNode};
use phalanx_storage::checkpoint::MemoryEngine;
use phalanx_storage::disk::SimDisk;

use crate::network::{BROKER_HOST, CLIENT_PORT, MemoryNetwork};

/// Size of the log, in bytes. It limits the memory for messages that are not in a checkpoint yet.
const LOG_BYTES: u64 = 20 * 1024 * 1024;
/// Size of a log segment, in bytes.
const SEGMENT_BYTES: u64 = 4 * 1024 * 1024;
/// Maximum request size in bytes, limited by the segment size. A body of the default limit, 1 MiB, fits.
const REQUEST_BYTES: u64 = 1536 * 1024;
/// A single node has no peers to wait for, so it may become the leader quickly. Shorter times would make
/// paused time expensive, because timers would fire more often.
const ELECTION_MIN: Duration = Duration::from_millis(60);
const ELECTION_MAX: Duration = Duration::from_millis(100);
const HEARTBEAT: Duration = Duration::from_millis(50);

/// The error returned when the broker fails to start.
#[derive(Debug, thiserror::Error)]
#[error("the in-memory broker failed to start")]
pub struct StartError(#[from] phalanx_server::StartError);

/// An in-process broker for tests. It stops when it is dropped.
///
/// It must be used inside a tokio runtime with the time driver enabled, and the runtime in which it was
/// started must keep running.
pub struct MemoryBroker {
    config: NodeConfig,
    founding_level: u32,
    pub(crate) network: MemoryNetwork,
    disk: Arc<SimDisk>,
    engine: Arc<MemoryEngine>,
    pub(crate) node: Option<RunningNode>,
    /// The fatal error that stopped the node, if any.
    fatal_error: Arc<Mutex<Option<String>>>,
}

impl MemoryBroker {
    /// Starts an empty broker.
    ///
    /// # Errors
    /// Returns an error if the node fails to start, which is a bug in this crate.
    pub async fn start() -> Result<Self, StartError> {
        let mut broker = Self::stopped(0, &[MemoryNetwork::default().at(BROKER_HOST)]);
        broker.restart().await?;
        Ok(broker)
    }

    /// Starts a broker that accepts requests of 12 MiB. It is for Phalanx's own tests, and not a stable API.
    #[doc(hidden)]
    pub async fn start_for_large_messages() -> Result<Self, StartError> {
        const FACTOR: u64 = 8;
        let mut broker = Self::stopped(0, &[MemoryNetwork::default().at(BROKER_HOST)]);
        broker.config.wal.segment_bytes *= FACTOR;
        broker.config.wal.budget_bytes *= FACTOR;
        broker.config.limits.request_bytes *= FACTOR;
        broker.restart().await?;
        Ok(broker)
    }

    /// Starts a broker with two shards. It is for Phalanx's own tests, and not a stable API.
    #[doc(hidden)]
    pub async fn start_with_two_shards() -> Result<Self, StartError> {
        let mut broker = Self::stopped(0, &[MemoryNetwork::default().at(BROKER_HOST)]);
        broker.config.cluster.shards = 2;
        broker.config.cluster.auto_balance = false;
        broker.restart().await?;
        Ok(broker)
    }

    /// Starts a broker at an earlier feature level. It is for Phalanx's own tests, and not a stable API.
    #[doc(hidden)]
    pub async fn start_at_level(level: u32) -> Result<Self, StartError> {
        let mut broker = Self::stopped(0, &[MemoryNetwork::default().at(BROKER_HOST)]);
        broker.founding_level = level;
        broker.restart().await?;
        Ok(broker)
    }

    /// Creates the node for the host at `index`, in a cluster of all `hosts`, without starting it.
    pub(crate) fn stopped(index: usize, hosts: &[MemoryNetwork]) -> Self {
        let disk = SimDisk::new(0);
        Self {
            config: config(index, hosts),
            founding_level: phalanx_levels::LEVEL,
            network: hosts[index].clone(),
            engine: Arc::new(MemoryEngine::on_machine_of(disk.clone())),
            disk: Arc::new(disk),
            node: None,
            fatal_error: Arc::default(),
        }
    }

    /// Returns a builder for a client with custom settings. Its address and connector already point to this
    /// broker.
    pub fn client_builder(&self) -> ClientBuilder {
        Client::builder().addresses([&self.config.client.listen]).connector(self.network.clone())
    }

    /// Connects a client with default settings to this broker.
    ///
    /// # Errors
    /// Returns [`Error::Unavailable`] if the broker is down.
    pub async fn client(&self) -> Result<Client, Error> {
        self.client_builder().connect().await
    }

    /// Crashes the node, like `kill -9`: connections break without notice. Everything that was acknowledged
    /// survives a [`restart`](Self::restart). Does nothing if the node is already down.
    pub async fn crash(&mut self) {
        self.network.close();
        if let Some(node) = self.node.take() {
            node.abort().await;
            self.disk.kill();
        }
    }

    /// Restarts the node with its stored data. Does nothing if it is running.
    ///
    /// # Errors
    /// Returns an error if the node fails to start, which is a bug in this crate.
    pub async fn restart(&mut self) -> Result<(), StartError> {
        if self.node.is_none() {
            self.node = Some(Node::start(self.config.clone(), self.platform()).await?);
        }
        Ok(())
    }

    /// Returns the fatal error that stopped the node, if there was one. Such an error is a bug in Phalanx,
    /// not something that a test can cause.
    #[must_use]
    pub fn failure(&self) -> Option<String> {
        self.fatal_error.lock().clone()
    }

    fn platform(&self) -> Platform {
        let fatal = self.fatal_error.clone();
        let mut raft = RaftOptions::default();
        if self.config.peers.len() == 1 {
            raft.heartbeat = HEARTBEAT;
            raft.election_min = ELECTION_MIN;
            raft.election_max = ELECTION_MAX;
        }
        let executor: Arc<dyn Executor> = Arc::new(TaskExecutor { job_time: Duration::ZERO });
        Platform {
            clock: Arc::new(TokioClock::default()),
            entropy: Arc::new(SystemEntropy),
            disk: self.disk.clone(),
            engine: self.engine.clone(),
            dialer: Arc::new(self.network.clone()),
            tls: None,
            listen: Arc::new(self.network.clone()),
            descriptors: None,
            access: AccessControl::off(Arc::clone(&executor)),
            executor,
            log_driver: Arc::new(TaskLogDriver { sync_time: Arc::new(|| Duration::ZERO) }),
            authorizer: Arc::new(AllowAll),
            span_sink: None,
            resident_bytes: phalanx_server::platform::resident_bytes,
            raft,
            founding_level: self.founding_level,
            on_fatal: Arc::new(move |why| {
                fatal.lock().get_or_insert(why);
            }),
        }
    }
}

impl fmt::Debug for MemoryBroker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemoryBroker").field("is_running", &self.node.is_some()).finish_non_exhaustive()
    }
}

fn config(index: usize, hosts: &[MemoryNetwork]) -> NodeConfig {
    let peers = hosts.iter().zip(1..).map(|(host, id)| PeerConfig {
        id,
        peer: host.address(7520),
        client: host.address(CLIENT_PORT),
        zone: String::new(),
    });
    let mut config = NodeConfig { insecure: true, peers: peers.collect(), ..NodeConfig::default() };
    let own = config.peers[index].clone();
    config.node.id = own.id;
    config.node.data_dir = PathBuf::from("/memory");
    config.client.listen = own.client;
    config.peer.listen = own.peer;
    config.admin.listen = hosts[index].address(7620);
    config.cluster.shards = 1;
    config.cluster.replicas = hosts.len() as u64;
    // Turn balancing off in a cluster, so that a leader stays where a test has put it.
    config.cluster.auto_balance = hosts.len() == 1;
    config.wal.segment_bytes = SEGMENT_BYTES;
    config.wal.budget_bytes = LOG_BYTES;
    config.limits.request_bytes = REQUEST_BYTES;
    config
}
