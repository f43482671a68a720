//! Forwarding: messages that leave for another queue without a delivery. With `forward_to` that is every
//! message, and with `requires_group` every message without an ordering key.
//!
//! Only a bounded window of them is in the outbox at a time. The others stay ready, so that they expire,
//! count towards the limits, and follow a change of the target.

use super::store::messages::PendingTransfer;
use super::{ApplyContext, Queue};
use crate::ids::{QueueUid, Sequence};
use crate::limits::{FORWARD_WINDOW_BYTES, FORWARD_WINDOW_MESSAGES, PULLS_PER_COMMAND_MAX};
use crate::reply::LeaveReason;
use crate::wall_clock::ApplyTime;

impl Queue {
    /// Whether [`Self::forward`] has work.
    pub(super) fn must_forward(&self) -> bool {
        if self.next_stranded().is_some() || self.must_pull_failed() {
            return true;
        }
        if self.forward_route().is_none() {
            return self.refuses_ungrouped() && self.messages.has_ungrouped_ready();
        }
        !self.is_forward_window_full() && (self.messages.has_unreserved() || self.has_waiting())
    }

    /// Whether a message that cannot be forwarded becomes a dead letter, instead of waiting.
    pub(super) fn dead_letters_unforwarded(&self) -> bool {
        self.settings().targets_by_name && self.live_dead_letter_target().is_some()
    }

    /// Whether ready messages are here only because earlier ones have not left yet.
    pub(super) fn is_forwarding_held_up(&self) -> bool {
        self.forward_route().is_some() && self.is_forward_window_full()
    }

    fn is_forward_window_full(&self) -> bool {
        let outbox = self.messages.outbox();
        outbox.len() >= FORWARD_WINDOW_MESSAGES || outbox.bytes() >= FORWARD_WINDOW_BYTES
    }

    /// Moves as many messages to the outbox as one command may. The rest is due at once.
    #[inline]
    pub(super) fn forward(&mut self, context: &mut ApplyContext<'_>) {
        for _ in 0..PULLS_PER_COMMAND_MAX {
            if !self.must_forward() || self.has_expired_messages(context.now_ms) {
                return;
            }
            self.forward_next(context);
        }
    }

    /// Refills the window after messages have arrived, without waiting for a tick.
    pub(crate) fn continue_forwarding(&mut self, context: &mut ApplyContext<'_>) {
        if self.must_forward() {
            self.assign(context);
        }
    }

    /// Makes a dead letter of a message that was parked on its way. Without a target it stays parked.
    pub(super) fn give_up_forwarding(&mut self, sequence: Sequence, reason: LeaveReason, now: ApplyTime) {
        let target = self.settings().dead_letter_uid;
        if target != 0 {
            let transfer = PendingTransfer { target, reason, left_ms: now.ms };
            self.move_to_outbox(sequence, transfer, now.level);
        }
    }

    /// Where all messages go now, and why.
    #[inline]
    pub(super) fn forward_route(&self) -> Option<(QueueUid, LeaveReason)> {
        let settings = self.settings();
        match settings.forward_to_uid {
            _ if settings.forward_paused => None,
            0 if settings.forward_to.is_empty() || !settings.targets_by_name => None,
            0 => Some((self.live_dead_letter_target()?, LeaveReason::NoTarget)),
            target => Some((target, LeaveReason::Forwarded)),
        }
    }

    #[inline(never)]
    fn forward_next(&mut self, context: &mut ApplyContext<'_>) {
        if let Some(sequence) = self.next_stranded() {
            return self.free_stranded(sequence, context.now());
        }
        if self.must_pull_failed() {
            self.pull(context, &mut 1);
            return;
        }
        let (target, reason, next) = match self.forward_route() {
            None => {
                (self.settings().dead_letter_uid, LeaveReason::NoGroup, self.messages.first_ungrouped_ready())
            }
            Some((target, reason)) => (target, reason, self.messages.first_unreserved()),
        };
        // A subscription that forwards has no consumers, and is not idle.
        self.record_use(context.now_ms);
        let transfer = PendingTransfer { target, reason, left_ms: context.now_ms };
        match next {
            Some(rank) => self.move_to_outbox(rank.sequence(), transfer, context.level),
            None => self.pull(context, &mut 1),
        };
    }

    /// Whether messages without an ordering key are dead-lettered now. They are not while the queue waits for
    /// the target of `forward_to`, because its messages are meant for that target.
    pub(super) fn refuses_ungrouped(&self) -> bool {
        let settings = self.settings();
        settings.requires_group
            && !settings.ignore_groups
            && settings.dead_letter_uid != 0
            && settings.forward_to.is_empty()
    }
}
