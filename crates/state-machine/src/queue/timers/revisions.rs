//! *Revisions*: changes of settings that are applied to the messages that a queue already has.
//!
//! One entry must not visit millions of messages, so a revision has a cursor, and each sweep continues it. No
//! timer of the queue fires meanwhile, because the revision may be about to move that timer.

use phalanx_levels::{Feature, Trait};
use prost::Message as _;

use super::delay::shift_expiry;
use super::ttl::expiry_under;
use crate::command::QueueSettings;
use crate::digest;
use crate::ids::{Sequence, TimestampMs};
use crate::invariants::ensure;
use crate::limits::{DUE_PER_ENTRY_MAX, REVISIONS_MAX};
use crate::queue::Queue;
use crate::queue::collections::lazy::{Lazy, shared_default};
use crate::queue::store::messages::{Slot, SlotState};
use crate::recogniser::outdated::fixes_open_expiries;
use crate::rows::RevisionRow;

/// The unfinished revisions of a queue, oldest first. It is allocated only while there is one.
#[derive(Debug, Default)]
pub(in crate::queue) struct Revisions {
    pending: Vec<RevisionRow>,
}

shared_default!(Revisions);

impl Revisions {
    pub(in crate::queue) fn of_rows(rows: &[RevisionRow]) -> Result<Lazy<Self>, String> {
        ensure(rows.len() <= REVISIONS_MAX, "too many revisions")?;
        Ok(if rows.is_empty() { Lazy::default() } else { Self { pending: rows.to_vec() }.into() })
    }

    pub(in crate::queue) fn to_rows(&self) -> Vec<RevisionRow> {
        self.pending.clone()
    }

    pub(in crate::queue) fn hash(&self) -> u64 {
        self.pending
            .iter()
            .fold(0, |all, row| digest::words(181, &[all, digest::bytes(&row.encode_to_vec())]))
    }
}

impl Queue {
    /// Begins what follows from a change of the settings.
    pub(in crate::queue) fn begin_revision(
        &mut self,
        before: &QueueSettings,
        now_ms: TimestampMs,
        level: u32,
    ) {
        if !Feature::Ends.is_in(level) || self.topic().is_some() {
            return;
        }
        let Some(revision) = self.revision_after(before, now_ms) else { return };
        // Settings that change faster than entries can follow cost one long step.
        while self.revisions.pending.len() >= REVISIONS_MAX {
            self.revise(now_ms, DUE_PER_ENTRY_MAX);
        }
        self.revisions.pending.push(revision);
    }

    fn revision_after(&self, before: &QueueSettings, now_ms: TimestampMs) -> Option<RevisionRow> {
        let after = self.settings();
        let moves_delays = after.delay_retroactive && before.delay_ms != after.delay_ms;
        // Its consumers could return a message at no cost so far.
        let had_no_limit = before.max_deliveries == u32::MAX && before.dead_letter.is_empty();
        let resets_attempts =
            self.traits().has(Trait::RetriesInTarget) && had_no_limit && !after.dead_letter.is_empty();
        let fixes_expiries = self.subscription().is_some() && fixes_open_expiries(before, after);
        let next = if resets_attempts || fixes_expiries || (moves_delays && self.is_revising()) {
            self.messages.iter().next()?.0
        } else if moves_delays {
            self.messages.first_since(0, now_ms.saturating_sub(before.delay_ms))?
        } else {
            return None;
        };
        Some(RevisionRow {
            next,
            end: self.messages.next_sequence(),
            delay_before_ms: if moves_delays { before.delay_ms } else { 0 },
            delay_ms: after.delay_ms,
            resets_attempts,
            fixed_ttl_ms: fixes_expiries.then_some(before.ttl_ms),
        })
    }

    pub(in crate::queue) fn is_revising(&self) -> bool {
        self.revisions.if_allocated().is_some()
    }

    /// Whether the attempts of a message no longer count, although it still has them.
    pub(super) fn will_reset_attempts(&self, sequence: Sequence) -> bool {
        self.revisions
            .pending
            .iter()
            .any(|row| row.resets_attempts && (row.next..row.end).contains(&sequence))
    }

    /// Continues the revisions for up to `budget` messages. Returns what is left of it, which is 0 unless
    /// they are finished.
    pub(super) fn revise(&mut self, now_ms: TimestampMs, mut budget: usize) -> usize {
        while budget > 0
            && let Some(revision) = self.revisions.pending.first().copied()
        {
            let next = self.messages.iter_from(revision.next).next();
            if let Some((sequence, slot)) = next.filter(|(sequence, _)| *sequence < revision.end) {
                self.revise_message(&revision, sequence, &slot, now_ms);
                self.revisions.pending[0].next = sequence + 1;
                budget -= 1;
            } else {
                self.revisions.pending.remove(0);
            }
        }
        self.revisions.free_if(|all| all.pending.is_empty());
        budget
    }

    fn revise_message(
        &mut self,
        revision: &RevisionRow,
        sequence: Sequence,
        slot: &Slot,
        now_ms: TimestampMs,
    ) {
        // A message with another due time has a delay of its own, and one that came back has a back-off.
        let has_delay_of_queue = slot.state == SlotState::Delayed
            && slot.losses.reason().is_none()
            && !self.messages.schedule_mark(sequence).enters_later()
            && slot.state_value == slot.enqueued_ms.saturating_add(revision.delay_before_ms);
        if revision.delay_before_ms != 0 && has_delay_of_queue {
            // Its time to live must not begin before anybody could get it.
            let due_ms = slot.enqueued_ms.saturating_add(revision.delay_ms).max(now_ms);
            self.messages.reschedule(&mut self.consumers, sequence, Some(due_ms));
            if let Some(stored_ms) = self.messages.expires_ms(sequence) {
                let expires_ms = shift_expiry(stored_ms, slot.state_value, due_ms);
                self.messages.replace_expiry(sequence, Some(expires_ms));
            }
        }
        if let Some(ttl_ms) = revision.fixed_ttl_ms
            && let Some(stored_ms) = self.messages.expires_ms(sequence)
        {
            self.messages.replace_expiry(sequence, expiry_under(ttl_ms, stored_ms));
        }
        let is_set_aside = matches!(slot.state, SlotState::Parked | SlotState::Leaving);
        if revision.resets_attempts && slot.attempts > 0 && !is_set_aside {
            self.messages.reset_attempts(sequence);
        }
    }
}
