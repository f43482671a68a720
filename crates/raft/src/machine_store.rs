//! The state machine of one group, as openraft uses it.
//!
//! An entry is decoded outside the lock and applied under it. Its effects reach the sink before the lock is
//! released, so that they arrive in the order of the log. Then the proposer gets its replies. Snapshots are
//! the durable checkpoint, never built for openraft. Invariant: machine, log id and membership change
//! together, under one lock.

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

/// The operation that the error of a checkpoint's task names.
const TAKE_CHANGES: &str = "take the changes for a checkpoint";

/// See the module. Clones share the machine.
#[derive(Clone)]
pub struct MachineStore {
    inner: Arc<Inner>,
}

struct Inner {
    group: u64,
    state: RwLock<State>,
    /// Held while an entry is applied, and while a [cut](crate::cut) pauses that.
    apply_lock: Arc<Mutex<()>>,
    sink: Arc<dyn EffectSink>,
    checkpoint: Arc<CheckpointStore>,
    /// Set by the checkpoint loop: the next snapshot that openraft builds is the checkpoint that was just
    /// written.
    is_checkpoint_new: AtomicBool,
    backlog: GroupBacklog,
    /// Set once the group runs.
    leadership: OnceLock<watch::Receiver<Leadership>>,
}

pub(crate) struct State {
    pub machine: Machine,
    pub applied: Option<LogId>,
    pub membership: StoredMembership,
    pub digests: DigestHistory,
}

impl State {
    /// Call it when the machine has the entry.
    fn note_applied(&mut self, id: LogId) {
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
        state.note_applied(log_id(fields.term, fields.index));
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
        let (announced, leadership) = (AtomicBool::new(false), OnceLock::new());
        let unwritten = GroupBacklog::new(Arc::clone(checkpoint.payload_budget()));
        let state = RwLock::new(state);
        Self {
            inner: Arc::new(Inner {
                group,
                state,
                apply_lock: Arc::default(),
                sink,
                checkpoint,
                is_checkpoint_new: announced,
                backlog: unwritten,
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

    pub(crate) fn with_machine<T>(&self, change: impl FnOnce(&mut Machine) -> T) -> T {
        change(&mut self.inner.state.write().machine)
    }

    /// The next snapshot that openraft asks for is the existing checkpoint: no new one is written for it.
    pub(crate) fn announce_checkpoint(&self) {
        self.inner.is_checkpoint_new.store(true, Ordering::Release);
    }

    /// Called when the group runs, which makes its leader known here.
    pub(crate) fn set_leadership(&self, leadership: watch::Receiver<Leadership>) {
        // This is called once for each store, so it was not set before.
        let _ = self.inner.leadership.set(leadership);
    }

    /// True if another replica leads: then nobody needs payloads from the memory of this one.
    fn is_follower(&self) -> bool {
        self.inner.leadership.get().is_some_and(|leadership| !leadership.borrow().is_leader)
    }

    pub(crate) fn backlog(&self) -> &GroupBacklog {
        &self.inner.backlog
    }

    /// Writes what changed since the last checkpoint. `None` if there was nothing to write; `force` writes
    /// even then.
    ///
    /// It finishes even if the caller gives up (such as a peer that asked for a checkpoint and hung up),
    /// because the machine forgets the changes that it has handed out.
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

    /// As [`Self::write_checkpoint`], for a caller that does not drop this future. `taken` is called when
    /// the machine may change again.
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

    /// No entry is applied until the result is dropped.
    pub(crate) async fn pause(&self) -> OwnedMutexGuard<()> {
        Arc::clone(&self.inner.apply_lock).lock_owned().await
    }

    /// Writes all rows of the catalog from memory. The caller must not drop this future.
    pub(crate) async fn write_catalog_anew(&self) -> Result<(), phalanx_storage::Error> {
        let take = || {
            let mut state = self.inner.state.write();
            assert!(state.machine.mark_catalog_changed(), "only the catalog has all its rows in memory");
            self.take_batch(&mut state)
        };
        self.inner.checkpoint.write_anew(take, || self.confirm_batch()).await
    }

    /// `None` before the first entry.
    fn take_batch(&self, state: &mut State) -> Option<CheckpointBatch> {
        let (term, index) = crate::types::position(&state.applied?);
        self.inner.backlog.begin_checkpoint();
        // Taking the changes counts each changed queue again, so the digest comes after it.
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

    fn confirm_batch(&self) {
        // A follower drops payloads from memory. If it becomes the leader, it reads them back.
        if self.is_follower() {
            self.with_machine(|machine| machine.checkpoint_done(true));
        } else {
            let bytes_max = self.inner.checkpoint.payload_budget().loadable_bytes(self.inner.group);
            self.with_machine(|machine| machine.checkpoint_done_within(bytes_max));
        }
        self.inner.backlog.finish_checkpoint();
    }

    pub(crate) fn apply_one(&self, entry: crate::types::Entry) -> io::Result<Replies> {
        // Decoded before the lock is taken, so that readers do not wait for it.
        let (term, index) = crate::types::position(&entry.log_id);
        let decoded = match entry.payload {
            EntryPayload::Normal(body) => {
                let body = body.wrapped(|bytes| self.inner.checkpoint.origins.track((term, index), bytes));
                Some(MachineEntry { index, term, batch: body.decode().map_err(io::Error::from)? })
            }
            EntryPayload::Blank => None,
            EntryPayload::Membership(members) => {
                let mut state = self.inner.state.write();
                state.membership = StoredMembership::new(Some(entry.log_id), members);
                state.note_applied(entry.log_id);
                return Ok(Replies::default());
            }
        };
        let mut state = self.inner.state.write();
        let Some(decoded) = decoded else {
            state.note_applied(entry.log_id);
            return Ok(Replies::default());
        };
        let applied = if self.inner.sink.takes_effects(self.inner.group) {
            state.machine.apply(decoded)
        } else {
            state.machine.apply_without_effects(decoded)
        };
        state.note_applied(entry.log_id);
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
        let (group_id, index) = (self.inner.group, fields.index);
        let state = State::from_checkpoint(machine, &fields)?;
        let inner = Arc::clone(&self.inner);
        let swap = move || {
            let mut current = inner.state.write();
            *current = state;
            inner.backlog.set_changed(current.machine.dirty_estimate().1);
            // There are no effects: the sink derives its timers and streams from the machine again.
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
            // An error would end the group. A damaged replica goes on until it is repaired.
            if self.inner.checkpoint.breakage().is_none() {
                written.map_err(io::Error::other)?;
            }
        }
        if let Some(snapshot) = self.current_snapshot()? {
            return Ok(snapshot);
        }
        // An empty snapshot. openraft would ask for one when a replica starts that has applied nothing but
        // whose log was purged. Opening a replica refuses that case earlier.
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
            // A panic would end openraft's worker and leave the group hanging. An error stops the process,
            // with a message.
            let applied = {
                let _unpaused = self.inner.apply_lock.lock().await;
                catch_unwind(AssertUnwindSafe(|| self.apply_one(entry)))
            };
            let replies = applied.unwrap_or_else(|_| Err(io::Error::other("the machine panicked")))?;
            reached(WriteStep::Durable).map_err(io::Error::other)?;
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
