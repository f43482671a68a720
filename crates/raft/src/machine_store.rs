//! Implements openraft's state machine interface for one group: applies committed entries, and takes
//! checkpoints.
//!
//! An entry is decoded outside the lock and applied under it. Its *effects*, such as deliveries to consumers,
//! reach the [`EffectSink`] before the lock is released, so they arrive in log order. Then the proposer gets
//! its replies.
//!
//! openraft's snapshot is just a handle to the durable checkpoint; no separate snapshot is ever built.
//!
//! Invariant: the state machine, its last applied log id and the membership change together, under one lock.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use futures::{FutureExt as _, Stream, TryStreamExt as _};
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend};
use parking_lot::RwLock;
use phalanx_state_machine::machine::{Entry as MachineEntry, Machine};
use phalanx_state_machine::reply::Reply;
use phalanx_storage::checkpoint::ManifestFields;
use phalanx_storage::fail_point::{FailPoint, WriteKind, WriteStep};
use tokio::sync::{Mutex, OwnedMutexGuard, watch};

use crate::checkpoint::checkpoint_backlog::GroupBacklog;
use crate::checkpoint::writer::{CheckpointBatch, CheckpointStore, WriteTurn};
use crate::codec::{decode_membership, encode_membership};
use crate::context::EffectSink;
use crate::digest_history::DigestHistory;
use crate::membership::leadership::Leadership;
use crate::runtime;
use crate::snapshot::snapshot_receiver::SnapshotReceiver;
use crate::snapshot::{ReceivedSnapshot, SnapshotHandle, SnapshotParts, SnapshotSource, meta_of};
use crate::types::{LogId, Replies, Snapshot, SnapshotMeta, StoredMembership, Types, log_id};

/// The `operation` in the error of a checkpoint task that panicked or was cancelled.
const TAKE_CHANGES: &str = "take the changes for a checkpoint";

/// One group's state machine and its checkpoint. Clones refer to the same state machine.
#[derive(Clone)]
pub struct MachineStore {
    inner: Arc<Inner>,
}

struct Inner {
    group: u64,
    state: RwLock<State>,
    /// Held while an entry is applied. A backup's [cut](crate::cut) holds it to pause applying.
    apply_lock: Arc<Mutex<()>>,
    sink: Arc<dyn EffectSink>,
    checkpoint: Arc<CheckpointStore>,
    /// Set when a checkpoint has just been written, so that openraft's next snapshot reuses it instead of
    /// writing another.
    is_checkpoint_new: AtomicBool,
    /// The size of the changes that are not checkpointed yet, which throttles sends.
    backlog: GroupBacklog,
    /// Who leads the group. Set once the group runs.
    leadership: OnceLock<watch::Receiver<Leadership>>,
}

/// The applied state of a group.
pub(crate) struct State {
    pub machine: Machine,
    /// The id of the last applied entry.
    pub applied: Option<LogId>,
    pub membership: StoredMembership,
    /// The digests after the most recent entries, which standbys compare with their own.
    pub digests: DigestHistory,
}

impl State {
    /// Records that the entry `id` has been applied.
    fn record_applied(&mut self, id: LogId) {
        self.applied = Some(id);
        self.digests.push(id.index, self.machine.digest());
    }

    /// The state that a checkpoint holds.
    pub(crate) fn from_checkpoint(
        machine: Machine,
        fields: &ManifestFields,
    ) -> Result<Self, crate::codec::CodecError> {
        let membership = decode_membership(fields.membership.clone())?;
        let mut state = Self { machine, applied: None, membership, digests: DigestHistory::default() };
        state.record_applied(log_id(fields.term, fields.index));
        Ok(state)
    }
}

