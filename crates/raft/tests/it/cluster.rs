//! A cluster in one process. Each node has a runtime of its own, so that ending the runtime is like killing a
//! process: all its sockets close, and nothing more is written.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use phalanx_proto::channel::Channel;
use phalanx_raft::{
    ConnectionPurpose, Dialer, EffectSink, Executor, FatalError, Group, GroupSpec, GroupStatus, Groups,
    NodeContext, OpenError, PayloadBudget, PeerNode, ProposeError, RaftOptions,
};
use phalanx_state_machine::command::{
    Batch, Command, CommandKind, NewMessage, PutQueue, QueueSettings, Send,
};
use phalanx_state_machine::ids::Id128;
use phalanx_state_machine::machine::{Machine, MachineKind};
use phalanx_state_machine::reply::{Effect, Reply};
use phalanx_storage::checkpoint::Engine;
use phalanx_storage::disk::RealDisk;
use phalanx_storage::wal::{Wal, WalOptions};
use tokio::runtime::Runtime;
use tonic::transport::{Endpoint, Server};
use tower::util::MapRequestLayer;

use crate::committer::Committer;
use crate::watched_engine::WatchedEngine;

/// No operation takes that long; a test that waits longer has failed.
pub const PATIENCE: Duration = Duration::from_secs(60);
/// The queue that every group gets.
pub const QUEUE: u64 = 7;
/// The cluster.
pub const CLUSTER: Id128 = Id128 { hi: 1, lo: 2 };

const NEWER_CALLS: [&str; 3] = ["/Replicate", "/PushCopy", "/FetchCopy"];

struct Threads {
    job_delay: Arc<Mutex<Duration>>,
}

impl Executor for Threads {
    fn blocking(&self, job: Box<dyn FnOnce() + std::marker::Send>) {
        let delay = *self.job_delay.lock();
        std::thread::spawn(move || {
            std::thread::sleep(delay);
            job();
        });
    }
}

struct Tcp;

impl Dialer for Tcp {
    fn channel(&self, address: &str, _: ConnectionPurpose) -> Channel {
        let endpoint = Endpoint::from_shared(format!("http://{address}")).expect("an address");
        endpoint.connect_timeout(Duration::from_secs(1)).tcp_nodelay(true).connect_lazy().into()
    }
}

/// Checks that each replica's entries arrive in the order of the log.
#[derive(Default)]
pub struct Sink {
    last: Mutex<BTreeMap<u64, u64>>,
    diverged: Mutex<Vec<(u64, u64)>>,
}

impl EffectSink for Sink {
    fn applied(&self, group: u64, machine: &Machine, _: Vec<Effect>) {
        let index = machine.applied_index();
        let before = self.last.lock().insert(group, index).unwrap_or(0);
        assert!(index >= before, "group {group}: entry {index} was applied after {before}");
    }

    fn compared(&self, group: u64, index: u64, agrees: bool) {
        if !agrees {
            self.diverged.lock().push((group, index));
        }
    }
}

struct Running {
    runtime: Runtime,
    groups: Arc<Groups>,
    wal: Arc<Wal>,
    sink: Arc<Sink>,
    committer: Committer,
}

/// One node, running or not.
pub struct Node {
    pub id: u64,
    pub dir: PathBuf,
    pub address: String,
    pub engine: Arc<dyn Engine>,
    /// The same engine.
    pub watched: Arc<WatchedEngine>,
    pub fatal: Arc<Mutex<Vec<FatalError>>>,
    /// From its next start on, it does not know [`NEWER_CALLS`], like nodes of older versions.
    pub is_old: bool,
    /// The paths of the calls that it has got since its start.
    pub calls: Arc<Mutex<BTreeSet<String>>>,
    /// How long each blocking job waits before it begins.
    pub job_delay: Arc<Mutex<Duration>>,
    running: Option<Running>,
}

/// All of them.
pub struct Cluster {
    pub nodes: Vec<Node>,
    pub groups: Vec<u64>,
    pub options: RaftOptions,
    pub wal_options: WalOptions,
    control: Runtime,
    requests: AtomicU64,
    _dir: tempfile::TempDir,
}

