//! `use dead_letters`: if evaluating a subscription's filter fails for a message, the subscription
//! dead-letters it.
//!
//! The message waits as a marked match, and goes to the outbox when it is pulled. Messages are pulled in
//! order, so a subscription pulls its backlog up to the last mark even if it has no consumers.

use super::matches::Matches;
use crate::books::EndReason;
use crate::ids::Sequence;
use crate::queue::Queue;
use crate::queue::store::messages::PendingTransfer;
use crate::reply::LeaveReason;
use crate::wall_clock::ApplyTime;

impl Queue {
    /// Like [`Self::add_published_match`], for a message on which the filter has failed.
    pub(crate) fn add_failed_match(&mut self, topic: &mut Self, sequence: Sequence) {
        // A binding would pass it on, and with `latest_only` it would replace a message that has matched.
        let takes_it = self.binding_target().is_none() && !self.settings().latest_only;
        if !takes_it || self.live_dead_letter_target().is_none() {
            return topic.release(sequence);
        }
        self.add_published_match(topic, sequence);
        if let Some(matches) = self.subscription_mut().and_then(|own| own.matches.as_mut()) {
            matches.mark_failed(sequence);
        }
    }

    pub(super) fn is_failed_match(&self, sequence: Sequence) -> bool {
        self.waiting_matches().is_some_and(|matches| matches.is_failed(sequence))
    }

    /// Whether a pull brings a failed match nearer to its target.
    #[inline]
    pub(in crate::queue) fn must_pull_failed(&self) -> bool {
        self.waiting_matches().is_some_and(Matches::has_failed) && self.has_waiting()
    }

    /// Takes a failed match that was just pulled out of the consumers' reach.
    #[cold]
    pub(super) fn dead_letter_failed(&mut self, sequence: Sequence, now: ApplyTime) {
        if let Some(target) = self.live_dead_letter_target() {
            let transfer = PendingTransfer { target, reason: LeaveReason::FilterFailed, left_ms: now.ms };
            self.move_to_outbox(sequence, transfer, now.level);
        } else {
            self.remove_without_round(sequence, EndReason::FilterFailed);
        }
    }

    fn waiting_matches(&self) -> Option<&Matches> {
        self.subscription()?.matches.as_ref()
    }
}