impl MachineStore {
    pub(crate) fn new(
        group: u64,
        state: State,
        sink: Arc<dyn EffectSink>,
        checkpoint: Arc<CheckpointStore>,
    ) -> Self {
        let is_checkpoint_new = AtomicBool::new(false);
        let leadership = OnceLock::new();
        let backlog = GroupBacklog::new(Arc::clone(checkpoint.payload_budget()));
        let state = RwLock::new(state);
        Self {
            inner: Arc::new(Inner {
                group,
                state,
                apply_lock: Arc::default(),
                sink,
                checkpoint,
                is_checkpoint_new,
                backlog,
                leadership,
            }),
        }
    }

    pub(crate) fn checkpoint(&self) -> &Arc<CheckpointStore> {
        &self.inner.checkpoint
    }

    pub(crate) fn read<T>(&self, inspect: impl FnOnce(&State) -> T) -> T {
        inspect(&self.inner.state.read())
    }

    /// Changes the state machine outside the log, for local matters such as evicting payloads.
    pub(crate) fn with_machine<T>(&self, change: impl FnOnce(&mut Machine) -> T) -> T {
        change(&mut self.inner.state.write().machine)
    }

    /// Makes openraft's next snapshot reuse the existing checkpoint.
    pub(crate) fn announce_checkpoint(&self) {
        self.inner.is_checkpoint_new.store(true, Ordering::Release);
    }

    /// Connects the store to the group's leadership, once the group runs.
    pub(crate) fn set_leadership(&self, leadership: watch::Receiver<Leadership>) {
        // This is called once for each store, so it was not set before.
        let _ = self.inner.leadership.set(leadership);
    }

    /// True if the group runs and this replica does not lead it. A follower delivers nothing, so it needs no
    /// payloads in memory.
    fn is_follower(&self) -> bool {
        self.inner.leadership.get().is_some_and(|leadership| !leadership.borrow().is_leader)
    }

    pub(crate) fn backlog(&self) -> &GroupBacklog {
        &self.inner.backlog
    }

    /// Writes the changes since the last checkpoint. Returns `None` if no entry was applied since then,
    /// unless `force` is set.
    ///
    /// The write is spawned, so that it finishes even if the caller is cancelled, such as a peer that
    /// requested a checkpoint and disconnected. The state machine forgets the changes that it has handed
    /// over, so a cancelled write would lose them.
    pub(crate) async fn write_checkpoint(
        &self,
        force: bool,
    ) -> Result<Option<ManifestFields>, phalanx_storage::Error> {
        let store = self.clone();
        let writing = runtime::spawn(async move {
            let turn = store.checkpoint().write_turn().await;
            store.write_changes(&turn, force, || ()).await
        });
        writing.await.unwrap_or_else(|ended| {
            Err(phalanx_storage::Error::Engine { operation: TAKE_CHANGES, why: ended.to_string() })
        })
    }

    /// Like [`Self::write_checkpoint`], but not cancel safe. `taken` is called once the state is locked, and
    /// the caller may let applying resume.
    pub(crate) async fn write_changes(
        &self,
        turn: &WriteTurn,
        force: bool,
        taken: impl FnOnce() + Send,
    ) -> Result<Option<ManifestFields>, phalanx_storage::Error> {
        let take = |durable: Option<&ManifestFields>| {
            let mut state = self.inner.state.write();
            taken();
            if !force && durable.map(|durable| durable.index) == state.applied.map(|id| id.index) {
                return None;
            }
            self.take_batch(&mut state)
        };
        let writing = self.inner.checkpoint.write_checkpoint(turn, take, || self.confirm_batch());
        AssertUnwindSafe(writing).catch_unwind().await.unwrap_or_else(|_| {
            let why = "it panicked".to_owned();
            let error = phalanx_storage::Error::Engine { operation: TAKE_CHANGES, why };
            self.inner.checkpoint.report_fatal("checkpoint", &error);
            Err(error)
        })
    }

    /// Pauses applying entries until the guard is dropped.
    pub(crate) async fn pause(&self) -> OwnedMutexGuard<()> {
        Arc::clone(&self.inner.apply_lock).lock_owned().await
    }

