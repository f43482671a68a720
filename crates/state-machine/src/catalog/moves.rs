//! The catalog's side of migrating queues between shards, one at a time, and of raising the cluster's feature
//! level.
//!
//! A topic's subscriptions and bindings migrate with it, and so do the queues and topics that are colocated
//! with it. In the row, `migration` names the destination. Once that has all rows, the queue's row switches
//! to it, and `previous_shard` names the source until that has dropped the queue. A migration that fails is
//! aborted: the queue reopens where it was, and `move_failure` says why.
//!
//! Invariant: an aborted migration never switches the shard, so the source can safely reopen the queue.

use phalanx_levels::{Feature, LEVEL};

use super::{Catalog, Migration, PreviousShard, QueueEntry, QueueState, invalid};
use crate::command::{MoveQueue, MoveStep, QueueKind, RaiseLevel, StepMove};
use crate::ids::{QueueUid, TimestampMs};
use crate::limits::OUTBOX_PREFIX;
use crate::reply::{Rejection, Reply};

/// Longest `move_failure`, bytes.
const MOVE_FAILURE_BYTES_MAX: usize = 255;
/// Subscriptions and bindings that may be created during one attempt at a live move.
const NEW_SUBSCRIPTIONS_MAX: u64 = 128;

/// Whether the name is that of an outbox. It stays on its shard, whose queues share it.
fn is_outbox(name: &str) -> bool {
    name.starts_with(OUTBOX_PREFIX)
}

impl QueueEntry {
    /// Identifies the queues and topics that always share a shard: the uid of the first one.
    #[must_use]
    pub fn colocation_uid(&self) -> QueueUid {
        if self.colocated_with == 0 { self.uid } else { self.colocated_with }
    }
}

impl QueueEntry {
    /// Whether it has moved, and its new shard has yet to confirm that. To clients it is live throughout.
    #[must_use]
    pub fn is_arriving(&self) -> bool {
        self.state() == QueueState::Creating && self.last_migration_id != 0
    }
}

impl Catalog {
    /// The feature level of the cluster. Commands of a higher one are rejected, since some node may not know
    /// them.
    #[must_use]
    pub fn level(&self) -> u32 {
        self.level.max(1)
    }

    /// Raises the feature level, since all nodes know the new one. The same or a lower one changes nothing.
    pub(super) fn raise_level(&mut self, command: RaiseLevel) -> Result<Reply, Rejection> {
        if command.level > LEVEL {
            return Err(Rejection::Unsupported);
        }
        if command.level > self.level() {
            self.upgrade_to(command.level);
        }
        Ok(Reply::Done)
    }

    /// Starts a move that an operator has asked for. It takes precedence over the balancer's, and pins the
    /// queue to its new shard. Naming the current shard cancels a live move.
    pub(super) fn move_queue(
        &mut self,
        now_ms: TimestampMs,
        command: &MoveQueue,
    ) -> Result<Reply, Rejection> {
        let moving = self.migrating().next().cloned();
        if let Some(moving) = moving {
            if moving.migration.map_or(moving.is_balanced, |migration| migration.is_automatic) {
                self.queue_to_move(command)?;
                self.cancel_move(moving, "an operator moved a queue");
                // The caller retries until that move has ended.
                return Err(Rejection::Moved);
            }
            let stays = (&moving.namespace, &moving.name, moving.group)
                == (&command.namespace, &command.name, command.shard);
            if stays && moving.migration.is_some_and(|migration| migration.is_live) {
                self.cancel_move(moving, "the move was cancelled");
                return Ok(Reply::Done);
            }
        }
        let mut reply = self.begin_move(now_ms, command, false)?;
        if let Reply::Queue(entry) = &mut reply {
            entry.is_balanced = false;
            self.set_balanced(entry.uid, false)?;
        }
        Ok(reply)
    }

    /// Aborts a move, unless the shard was already switched.
    pub(super) fn cancel_move(&mut self, mut entry: QueueEntry, why: &str) {
        if let Some(migration) = entry.migration.as_mut().filter(|migration| !migration.given_up) {
            migration.given_up = true;
            self.put_queue(QueueEntry { move_failure: why.to_owned(), ..entry });
        }
    }

