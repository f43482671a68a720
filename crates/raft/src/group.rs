//! [`Group`]: the server's handle to one replica of a Raft group, for proposing batches, linearizable reads,
//! status and backups.
//!
//! Invariants:
//! - A proposal is written in the term that it names, or not at all.
//! - A read after `read_barrier` sees everything that was acknowledged before the barrier was requested.
//! - No read relies on a leader lease.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::errors::{ForwardToLeader, InitializeError, LinearizableReadError, RaftError};
use openraft::impls::ProgressResponder;
use openraft::{LinearizerOption, ReadPolicy};
use phalanx_canary::Canary;
use phalanx_proto::raft::v1;
use phalanx_state_machine::command::Batch;
use phalanx_state_machine::ids::{NodeId, RaftGroupId, ReplicaId};
use phalanx_state_machine::machine::Machine;
use phalanx_storage::checkpoint::ManifestFields;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::Status;

use crate::checkpoint::reader::CheckpointReader;
use crate::codec::Body;
use crate::context::{GroupSpec, NodeContext, RaftOptions};
use crate::election::lease::Lease;
use crate::error::{ChangeError, ProposeError};
use crate::groups::Groups;
use crate::log_store::LogStore;
use crate::machine_store::MachineStore;
use crate::membership::leadership::Leadership;
use crate::opaque::Opaque;
use crate::pace::Pace;
use crate::progress::LastHeartbeat;
use crate::proposal::{ProposalBudget, ProposalHandle, RETRY_AFTER};
use crate::sleep::Sleep;
use crate::snapshot::part_stream;
use crate::transport::connections::Connections;
use crate::types::{LeaderTerm, PeerNode, Raft, Types};

/// The pause before a backup retries a checkpoint that has too many readers.
const BACKUP_RETRY: Duration = Duration::from_millis(250);

/// The parts of a snapshot, as they are read.
pub type BackupStream = BoxStream<'static, Result<v1::SnapshotPart, Status>>;

/// This node's replica of one Raft group: the openraft instance with its log and state machine.
pub struct Group {
    spec: GroupSpec,
    options: RaftOptions,
    pub(crate) context: Arc<NodeContext>,
    pub(crate) connections: Arc<Connections>,
    raft: Opaque<Raft>,
    pub(crate) log: LogStore,
    store: Opaque<MachineStore>,
    leadership: watch::Receiver<Leadership>,
    /// Limits the proposals in flight.
    budget: ProposalBudget,
    /// The number of snapshot transfers that have begun to arrive. Only the newest may continue.
    newest_receive: Arc<AtomicU64>,
    /// Held while payloads are read back from the checkpoint, so that the next reader can find them in the
    /// cache. After a failed read-ahead, it holds the time until which only single pages are read.
    pub(crate) read_back_lock: tokio::sync::Mutex<Option<Instant>>,
    /// Whether this replica reports to its peers that it needs a refill. Set by [`Group::mark_for_refill`].
    pub(crate) is_marked_for_refill: AtomicBool,
    pub(crate) stop: CancellationToken,
    /// Whether the watchdog has found this replica's Raft task unresponsive.
    pub(crate) is_silent: AtomicBool,
    /// Whether the replica has stopped its timers because the group is idle.
    pub(crate) sleep: Arc<Sleep>,
    pub(crate) lease: Lease,
    pub(crate) last_heartbeat: parking_lot::Mutex<Option<LastHeartbeat>>,
}

/// A replica's own view of its Raft state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupStatus {
    /// The group.
    pub group: RaftGroupId,
    /// This replica.
    pub replica: ReplicaId,
    /// Its current term.
    pub term: u64,
    /// The leader, if known.
    pub leader: Option<(ReplicaId, NodeId)>,
    /// Whether this replica is the leader, and a quorum acknowledges it.
    pub is_leader: bool,
    /// Members that vote.
    pub voters: BTreeMap<ReplicaId, PeerNode>,
    /// Members that receive the log but do not vote.
    pub learners: BTreeMap<ReplicaId, PeerNode>,
    /// The index of the last entry in the replica's log.
    pub last_index: u64,
    /// The index of the last entry that the replica knows to be committed.
    pub committed: u64,
    /// The index of the last entry applied to the state machine.
    pub applied: u64,
    /// The index of the last purged entry.
    pub purged: u64,
    /// The index of the last entry that the durable checkpoint covers.
    pub checkpoint: u64,
    /// The state machine's digest at `applied`.
    pub digest: u64,
}

