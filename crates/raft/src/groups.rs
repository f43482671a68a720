//! [`Groups`]: the registry of a node's Raft groups. It opens and closes replicas, and runs the tasks that
//! they share.
//!
//! Invariants: a group is registered from the moment when it can respond to its peers until it is shut down.
//! A node has at most one replica of each group.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::{Config, SnapshotPolicy};
use parking_lot::{Mutex, RwLock};
use phalanx_proto::raft::v1::raft_server::RaftServer;
use phalanx_state_machine::ids::{Id128, RaftGroupId, ReplicaId};
use phalanx_storage::checkpoint::ReplicaCheckpoint;
use phalanx_storage::wal::DurableCallback;
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::blocking;
use crate::checkpoint::{page_compaction, page_indexer, replica_maintenance, store_gc};
use crate::context::{GroupSpec, NodeContext, RaftOptions};
use crate::error::OpenError;
use crate::group::Group;
use crate::log_store::LogStore;
use crate::membership::leadership::{self, Leadership};
use crate::pace::Pace;
use crate::runtime;
use crate::transport::MESSAGE_BYTES_MAX;
use crate::transport::client::ClientFactory;
use crate::transport::connections::{Connections, WatchState};
use crate::transport::server::PeerService;
use crate::types::Raft;
use crate::{election, failover, recover, sleep, watchdog};

/// Messages that may wait for the Raft task of one group.
const API_QUEUE: u64 = 4096;
/// openraft's own lease, which must never end: see [`crate::election`].
const ENDLESS_LEASE: Duration = Duration::from_secs(10 * 365 * 24 * 3600);
/// How long the target of a leadership transfer waits until it has synced the leader's whole log.
const TRANSFER_SYNC_TIMEOUT: Duration = Duration::from_secs(5);
/// The number of consecutive syncs that must all be slow before a disk counts as slow.
const SLOW_SYNC_COUNT: usize = 4;
/// The number of consecutive pings, one a second, that must all be slow before a link counts as slow.
const SLOW_PING_COUNT: usize = 8;
/// Rows of a discarded replica deleted in one slice.
const DISCARD_ROWS: usize = 5_000;

/// All Raft groups that are open on this node, with their shared connections and storage.
pub struct Groups {
    context: Arc<NodeContext>,
    connections: Arc<Connections>,
    open: RwLock<BTreeMap<RaftGroupId, Arc<Group>>>,
    /// Groups that are being opened.
    opening: Mutex<BTreeSet<RaftGroupId>>,
    /// Groups that this process has opened before. One that is reopened may be corrupt, so its whole
    /// checkpoint is verified.
    ever_opened: Mutex<BTreeSet<RaftGroupId>>,
    stop: CancellationToken,
    has_node_tasks: Mutex<bool>,
}

/// Disk space that a node's log uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskUsage {
    /// Segments of the log that are still needed, bytes.
    pub log_bytes: u64,
    /// Whether entries are rejected for lack of space.
    pub log_is_full: bool,
    /// The bytes of message bodies that checkpoints have shared with the WAL instead of copying, since
    /// startup.
    pub adopted_bytes: u64,
}

impl Groups {
    /// Creates the table without any groups. No task runs before the first group is opened.
    #[must_use]
    pub fn new(context: NodeContext) -> Arc<Self> {
        let connections = Arc::new(Connections::new(
            Arc::clone(&context.dialer),
            context.options.snapshot_bytes_per_second,
        ));
        Arc::new(Self {
            context: Arc::new(context),
            connections,
            open: RwLock::default(),
            opening: Mutex::default(),
            ever_opened: Mutex::default(),
            stop: CancellationToken::new(),
            has_node_tasks: Mutex::new(false),
        })
    }