/// The replica id is derived from group and node, so that it is unique.
pub fn replica_of(group: u64, node: u64) -> u64 {
    group * 100 + node
}

fn runtime() -> Runtime {
    tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().expect("a runtime")
}

/// Options of the tests: as in production, but checkpoints are written only when a test asks for one.
pub fn quiet() -> RaftOptions {
    RaftOptions { checkpoint_interval: Duration::from_secs(3600), ..RaftOptions::default() }
}

impl Cluster {
    /// Three nodes, each with a replica of every group, initialized, led and in step.
    pub fn start(group_count: u64, options: RaftOptions) -> Self {
        let wal_options = WalOptions {
            segment_bytes: 4 << 20,
            budget_bytes: 32 << 20,
            batch_bytes_max: 1 << 20,
            ..WalOptions::default()
        };
        Self::start_with(group_count, options, wal_options)
    }

    /// As [`Self::start`], with a log of the given size.
    pub fn start_with(group_count: u64, options: RaftOptions, wal_options: WalOptions) -> Self {
        // Set RUST_LOG to see the logs of the replicas. Fails for a second cluster in the process, because
        // the first one has set it up.
        let filter = tracing_subscriber::EnvFilter::from_default_env();
        let _ = tracing_subscriber::fmt().with_env_filter(filter).with_test_writer().try_init();
        let dir = tempfile::tempdir().expect("a directory");
        let control = runtime();
        let node = |id: u64| {
            // Bound once to learn a free port; every start of the node binds it again.
            let listener = phalanx_local_cluster::hold_free_port().expect("a port");
            let watched = Arc::new(WatchedEngine::default());
            Node {
                id,
                dir: dir.path().join(id.to_string()),
                address: listener.local_addr().expect("an address").to_string(),
                engine: Arc::clone(&watched) as Arc<dyn Engine>,
                watched,
                fatal: Arc::default(),
                is_old: false,
                calls: Arc::default(),
                job_delay: Arc::default(),
                running: None,
            }
        };
        let nodes = (1..=3).map(node).collect();
        let groups = (1..=group_count).collect();
        let requests = AtomicU64::new(1);
        let mut cluster = Self { nodes, groups, options, wal_options, control, requests, _dir: dir };
        for id in 1..=3 {
            cluster.boot(id);
        }
        for group in cluster.groups.clone() {
            let members: BTreeMap<_, _> =
                (1..=3).map(|id| (replica_of(group, id), cluster.peer(id))).collect();
            let first = cluster.group(1, group);
            cluster.block_on(async { first.initialize(members).await }).expect("initialize");
            cluster.put_queue(group);
            // Two replicas are enough for that, but a test may rely on each having a vote and entries.
            cluster.agree(group);
        }
        cluster.flush_logs();
        cluster
    }

    pub fn block_on<T>(&self, future: impl Future<Output = T>) -> T {
        self.control.block_on(future)
    }

    pub fn node(&self, id: u64) -> &Node {
        self.nodes.iter().find(|node| node.id == id).expect("a node")
    }

    pub fn node_mut(&mut self, id: u64) -> &mut Node {
        self.nodes.iter_mut().find(|node| node.id == id).expect("a node")
    }

    pub fn peer(&self, id: u64) -> PeerNode {
        PeerNode { node: id, address: self.node(id).address.clone() }
    }

    pub fn others(&self, id: u64) -> Vec<u64> {
        (1..=3).filter(|other| *other != id).collect()
    }

