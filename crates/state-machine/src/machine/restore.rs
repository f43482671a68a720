//! Loads the queues of a backup, or of a migration from another shard, into the machine.
//!
//! Their rows arrive in numbered steps. Each row goes into the checkpoint unchanged, and into a *staging*
//! machine that serves no clients: a topic that lacked some of its subscriptions would drop messages that
//! they still need. Payloads stay in the checkpoint, so memory holds only the rows that are not written yet.
//!
//! The queues of a backup are opened by the catalog's first command for one of them. Migrated queues are
//! opened by the `Open` step of their migration.
//!
//! Invariants: each step is applied once; steps of a superseded restore do nothing; until staged queues are
//! opened, only the journal of a live move changes them.

mod catch_up;
mod replay;

use std::fmt;
use std::ops::Bound;

use bytes::Bytes;

use super::loader::Loader;
use super::queue_migration::MigrationState;
use super::{LoadError, Machine, RowChange, invalid, mark_touched};
use crate::command::{CommandKind, Restore, RestoreNext, RestoredRow};
use crate::digest;
use crate::effects::Effects;
use crate::ids::QueueUid;
use crate::reply::Reply;
use crate::rows::{self, CopyState, RestoreRow, Table};

/// The state of the latest restore. It is kept after the restore ends, so that late commands do nothing.
pub(super) struct RestoreState {
    /// The restore's rows use the uids above this one, up to `uids_through`. This uid also identifies the
    /// restore.
    uids_above: QueueUid,
    uids_through: QueueUid,
    /// The number of the last step that was applied.
    step: u64,
    /// Hash of all rows that were loaded. It represents them in the digest.
    rows_hash: u64,
    phase: Phase,
    copy_state: CopyState,
    /// See [`Restore::gap_ms`].
    gap_ms: u64,
    /// Whether this state has changed since the last checkpoint.
    pub(super) is_dirty: bool,
}

enum Phase {
    Loading(Box<Loader>),
    Complete(Box<Loader>),
    InUse,
    GivenUp,
}

impl fmt::Debug for RestoreState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Restoring").field("row", &self.to_row()).finish_non_exhaustive()
    }
}

impl RestoreState {
    fn new(uids_above: QueueUid, uids_through: QueueUid, staging: Machine) -> Self {
        let phase = Phase::Loading(Box::new(Loader::new(staging, 0)));
        Self {
            uids_above,
            uids_through,
            step: 0,
            rows_hash: 0,
            phase,
            copy_state: CopyState::Frozen,
            gap_ms: 0,
            is_dirty: true,
        }
    }

    /// Loads the state from a checkpoint. The rows of its queues are loaded later.
    pub(super) fn from_row(value: &Bytes, staging: Machine) -> Result<Self, LoadError> {
        let row: RestoreRow = prost::Message::decode(value.clone())
            .map_err(|cause| LoadError(format!("restore row: {cause}")))?;
        let mut loader = Box::new(Loader::new(staging, 0));
        loader.incomplete_uid = row.incomplete_uid;
        let phase = match row.phase {
            1 => Phase::Loading(loader),
            2 => Phase::InUse,
            3 => Phase::GivenUp,
            4 => Phase::Complete(loader),
            _ => return Err(LoadError("a restore in an unknown phase".into())),
        };
        if row.uids_above == 0
            || row.uids_through < row.uids_above
            || (row.phase != 1 && row.incomplete_uid != 0)
        {
            return Err(LoadError("a restore row that contradicts itself".into()));
        }
        Ok(Self {
            uids_above: row.uids_above,
            uids_through: row.uids_through,
            step: row.step,
            rows_hash: row.rows_hash,
            phase,
            copy_state: CopyState::try_from(row.copy_state).map_err(|_| "a copy in an unknown state")?,
            gap_ms: row.gap_ms,
            is_dirty: false,
        })
    }

    fn to_row(&self) -> RestoreRow {
        let (phase, incomplete_uid) = match &self.phase {
            Phase::Loading(loader) => (1, loader.current_uid()),
            Phase::InUse => (2, 0),
            Phase::GivenUp => (3, 0),
            Phase::Complete(_) => (4, 0),
        };
        let Self { uids_above, uids_through, step, rows_hash, gap_ms, .. } = *self;
        let copy_state = self.copy_state.into();
        RestoreRow { uids_above, uids_through, step, rows_hash, phase, incomplete_uid, copy_state, gap_ms }
    }