    /// The named queue or topic, if it could move to the named shard once no other is moving.
    fn queue_to_move(&self, command: &MoveQueue) -> Result<&QueueEntry, Rejection> {
        let entry = self.lookup(&command.namespace, &command.name);
        let entry = entry.filter(|entry| entry.state() != QueueState::Deleting).ok_or(Rejection::NotFound)?;
        if !Feature::Migration.is_in(self.level()) {
            return Err(invalid(format!(
                "queues move from feature level {needed} on, and the cluster is at {}: when all nodes run \
                 this version, run `phalanx cluster upgrade`",
                self.level(),
                needed = Feature::Migration.level()
            )));
        }
        if matches!(entry.kind(), QueueKind::Subscription | QueueKind::Binding) {
            return Err(invalid("a subscription or binding is on its topic's shard: move the topic"));
        }
        if let Some((part, _)) = entry.parts().next() {
            return Err(invalid(format!(
                "the parts of a partitioned queue move one by one: name one, like {part}"
            )));
        }
        if is_outbox(&entry.name) {
            return Err(invalid("this queue belongs to its shard"));
        }
        if command.shard == 0 || !self.groups.contains_key(&command.shard) {
            return Err(invalid(format!("there is no shard {}", command.shard)));
        }
        if !self.open_shards().contains(&command.shard) {
            return Err(invalid(format!("shard {} is still being added: try again", command.shard)));
        }
        Ok(entry)
    }

    /// Begins to move a queue or topic to another shard.
    pub(super) fn begin_move(
        &mut self,
        now_ms: TimestampMs,
        command: &MoveQueue,
        is_automatic: bool,
    ) -> Result<Reply, Rejection> {
        let entry = self.queue_to_move(command)?;
        let uid = entry.uid;
        let row = |entry: &QueueEntry| Ok(Reply::Queue(Box::new(entry.clone())));
        if entry.migration.as_ref().is_some_and(|moving| moving.shard == command.shard && !moving.given_up) {
            return row(entry);
        }
        if let Some(other) = self.migrating().next() {
            return Err(invalid(format!("{:?} is being moved, and one moves at a time", other.name)));
        }
        if entry.group == command.shard {
            return row(entry);
        }
        if self.migrating_with(entry).any(|one| one.state() == QueueState::Creating) {
            return Err(invalid("the queue, or one that moves with it, is still being created: try again"));
        }
        self.end_restore()?;
        let entry = self.queue(uid).ok_or(Rejection::NotFound)?;
        let migration = Migration {
            shard: command.shard,
            begun_ms: now_ms,
            is_live: Feature::LiveMoves.is_in(self.level()),
            is_automatic,
            ..Migration::default()
        };
        let entry = QueueEntry { migration: Some(migration), move_failure: String::new(), ..entry.clone() };
        self.put_queue(entry.clone());
        row(&entry)
    }

    /// The queues and topics that always share a shard with this one, itself included.
    pub fn colocated_queues(&self, entry: &QueueEntry) -> impl Iterator<Item = &QueueEntry> {
        let colocation_uid = entry.colocation_uid();
        self.queues
            .values()
            .map(Box::as_ref)
            .filter(move |other| other.source.is_none() && other.colocation_uid() == colocation_uid)
    }

    /// Everything that migrates with a queue or topic, itself included.
    pub fn migrating_with(&self, entry: &QueueEntry) -> impl Iterator<Item = &QueueEntry> {
        self.colocated_queues(entry).flat_map(|one| std::iter::once(one).chain(self.subscriptions(one)))
    }

    /// The queue or topic that migrates, or has not left its previous shard yet.
    pub fn migrating(&self) -> impl Iterator<Item = &QueueEntry> {
        self.migrating.iter().filter_map(|uid| self.queue(*uid))
    }

    /// Whether one of these queues is closed for its whole migration: nothing can be colocated with it.
    pub(super) fn is_closed(&self, colocation_uid: QueueUid) -> bool {
        self.migrating().any(|entry| {
            entry.migration.is_some_and(|moving| !moving.is_live) && entry.colocation_uid() == colocation_uid
        })
    }

    /// Restarts a live move of these colocated queues, because another queue has joined them.
    pub(super) fn outdate_move_of(&mut self, colocation_uid: QueueUid) {
        let moving = self.migrating().find(|entry| entry.colocation_uid() == colocation_uid).cloned();
        if let Some(mut entry) = moving
            && let Some(migration) = entry.migration.as_mut().filter(|migration| migration.is_live)
        {
            migration.is_outdated = true;
            self.put_queue(entry);
            self.cancel_forbidden_move();
        }
    }

