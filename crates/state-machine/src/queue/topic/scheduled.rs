//! `keep_scheduled`: a topic holds each delayed message until it is due, so that it can be cancelled.
//!
//! The log must have no gaps, so a cancelled message stays there with a mark until it is trimmed.
//!
//! A binding of such a topic must not transfer a message before it is due, and must not block later ones. The
//! target's inbox needs increasing numbers, so the binding pulls messages like a subscription, and numbers
//! them in its outbox when they are ready. The setting is fixed at creation, because the two numberings must
//! not be mixed.

use std::ops::Range;

use crate::books::EndReason;
use crate::ids::{QueueUid, Sequence};
use crate::limits::SEND_MESSAGES_MAX;
use crate::queue::store::messages::PendingTransfer;
use crate::queue::{ApplyContext, Queue};
use crate::reply::LeaveReason;
use crate::rows::ScheduleMark;

/// A binding stops pulling with this many messages in its outbox: those in the log cost less memory.
const STAGED_MESSAGES_MAX: u64 = SEND_MESSAGES_MAX as u64;

impl Queue {
    /// Holds the delayed ones of the messages that were just published. Copies go with their originals.
    pub(super) fn keep_scheduled(&mut self, sequences: Range<Sequence>) {
        for sequence in sequences {
            if !self.is_copy(sequence)
                && self.messages.set_schedule_mark(sequence, ScheduleMark::Pending)
                && let Some(topic) = self.topic_mut()
            {
                topic.hold(sequence);
            }
        }
    }

    /// After a load: counts the messages that have yet to enter a topic.
    pub(in crate::queue) fn count_scheduled(&mut self) {
        if self.topic().is_none() {
            return;
        }
        let count = self.messages.delayed().sequences().filter(|at| self.is_scheduled_original(*at)).count();
        if let Some(topic) = self.topic_mut() {
            topic.copies.scheduled_count = count as u64;
        }
    }

    /// Cancels a delayed message of a topic. If it has already entered the topic, the books count it when it
    /// is trimmed.
    pub(crate) fn drop_scheduled(&mut self, sequence: Sequence, reason: EndReason) {
        self.count_end(reason, u64::from(self.is_scheduled_original(sequence)));
        self.end_schedule(sequence, ScheduleMark::Cancelled);
    }

    /// Gives a scheduled message its final mark, because it is due or has entered, or because it or its copy
    /// is cancelled.
    pub(in crate::queue) fn end_schedule(&mut self, sequence: Sequence, mark: ScheduleMark) {
        if self.is_scheduled_original(sequence)
            && let Some(topic) = self.topic_mut()
        {
            topic.copies.scheduled_count -= 1;
        }
        let is_held = self.messages.schedule_mark(sequence).is_held();
        self.messages.set_schedule_mark(sequence, mark);
        if is_held {
            self.release(sequence);
        }
    }

    /// Puts the messages of a binding that are due into its outbox.
    pub(in crate::queue) fn stage_for_target(&mut self, context: &mut ApplyContext<'_>, target: QueueUid) {
        let transfer = PendingTransfer { target, reason: LeaveReason::Sent, left_ms: context.now_ms };
        let mut budget = self.reset_pull_budget();
        loop {
            while let Some(ready) = self.messages.first_unreserved() {
                self.move_to_outbox(ready.sequence(), transfer, context.level);
            }
            if self.messages.outbox().len() >= STAGED_MESSAGES_MAX || !self.pull(context, &mut budget) {
                return;
            }
        }
    }

    /// Makes the next entry move a binding's waiting messages to its outbox.
    pub(crate) fn stage_later(&mut self, topic: &Self) {
        if topic.settings().keep_scheduled
            && self.binding_target().is_some()
            && self.has_waiting()
            && let Some(subscription) = self.subscription_mut()
        {
            subscription.needs_pull = true;
        }
    }

    /// Removes the messages of a binding's outbox that its target has.
    pub(super) fn remove_staged(&mut self, topic: &mut Self, target: QueueUid, through: u64) {
        let before = self.messages.outbox().len();
        self.remove_arrived(target, through);
        let count = before - self.messages.outbox().len();
        self.totals.delivered += count;
        self.count_relabelled_acks(count);
        self.release_settled(topic);
        self.stage_later(topic);
    }
}