    /// Takes the row of this state, if it has changed since the last checkpoint.
    pub(super) fn take_change(&mut self) -> Option<RowChange> {
        let is_dirty = std::mem::take(&mut self.is_dirty);
        is_dirty.then(|| RowChange {
            key: Bytes::from_static(&[rows::RESTORE]),
            value: Some(Bytes::from(prost::Message::encode_to_vec(&self.to_row()))),
        })
    }

    /// This state's contribution to the machine's digest.
    pub(super) fn digest(&self) -> u64 {
        let RestoreRow { uids_above, uids_through, step, rows_hash, phase, incomplete_uid, .. } =
            self.to_row();
        let copy = [self.copy_state as u64, self.copy().map_or(0, |copy| copy.digest_sum)];
        digest::words(22, &[uids_above, uids_through, step, rows_hash, u64::from(phase), incomplete_uid])
            ^ digest::words_if_used(22, &copy)
            ^ digest::words_if_used(311, &[self.gap_ms])
    }

    /// The loader that holds the staged queues; `None` once they were opened or discarded.
    fn loader(&mut self) -> Option<&mut Loader> {
        match &mut self.phase {
            Phase::Loading(loader) | Phase::Complete(loader) => Some(loader),
            Phase::InUse | Phase::GivenUp => None,
        }
    }

    /// Whether the staged queues are ready to be opened.
    fn is_complete(&self) -> bool {
        matches!(self.phase, Phase::Complete(_)) && self.copy_state != CopyState::Following
    }

    pub(super) fn is_in_range(&self, uid: QueueUid) -> bool {
        uid > self.uids_above && uid <= self.uids_through
    }

    /// Whether the queues are ready to be opened, and `uid` belongs to one of them or to one that was left
    /// out.
    fn is_ready_with(&self, uid: QueueUid) -> bool {
        self.is_complete() && self.is_in_range(uid)
    }

    /// Whether this queue is staged by a migration. Unlike a queue of a backup, it keeps its uid, which is
    /// outside the reserved range.
    pub(super) fn has_migrated(&self, uid: QueueUid) -> bool {
        match &self.phase {
            Phase::Loading(loader) | Phase::Complete(loader) => {
                !self.is_in_range(uid) && loader.has_queue(uid)
            }
            Phase::InUse | Phase::GivenUp => false,
        }
    }

    /// The uids of the staged queues, once all of them are complete.
    pub(super) fn complete_queues(&self) -> impl Iterator<Item = QueueUid> {
        let loader = match &self.phase {
            Phase::Complete(loader) => self.is_complete().then_some(loader),
            Phase::Loading(_) | Phase::InUse | Phase::GivenUp => None,
        };
        loader.into_iter().flat_map(|loader| loader.uids())
    }

    /// While a checkpoint is loaded, returns the staging loader if this row belongs to the restore.
    pub(super) fn loader_for_row(&mut self, key: &[u8]) -> Option<&mut Loader> {
        let is_one = rows::row_uid_of(key).is_some_and(|uid| self.is_in_range(uid));
        self.loader().filter(|_| is_one)
    }

    /// Completes the load after the last row of a checkpoint.
    pub(super) fn finish_load(&mut self) -> Result<(), LoadError> {
        match &mut self.phase {
            Phase::Loading(loader) => loader.resume(),
            Phase::Complete(loader) => loader.finish_restored(),
            Phase::InUse | Phase::GivenUp => Ok(()),
        }
    }
}

/// The queue addressed by a command that manages it or transfers messages to it; `None` for other commands.
pub(super) fn catalog_command_uid(kind: &CommandKind) -> Option<QueueUid> {
    match kind {
        CommandKind::PutQueue(put) => Some(put.uid),
        CommandKind::DropQueue(drop) => Some(drop.uid),
        CommandKind::OpenInbox(inbox) | CommandKind::CloseInbox(inbox) => Some(inbox.uid),
        CommandKind::ForgetSources(forget) => Some(forget.uid),
        CommandKind::Transfer(transfer) => Some(transfer.uid),
        _ => None,
    }
}

