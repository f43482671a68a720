//! A shard's side of a queue migration: the steps of the `HandOver` command.
//!
//! The source shard *closes* the queue, and its rows are copied. The destination then *opens* it, and the
//! source *forgets* it. If the migration fails, the source *reopens* it. A live move *copies* the queue while
//! it is still served, and closes it only at the end. Queues that belong together migrate under one id.
//!
//! A closed queue is frozen: it accepts no commands and has no timers. Callers get [`Rejection::Moved`] and
//! look the queue up again. They get the same for a queue that has left, because nodes with a stale catalog
//! keep asking here, and for one that has arrived but is not open yet. The state of a migration is kept after
//! its end, so that a late command does nothing.
//!
//! Invariants: nothing changes a closed queue; at most one shard serves a queue.

use phalanx_levels::Feature;

use super::restore::catalog_command_uid;
use super::{Machine, RowChange, invalid, mark_touched};
use crate::command::{CommandKind, HandOver, HandOverStep};
use crate::digest;
use crate::effects::Effects;
use crate::ids::QueueUid;
use crate::limits::TOMBSTONES_MAX;
use crate::machine::LoadError;
use crate::reply::{Effect, Rejection, Reply};
use crate::rows::{self, MigrationRow};

/// What this shard knows about a queue that is migrating or has migrated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct MigrationState {
    /// The id of the queue's latest migration that this shard knows of.
    id: u64,
    phase: Phase,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Closed,
    MovedAway,
    ServedHere,
    /// Served here, while another shard gets a copy.
    Copying,
}

impl MigrationState {
    /// The state of a queue that arrived with the migration `id`.
    pub(super) fn arrived_by(id: u64) -> Self {
        Self { id, phase: Phase::ServedHere }
    }

    /// The state after the promotion of a standby, which ends every migration.
    pub(super) fn ended(self, is_here: bool) -> Self {
        Self { phase: if is_here { Phase::ServedHere } else { Phase::MovedAway }, ..self }
    }

    pub(super) fn from_row(row: MigrationRow) -> Result<Self, LoadError> {
        let phase = match row.phase {
            1 => Phase::Closed,
            2 => Phase::MovedAway,
            3 => Phase::ServedHere,
            4 => Phase::Copying,
            _ => return Err(LoadError("a move in an unknown phase".into())),
        };
        Ok(Self { id: row.migration_id, phase })
    }

    /// Whether this shard serves the queue.
    pub(super) fn is_served_here(self) -> bool {
        matches!(self.phase, Phase::ServedHere | Phase::Copying)
    }

    fn to_row(self) -> MigrationRow {
        let phase = match self.phase {
            Phase::Closed => 1,
            Phase::MovedAway => 2,
            Phase::ServedHere => 3,
            Phase::Copying => 4,
        };
        MigrationRow { migration_id: self.id, phase }
    }

    pub(super) fn hash(self, uid: QueueUid) -> u64 {
        let MigrationRow { migration_id, phase } = self.to_row();
        digest::words(23, &[uid, migration_id, u64::from(phase)])
    }
}

/// The rejection that makes callers look the queue up again.
pub(super) fn queue_moved() -> Reply {
    Reply::Rejected(Rejection::Moved)
}

impl Machine {
    /// Whether a migration, finished or not, keeps this shard from serving the queue.
    #[must_use]
    pub fn is_closed_or_moved(&self, uid: QueueUid) -> bool {
        self.migrations.get(&uid).is_some_and(|migration| !migration.is_served_here())
            || self.restoring.as_ref().is_some_and(|restoring| restoring.has_migrated(uid))
    }

    /// A value that changes whenever a queue arrives at this shard or leaves it.
    #[must_use]
    pub fn migration_mark(&self) -> Option<(u64, u32)> {
        self.migrations.values().map(|migration| (migration.id, migration.to_row().phase)).max()
    }

    /// All queues, topics, subscriptions and bindings whose rows this shard has in full, each with whether
    /// the shard serves it. It does not serve those that are closed or not open yet.
    #[must_use]
    pub fn complete_queues(&self) -> Vec<(QueueUid, bool)> {
        let own = self.queue_uids().map(|uid| (uid, !self.is_closed_or_moved(uid)));
        let coming = self.restoring.iter().flat_map(|restoring| restoring.complete_queues());
        own.chain(coming.map(|uid| (uid, false))).collect()
    }

    /// Whether a command addresses a queue that this shard does not serve because of a migration.
    pub(super) fn concerns_moved_queue(&self, kind: &CommandKind) -> bool {
        let uid = match kind {
            CommandKind::Transferred(command) => Some(command.uid),
            CommandKind::ParkUndeliverable(command) => Some(command.uid),
            CommandKind::PutQueue(put) => put.source.as_ref().map(|source| source.topic).or(Some(put.uid)),
            _ => kind.queue_uid().or(catalog_command_uid(kind)),
        };
        uid.is_some_and(|uid| self.is_closed_or_moved(uid))
    }

