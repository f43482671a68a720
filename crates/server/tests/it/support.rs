//! Nodes in the process of the test, each with its own ports, real sockets and a real disk.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use phalanx_proto::channel::Channel;
use phalanx_proto::v1::cluster_client::ClusterClient;
use phalanx_proto::v1::queues_client::QueuesClient;
use phalanx_raft::{Dialer, Executor, RaftOptions};
use phalanx_server::auth::access::AccessControl;
use phalanx_server::auth::authorize::{AllowAll, Authorizer};
use phalanx_server::config::{NodeConfig, PeerConfig};
use phalanx_server::net::descriptors::DescriptorBudget;
use phalanx_server::net::tcp::{TcpListen, bound_listener};
use phalanx_server::net::tls::Tls;
use phalanx_server::net::transport::{BoundListener, Listen};
use phalanx_server::node::platform::{Platform, dialer};
use phalanx_server::node::{Node, RunningNode, StartError};
use phalanx_server::platform::SystemEntropy;
use phalanx_server::platform::clock::{Clock, SystemClock};
use phalanx_server::platform::threads::{ThreadExecutor, ThreadLogDriver};
use phalanx_storage::checkpoint::{Engine, MemoryEngine};
use phalanx_storage::disk::RealDisk;
use tempfile::TempDir;
use tonic::transport::Endpoint;
use tracing_subscriber::EnvFilter;

/// Longest wait for something that has to happen. If it does not happen in this time, the test has failed.
pub const SOON: Duration = Duration::from_secs(60);

/// Ports that are reserved by binding them. A restarted node binds the same ones again.
#[derive(Default)]
struct ReservedPorts(Mutex<BTreeMap<String, std::net::TcpListener>>);

impl ReservedPorts {
    fn reserve(&self) -> String {
        let listener = phalanx_local_cluster::hold_free_port().unwrap();
        listener.set_nonblocking(true).unwrap();
        let address = listener.local_addr().unwrap().to_string();
        self.0.lock().insert(address.clone(), listener);
        address
    }
}

impl Listen for ReservedPorts {
    fn listen<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<BoundListener>> {
        let reserved = self.0.lock().remove(address);
        Box::pin(async move {
            match reserved {
                Some(listener) => bound_listener(tokio::net::TcpListener::from_std(listener)?),
                None => TcpListen.listen(address).await,
            }
        })
    }
}

/// The computer's clocks, with a wall clock that can be set wrong.
#[derive(Default)]
pub struct OffsetClock {
    system: SystemClock,
    ahead_ms: AtomicI64,
    slept_ms: AtomicU64,
    on_read: Mutex<Option<Box<dyn FnMut() + Send>>>,
}

impl OffsetClock {
    /// Runs `hook` in each thread that reads the monotonic clock.
    pub fn on_read(&self, hook: impl FnMut() + Send + 'static) {
        *self.on_read.lock() = Some(Box::new(hook));
    }

    /// Sets the wall clock `ahead_ms` ahead of the right time, or behind it if negative.
    pub fn set_ahead_ms(&self, ahead_ms: i64) {
        self.ahead_ms.store(ahead_ms, Ordering::Relaxed);
    }

    /// Simulates that the computer slept for `ms`: the clocks have advanced, but no timer has.
    pub fn sleep_ms(&self, ms: u64) {
        self.slept_ms.fetch_add(ms, Ordering::Relaxed);
    }
}

impl Clock for OffsetClock {
    fn monotonic(&self) -> Duration {
        if let Some(hook) = self.on_read.lock().as_mut() {
            hook();
        }
        self.system.monotonic() + Duration::from_millis(self.slept_ms.load(Ordering::Relaxed))
    }

    fn wall_ms(&self) -> u64 {
        let right_ms = self.system.wall_ms() + self.slept_ms.load(Ordering::Relaxed);
        right_ms.saturating_add_signed(self.ahead_ms.load(Ordering::Relaxed))
    }
}

/// A node of the cluster. Its configuration, directory and checkpoint store survive restarts.
struct TestNode {
    config: NodeConfig,
    engine: Arc<dyn Engine>,
    clock: Arc<OffsetClock>,
    running: Option<RunningNode>,
}

type DialerWrapper = Box<dyn Fn(Arc<dyn Dialer>) -> Arc<dyn Dialer> + Send + Sync>;

/// A cluster of nodes in this process.
pub struct TestCluster {
    reserved_ports: Arc<ReservedPorts>,
    nodes: BTreeMap<u64, TestNode>,
    authorizer: Arc<dyn Authorizer>,
    wrap_dialer: DialerWrapper,
    /// The feature level of the cluster, if it is set before the first start.
    pub founding_level: u32,
    fatal_errors: Arc<Mutex<Vec<String>>>,
    dir: TempDir,
}