    /// Starts a node without opening its groups.
    pub fn boot_empty(&mut self, id: u64) {
        let (options, wal_options) = (self.options.clone(), self.wal_options.clone());
        let node = self.node_mut(id);
        assert!(node.running.is_none(), "node {id} is running");
        let runtime = runtime();
        let wal = open_wal(node, &wal_options);
        let committer = Committer::start(Arc::clone(&wal));
        let (fatal, sink) = (Arc::clone(&node.fatal), Arc::new(Sink::default()));
        let context = NodeContext {
            node: id,
            cluster: CLUSTER,
            wal: Arc::clone(&wal),
            engine: Arc::clone(&node.engine),
            dialer: Arc::new(Tcp),
            executor: Arc::new(Threads { job_delay: Arc::clone(&node.job_delay) }),
            sink: Arc::clone(&sink) as Arc<dyn EffectSink>,
            payload_budget: Arc::new(PayloadBudget::new(u64::MAX)),
            options,
            on_fatal: Arc::new(move |error| fatal.lock().push(error)),
        };
        let groups = {
            let _inside = runtime.enter();
            Groups::new(context)
        };
        let address = node.address.clone();
        let service = groups.services();
        let listener =
            runtime.block_on(async { tokio::net::TcpListener::bind(&address).await }).expect("bind again");
        let incoming = tokio_stream::wrappers::TcpListenerStream::new(listener);
        node.calls = Arc::default();
        let (is_old, calls) = (node.is_old, Arc::clone(&node.calls));
        let note_call = MapRequestLayer::new(move |mut call: http::Request<tonic::body::Body>| {
            calls.lock().insert(call.uri().path().to_owned());
            if is_old && NEWER_CALLS.iter().any(|newer| call.uri().path().ends_with(newer)) {
                *call.uri_mut() = http::Uri::from_static("/phalanx.raft.v1.Raft/Unknown");
            }
            call
        });
        runtime.spawn(async move {
            Server::builder()
                .tcp_nodelay(true)
                .layer(note_call)
                .add_service(service)
                .serve_with_incoming(incoming)
                .await
        });
        node.running = Some(Running { runtime, groups, wal, sink, committer });
    }

    /// Starts a node with all groups.
    pub fn boot(&mut self, id: u64) {
        self.boot_empty(id);
        for group in self.groups.clone() {
            self.open(id, group, replica_of(group, id)).expect("open");
        }
    }

    /// Opens one group on a running node.
    pub fn open(&self, id: u64, group: u64, replica: u64) -> Result<Arc<Group>, OpenError> {
        let running = self.running(id);
        let peers = self.others(id).into_iter().map(|other| self.peer(other)).collect();
        let spec = GroupSpec { group, replica, kind: MachineKind::Shard(group), peers };
        let groups = Arc::clone(&running.groups);
        let opened = running.runtime.spawn(async move { groups.open(spec).await });
        self.block_on(opened).expect("open does not panic")
    }

    fn running(&self, id: u64) -> &Running {
        self.node(id).running.as_ref().unwrap_or_else(|| panic!("node {id} is down"))
    }

    pub fn is_up(&self, id: u64) -> bool {
        self.node(id).running.is_some()
    }

    pub fn groups_of(&self, id: u64) -> Arc<Groups> {
        Arc::clone(&self.running(id).groups)
    }

    pub fn group(&self, id: u64, group: u64) -> Arc<Group> {
        self.running(id).groups.get(group).expect("an open group")
    }

    pub fn status(&self, id: u64, group: u64) -> GroupStatus {
        self.group(id, group).status()
    }

    /// Ends a node abruptly, like a kill.
    pub fn kill(&mut self, id: u64) {
        let Running { runtime, groups, wal, sink: _, committer } =
            self.node_mut(id).running.take().expect("a running node");
        let said = self.node(id).fatal.lock().len();
        drop((committer, wal));
        runtime.shutdown_timeout(PATIENCE);
        drop(groups);
        // Its tasks end one by one, and one may report the end of another as fatal. A killed process reports
        // nothing.
        self.node(id).fatal.lock().truncate(said);
    }

    /// The log of a running node.
    pub fn wal_of(&self, id: u64) -> Arc<Wal> {
        Arc::clone(&self.running(id).wal)
    }

    /// Waits until the running nodes have written all that their logs were given. A replica may apply an
    /// entry before that, so [`Self::agree`] does not tell what a kill leaves on disk.
    pub fn flush_logs(&self) {
        for running in self.nodes.iter().filter_map(|node| node.running.as_ref()) {
            eventually("a log is written", || running.wal.is_idle().then_some(()));
        }
    }