    /// Colocates a queue or topic, and all that are colocated with it, with the queues of `colocation_uid`,
    /// which are already on the same shard.
    pub(super) fn colocate(
        &mut self,
        entry: QueueEntry,
        colocation_uid: QueueUid,
    ) -> Result<Reply, Rejection> {
        if !Feature::Migration.is_in(self.level())
            || entry.colocation_uid() == colocation_uid
            || is_outbox(&entry.name)
        {
            return Ok(Reply::Queue(Box::new(entry)));
        }
        if self.is_closed(colocation_uid) || self.is_closed(entry.colocation_uid()) {
            return Err(Rejection::Moved);
        }
        let all: Vec<QueueEntry> = self.colocated_queues(&entry).cloned().collect();
        all.into_iter().for_each(|one| self.put_queue(QueueEntry { colocated_with: colocation_uid, ..one }));
        self.outdate_move_of(colocation_uid);
        Ok(Reply::Queue(Box::new(QueueEntry { colocated_with: colocation_uid, ..entry })))
    }

    /// The colocation uid of a new queue that is colocated with `neighbour`; 0: it may be on any shard.
    pub(super) fn colocation_for_new(&self, name: &str, neighbour: Option<&QueueEntry>) -> QueueUid {
        let may_move = Feature::Migration.is_in(self.level()) && !is_outbox(name);
        neighbour.filter(|_| may_move).map_or(0, QueueEntry::colocation_uid)
    }

    /// Records a step of a migration. A late one is rejected, or succeeds without effect.
    pub(super) fn step_move(&mut self, command: &StepMove) -> Result<Reply, Rejection> {
        let mut entry = self.queue(command.uid).cloned().ok_or(Rejection::NotFound)?;
        let step = MoveStep::try_from(command.step).map_err(|_| Rejection::Unsupported)?;
        if step == MoveStep::End
            && entry.previous_shard.is_some_and(|left| left.migration_id == command.migration_id)
        {
            entry.previous_shard = None;
            self.put_queue(entry.clone());
            return Ok(Reply::Queue(Box::new(entry)));
        }
        let is_same_migration =
            |moving: &&mut Migration| step == MoveStep::Begin || moving.id == command.migration_id;
        let Some(migration) = entry.migration.as_mut().filter(is_same_migration) else {
            return Err(invalid("the move is over, or another attempt has begun"));
        };
        match (step, migration.given_up) {
            (MoveStep::Begin, false) => {
                // Its rows get keys with uids that no queue has, one for each queue that migrates.
                let root = &self.queues[&command.uid];
                let mut count = self.migrating_with(root).count() as u64;
                if migration.is_live {
                    let has_topic = self.colocated_queues(root).any(|one| one.kind() == QueueKind::Topic);
                    count += if has_topic { NEW_SUBSCRIPTIONS_MAX } else { 0 };
                    migration.attempts = migration.attempts.saturating_add(1);
                    migration.is_outdated = false;
                    migration.copied_bytes = 0;
                }
                let number = self.last_uid.max(1);
                migration.id = number;
                migration.row_uids_through = number + count;
                self.replace_header(&super::rows::HeaderRow { last_uid: number + count, ..self.header() });
            }
            (MoveStep::Progress, _) if migration.is_live => migration.copied_bytes = command.copied_bytes,
            (MoveStep::Progress, _) => return Err(Rejection::Unsupported),
            (MoveStep::Switch, false) if migration.is_outdated => {
                return Err(invalid("a queue was created beside it meanwhile"));
            }
            (MoveStep::Switch, false) => return Ok(self.switch_shard(entry)),
            (MoveStep::GiveUp, _) => {
                migration.given_up = true;
                if entry.move_failure.is_empty() {
                    let why = command
                        .reason
                        .char_indices()
                        .take_while(|(at, one)| at + one.len_utf8() <= MOVE_FAILURE_BYTES_MAX);
                    entry.move_failure = why.map(|(_, one)| one).collect();
                }
            }
            (MoveStep::End, true) => entry.migration = None,
            (MoveStep::Begin | MoveStep::Switch, true) | (MoveStep::End, false) => {
                return Err(invalid("the move is at another step"));
            }
        }
        self.put_queue(entry.clone());
        Ok(Reply::Queue(Box::new(entry)))
    }

    /// Switches a queue, and all that migrates with it, to the other shard. That has yet to confirm that it
    /// serves them.
    fn switch_shard(&mut self, mut entry: QueueEntry) -> Reply {
        let Some(migration) = entry.migration.take() else { return Reply::Done };
        entry.previous_shard = Some(PreviousShard { shard: entry.group, migration_id: migration.id });
        self.put_queue(entry.clone());
        let all: Vec<QueueEntry> = self.migrating_with(&entry).cloned().collect();
        for mut one in all {
            one.group = migration.shard;
            one.confirmed_version = 0;
            one.last_migration_id = migration.id;
            if one.state() == QueueState::Live {
                one.state = QueueState::Creating.into();
            }
            self.put_queue(one);
        }
        Reply::Done
    }
}
