//! What a node passes to its Raft groups: shared stores, options, and traits for everything outside of this
//! crate.
//!
//! Invariant: nothing in this crate starts a thread, blocks a task, reads a wall clock or opens a socket by
//! itself; all of that goes through the traits here, so that the simulation can implement them.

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

/// Receives the effects of committed entries.
pub trait EffectSink: Send + Sync + 'static {
    /// Whether the next entry's effects are of use; if not, [`Self::applied`] gets none. The same rules apply
    /// as there.
    fn takes_effects(&self, _group: RaftGroupId) -> bool {
        true
    }

    /// Called in the apply path of every replica, leader or not, once for each entry and in the order of the
    /// log, while the machine is locked. Must not block and must not call back into the group.
    fn applied(&self, group: RaftGroupId, machine: &Machine, effects: Vec<Effect>);

    /// Called when a `CheckDigest` at entry `index` has compared this replica's state with its leader's. The
    /// same rules apply.
    fn compared(&self, group: RaftGroupId, index: u64, agrees: bool);

    /// Called when a replica that is being opened has rejected its checkpoint, and asks its peers for one.
    fn refills(&self, _group: RaftGroupId, _why: &str) {}
}

/// Runs jobs that block: checkpoints, snapshots, read-back. In production, a bounded number of threads of its
/// own.
pub trait Executor: Send + Sync + 'static {
    /// Queues the job. Each group has at most a few at a time.
    fn blocking(&self, job: Box<dyn FnOnce() + Send>);
}

/// What a connection to a peer is for. Each has its own connection, because bulk data must not delay a
/// heartbeat.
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
    /// each address and purpose, and again for each probe of a peer that seems dead: each channel must have a
    /// connection of its own.
    fn channel(&self, address: &str, purpose: ConnectionPurpose) -> Channel;
}

/// Why the process must stop: it no longer knows what is on disk, or a group broke an invariant.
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
    /// The cluster; RPCs of other clusters are refused.
    pub cluster: Id128,
    /// The log of the node. The owner of this context drives its steps.
    pub wal: Arc<Wal>,
    /// Where checkpoints go.
    pub engine: Arc<dyn Engine>,
    /// Connections to peers.
    pub dialer: Arc<dyn Dialer>,
    /// Blocking jobs.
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

    /// Refuses entries of another node that has larger segments. The log would take that for a fatal error.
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
    /// What it holds.
    pub kind: MachineKind,
    /// Nodes that are believed to have other replicas of the group. They are asked for their checkpoint if
    /// this one is damaged. May be empty or stale.
    pub peers: Vec<PeerNode>,
}

/// Limits and intervals. The defaults suit a local network.
#[derive(Clone, Debug)]
pub struct RaftOptions {
    /// Time between two heartbeats of a leader.
    pub heartbeat: Duration,
    /// Shortest time without a leader before a follower asks for votes.
    pub election_min: Duration,
    /// Longest such time; also how long a vote protects a leader.
    pub election_max: Duration,
    /// Entries in one append.
    pub append_entries_max: u64,
    /// Bytes of entries in one append; a single larger entry is sent alone.
    pub append_bytes_max: usize,
    /// Proposals of one group that may be in flight, from `propose` to the reply.
    pub proposals_max: usize,
    /// Their total size, bytes.
    pub proposal_bytes_max: usize,
    /// After this time, a proposal without a reply ends with an unknown outcome. An isolated leader would
    /// keep it for ever.
    pub proposal_timeout: Duration,
    /// A checkpoint is written after this time if anything has changed. Many busy queues stretch it.
    pub checkpoint_interval: Duration,
    /// A checkpoint is written at this many changed rows.
    pub checkpoint_rows: usize,
    /// A checkpoint is written at this many changed bytes. Many busy queues stretch that, too.
    pub checkpoint_bytes: u64,
    /// Pause between two searches for pages that have no index.
    pub page_index_interval: Duration,
    /// Entries that stay in the log although a checkpoint has them, so that a follower that was briefly away
    /// needs no snapshot. There are fewer when the node's log nears its budget.
    pub log_keep_entries: u64,
    /// Size of one chunk of a snapshot, bytes.
    pub snapshot_chunk_bytes: usize,
    /// Rate of all snapshots together that this node sends, bytes per second; 0: unlimited.
    pub snapshot_bytes_per_second: u64,
    /// How long one chunk of a snapshot may take.
    pub snapshot_chunk_timeout: Duration,
    /// How long to look for a peer that can refill a quarantined replica before `open` gives up.
    pub refill_timeout: Duration,
    /// Whether a checkpoint that finds the disk full is retried until there is space. Otherwise that is an
    /// error.
    pub waits_for_space: bool,
    /// How often the watchdog asks the Raft task of each group whether it still runs, and how long the task
    /// may take to answer.
    pub watchdog_interval: Duration,
    /// The replicas follow groups of which they are no members, so the node does not watch those members.
    pub is_standby: bool,
    /// Whether idle shards stop their timers and heartbeats.
    pub idle_shards_sleep: bool,
    /// Time between two measurements of the shards' loads, by which the server moves queues.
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