    /// The log of a node that is down.
    pub fn log_of(&self, id: u64) -> Arc<Wal> {
        assert!(!self.is_up(id), "node {id} is running");
        open_wal(self.node(id), &self.wal_options)
    }

    /// Where replicas of a running node were found to differ from their leaders: groups and entries.
    pub fn diverged(&self, id: u64) -> Vec<(u64, u64)> {
        self.node(id).running.as_ref().expect("a running node").sink.diverged.lock().clone()
    }

    /// From now on, every task that gives a running node's log work panics.
    pub fn plant_panic(&self, id: u64) {
        let running = self.node(id).running.as_ref().expect("a running node");
        running.wal.on_pending(Arc::new(|| panic!("planted")));
    }

    /// The next task that gives a running node's log work hangs until the returned value is dropped. The log
    /// itself continues.
    pub fn plant_wait(&self, id: u64, group: u64) -> impl Drop + use<> {
        struct Over(Arc<AtomicBool>);
        impl Drop for Over {
            fn drop(&mut self) {
                self.0.store(true, Ordering::Release);
            }
        }
        let running = self.node(id).running.as_ref().expect("a running node");
        let wake = running.committer.wake();
        let [over, has_begun] = [(); 2].map(|()| Arc::new(AtomicBool::new(false)));
        let until = Arc::clone(&over);
        let is_taken = Arc::clone(&has_begun);
        running.wal.on_pending(Arc::new(move || {
            wake();
            if !is_taken.swap(true, Ordering::AcqRel) {
                tokio::task::block_in_place(|| {
                    while !until.load(Ordering::Acquire) {
                        std::thread::sleep(Duration::from_millis(5));
                    }
                });
            }
        }));
        // The log calls back only for a write that finds nothing pending, so one write may not be enough.
        eventually("a write is held", || {
            self.send(group, 1, b"for a replica that never comes back from its log");
            has_begun.load(Ordering::Acquire).then_some(())
        });
        Over(over)
    }

    /// Makes each write to a running node's log take this much longer.
    pub fn slow_down(&self, id: u64, delay: Duration) {
        self.node(id).running.as_ref().expect("a running node").committer.slow_down(delay);
    }

    /// Shuts a node down normally.
    pub fn stop(&mut self, id: u64) {
        let groups = self.groups_of(id);
        self.block_on(groups.shutdown());
        drop(groups);
        self.kill(id);
    }

    /// Waits until some running node leads the group with a quorum.
    pub fn leader(&self, group: u64) -> u64 {
        eventually("a leader", || self.current_leader(group))
    }

    fn current_leader(&self, group: u64) -> Option<u64> {
        let up = self.nodes.iter().filter(|node| node.running.is_some());
        let opened =
            up.filter_map(|node| self.running(node.id).groups.get(group).map(|group| (node.id, group)));
        opened.into_iter().find(|(_, group)| group.leadership().borrow().is_leader).map(|(id, _)| id)
    }

    /// Proposes the same request, wherever the leader is, until it is answered.
    pub fn propose(&self, group: u64, command: &CommandKind) -> Reply {
        eventually("an answer", || {
            let leader = self.group(self.leader(group), group);
            self.block_on(propose_once(&leader, command)).ok()
        })
    }

    fn put_queue(&self, group: u64) {
        let put = PutQueue {
            uid: QUEUE,
            version: 1,
            namespace: "default".to_owned(),
            name: "orders".to_owned(),
            settings: QueueSettings::default(),
            first_token: 1,
            ..PutQueue::default()
        };
        assert_eq!(self.propose(group, &CommandKind::PutQueue(put)), Reply::Done);
    }

    pub fn new_send(&self, body: &[u8]) -> CommandKind {
        let request = Id128 { hi: 9, lo: self.requests.fetch_add(1, Ordering::Relaxed) };
        CommandKind::Send(Send {
            uid: QUEUE,
            producer: None,
            producer_sequence: 0,
            request: Some(request),
            messages: vec![NewMessage { payload: Bytes::copy_from_slice(body), ..NewMessage::default() }],
            ..Send::default()
        })
    }