impl Machine {
    /// Applies one step of a restore. If its rows cannot be loaded, the whole restore is discarded.
    pub(super) fn restore(&mut self, restore: &Restore) -> Reply {
        if let Some(reply) = self.check_step(restore) {
            return reply;
        }
        if self.restoring.as_ref().is_none_or(|known| known.uids_above < restore.uids_above) {
            self.discard_restored();
            let staging = Self::new(self.kind);
            self.restoring = Some(RestoreState::new(restore.uids_above, restore.uids_through, staging));
        }
        let taken = self.load_step(restore);
        let next = RestoreNext::try_from(restore.next).unwrap_or(RestoreNext::GiveUp);
        let outcome = taken.and_then(|()| match next {
            RestoreNext::Step => Ok(()),
            RestoreNext::Complete => self.finish_restore(&restore.dropped),
            RestoreNext::GiveUp => {
                self.discard_restored_books();
                self.discard_restored();
                Ok(())
            }
        });
        match outcome {
            Ok(()) => Reply::Done,
            Err(LoadError(why)) => {
                self.discard_restored();
                invalid(&format!("the backup cannot be restored: {why}"))
            }
        }
    }

    /// The reply to a step that is invalid, retried or out of order; `None` if the step is to be applied.
    fn check_step(&self, restore: &Restore) -> Option<Reply> {
        if restore.uids_above == 0 || restore.uids_through < restore.uids_above || restore.step == 0 {
            return Some(invalid("a restore without a place"));
        }
        let known = self.restoring.as_ref();
        let Some(known) = known.filter(|known| known.uids_above >= restore.uids_above) else {
            if restore.step != 1 {
                return Some(invalid("a restore begins with its first step"));
            }
            let range = (Bound::Excluded(restore.uids_above), Bound::Included(restore.uids_through));
            let is_free = known.is_none_or(|known| known.uids_through <= restore.uids_above)
                && self.queues.range(range).next().is_none()
                && self.topics.range(range).next().is_none()
                && self.tombstones.uids.range(range).next().is_none();
            return (!is_free).then(|| invalid("a restore with uids that others have had"));
        };
        if known.uids_above > restore.uids_above {
            return Some(invalid("another restore has begun"));
        }
        let gives_up = restore.next == RestoreNext::GiveUp as i32;
        match &known.phase {
            Phase::GivenUp if gives_up => Some(Reply::Done),
            Phase::GivenUp => Some(invalid("this restore was given up")),
            _ if restore.step <= known.step => Some(Reply::Done),
            Phase::InUse => Some(invalid("this restore is over")),
            // An abort is accepted with any later step number, so the caller need not know how many steps
            // were applied.
            Phase::Loading(_) | Phase::Complete(_) if gives_up => None,
            Phase::Complete(_) => Some(invalid("this restore is complete")),
            Phase::Loading(_) => (restore.step != known.step + 1).then(|| invalid("a step is missing")),
        }
    }

    /// Adds the rows of a step to the staging machine and to the next checkpoint.
    fn load_step(&mut self, restore: &Restore) -> Result<(), LoadError> {
        let is_books = |row: &&RestoredRow| row.key.first() == Some(&rows::DELETED_BOOKS);
        let Some(restoring) = &mut self.restoring else { return Ok(()) };
        restoring.step = restore.step;
        restoring.gap_ms = restore.gap_ms;
        restoring.is_dirty = true;
        let shift_ms = if restore.by_wall_clock { self.wall.offset_ms().saturating_neg() } else { 0 };
        for row in restore.rows.iter().filter(|row| !is_books(row)) {
            if !rows::row_uid_of(&row.key).is_some_and(|uid| restoring.is_in_range(uid)) {
                return Err(LoadError("a row of no queue of the backup".into()));
            }
            let row = &row.shifted(shift_ms)?;
            let Some(loader) = restoring.loader() else { return Ok(()) };
            loader.load_restored_row(&row.key, &row.value)?;
            let hash = digest::mix(digest::bytes(&row.key), digest::bytes(&row.value));
            restoring.rows_hash = digest::mix(restoring.rows_hash, hash);
            self.restored_bytes += (row.key.len() + row.value.len()) as u64;
            self.pending_changes
                .rows
                .push(RowChange { key: row.key.clone(), value: Some(row.value.clone()) });
        }
        restore
            .rows
            .iter()
            .filter(is_books)
            .try_for_each(|row| self.restore_deleted_books(row, restore.uids_above))
    }