    /// Applies one step of a migration. A retry of a completed step succeeds without effect.
    pub(super) fn hand_over(&mut self, command: &HandOver, effects: &mut Effects) -> Reply {
        let HandOver { uid, migration_id, step, .. } = *command;
        let known = self.migrations.get(&uid).copied();
        if migration_id == 0 || known.is_some_and(|known| known.id > migration_id) {
            return invalid("a later move of the queue has begun");
        }
        let phase = known.filter(|known| known.id == migration_id).map(|known| known.phase);
        match (HandOverStep::try_from(step), phase) {
            (Ok(HandOverStep::Close), Some(Phase::Closed))
            | (Ok(HandOverStep::Reopen | HandOverStep::Open), Some(Phase::ServedHere))
            | (Ok(HandOverStep::Forget), Some(Phase::MovedAway)) => Reply::Done,
            (Ok(HandOverStep::Open), None) => self.open(migration_id, effects),
            (Ok(HandOverStep::Close), None) => self.close(command, effects),
            (Ok(HandOverStep::Copy), None | Some(Phase::Copying)) if Feature::LiveMoves.is_in(self.level) => {
                self.begin_copy(command)
            }
            (Ok(HandOverStep::Close), Some(Phase::Copying)) => {
                self.close_all(self.migrating_queues(migration_id), migration_id, effects)
            }
            (Ok(HandOverStep::Reopen), None | Some(Phase::Closed | Phase::Copying)) => {
                self.reopen(uid, migration_id)
            }
            (Ok(HandOverStep::Forget), Some(Phase::Closed)) => self.forget(migration_id, effects),
            _ => invalid("the move is at another step"),
        }
    }

    /// The subscriptions and bindings of `uid` if it is a topic, followed by `uid` itself.
    pub(super) fn with_subscriptions(&self, uid: QueueUid) -> Vec<QueueUid> {
        let topic = self.topics.get(&uid).and_then(|queue| queue.topic());
        topic.into_iter().flat_map(|topic| topic.subscriptions()).chain([uid]).collect()
    }

    /// All queues on this shard that migrate under that id.
    pub(super) fn migrating_queues(&self, migration_id: u64) -> Vec<QueueUid> {
        let known =
            self.migrations.iter().filter(|(_, migration)| migration.id == migration_id).map(|(uid, _)| *uid);
        known.filter(|uid| self.is_root(*uid)).flat_map(|uid| self.with_subscriptions(uid)).collect()
    }

    /// Whether `uid` is a queue or topic, and so can migrate on its own. Subscriptions and bindings move with
    /// their topic.
    fn is_root(&self, uid: QueueUid) -> bool {
        self.queue(uid).is_some_and(|queue| queue.topic_uid().is_none())
    }

    /// The id of the live move that is copying this queue or topic, if any.
    pub(super) fn copying_id(&self, uid: QueueUid) -> Option<u64> {
        self.migrations.get(&uid).filter(|known| known.phase == Phase::Copying).map(|known| known.id)
    }

    /// All queues that this command moves: the named one, the colocated ones, and their subscriptions and
    /// bindings.
    fn named_queues(&self, command: &HandOver) -> Result<Vec<QueueUid>, Rejection> {
        let HandOver { uid, migration_id, ref colocated, .. } = *command;
        if self.queue(uid).is_none() {
            return Err(if self.is_closed_or_moved(uid) { Rejection::Moved } else { Rejection::QueueGone });
        }
        if !self.is_root(uid) {
            return Err(Rejection::Invalid("a subscription or binding moves with its topic".into()));
        }
        // Leave out queues that were dropped meanwhile, or that belong to a later migration.
        let is_earlier = |uid| self.migrations.get(uid).is_none_or(|migration| migration.id < migration_id);
        let others = colocated.iter().filter(|uid| self.is_root(**uid) && is_earlier(uid));
        Ok(others.chain([&uid]).flat_map(|uid| self.with_subscriptions(*uid)).collect())
    }

    fn begin_copy(&mut self, command: &HandOver) -> Reply {
        let copying = MigrationState { id: command.migration_id, phase: Phase::Copying };
        self.named_queues(command).map_or_else(Reply::Rejected, |all| self.serve_all(all, copying))
    }

    fn close(&mut self, command: &HandOver, effects: &mut Effects) -> Reply {
        let named = self.named_queues(command);
        named.map_or_else(Reply::Rejected, |all| self.close_all(all, command.migration_id, effects))
    }