impl TestCluster {
    /// A configured cluster that is not started. Nodes are numbered from 1.
    pub fn new(nodes: u64) -> Self {
        // `RUST_LOG=phalanx_server=debug` shows the nodes' log. The subscriber may have been set by another
        // test.
        let _ = tracing_subscriber::fmt()
            .with_env_filter(EnvFilter::from_default_env())
            .with_test_writer()
            .try_init();
        let dir = tempfile::tempdir().unwrap();
        let listen = Arc::new(ReservedPorts::default());
        let peers: Vec<PeerConfig> = (1..=nodes)
            .map(|id| PeerConfig {
                id,
                peer: listen.reserve(),
                client: listen.reserve(),
                zone: String::new(),
            })
            .collect();
        let slots = peers.iter().map(|peer| {
            let mut config = NodeConfig::default();
            config.node.id = peer.id;
            config.node.data_dir = dir.path().join(format!("node-{}", peer.id));
            config.client.listen = peer.client.clone();
            config.peer.listen = peer.peer.clone();
            config.admin.listen = listen.reserve();
            config.peers = if nodes == 1 { Vec::new() } else { peers.clone() };
            config.cluster.shards = 3;
            // Tests put leaders where they need them.
            config.cluster.auto_balance = false;
            config.limits.request_bytes = 128 * 1024;
            config.wal.segment_bytes = 1024 * 1024;
            config.wal.budget_bytes = 8 * 1024 * 1024;
            (
                peer.id,
                TestNode {
                    config,
                    engine: Arc::new(MemoryEngine::new()),
                    clock: Arc::default(),
                    running: None,
                },
            )
        });
        let slots = slots.collect();
        let fatal = Arc::default();
        Self {
            reserved_ports: listen,
            nodes: slots,
            authorizer: Arc::new(AllowAll),
            wrap_dialer: Box::new(|dialer| dialer),
            founding_level: phalanx_levels::LEVEL,
            fatal_errors: fatal,
            dir,
        }
    }

    /// Replaces the access rules.
    pub fn authorized_by(mut self, authorizer: impl Authorizer) -> Self {
        self.authorizer = Arc::new(authorizer);
        self
    }

    /// Puts something between the nodes that start from now on and their connections to peers.
    pub fn wrap_dialers(
        &mut self,
        wrap: impl Fn(Arc<dyn Dialer>) -> Arc<dyn Dialer> + Send + Sync + 'static,
    ) {
        self.wrap_dialer = Box::new(wrap);
    }

    /// The clocks of a node.
    pub fn clock(&self, id: u64) -> &OffsetClock {
        &self.nodes[&id].clock
    }

    /// Configuration of a node, for its next start.
    pub fn config_mut(&mut self, id: u64) -> &mut NodeConfig {
        &mut self.nodes.get_mut(&id).unwrap().config
    }

    /// A cluster whose nodes are all started.
    pub async fn started(nodes: u64) -> Self {
        let mut cluster = Self::new(nodes);
        cluster.start_all().await;
        cluster
    }

    /// What a node runs on. A test may replace parts of it, and start the node itself.
    pub fn platform(&self, id: u64) -> Platform {
        let fatal = Arc::clone(&self.fatal_errors);
        let config = &self.nodes[&id].config;
        let tls = Tls::load(&config.tls, config.access.enabled).expect("the certificates can be used");
        let executor: Arc<dyn Executor> = Arc::new(ThreadExecutor::start().unwrap());
        Platform {
            clock: Arc::clone(&self.nodes[&id].clock) as Arc<dyn Clock>,
            entropy: Arc::new(SystemEntropy),
            disk: Arc::new(RealDisk),
            engine: Arc::clone(&self.nodes[&id].engine),
            dialer: (self.wrap_dialer)(dialer(tls.as_ref())),
            tls,
            listen: Arc::clone(&self.reserved_ports) as Arc<dyn Listen>,
            descriptors: Some(DescriptorBudget::new(65_536, 0, 1).unwrap()),
            access: AccessControl::load(&config.access, Arc::clone(&executor))
                .expect("the password can be used"),
            executor,
            log_driver: Arc::new(ThreadLogDriver),
            authorizer: Arc::clone(&self.authorizer),
            span_sink: None,
            resident_bytes: phalanx_server::platform::resident_bytes,
            raft: RaftOptions::default(),
            founding_level: self.founding_level,
            on_fatal: Arc::new(move |why| fatal.lock().push(why)),
        }
    }

    /// Starts one node. At the first start it waits for the others.
    pub fn start(&self, id: u64) -> impl Future<Output = Result<RunningNode, StartError>> + use<> {
        let log_lock = self.nodes[&id].config.node.data_dir.join("wal/lock");
        let starting = Node::start(self.nodes[&id].config.clone(), self.platform(id));
        async move {
            let started = starting.await;
            if matches!(started, Err(StartError::Bootstrap(_))) {
                // A refused node's process would end. Here its cancelled tasks hold the log a moment longer.
                let log_lock = std::fs::File::open(log_lock).expect("it has opened its log");
                let is_free = move || std::future::ready(log_lock.try_lock().ok());
                eventually("the refused node has released its log", is_free).await;
            }
            started
        }
    }

    /// Starts some nodes concurrently and keeps them.
    pub async fn start_some(&mut self, ids: &[u64]) {
        let starting = join_all(ids.iter().map(|id| self.start(*id)));
        let started = tokio::time::timeout(SOON, starting).await.expect("the nodes start");
        for (id, node) in ids.iter().zip(started) {
            self.keep(*id, node.expect("the node starts"));
        }
    }

