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

use crate::network::{CLIENT_ADDRESS, MemoryNetwork};

/// Size of the log, bytes. It limits the memory for messages that are not in a checkpoint yet.
const LOG_BYTES: u64 = 20 * 1024 * 1024;
/// Size of a segment of the log, bytes.
const SEGMENT_BYTES: u64 = 4 * 1024 * 1024;
/// Largest request, bytes, limited by the size of a segment. A body of the default limit, 1 MiB, fits.
const REQUEST_BYTES: u64 = 1536 * 1024;
/// A single node has no peers to wait for, so it may become the leader quickly. Shorter times would make
/// paused time expensive, because timers would fire more often.
const ELECTION_MIN: Duration = Duration::from_millis(60);
const ELECTION_MAX: Duration = Duration::from_millis(100);
const HEARTBEAT: Duration = Duration::from_millis(50);

/// The broker did not start.
#[derive(Debug, thiserror::Error)]
#[error("the broker in memory does not start")]
pub struct StartError(#[from] phalanx_server::StartError);

/// A broker in this process. It ends when it is dropped.
///
/// Must be used inside a tokio runtime with time enabled; the runtime that it was started in must keep
/// running.
pub struct MemoryBroker {
    network: MemoryNetwork,
    disk: Arc<SimDisk>,
    engine: Arc<MemoryEngine>,
    node: Option<RunningNode>,
    /// Why the node stopped by itself.
    fatal_error: Arc<Mutex<Option<String>>>,
}

impl MemoryBroker {
    /// Starts an empty broker.
    ///
    /// # Errors
    /// When the node does not start, which is a bug in this crate.
    pub async fn start() -> Result<Self, StartError> {
        let disk = SimDisk::new(0);
        let mut broker = Self {
            network: MemoryNetwork::default(),
            engine: Arc::new(MemoryEngine::on_machine_of(disk.clone())),
            disk: Arc::new(disk),
            node: None,
            fatal_error: Arc::default(),
        };
        broker.restart().await?;
        Ok(broker)
    }

    /// A builder for a client of this broker with your own settings. Addresses and connector are already set.
    pub fn client_builder(&self) -> ClientBuilder {
        Client::builder().addresses([CLIENT_ADDRESS]).connector(self.network.clone())
    }

    /// A client of this broker.
    ///
    /// # Errors
    /// [`Error::Unavailable`] while the broker is down.
    pub async fn client(&self) -> Result<Client, Error> {
        self.client_builder().connect().await
    }

    /// Ends the node like `kill -9`: connections break without notice, and everything acknowledged is there
    /// again after [`restart`](Self::restart). Does nothing when it is down already.
    pub async fn crash(&mut self) {
        self.network.close();
        if let Some(node) = self.node.take() {
            node.abort().await;
            self.disk.kill();
        }
    }

    /// Starts the node again, with everything that it had stored. Does nothing while it runs.
    ///
    /// # Errors
    /// When the node does not start, which is a bug in this crate.
    pub async fn restart(&mut self) -> Result<(), StartError> {
        if self.node.is_none() {
            self.node = Some(Node::start(config(), self.platform()).await?);
        }
        Ok(())
    }

    /// Why the node stopped by itself, if it did. That is a bug in Phalanx, not something that a test can
    /// cause.
    #[must_use]
    pub fn failure(&self) -> Option<String> {
        self.fatal_error.lock().clone()
    }

    fn platform(&self) -> Platform {
        let fatal = self.fatal_error.clone();
        let mut raft = RaftOptions::default();
        (raft.heartbeat, raft.election_min, raft.election_max) = (HEARTBEAT, ELECTION_MIN, ELECTION_MAX);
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
            log_driver: Arc::new(TaskLogDriver { sync_time: Duration::ZERO }),
            authorizer: Arc::new(AllowAll),
            span_sink: None,
            resident_bytes: phalanx_server::platform::resident_bytes,
            raft,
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

fn config() -> NodeConfig {
    let peer = PeerConfig {
        id: 1,
        peer: "memory:7520".to_owned(),
        client: CLIENT_ADDRESS.to_owned(),
        zone: String::new(),
    };
    let mut config = NodeConfig { insecure: true, peers: vec![peer], ..NodeConfig::default() };
    config.node.id = 1;
    config.node.data_dir = PathBuf::from("/memory");
    config.client.listen = CLIENT_ADDRESS.to_owned();
    config.peer.listen = "memory:7520".to_owned();
    config.admin.listen = "memory:7620".to_owned();
    config.cluster.shards = 1;
    config.cluster.replicas = 1;
    config.wal.segment_bytes = SEGMENT_BYTES;
    config.wal.budget_bytes = LOG_BYTES;
    config.limits.request_bytes = REQUEST_BYTES;
    config
}