    fn close_all(&mut self, all: Vec<QueueUid>, migration_id: u64, effects: &mut Effects) -> Reply {
        for member in all {
            if self.queues.get(&member).is_some_and(|queue| queue.has_attached()) {
                self.detach_all(member, effects);
            }
            self.change_migration(member, MigrationState { id: migration_id, phase: Phase::Closed });
            effects.push(Effect::QueueMoved { uid: member });
        }
        Reply::Done
    }

    /// Serves the queue again after a failed migration. Records the id even if the queue was never closed, so
    /// that a late `Close` does nothing.
    fn reopen(&mut self, uid: QueueUid, migration_id: u64) -> Reply {
        if self.queue(uid).is_none() {
            return if self.is_closed_or_moved(uid) { invalid("the queue has left") } else { Reply::Done };
        }
        // An earlier attempt, with another id, may have closed the queues.
        let moving =
            self.migrations.get(&uid).filter(|known| matches!(known.phase, Phase::Closed | Phase::Copying));
        let all =
            moving.map_or_else(|| self.with_subscriptions(uid), |known| self.migrating_queues(known.id));
        self.serve_all(all, MigrationState { id: migration_id, phase: Phase::ServedHere })
    }

    fn serve_all(&mut self, all: Vec<QueueUid>, migration: MigrationState) -> Reply {
        for member in all {
            if self.is_closed_or_moved(member)
                && let Some(queue) = self.queues.get_mut(&member)
            {
                queue.restart_resume_times(self.now_ms);
            }
            self.change_migration(member, migration);
        }
        Reply::Done
    }

    /// Removes the queues of a migration from this shard, because the destination serves them.
    fn forget(&mut self, migration_id: u64, effects: &mut Effects) -> Reply {
        // Remove topics first. Otherwise each subscription would release its messages in the topic one by
        // one.
        for member in self.migrating_queues(migration_id).into_iter().rev() {
            // The queue has moved and was not deleted, so the `QueueGone` effects are discarded.
            self.remove_queue(member, &mut Effects::dropped());
            self.set_migration(member, Some(MigrationState { id: migration_id, phase: Phase::MovedAway }));
            effects.push(Effect::QueueMoved { uid: member });
        }
        // Bound the memory: forget the oldest migrations of queues that have left.
        let surplus = self.migrations.len().saturating_sub(TOMBSTONES_MAX);
        if surplus > 0 {
            let gone = self.migrations.iter().filter(|(_, migration)| migration.phase == Phase::MovedAway);
            let mut gone: Vec<_> = gone.map(|(uid, migration)| (migration.id, *uid)).collect();
            gone.sort_unstable();
            gone.into_iter().take(surplus).for_each(|(_, uid)| self.set_migration(uid, None));
        }
        Reply::Done
    }

    /// Changes the migration state of a queue that is on this shard.
    fn change_migration(&mut self, uid: QueueUid, migration: MigrationState) {
        self.set_migration(uid, Some(migration));
        if let Some(queue) = super::queue_mut(&mut self.queues, &mut self.topics, uid) {
            // Timers are indexed only while the queue is open. The recount adds or removes them.
            mark_touched(&mut self.touched, queue);
        }
    }

    /// Sets or removes a queue's migration state, and updates the digest and the checkpoint.
    pub(super) fn set_migration(&mut self, uid: QueueUid, migration: Option<MigrationState>) {
        let before = match migration {
            Some(migration) => self.migrations.insert(uid, migration),
            None => self.migrations.remove(&uid),
        };
        if before == migration {
            return;
        }
        let hash = |migration: Option<MigrationState>| migration.map_or(0, |migration| migration.hash(uid));
        self.digest_sum = self.digest_sum.wrapping_sub(hash(before)).wrapping_add(hash(migration));
        let value = migration.map(|migration| prost::Message::encode_to_vec(&migration.to_row()).into());
        self.pending_changes.rows.push(RowChange { key: rows::migration_key(uid), value });
    }

    /// The queues that migrate together with a closed queue, topics before their subscriptions, each with the
    /// uid in its row keys. Their rows can be read for the destination. `None` if the queue is not closed for
    /// this migration.
    #[must_use]
    pub fn closed_queues(&self, uid: QueueUid, migration_id: u64) -> Option<Vec<(QueueUid, QueueUid)>> {
        let wanted = MigrationState { id: migration_id, phase: Phase::Closed };
        if self.migrations.get(&uid) != Some(&wanted) {
            return None;
        }
        let all = self.migrating_queues(migration_id);
        let (first, then): (Vec<QueueUid>, _) = all.into_iter().partition(|uid| self.is_root(*uid));
        let with_row_uid = |uid| self.queue(uid).map(|queue| (uid, queue.row_uid()));
        Some(first.into_iter().chain(then).filter_map(with_row_uid).collect())
    }
}