    /// Checks that the rows describe complete queues, and removes the `dropped` ones.
    fn finish_restore(&mut self, dropped: &[QueueUid]) -> Result<(), LoadError> {
        let Some(restoring) = &mut self.restoring else { return Ok(()) };
        let Some(loader) = restoring.loader() else { return Ok(()) };
        loader.finish_restored()?;
        let staging = loader.machine();
        let is_here = |uid| self.queues.contains_key(&uid) || self.topics.contains_key(&uid);
        if let Some(uid) = staging.queue_uids().find(|uid| is_here(*uid) || self.tombstones.contains(uid)) {
            return Err(LoadError(format!("queue {uid} is or was here")));
        }
        for uid in dropped {
            staging.remove_queue(*uid, &mut Effects::dropped());
        }
        // Topics have dropped the messages that only the removed queues needed. The checkpoint must record
        // that too.
        let touched = std::mem::take(&mut staging.touched);
        touched.into_iter().for_each(|uid| staging.recount(uid));
        let changes = staging.take_changes();
        staging.checkpoint_done(false);
        let own = changes.rows.into_iter().filter(|row| rows::row_uid_of(&row.key).is_some());
        self.pending_changes.rows.extend(own);
        self.pending_changes.garbage.extend(changes.garbage);
        restoring.phase = match std::mem::replace(&mut restoring.phase, Phase::GivenUp) {
            Phase::Loading(loader) => Phase::Complete(loader),
            other => other,
        };
        Ok(())
    }

    /// Opens the queues of a complete restore if the command addresses one of them.
    pub(super) fn open_restored_for(&mut self, kind: &CommandKind, effects: &mut Effects) {
        let is_awaited = |uid| self.restoring.as_ref().is_some_and(|restoring| restoring.is_ready_with(uid));
        if catalog_command_uid(kind).is_some_and(is_awaited) {
            self.open_restored(effects);
        }
    }

    /// Opens the queues of a migration: this shard serves them from now on.
    pub(super) fn open(&mut self, number: u64, effects: &mut Effects) -> Reply {
        let is_complete = |known: &RestoreState| known.uids_above == number && known.is_complete();
        if !self.restoring.as_ref().is_some_and(is_complete) {
            return invalid("the queue has not come here by that move");
        }
        self.open_restored(effects);
        Reply::Done
    }

    /// Moves the staged queues into this machine. The queues of a backup skip its gap, and their consumers
    /// count as lost. The consumers of migrated queues get a new grace period to reconnect.
    pub(super) fn open_restored(&mut self, effects: &mut Effects) {
        let Some(restoring) = &mut self.restoring else { return };
        restoring.is_dirty = true;
        let number = restoring.uids_above;
        let gap_ms = restoring.gap_ms;
        let Phase::Complete(loader) = std::mem::replace(&mut restoring.phase, Phase::InUse) else { return };
        let restored = loader.into_machine();
        let uids: Vec<QueueUid> = restored.queues.keys().chain(restored.topics.keys()).copied().collect();
        let moved = restored.queues.values().chain(restored.topics.values());
        let moved: Vec<QueueUid> =
            moved.filter(|queue| queue.row_uid() != queue.uid()).map(|queue| queue.uid()).collect();
        self.merge_queues(restored);
        moved.into_iter().for_each(|uid| self.set_migration(uid, Some(MigrationState::arrived_by(number))));
        for uid in uids {
            if gap_ms != 0 {
                self.skip_gap(uid, gap_ms, effects);
                continue;
            }
            let Some(queue) = self.queues.get_mut(&uid) else { continue };
            if queue.row_uid() != uid {
                queue.restart_resume_times(self.now_ms);
                mark_touched(&mut self.touched, queue);
            } else if queue.has_consumers() {
                self.with_queue(uid, effects, |queue, context| {
                    queue.expire_consumers(context);
                    Reply::Done
                });
            }
        }
    }

    /// The staging machine, if its queues are ready to be opened.
    pub(super) fn complete_staged(&self) -> Option<&Self> {
        match &self.restoring.as_ref().filter(|restoring| restoring.is_complete())?.phase {
            Phase::Complete(loader) => Some(loader.loaded()),
            _ => None,
        }
    }