    /// The service for the peer listener.
    #[must_use]
    pub fn services(self: &Arc<Self>) -> RaftServer<PeerService> {
        RaftServer::new(PeerService::new(Arc::clone(self)))
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// The cluster this node belongs to.
    #[must_use]
    pub fn cluster(&self) -> Id128 {
        self.context.cluster
    }

    /// The disk space that the log of all groups uses. It does not ask the disk, which may hang.
    #[must_use]
    pub fn disk_usage(&self) -> DiskUsage {
        let wal = &self.context.wal;
        DiskUsage {
            log_bytes: wal.stats().used_bytes,
            log_is_full: wal.is_full(),
            adopted_bytes: self.context().engine.adopted_bytes(),
        }
    }

    /// The size of all entries that this node has logged since its start, bytes.
    #[must_use]
    pub fn logged_bytes(&self) -> u64 {
        self.context.wal.stats().body_bytes
    }

    /// The largest entry that this node can store, in bytes.
    #[must_use]
    pub fn entry_bytes_max(&self) -> usize {
        self.context.entry_bytes_max()
    }

    /// An open group.
    #[must_use]
    pub fn get(&self, group: RaftGroupId) -> Option<Arc<Group>> {
        self.open.read().get(&group).cloned()
    }

    /// All open groups, in the order of their ids.
    #[must_use]
    pub fn all(&self) -> Vec<Arc<Group>> {
        self.open.read().values().cloned().collect()
    }

    pub(crate) fn count(&self) -> usize {
        self.open.read().len()
    }

    /// Whether the process of a peer that has not responded since `asked_at` may still run. A kill breaks its
    /// connections at once, while those of a frozen or partitioned node last until their keepalive fails.
    #[must_use]
    pub fn may_be_alive(&self, address: &str, asked_at: Instant) -> bool {
        let state = *self.connections.to(address).watch.lock();
        match state {
            WatchState::Open => true,
            WatchState::BrokeAt(broke_at) => broke_at > asked_at,
            WatchState::Closed => false,
        }
    }

    /// Whether a peer refuses a new connection. For an unresponsive peer this takes about a second, and
    /// returns false.
    pub async fn is_process_gone(&self, address: &str) -> bool {
        failover::is_process_gone(self, address).await
    }

    /// How slow the cluster is.
    #[must_use]
    pub fn pace(&self) -> Pace {
        self.connections.pace()
    }

    /// The time that a write to this node's log usually takes, until it is durable.
    #[must_use]
    pub fn usual_sync_time(&self) -> Duration {
        self.connections.own_syncs.usual()
    }

    /// The time that every recent write to this node's log has taken at least, until it was durable.
    #[must_use]
    pub fn steady_sync_time(&self) -> Duration {
        self.connections.own_syncs.shortest(SLOW_SYNC_COUNT)
    }

    /// The time that every recent round trip to a peer has taken at least.
    #[must_use]
    pub fn steady_round_trip(&self, address: &str) -> Duration {
        self.connections
            .get(address)
            .map_or(Duration::ZERO, |peer| peer.round_trips.shortest(SLOW_PING_COUNT))
    }

    /// Whether no replica of this node is awake.
    #[must_use]
    pub fn are_all_asleep(&self) -> bool {
        self.open.read().values().all(|group| group.is_asleep())
    }

    /// Opens a replica: loads its checkpoint, checks it, and starts Raft on it. A damaged checkpoint is
    /// refilled from a peer first, which may take until `refill_timeout`; a damaged log is never used again.
    ///
    /// # Errors
    /// See [`OpenError`].
    pub fn open(self: &Arc<Self>, spec: GroupSpec) -> BoxFuture<'_, Result<Arc<Group>, OpenError>> {
        Box::pin(async move {
            let _guard = self.begin_open(&spec)?;
            let group = self.start(spec).await?;
            self.open.write().insert(group.id(), Arc::clone(&group));
            // Start Raft only after the group is registered: it may start an election, and its peers'
            // responses must find it.
            group.raft().run();
            runtime::spawn(replica_maintenance::run(Arc::clone(&group)));
            if !self.context.options.is_standby {
                let timers = election::run(Arc::clone(&group));
                runtime::spawn(group.stop.clone().run_until_cancelled_owned(timers));
            }
            self.start_node_tasks();
            if self.stop.is_cancelled() {
                // A concurrent shutdown has missed this group. Shut it down in a new task, because the
                // caller's task is about to end.
                let groups = Arc::clone(self);
                runtime::spawn(async move { groups.shutdown().await });
            }
            Ok(group)
        })
    }

