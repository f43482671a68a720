//! What a node provides to its Raft groups: the shared stores, the options, and traits for everything outside
//! this crate.
//!
//! Invariant: this crate never starts a thread, blocks a task, reads a wall clock or opens a socket itself.
//! All of that goes through these traits, so that the simulation can replace it.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use phalanx_canary::Canary;
use phalanx_proto::channel::Channel;
use phalanx_proto::raft::v1;
use phalanx_state_machine::ids::{Id128, NodeId, RaftGroupId, ReplicaId};
use phalanx_state_machine::machine::{Machine, MachineKind};
use phalanx_state_machine::reply::Effect;
use phalanx_storage::checkpoint::Engine;
use phalanx_storage::wal::Wal;

use crate::checkpoint::payload_budget::PayloadBudget;
use crate::codec::ENTRY_BYTES_MAX;
use crate::types::PeerNode;

/// Receives the effects of applied entries, such as deliveries that the leader must send to consumers.
pub trait EffectSink: Send + Sync + 'static {
    /// Whether the next entry's effects are needed. If not, [`Self::applied`] gets none. Called with the
    /// state machine locked, so it must not block or call back into the group.
    fn takes_effects(&self, _group: RaftGroupId) -> bool {
        true
    }

    /// Called on every replica, leader or not, once for each applied batch, in log order. The state machine
    /// is locked, so this must not block or call back into the group.
    fn applied(&self, group: RaftGroupId, machine: &Machine, effects: Vec<Effect>);

    /// Called when the `CheckDigest` command in entry `index` has compared this replica's state with its
    /// leader's. It must not block or call back into the group.
    fn compared(&self, group: RaftGroupId, index: u64, agrees: bool);

    /// Called when a replica that is being opened has found its checkpoint corrupt, and requests a snapshot
    /// from its peers.
    fn refills(&self, _group: RaftGroupId, _why: &str) {}
}

/// Runs blocking disk jobs: checkpoints, snapshots and reads of payloads. In production this is a dedicated,
/// bounded thread pool.
pub trait Executor: Send + Sync + 'static {
    /// Queues the job. Each group has at most a few at a time.
    fn blocking(&self, job: Box<dyn FnOnce() + Send>);
}

/// The purpose of a connection to a peer. Each purpose has its own connection, because bulk data must not
/// delay heartbeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ConnectionPurpose {
    /// Votes, heartbeats, leadership transfers: small and urgent. A reset of this connection may mean that
    /// the peer has died.
    Control,
    /// Appends and snapshots.
    Bulk,
}

/// Makes connections to peers.
pub trait Dialer: Send + Sync + 'static {
    /// Returns a channel that connects when it is first used, and reconnects after a failure. Called once for
    /// each address and purpose, and again for each probe of a peer that seems dead: each channel must have
    /// its own connection.
    fn channel(&self, address: &str, purpose: ConnectionPurpose) -> Channel;
}

/// Why the process must stop: it does not know what is on disk, or a group has broken an invariant.
#[derive(Clone, Debug)]
pub struct FatalError {
    /// The group in which it was noticed, if it was in one.
    pub group: Option<RaftGroupId>,
    /// What happened.
    pub why: String,
}

impl fmt::Display for FatalError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.group {
            Some(group) => write!(f, "group {group} cannot go on: {}", self.why),
            None => write!(f, "the node cannot go on: {}", self.why),
        }
    }
}

impl std::error::Error for FatalError {}

/// Everything that the groups of one node share.
#[derive(Clone)]
pub struct NodeContext {
    /// This node.
    pub node: NodeId,
    /// The cluster's id. RPCs from other clusters are rejected.
    pub cluster: Id128,
    /// The node's write-ahead log. The owner of this context runs its commit loop.
    pub wal: Arc<Wal>,
    /// The key-value store for checkpoints.
    pub engine: Arc<dyn Engine>,
    /// Connections to peers.
    pub dialer: Arc<dyn Dialer>,
    /// Runs blocking jobs.
    pub executor: Arc<dyn Executor>,
    /// Receives the effects of committed entries.
    pub sink: Arc<dyn EffectSink>,
    /// Limits the payload bytes that the groups together keep in memory.
    pub payload_budget: Arc<PayloadBudget>,
    /// Limits and intervals.
    pub options: RaftOptions,
    /// Called when the process must stop. May be called more than once.
    pub on_fatal: Arc<dyn Fn(FatalError) + Send + Sync>,
}

impl NodeContext {
    /// The largest entry that this node can store, bytes.
    #[must_use]
    pub fn entry_bytes_max(&self) -> usize {
        if Canary::EntryBeyondLog.is_planted() {
            ENTRY_BYTES_MAX
        } else {
            ENTRY_BYTES_MAX.min(self.wal.entry_bytes_max())
        }
    }