    /// Rewrites the catalog's whole checkpoint from memory. This future is not cancel safe.
    pub(crate) async fn write_catalog_anew(&self) -> Result<(), phalanx_storage::Error> {
        let take = || {
            let mut state = self.inner.state.write();
            assert!(state.machine.mark_catalog_changed(), "only the catalog has all its rows in memory");
            self.take_batch(&mut state)
        };
        self.inner.checkpoint.write_anew(take, || self.confirm_batch()).await
    }

    /// Takes the dirty rows and the manifest fields for a checkpoint. Returns `None` before the first entry.
    fn take_batch(&self, state: &mut State) -> Option<CheckpointBatch> {
        let (term, index) = crate::types::position(&state.applied?);
        self.inner.backlog.begin_checkpoint();
        // Take the changes before the digest, because taking them recounts each changed queue.
        let changes = state.machine.take_split_changes();
        let fields = ManifestFields {
            term,
            index,
            membership: encode_membership(&state.membership),
            machine_time_ms: state.machine.now_ms(),
            digest: state.machine.digest(),
        };
        Some(CheckpointBatch { fields, changes })
    }

    /// Tells the state machine that the checkpoint is durable, so that it can evict the payloads in it.
    fn confirm_batch(&self) {
        // A follower evicts them all, and reads them back if it becomes the leader. A leader keeps what its
        // budget allows.
        if self.is_follower() {
            self.with_machine(|machine| machine.checkpoint_done(true));
        } else {
            let bytes_max = self.inner.checkpoint.payload_budget().loadable_bytes(self.inner.group);
            self.with_machine(|machine| machine.checkpoint_done_within(bytes_max));
        }
        self.inner.backlog.finish_checkpoint();
    }

    /// Applies one committed entry, passes its effects to the sink, and returns the replies to its commands.
    pub(crate) fn apply_one(&self, entry: crate::types::Entry) -> io::Result<Replies> {
        // Decode before taking the lock, so that readers do not wait for the decoding.
        let (term, index) = crate::types::position(&entry.log_id);
        let decoded = match entry.payload {
            EntryPayload::Normal(body) => {
                // Track the buffer, so that a checkpoint can find its large payloads in the WAL instead of
                // writing them again.
                let body = body.wrapped(|bytes| self.inner.checkpoint.origins.track((term, index), bytes));
                Some(MachineEntry { index, term, batch: body.decode().map_err(io::Error::from)? })
            }
            EntryPayload::Blank => None,
            EntryPayload::Membership(members) => {
                let mut state = self.inner.state.write();
                state.membership = StoredMembership::new(Some(entry.log_id), members);
                state.record_applied(entry.log_id);
                return Ok(Replies::default());
            }
        };
        let mut state = self.inner.state.write();
        let Some(decoded) = decoded else {
            state.record_applied(entry.log_id);
            return Ok(Replies::default());
        };
        let applied = if self.inner.sink.takes_effects(self.inner.group) {
            state.machine.apply(decoded)
        } else {
            state.machine.apply_without_effects(decoded)
        };
        state.record_applied(entry.log_id);
        self.inner.backlog.set_changed(state.machine.dirty_estimate().1);
        self.inner.sink.applied(self.inner.group, &state.machine, applied.effects);
        for reply in &applied.replies {
            if let Reply::Digest { agrees } = reply {
                self.inner.sink.compared(self.inner.group, index, *agrees);
            }
        }
        Ok(Replies(applied.replies))
    }