    fn begin_open(self: &Arc<Self>, spec: &GroupSpec) -> Result<OpeningGuard, OpenError> {
        let already = |replica| OpenError::AlreadyOpen { group: spec.group, replica };
        if let Some(open) = self.get(spec.group) {
            return Err(already(open.replica()));
        }
        if !self.opening.lock().insert(spec.group) {
            return Err(already(spec.replica));
        }
        Ok(OpeningGuard { groups: Arc::clone(self), group: spec.group })
    }

    async fn start(&self, spec: GroupSpec) -> Result<Arc<Group>, OpenError> {
        let context = &self.context;
        let refused = |why: String| OpenError::Raft { group: spec.group, why };
        let is_first_open = self.ever_opened.lock().insert(spec.group);
        let reading = if is_first_open { recover::Reading::Indexes } else { recover::Reading::Whole };
        let store = recover::open(context, &self.connections, &spec, reading).await?;
        let options = &context.options;
        let log = LogStore::new(
            Arc::clone(&context.wal),
            Arc::clone(&context.executor),
            spec.group,
            spec.replica,
            options.append_bytes_max,
            Arc::clone(&context.on_fatal),
        )
        .measured_by(Arc::clone(&self.connections.own_syncs));
        let network = ClientFactory {
            connections: Arc::clone(&self.connections),
            cluster: context.cluster,
            group: spec.group,
            replica: spec.replica,
            chunk_timeout: options.snapshot_chunk_timeout,
            log: log.clone(),
        };
        let config = config_of(options, spec.group).map_err(|error| refused(error.to_string()))?;
        let built = Raft::build(spec.replica, Arc::new(config), network, log.clone(), store.clone()).await;
        let raft = built.map_err(|fatal| refused(fatal.to_string()))?;
        let stop = self.stop.child_token();
        let (current, leadership) = watch::channel(Leadership::default());
        store.set_leadership(leadership.clone());
        let group = Group::new(self, spec, raft, log, store, leadership, stop);
        self.track_leadership(&group, current);
        Ok(Arc::new(group))
    }

    /// Keeps the leadership of a group up to date, and stops the process if Raft ends with an error.
    fn track_leadership(&self, group: &Group, current: watch::Sender<Leadership>) {
        let raft = group.raft().clone();
        let sleep = Arc::clone(&group.sleep);
        let stop = group.stop.clone();
        let group = group.id();
        let on_fatal = Arc::clone(&self.context.on_fatal);
        let heartbeat = self.context.options.heartbeat;
        runtime::spawn(async move {
            let ended = leadership::track(raft, &sleep, group, heartbeat, current).await;
            if let Some(fatal) = ended
                && !stop.is_cancelled()
            {
                on_fatal(fatal);
            }
        });
    }

    /// Starts the tasks that run once for all groups.
    fn start_node_tasks(self: &Arc<Self>) {
        let mut watching = self.has_node_tasks.lock();
        if !std::mem::replace(&mut *watching, true) {
            if !self.context.options.is_standby {
                runtime::spawn(failover::watch_peers(Arc::clone(self), self.stop.clone()));
                runtime::spawn(sleep::rounds::run(Arc::clone(self), self.stop.clone()));
            }
            runtime::spawn(page_compaction::run(Arc::clone(self), self.stop.clone()));
            runtime::spawn(page_indexer::run(Arc::clone(self), self.stop.clone()));
            runtime::spawn(store_gc::run(Arc::clone(&self.context), self.stop.clone()));
            runtime::spawn(watchdog::run(Arc::clone(self), self.stop.clone()));
        }
    }

    pub(crate) fn connections(&self) -> &Arc<Connections> {
        &self.connections
    }

    pub(crate) fn context(&self) -> &Arc<NodeContext> {
        &self.context
    }

    /// Addresses of the other members of this node's groups.
    pub(crate) fn peer_addresses(&self) -> BTreeSet<String> {
        let mut addresses = BTreeSet::new();
        for group in self.all() {
            let metrics = group.raft().server_metrics();
            let metrics = metrics.borrow_watched();
            let others = metrics.membership_config.nodes().filter(|(_, peer)| peer.node != self.context.node);
            for (_, peer) in others {
                if !addresses.contains(&peer.address) {
                    addresses.insert(peer.address.clone());
                }
            }
        }
        addresses
    }

