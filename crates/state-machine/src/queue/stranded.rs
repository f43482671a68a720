//! With `targets_by_name`, frees *stranded* messages: those that were parked because their target was
//! deleted.
//!
//! They go to the current dead-letter target, or are redelivered if the queue names none. While no queue has
//! the target's name, the messages that had used up their attempts are redelivered if they can stay. The
//! others wait.

use super::Queue;
use super::store::messages::PendingTransfer;
use crate::ids::{QueueUid, Sequence};
use crate::limits::DELIVERIES_DEFAULT;
use crate::reply::LeaveReason;
use crate::wall_clock::ApplyTime;

impl Queue {
    /// The message that [`Self::free_stranded`] can take now.
    #[inline]
    pub(super) fn next_stranded(&self) -> Option<Sequence> {
        // The settings of a draining queue do not follow its targets any more.
        if !self.settings().targets_by_name || self.is_draining() {
            return None;
        }
        let first = self.messages.parked().first_stranded();
        first.filter(|sequence| !self.settings().dead_letter_deleted || self.may_redeliver(*sequence))
    }

    /// Whether a stranded message can be redelivered. One that would leave again without a delivery must wait
    /// for its target, or it would cycle between the outbox and the queue.
    fn may_redeliver(&self, sequence: Sequence) -> bool {
        let lacks_group = self.refuses_ungrouped()
            && self.messages.get(sequence).is_some_and(|slot| self.messages.key_of(&slot).is_empty());
        let would_leave = self.dead_letters_oldest() || lacks_group || !self.settings().forward_to.is_empty();
        !would_leave && self.is_out_of_attempts(sequence)
    }

    #[cold]
    pub(super) fn free_stranded(&mut self, sequence: Sequence, now: ApplyTime) {
        let Some(target) = self.live_dead_letter_target() else {
            let is_fair = self.is_fair();
            return self.messages.unpark_into_round(&mut self.consumers, sequence, is_fair);
        };
        // A parked message does not remember why it left. It was counted as a dead letter then.
        let reason = if self.is_out_of_attempts(sequence) {
            LeaveReason::MaxDeliveries
        } else {
            LeaveReason::Unspecified
        };
        let transfer = PendingTransfer { target, reason, left_ms: now.ms };
        self.messages.move_to_outbox(&mut self.consumers, sequence, transfer, now.level);
    }

    /// Whether the catalog has yet to say that this target is deleted. Messages that were parked before that
    /// would leave for it again at once.
    pub(super) fn still_follows(&self, target: QueueUid) -> bool {
        self.settings().targets_by_name
            && !self.is_draining()
            && (self.settings().forward_to_uid == target || self.live_dead_letter_target() == Some(target))
    }

    pub(super) fn live_dead_letter_target(&self) -> Option<QueueUid> {
        let settings = self.settings();
        (settings.dead_letter_uid != 0 && !settings.dead_letter_deleted).then_some(settings.dead_letter_uid)
    }

    fn is_out_of_attempts(&self, sequence: Sequence) -> bool {
        let attempts_max = match self.settings().max_deliveries {
            0 => DELIVERIES_DEFAULT,
            given => given,
        };
        self.messages.get(sequence).is_some_and(|slot| slot.proven_attempts() >= attempts_max)
    }
}
