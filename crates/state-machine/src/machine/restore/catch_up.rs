//! `CatchUp`: the destination of a live move keeps its *copy* (the staged queues) up to date by replaying the
//! source's journal. The last step carries hashes of the source's state, which prove the copy equal to it.
//!
//! Changes to the copy go into this shard's checkpoints and digest, so restarts and snapshots need no special
//! handling.
//!
//! Invariant: a copy that was not proved equal is never opened.

use super::{Phase, RestoreState};
use crate::command::CatchUp;
use crate::invariants::ensure;
use crate::limits::PREPARED_MESSAGES_MAX;
use crate::machine::{Changes, LoadError, Machine, invalid};
use crate::reply::Reply;
use crate::rows::{self, CopyState};

impl RestoreState {
    /// The staging machine, if it follows a live move.
    pub(super) fn copy(&self) -> Option<&Machine> {
        match &self.phase {
            Phase::Complete(loader) if self.copy_state != CopyState::Frozen => Some(loader.loaded()),
            _ => None,
        }
    }

    fn copy_mut(&mut self) -> Option<&mut Machine> {
        match &mut self.phase {
            Phase::Complete(loader) if self.copy_state != CopyState::Frozen => Some(loader.machine()),
            _ => None,
        }
    }
}

impl Machine {
    pub(in crate::machine) fn catch_up(&mut self, command: &CatchUp) -> Reply {
        let Some(known) = self.restoring.as_mut().filter(|known| known.uids_above == command.migration_id)
        else {
            return invalid("another move has begun");
        };
        match known.phase {
            Phase::GivenUp => return invalid("the copy was discarded"),
            _ if command.step <= known.step => return Reply::Done,
            _ if command.step - 1 != known.step => return invalid("a step is missing"),
            Phase::Loading(_) => {}
            Phase::Complete(_) if known.copy_state == CopyState::Following => {}
            Phase::Complete(_) | Phase::InUse => return invalid("the copy is complete"),
        }
        known.step = command.step;
        known.is_dirty = true;
        match self.advance_copy(command) {
            Ok(()) => Reply::Done,
            Err(LoadError(why)) => {
                self.discard_restored();
                invalid(&format!("the copy was discarded: {why}"))
            }
        }
    }

    fn advance_copy(&mut self, command: &CatchUp) -> Result<(), LoadError> {
        if let Some(RestoreState { phase: Phase::Loading(loader), .. }) = &mut self.restoring {
            if command.only_prepares {
                loader.prepare_some(PREPARED_MESSAGES_MAX);
                return Ok(());
            }
            self.finish_restore(&[])?;
        }
        let restoring = self.restoring.as_mut().ok_or("no rows have come")?;
        restoring.copy_state = CopyState::Following;
        let row_uids = restoring.uids_above.saturating_add(1)..=restoring.uids_through;
        let copy = restoring.copy_mut().ok_or("its rows are incomplete")?;
        let replayed = command
            .entries
            .iter()
            .try_for_each(|entry| copy.replay_entry(entry, command.shift_ms, &row_uids));
        // Do this before returning an error: the rows of dropped queues must be deleted even if the copy is
        // discarded.
        self.pending_changes.rows.append(&mut copy.pending_changes.rows);
        self.pending_changes.garbage.append(&mut copy.pending_changes.garbage);
        replayed?;
        let Some(expected) = command.proof else { return Ok(()) };
        let is_known = |uid| {
            self.queues.contains_key(&uid) || self.topics.contains_key(&uid) || self.tombstones.contains(&uid)
        };
        ensure(!copy.queue_uids().any(is_known), "a queue is or was here")?;
        // The digest covers machine times, so it is comparable only if they were not shifted. The counters
        // always are.
        let found = copy.proof_of(copy.queue_uids().collect());
        ensure(found.counters == expected.counters, "its counters differ from the source's")?;
        ensure(
            command.shift_ms != 0 || found.digest == expected.digest,
            "its digest differs from the source's",
        )?;
        restoring.copy_state = CopyState::Proved;
        Ok(())
    }

    /// Adds the rows of the copy that replays have changed to a checkpoint.
    pub(in crate::machine) fn take_copy_changes(&mut self, changes: &mut Changes) {
        let Some(copy) = self.restoring.as_mut().and_then(RestoreState::copy_mut) else { return };
        let own = copy.take_changes();
        changes.rows.extend(own.rows.into_iter().filter(|row| rows::row_uid_of(&row.key).is_some()));
        changes.garbage.extend(own.garbage);
    }

    /// Spills all payloads of the copy after a checkpoint, because nobody reads them.
    pub(in crate::machine) fn copy_checkpoint_done(&mut self) {
        if let Some(copy) = self.restoring.as_mut().and_then(RestoreState::copy_mut) {
            copy.checkpoint_done(true);
        }
    }

    pub(in crate::machine) fn copy_dirty_estimate(&self) -> (usize, u64) {
        self.restoring.as_ref().and_then(RestoreState::copy).map_or((0, 0), Self::dirty_estimate)
    }
}