    /// Completes when the node shuts its groups down.
    pub(crate) fn stopping(&self) -> impl Future<Output = ()> + Send + 'static {
        self.stop.clone().cancelled_owned()
    }

    /// Shuts one group down. Its data is kept, and can be opened again.
    pub fn close(&self, group: RaftGroupId) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let Some(closed) = self.open.write().remove(&group) else { return };
            shut_down(&closed).await;
            closed.store().checkpoint().close().await;
        })
    }

    /// Deletes everything that a replica has here: checkpoint, log and vote. It must never come back under
    /// this id, so the caller must first have recorded durably that this node no longer hosts it.
    ///
    /// # Errors
    /// When the group is open, or the storage fails. Retry in that case.
    pub fn discard(&self, group: RaftGroupId, replica: ReplicaId) -> BoxFuture<'_, Result<(), OpenError>> {
        Box::pin(async move {
            if let Some(open) = self.get(group) {
                return Err(OpenError::AlreadyOpen { group, replica: open.replica() });
            }
            let storage = |source| OpenError::Storage { group, source };
            let engine = Arc::clone(&self.context.engine);
            let destroyed = blocking::run(&self.context.executor, move || {
                let rows = ReplicaCheckpoint::open_rejected(engine, replica, 0)?;
                rows.destroy()?;
                while rows.collect_garbage(DISCARD_ROWS)? > 0 {}
                Ok(())
            });
            let failed = |failed: blocking::JobError| {
                Err(phalanx_storage::Error::Engine {
                    operation: "discard a checkpoint",
                    why: failed.to_string(),
                })
            };
            destroyed.await.unwrap_or_else(failed).map_err(storage)?;
            let (done, forgotten) = oneshot::channel();
            let done: DurableCallback = Box::new(move |result| {
                // The caller may have been cancelled. It can retry the call.
                let _ = done.send(result);
            });
            self.context.wal.forget(group, done);
            let closed = |_| OpenError::Raft { group, why: "the log was closed".to_owned() };
            forgotten.await.map_err(closed)?.map_err(storage)
        })
    }

    /// Shuts all groups down and ends all their tasks. Transfer leadership away first.
    pub fn shutdown(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.stop.cancel();
            let closing: Vec<_> = std::mem::take(&mut *self.open.write()).into_values().collect();
            futures::future::join_all(closing.iter().map(|group| shut_down(group))).await;
        })
    }
}

async fn shut_down(group: &Group) {
    group.stop.cancel();
    group.sleep.end();
    group.store().checkpoint().copies().close().await;
    if let Err(error) = group.raft().shutdown().await {
        tracing::warn!(group_id = group.id(), %error, "a group did not shut down cleanly");
    }
}

/// Marks a group as being opened.
struct OpeningGuard {
    groups: Arc<Groups>,
    group: RaftGroupId,
}

impl Drop for OpeningGuard {
    fn drop(&mut self) {
        self.groups.opening.lock().remove(&self.group);
    }
}

fn config_of(options: &RaftOptions, group: RaftGroupId) -> Result<Config, openraft::ConfigError> {
    let ms = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    let config = Config {
        cluster_name: format!("group-{group}"),
        // `crate::election` triggers heartbeats and elections.
        enable_tick: false,
        enable_elect: false,
        heartbeat_interval: ms(options.heartbeat),
        election_timeout_min: ms(TRANSFER_SYNC_TIMEOUT.max(options.election_min)),
        election_timeout_max: ms(ENDLESS_LEASE),
        // A restarted leader asks for pre-votes like any other replica, so that it deposes no successor.
        enable_leader_restore: Some(false),
        // If the newest batch of a follower's WAL is corrupted before another follows, recovery drops it as a
        // torn write. The leader then sends those entries again. Without this option, openraft would stop the
        // leader, which has done nothing wrong (docs/adr/0015).
        allow_log_reversion: Some(true),
        max_payload_entries: options.append_entries_max,
        // A follower gets a snapshot only if the log was purged, never for lagging alone.
        replication_lag_threshold: u64::MAX,
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        api_channel_size: Some(API_QUEUE),
        ..Config::default()
    };
    config.validate()
}