/// Why no backup of a group can be read now.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// This replica is not the leader, or has no quorum.
    #[error(transparent)]
    Leadership(#[from] ProposeError),
    /// The group's checkpoint cannot be read.
    #[error("the checkpoint of group {group} cannot be read now: {why}")]
    Busy {
        /// The group.
        group: RaftGroupId,
        /// The reason.
        why: String,
    },
}

/// The right to receive a snapshot. It ends when a newer snapshot begins to arrive.
pub(crate) struct ReceivePermit {
    number: u64,
    newest: Arc<AtomicU64>,
}

impl ReceivePermit {
    pub(crate) fn is_superseded(&self) -> bool {
        self.newest.load(Ordering::Acquire) != self.number
    }
}

impl Group {
    pub(crate) fn new(
        groups: &Groups,
        spec: GroupSpec,
        raft: Raft,
        log: LogStore,
        store: MachineStore,
        leadership: watch::Receiver<Leadership>,
        stop: CancellationToken,
    ) -> Self {
        let context = Arc::clone(groups.context());
        let options = context.options.clone();
        let budget = ProposalBudget::new(options.proposals_max, options.proposal_bytes_max);
        let newest_receive = Arc::new(AtomicU64::new(0));
        let read_back_lock = tokio::sync::Mutex::default();
        let is_silent = AtomicBool::new(false);
        let sleep = Arc::new(Sleep::new(&raft, Arc::clone(groups.connections()), &options));
        let lease = Lease::new(options.election_max);
        Self {
            spec,
            options,
            context,
            connections: Arc::clone(groups.connections()),
            raft: Opaque::new(raft),
            log,
            store: Opaque::new(store),
            leadership,
            budget,
            newest_receive,
            read_back_lock,
            is_marked_for_refill: AtomicBool::new(false),
            stop,
            is_silent,
            sleep,
            lease,
            last_heartbeat: parking_lot::Mutex::default(),
        }
    }

    /// The id of the Raft group.
    #[must_use]
    pub fn id(&self) -> RaftGroupId {
        self.spec.group
    }

    /// This replica's id.
    #[must_use]
    pub fn replica(&self) -> ReplicaId {
        self.spec.replica
    }

    pub(crate) fn raft(&self) -> &Raft {
        &self.raft
    }

    pub(crate) fn store(&self) -> &MachineStore {
        &self.store
    }

    pub(crate) fn options(&self) -> &RaftOptions {
        &self.options
    }

    /// How slow the cluster is.
    #[must_use]
    pub fn pace(&self) -> Pace {
        self.connections.pace()
    }