    /// Sends messages one after another; each is acknowledged.
    pub fn send(&self, group: u64, count: usize, body: &[u8]) {
        for _ in 0..count {
            let send = self.new_send(body);
            let reply = self.propose(group, &send);
            assert!(matches!(reply, Reply::Sent(_)), "{reply:?}");
        }
    }

    pub fn sent_total(&self, id: u64, group: u64) -> u64 {
        self.group(id, group).read(|machine| machine.queue_info(QUEUE).map_or(0, |info| info.sent_total))
    }

    /// Sends messages from many tasks at once; each is acknowledged.
    pub fn send_many(&self, group: u64, tasks: usize, count: usize, body: &[u8]) {
        let task = |_| async {
            for _ in 0..count {
                let reply = self.propose_async(group, &self.new_send(body)).await;
                assert!(matches!(reply, Reply::Sent(_)), "{reply:?}");
            }
        };
        self.block_on(futures::future::join_all((0..tasks).map(task)));
    }

    /// Like [`Self::propose`], without blocking other tasks. A busy machine can cost a leader its quorum at
    /// any time, so the request goes to whichever replica leads. Its id makes a retry harmless.
    async fn propose_async(&self, group: u64, command: &CommandKind) -> Reply {
        let started = Instant::now();
        loop {
            if let Some(leader) = self.current_leader(group) {
                match propose_once(&self.group(leader, group), command).await {
                    Ok(reply) => return reply,
                    Err(error) => assert!(error.is_retryable(), "{error}"),
                }
            }
            assert!(started.elapsed() < PATIENCE, "waited in vain for: an answer");
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    /// Writes a checkpoint on a node.
    pub fn checkpoint(&self, id: u64, group: u64) {
        let group = self.group(id, group);
        self.block_on(group.checkpoint_now()).expect("checkpoint");
    }

    /// Waits until all running replicas of the group have applied the same entries and have the same state.
    pub fn agree(&self, group: u64) -> GroupStatus {
        let leader = self.leader(group);
        eventually("replicas agree", || {
            let one = self.status(leader, group);
            let up: Vec<_> =
                self.nodes.iter().filter(|node| node.running.is_some()).map(|node| node.id).collect();
            let same = up.iter().all(|id| {
                let other = self.status(*id, group);
                other.applied == one.last_index && other.digest == one.digest
            });
            (same && one.applied == one.last_index).then_some(one)
        })
    }

    pub fn no_fatal(&self) {
        for node in &self.nodes {
            assert!(node.fatal.lock().is_empty(), "node {}: {:?}", node.id, node.fatal.lock());
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for id in 1..=3 {
            if self.is_up(id) {
                self.kill(id);
            }
        }
    }
}

fn open_wal(node: &Node, options: &WalOptions) -> Arc<Wal> {
    // The tasks of a killed node release the directory's lock a little later.
    eventually("the log's lock", || match Wal::open(Arc::new(RealDisk), &node.dir, options.clone()) {
        Ok(wal) => Some(Arc::new(wal)),
        Err(phalanx_storage::Error::Locked { .. }) => None,
        Err(error) => panic!("open the log: {error}"),
    })
}

/// One attempt to propose to the given replica.
pub async fn propose_once(group: &Group, command: &CommandKind) -> Result<Reply, ProposeError> {
    let term = group.leadership().borrow().term;
    let commands = vec![Command::from(command.clone())];
    let batch = Batch::new(1, commands);
    let mut replies = group.propose(batch, term).await?.await?;
    assert_eq!(replies.len(), 1);
    Ok(replies.remove(0))
}

/// Calls `check` until it returns something.
pub fn eventually<T>(what: &str, mut check: impl FnMut() -> Option<T>) -> T {
    let started = Instant::now();
    loop {
        if let Some(seen) = check() {
            return seen;
        }
        assert!(started.elapsed() < PATIENCE, "waited in vain for: {what}");
        std::thread::sleep(Duration::from_millis(5));
    }
}