    /// Starts all nodes concurrently and waits until they are ready.
    pub async fn start_all(&mut self) {
        let ids: Vec<u64> = self.nodes.keys().copied().collect();
        self.start_some(&ids).await;
        for id in ids {
            eventually("the node is ready", async || self.node(id).health().is_ready().then_some(())).await;
        }
    }

    /// Keeps a node that the test has started itself.
    pub fn keep(&mut self, id: u64, node: RunningNode) {
        self.nodes.get_mut(&id).unwrap().running = Some(node);
    }

    /// Stops a node gracefully.
    pub async fn stop(&mut self, id: u64) {
        self.nodes.get_mut(&id).unwrap().running.take().expect("it runs").shutdown().await;
    }

    /// Stops a node as a crash would.
    pub async fn crash(&mut self, id: u64) {
        self.nodes.get_mut(&id).unwrap().running.take().expect("it runs").abort().await;
    }

    /// Stops all nodes concurrently.
    pub async fn stop_all(&mut self) {
        let running: Vec<_> = self.nodes.values_mut().filter_map(|slot| slot.running.take()).collect();
        join_all(running.into_iter().map(RunningNode::shutdown)).await;
    }

    /// Empties the disk of a stopped node.
    pub fn wipe(&mut self, id: u64) {
        let slot = self.nodes.get_mut(&id).unwrap();
        assert!(slot.running.is_none(), "a running node is not wiped");
        std::fs::remove_dir_all(&slot.config.node.data_dir).unwrap();
        slot.engine = Arc::new(MemoryEngine::new());
    }

    pub fn node(&self, id: u64) -> &RunningNode {
        self.nodes[&id].running.as_ref().expect("it runs")
    }

    /// Data directory of a node. The node need not belong to the cluster.
    pub fn data_dir(&self, id: u64) -> PathBuf {
        self.dir.path().join(format!("node-{id}"))
    }

    /// Starts a node with another configuration and an empty checkpoint store.
    pub fn start_as(
        &self,
        config: NodeConfig,
    ) -> impl Future<Output = Result<RunningNode, StartError>> + use<> {
        let platform = Platform { engine: Arc::new(MemoryEngine::new()), ..self.platform(1) };
        Node::start(config, platform)
    }

    /// Starts a node with another configuration on an existing checkpoint store.
    pub fn start_with(
        &self,
        config: NodeConfig,
        engine: Arc<dyn Engine>,
    ) -> impl Future<Output = Result<RunningNode, StartError>> + use<> {
        Node::start(config, Platform { engine, ..self.platform(1) })
    }

    /// Replaces the checkpoint store of a node, for its next start.
    pub fn set_engine(&mut self, id: u64, engine: Arc<dyn Engine>) {
        self.nodes.get_mut(&id).unwrap().engine = engine;
    }

    /// A node's checkpoint store.
    pub fn engine(&self, id: u64) -> Arc<dyn Engine> {
        Arc::clone(&self.nodes[&id].engine)
    }

    pub fn config(&self, id: u64) -> &NodeConfig {
        &self.nodes[&id].config
    }

    /// Fatal errors of all nodes.
    pub fn fatal_errors(&self) -> Vec<String> {
        self.fatal_errors.lock().clone()
    }

    /// A connection to a node's client listener.
    pub fn channel(&self, id: u64) -> Channel {
        let address = &self.nodes[&id].config.client.listen;
        Endpoint::from_shared(format!("http://{address}")).unwrap().connect_lazy().into()
    }

    /// Address of a node's client listener.
    pub fn client_address(&self, id: u64) -> String {
        format!("http://{}", self.nodes[&id].config.client.listen)
    }

    pub fn queues(&self, id: u64) -> QueuesClient {
        QueuesClient::new(self.channel(id))
    }

    pub fn cluster(&self, id: u64) -> ClusterClient {
        ClusterClient::new(self.channel(id))
    }
}

/// Calls `poll` until it returns something, for at most [`SOON`].
pub async fn eventually<R>(what: &str, mut poll: impl AsyncFnMut() -> Option<R>) -> R {
    let found = async {
        loop {
            if let Some(found) = poll().await {
                return found;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    match tokio::time::timeout(SOON, found).await {
        Ok(found) => found,
        Err(_) => panic!("never happened: {what}"),
    }
}

/// A GET over plain HTTP/1.1: status code and body.
pub async fn http_get(address: &str, path: &str) -> (u16, String) {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    let mut stream = tokio::net::TcpStream::connect(address).await.unwrap();
    let request = format!("GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    let code = answer.split(' ').nth(1).and_then(|code| code.parse().ok()).expect("a status line");
    let body = answer.split("\r\n\r\n").nth(1).unwrap_or_default().to_owned();
    (code, body)
}

/// All files under a directory, with their contents.
pub fn files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in std::fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(files(&path));
        } else {
            found.insert(path.clone(), std::fs::read(&path).unwrap());
        }
    }
    found
}