    /// The last uid that a restore or a move has reserved here.
    pub(super) fn last_restored_uid(&self) -> QueueUid {
        self.restoring.as_ref().map_or(0, |restoring| restoring.uids_through)
    }

    /// Whether a row belongs to a staged queue: one that a move or restore has brought, and that is not open
    /// yet.
    #[must_use]
    pub fn is_staged_row(&self, key: &[u8]) -> bool {
        let staged = self
            .restoring
            .as_ref()
            .filter(|known| matches!(known.phase, Phase::Loading(_) | Phase::Complete(_)));
        staged.zip(rows::row_uid_of(key)).is_some_and(|(restoring, uid)| restoring.is_in_range(uid))
    }

    /// Whether the uid is reserved for a restore that is still receiving rows.
    pub(super) fn is_being_restored(&self, uid: QueueUid) -> bool {
        let loading = self.restoring.as_ref().filter(|known| matches!(known.phase, Phase::Loading(_)));
        loading.is_some_and(|restoring| restoring.is_in_range(uid))
    }

    /// Merges the queues, indexes and totals of another machine into this one. None of its uids may be in use
    /// here.
    fn merge_queues(&mut self, mut other: Self) {
        self.queues.append(&mut other.queues);
        self.topics.append(&mut other.topics);
        self.due.append(&mut other.due);
        self.wall_due.append(&mut other.wall_due);
        self.last_fired.append(&mut other.last_fired);
        self.idle_producers.append(&mut other.idle_producers);
        self.replaying.append(&mut other.replaying);
        self.expired.append(&mut other.expired);
        self.draining.append(&mut other.draining);
        self.targets.append(&mut other.targets);
        self.unplanned.append(&mut other.unplanned);
        self.enqueuing.append(&mut other.enqueuing);
        self.routes_opened_total += other.pending_routes.len() as u64;
        self.pending_routes.append(&mut other.pending_routes);
        self.dirty.append(&mut other.dirty);
        self.notable_books.append(&mut other.notable_books);
        self.unconfirmed.append(&mut other.unconfirmed);
        self.dirty_rows += other.dirty_rows;
        self.dirty_bytes += other.dirty_bytes;
        self.resident_bytes += other.resident_bytes;
        self.id_memory = self.id_memory + other.id_memory;
        self.resident.append(&mut other.resident);
        self.digest_sum = self.digest_sum.wrapping_add(other.digest_sum);
        self.deferred_frees.append(&mut other.deferred_frees);
    }

    /// Discards the staged queues and their rows, unless they were opened.
    pub(super) fn discard_restored(&mut self) {
        let Some(restoring) = &mut self.restoring else { return };
        let after = restoring.uids_above;
        let through = restoring.uids_through;
        // A restore without queues is never opened, even though it succeeded. The books that it restored must
        // stay.
        let has_succeeded = restoring.is_complete() && restoring.complete_queues().next().is_none();
        let loader = match std::mem::replace(&mut restoring.phase, Phase::GivenUp) {
            Phase::Loading(loader) | Phase::Complete(loader) => loader,
            other => {
                restoring.phase = other;
                return;
            }
        };
        restoring.is_dirty = true;
        // Keep unwritten rows out of the next checkpoint, because the garbage ranges cover only rows that
        // were written before.
        let is_restored = |uid| uid > after && uid <= through;
        self.pending_changes
            .rows
            .retain(|row| row.value.is_none() || !rows::row_uid_of(&row.key).is_some_and(is_restored));
        let (uids, deferred) = loader.into_deferred_frees();
        for uid in uids {
            self.pending_changes
                .rows
                .push(RowChange { key: rows::queue_row_key(uid, Table::Queue, &[]), value: None });
            self.pending_changes.garbage.push(rows::queue_row_range(uid));
        }
        self.deferred_frees.extend(deferred);
        if !has_succeeded {
            self.discard_restored_books();
        }
    }

    /// Whether restored rows are missing from the durable checkpoint. Their payloads cannot be read from
    /// anywhere else, so a reader that misses one must request a checkpoint first.
    #[must_use]
    pub fn awaits_checkpoint(&self) -> bool {
        self.restored_bytes > 0 || self.restored_unconfirmed
    }
}