    /// Installs a received snapshot.
    async fn install(&self, received: ReceivedSnapshot) -> io::Result<()> {
        let ReceivedSnapshot { install, fields, row_count, machine } = received;
        let group_id = self.inner.group;
        let index = fields.index;
        let state = State::from_checkpoint(machine, &fields)?;
        let inner = Arc::clone(&self.inner);
        let swap = move || {
            let mut current = inner.state.write();
            *current = state;
            inner.backlog.set_changed(current.machine.dirty_estimate().1);
            // A snapshot has no effects. The sink rebuilds its timers and streams from the new state machine.
            inner.sink.applied(inner.group, &current.machine, Vec::new());
        };
        let installed = self.inner.checkpoint.finish_install(install, fields, row_count, swap).await;
        installed.map_err(io::Error::other)?;
        tracing::info!(group_id, index, rows = row_count, "caught up by a snapshot of the leader");
        Ok(())
    }

    /// Copies another replica's checkpoint within this process.
    async fn copy_snapshot(&self, other: &Arc<CheckpointStore>) -> io::Result<ReceivedSnapshot> {
        let rows = other.stream().await.map_err(io::Error::other)?;
        let mut parts = SnapshotParts::new(rows);
        let mut receiver = SnapshotReceiver::new(Arc::clone(&self.inner.checkpoint));
        while let Some(part) = parts.next().await.map_err(io::Error::other)? {
            if let Some(received) = receiver.take(part).await.map_err(io::Error::other)? {
                return Ok(received);
            }
        }
        Err(io::Error::other("the snapshot has no trailer"))
    }

    fn current_snapshot(&self) -> io::Result<Option<Snapshot>> {
        let Some(fields) = self.inner.checkpoint.durable() else { return Ok(None) };
        let source = SnapshotSource::Own(self.clone());
        Ok(Some(Snapshot { meta: meta_of(&fields)?, snapshot: SnapshotHandle { source } }))
    }
}

impl RaftSnapshotBuilder<Types> for MachineStore {
    type SnapshotData = SnapshotHandle;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        if !self.inner.is_checkpoint_new.swap(false, Ordering::AcqRel) {
            let written = self.write_checkpoint(false).await;
            // An error would stop the group. A replica with a corrupt checkpoint keeps running until it is
            // repaired.
            if self.inner.checkpoint.breakage().is_none() {
                written.map_err(io::Error::other)?;
            }
        }
        if let Some(snapshot) = self.current_snapshot()? {
            return Ok(snapshot);
        }
        // There is no checkpoint, so return an empty snapshot. openraft would need one to start a replica
        // that has applied nothing but whose log was purged. Opening a replica rejects that case earlier.
        let source = SnapshotSource::Own(self.clone());
        Ok(Snapshot { meta: SnapshotMeta::default(), snapshot: SnapshotHandle { source } })
    }
}

impl RaftStateMachine<Types> for MachineStore {
    type SnapshotData = SnapshotHandle;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok(self.read(|state| (state.applied, state.membership.clone())))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = Result<EntryResponder<Types>, io::Error>> + Unpin + OptionalSend,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            let reached = |step| self.inner.checkpoint.hit_fail_point(FailPoint::new(WriteKind::Apply, step));
            reached(WriteStep::Before).map_err(io::Error::other)?;
            // A panic would kill openraft's worker and leave the group hanging. An error stops the process
            // with a message.
            let applied = {
                let _unpaused = self.inner.apply_lock.lock().await;
                catch_unwind(AssertUnwindSafe(|| self.apply_one(entry)))
            };
            let replies = applied.unwrap_or_else(|_| Err(io::Error::other("the machine panicked")))?;
            reached(WriteStep::Durable).map_err(io::Error::other)?;
            // Only the replica that proposed the entry has a responder.
            if let Some(responder) = responder {
                responder.send(replies);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(&mut self, _meta: &SnapshotMeta, snapshot: SnapshotHandle) -> io::Result<()> {
        let received = match snapshot.source {
            SnapshotSource::Received(received) => *received,
            SnapshotSource::Own(other) => self.copy_snapshot(other.checkpoint()).await?,
        };
        self.install(received).await
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        self.current_snapshot()
    }
}