    /// Sets the initial members of a new group. It is idempotent, and may be called on any of them.
    ///
    /// # Errors
    /// When this replica is not among `members`, or is stopped.
    pub fn initialize(
        &self,
        members: BTreeMap<ReplicaId, PeerNode>,
    ) -> BoxFuture<'_, Result<(), ChangeError>> {
        Box::pin(async move {
            match self.raft.initialize(members).await {
                // It has a log or a vote already, so the group was initialized before.
                Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
                Err(RaftError::APIError(error)) => Err(ChangeError::Refused(error.to_string())),
                Err(RaftError::Fatal(_)) => Err(ChangeError::Stopped { group: self.id() }),
            }
        })
    }

    /// A watch of who leads the group, and whether it is this replica.
    #[must_use]
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.clone()
    }

    /// Whether this replica knows the members of its group. One that starts empty does not until it hears
    /// from the leader.
    #[must_use]
    pub fn has_members(&self) -> bool {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        metrics.membership_config.voter_ids().next().is_some()
    }

    fn leader_node(&self) -> Option<NodeId> {
        self.leadership.borrow().leader.map(|(_, node)| node)
    }

    fn not_leader(&self, forward: &ForwardToLeader<Types>) -> ProposeError {
        let leader = forward.leader_node.as_ref().map(|peer| peer.node);
        ProposeError::NotLeader { group: self.id(), leader }
    }

    /// Proposes a batch as one log entry. The returned handle resolves to the replies once the entry is
    /// committed and applied. Batches enter the log in the order of these calls, if each call is awaited
    /// before the next. The batch is written only while this replica is the leader in `term`.
    ///
    /// # Errors
    /// See [`ProposeError`]. If this call itself fails, nothing was written.
    pub fn propose(&self, batch: Batch, term: u64) -> BoxFuture<'_, Result<ProposalHandle, ProposeError>> {
        Box::pin(async move {
            let group = self.id();
            let body = Body::encode(&batch);
            drop(batch);
            let bytes_max = self.context.entry_bytes_max();
            if body.len() > bytes_max {
                return Err(ProposeError::TooLarge { bytes: body.len(), bytes_max });
            }
            {
                let leadership = self.leadership.borrow();
                if leadership.term != term || !leadership.is_leader {
                    return Err(ProposeError::NotLeader {
                        group,
                        leader: leadership.leader.map(|(_, node)| node),
                    });
                }
            }
            let overloaded = ProposeError::Overloaded { group, retry_after: RETRY_AFTER };
            // Reject early. Otherwise the Raft task would block on the full WAL, and could not even confirm
            // its leadership.
            if self.context.wal.is_full() {
                return Err(overloaded);
            }
            let permit = self.budget.acquire(body.len()).ok_or(overloaded)?;
            // If the group falls asleep just after this, the entry ends its claims, which wakes it.
            if self.is_asleep() {
                self.sleep.end();
            }
            let (responder, result) = ProgressResponder::complete_only();
            // openraft checks the term again when it appends, because leadership may have changed since the
            // check above.
            let write = self.raft.write(body).with_leader(LeaderTerm { term }).responder(responder);
            if write.await.is_err() {
                return Err(ProposeError::Stopped { group });
            }
            let given_up = self.lease.given_up();
            let result = async move { given_up.run_until_cancelled(result).await?.ok() };
            let node_of =
                |forward: &ForwardToLeader<Types>| forward.leader_node.as_ref().map(|peer| peer.node);
            let timeout = self.pace().allow(self.options.proposal_timeout);
            Ok(ProposalHandle::new(group, permit, timeout, result, node_of))
        })
    }

    /// Whether this replica's Raft task is unresponsive. The replica then takes no part in its group.
    #[must_use]
    pub fn is_silent(&self) -> bool {
        self.is_silent.load(Ordering::Relaxed)
    }

    /// How long to delay the next messages after accepting `bytes`, so that checkpoints keep up.
    #[must_use]
    pub fn wait_after(&self, bytes: usize) -> Duration {
        self.store.backlog().wait_after(bytes)
    }

    /// Waits until the local state machine has applied everything that was acknowledged before this call,
    /// which makes the next read linearizable. Uses Raft's `ReadIndex`: it confirms leadership with a quorum,
    /// and never relies on a lease.
    ///
    /// # Errors
    /// When this replica is not the leader, or no quorum responds within `deadline`, which a slow cluster
    /// extends.
    pub fn read_barrier(&self, deadline: Duration) -> BoxFuture<'_, Result<(), ProposeError>> {
        Box::pin(async move {
            if Canary::StaleReads.is_planted() {
                return Ok(());
            }
            let group = self.id();
            let deadline = self.pace().allow(deadline);
            let until = Instant::now() + deadline;
            let option = LinearizerOption::from(ReadPolicy::ReadIndex).with_wait_timeout(deadline);
            // While a read waits, heartbeats are sent immediately instead of being batched.
            let waiting = self.connections.waiting_reads.enter();
            let confirmed = self.wake_if_slow(self.raft.get_read_linearizer(option));
            let linearizer = tokio::time::timeout_at(until, confirmed).await;
            drop(waiting);
            let linearizer = match linearizer {
                Ok(Ok(linearizer)) => linearizer,
                Ok(Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward)))) => {
                    return Err(self.not_leader(&forward));
                }
                Ok(Err(RaftError::Fatal(_))) => return Err(ProposeError::Stopped { group }),
                Ok(Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(_)))) | Err(_) => {
                    return Err(ProposeError::Deadline { group });
                }
            };
            let left = until.saturating_duration_since(Instant::now());
            match linearizer.try_await_ready(&self.raft, Some(left)).await {
                Ok(Ok(_)) => Ok(()),
                Ok(Err(_)) => Err(ProposeError::Deadline { group }),
                Err(_) => Err(ProposeError::Stopped { group }),
            }
        })
    }

    /// Reads this replica's state machine as it is now, which may be stale. Keep `inspect` short, because no
    /// entry is applied meanwhile.
    pub fn read<R>(&self, inspect: impl FnOnce(&Machine) -> R) -> R {
        self.store.read(|state| inspect(&state.machine))
    }

    /// Writes a checkpoint of everything applied so far, unless there is one already.
    ///
    /// # Errors
    /// When the store is damaged, or fails; in the second case the process is about to stop.
    pub fn checkpoint_now(&self) -> BoxFuture<'_, Result<(), phalanx_storage::Error>> {
        Box::pin(crate::checkpoint::replica_maintenance::checkpoint(self, false))
    }

    /// Rows of the newest checkpoint, in order, beginning with the one under `first`: about `bytes_max`
    /// bytes, but at least one row if there is any.
    ///
    /// # Errors
    /// When the store fails, or a row is damaged.
    pub fn rows_from(
        &self,
        first: Bytes,
        bytes_max: usize,
    ) -> BoxFuture<'_, Result<Vec<(Bytes, Bytes)>, phalanx_storage::Error>> {
        Box::pin(async move { self.store.checkpoint().rows_from(first, bytes_max).await })
    }

    /// The state of this replica.
    #[must_use]
    pub fn status(&self) -> GroupStatus {
        let leadership = self.leadership.borrow().clone();
        let metrics = self.raft.metrics().borrow_watched().clone();
        let members = metrics.membership_config.membership();
        let voters: Vec<ReplicaId> = members.voter_ids().collect();
        let members_where = |wanted: &dyn Fn(&ReplicaId) -> bool| {
            let chosen = members.nodes().filter(|(replica, _)| wanted(replica));
            chosen.map(|(replica, peer)| (*replica, peer.clone())).collect()
        };
        let (applied, digest) = self.store.read(|state| (state.applied, state.machine.digest()));
        let index = |id: Option<crate::types::LogId>| id.map_or(0, |id| id.index);
        GroupStatus {
            group: self.id(),
            replica: self.replica(),
            term: metrics.current_term,
            leader: leadership.leader,
            is_leader: leadership.is_leader,
            voters: members_where(&|replica| voters.contains(replica)),
            learners: members_where(&|replica| !voters.contains(replica)),
            last_index: metrics.last_log_index.unwrap_or(0),
            committed: index(metrics.local_committed),
            applied: index(applied),
            purged: index(metrics.purged),
            checkpoint: self.store.checkpoint().durable().map_or(0, |fields: ManifestFields| fields.index),
            digest,
        }
    }

    /// Registers a new incoming snapshot, which supersedes any older transfer.
    pub(crate) fn begin_snapshot(&self) -> ReceivePermit {
        let number = self.newest_receive.fetch_add(1, Ordering::AcqRel) + 1;
        ReceivePermit { number, newest: Arc::clone(&self.newest_receive) }
    }

    /// The whole state of this group as the parts of a snapshot. It is the state after one entry of the log,
    /// and includes everything that was acknowledged before this call. The group continues to work meanwhile.
    ///
    /// # Errors
    /// When this replica does not lead, or cannot confirm it within `deadline`; when the checkpoint has too
    /// many readers for that long.
    pub fn backup(&self, deadline: Duration) -> BoxFuture<'_, Result<BackupStream, BackupError>> {
        Box::pin(async move {
            self.read_barrier(deadline).await?;
            let index = self.status().applied;
            let until = Instant::now() + deadline;
            loop {
                match self.stream_checkpoint(index).await {
                    Ok(rows) => return Ok(part_stream(rows).boxed()),
                    Err(_) if Instant::now() + BACKUP_RETRY < until => tokio::time::sleep(BACKUP_RETRY).await,
                    Err(why) => return Err(BackupError::Busy { group: self.id(), why }),
                }
            }
        })
    }

    /// Writes a checkpoint unless the durable one includes this entry.
    pub(crate) async fn checkpoint_through(&self, index_min: u64) -> Result<(), String> {
        if self.store.checkpoint().durable().is_some_and(|fields| fields.index >= index_min) {
            return Ok(());
        }
        self.checkpoint_now().await.map_err(|error| error.to_string())
    }

    /// Opens a reader on a durable checkpoint that includes entry `index_min`, and writes one first if
    /// necessary.
    pub(crate) async fn stream_checkpoint(&self, index_min: u64) -> Result<CheckpointReader, String> {
        self.checkpoint_through(index_min).await?;
        let rows = self.store.checkpoint().stream().await.map_err(|error| error.to_string())?;
        if rows.fields().index < index_min {
            let index = rows.fields().index;
            return Err(format!("the newest checkpoint here is of entry {index}, before {index_min}"));
        }
        Ok(rows)
    }

    /// The `NotLeader` error of a membership change, with the leader's node as a hint.
    pub(crate) fn change_not_leader(&self) -> ChangeError {
        ChangeError::NotLeader { group: self.id(), leader: self.leader_node() }
    }
}