    /// Rejects entries that are too large for this node's WAL, as a leader with larger segments can send.
    /// Passing them on to the log would be a fatal error.
    pub(crate) fn check_entries(&self, entries: &[v1::Entry]) -> Result<(), String> {
        match entries.iter().map(|entry| entry.body.len()).max() {
            Some(bytes) if bytes > self.entry_bytes_max() => {
                Err(format!("an entry of {bytes} bytes is more than the log takes: raise wal.segment_bytes"))
            }
            _ => Ok(()),
        }
    }
}

/// Which replica of which group to open.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupSpec {
    /// The group.
    pub group: RaftGroupId,
    /// This node's replica of it; never reused.
    pub replica: ReplicaId,
    /// The kind of state machine: the catalog or a shard.
    pub kind: MachineKind,
    /// Nodes that are believed to have other replicas of the group. They are asked for a snapshot if this
    /// replica's checkpoint is corrupt. May be empty or stale.
    pub peers: Vec<PeerNode>,
}

/// Limits and intervals. The times are those of a fast cluster, and grow with its [`Pace`](crate::Pace).
#[derive(Clone, Debug)]
pub struct RaftOptions {
    /// Time between two heartbeats of a leader.
    pub heartbeat: Duration,
    /// The minimum election timeout: how long the first follower waits after its leader's lease, before it
    /// asks for votes.
    pub election_min: Duration,
    /// The election timeout of the last follower. It is also the leader's lease, during which a voter rejects
    /// other candidates.
    pub election_max: Duration,
    /// The maximum number of entries in one append request.
    pub append_entries_max: u64,
    /// The maximum size of the entries in one append request, in bytes. A single larger entry is sent alone.
    pub append_bytes_max: usize,
    /// Proposals of one group that may be in flight, from `propose` to the reply.
    pub proposals_max: usize,
    /// The maximum total size of one group's proposals in flight, in bytes.
    pub proposal_bytes_max: usize,
    /// The time after which a proposal without a reply fails with an unknown outcome. A partitioned leader
    /// would otherwise keep it forever.
    pub proposal_timeout: Duration,
    /// The time after which a checkpoint is written if anything has changed. It is multiplied by up to 4 on a
    /// shard with many busy queues.
    pub checkpoint_interval: Duration,
    /// The number of changed rows that triggers a checkpoint.
    pub checkpoint_rows: usize,
    /// The number of changed bytes that triggers a checkpoint. It is multiplied by up to 4 on a shard with
    /// many busy queues.
    pub checkpoint_bytes: u64,
    /// Pause between two searches for pages that have no index.
    pub page_index_interval: Duration,
    /// The number of entries that stay in the log although a checkpoint covers them, so that a follower that
    /// was briefly offline needs no snapshot. Fewer are kept when the WAL nears its budget.
    pub log_keep_entries: u64,
    /// Size of one chunk of a snapshot, bytes.
    pub snapshot_chunk_bytes: usize,
    /// The combined rate limit of all snapshots that this node sends, in bytes per second. 0 means unlimited.
    pub snapshot_bytes_per_second: u64,
    /// The timeout for one chunk of a snapshot.
    pub snapshot_chunk_timeout: Duration,
    /// How long to look for a peer that can refill a quarantined replica before `open` gives up.
    pub refill_timeout: Duration,
    /// Whether a checkpoint that finds the disk full is retried until there is space. Otherwise that is an
    /// error.
    pub waits_for_space: bool,
    /// How often the watchdog pings the Raft task of each group, which is also the timeout of a ping.
    pub watchdog_interval: Duration,
    /// Whether this node is in a standby region. Its replicas then follow groups of which they are not
    /// members, so it does not watch those groups' members for failures.
    pub is_standby: bool,
    /// Whether idle shards stop their timers and heartbeats.
    pub idle_shards_sleep: bool,
    /// The interval between two measurements of the shards' load, which the server uses to balance queues.
    pub load_interval: Duration,
}

impl Default for RaftOptions {
    fn default() -> Self {
        Self {
            heartbeat: Duration::from_millis(100),
            election_min: Duration::from_millis(300),
            election_max: Duration::from_millis(500),
            append_entries_max: 256,
            append_bytes_max: 4 * 1024 * 1024,
            proposals_max: 64,
            proposal_bytes_max: 32 * 1024 * 1024,
            proposal_timeout: Duration::from_secs(10),
            checkpoint_interval: Duration::from_secs(1),
            checkpoint_rows: 10_000,
            checkpoint_bytes: 2 * 1024 * 1024,
            page_index_interval: Duration::from_secs(2),
            log_keep_entries: 16_384,
            snapshot_chunk_bytes: 1024 * 1024,
            snapshot_bytes_per_second: 0,
            snapshot_chunk_timeout: Duration::from_secs(10),
            refill_timeout: Duration::from_secs(30),
            waits_for_space: true,
            watchdog_interval: Duration::from_secs(5),
            is_standby: false,
            idle_shards_sleep: true,
            load_interval: Duration::from_secs(10),
        }
    }
}
