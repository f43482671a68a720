//! *Draining*: a deleted queue stays on its shard until its *departures* have reached their targets. They are
//! the messages in its outbox, and the backlog of a binding or of a queue that forwards.
//!
//! A draining queue accepts and delivers nothing. Its other messages, the *leftovers*, end in bounded steps,
//! so that a full target keeps no more space than its own messages need.

use super::store::messages::LeaseRun;
use super::{ApplyContext, Queue};
use crate::books::EndReason;
use crate::command::DropSchedule;
use crate::ids::{Sequence, TimestampMs};
use crate::reply::{Effect, Reply, ReturnReason, SettleResult};

impl Queue {
    /// The wall-clock time of its deletion, if it is draining.
    pub(crate) fn draining_since_ms(&self) -> Option<TimestampMs> {
        self.idle_expiry.draining_since_ms()
    }

    pub(crate) fn is_draining(&self) -> bool {
        self.draining_since_ms().is_some()
    }

    /// Whether it is draining, and nothing keeps it any more. A topic stays for its subscriptions.
    pub(crate) fn is_drained(&self) -> bool {
        self.is_draining()
            && self.departure_count() == 0
            && self.topic().is_none_or(|topic| topic.subscriptions().next().is_none())
    }

    /// The number of messages that are on their way to another queue or topic.
    pub(crate) fn departure_count(&self) -> u64 {
        let messages = &self.messages;
        if !self.passes_backlog_on() {
            return messages.outbox().len();
        }
        let staying = messages.leases().len() + messages.parked().len() + messages.delayed().len() as u64;
        // Matches behind an unfinished replay cannot leave.
        let waiting = if self.has_waiting() { self.waiting().0 } else { 0 };
        messages.len().saturating_sub(staying) + waiting
    }

    /// A number that no present departure exceeds. `topic` is that of a binding.
    pub(crate) fn last_departure_number(&self, topic: Option<&Self>) -> u64 {
        match topic {
            Some(topic) if self.binding_target().is_some() && !topic.settings().keep_scheduled => {
                topic.messages.next_sequence() - 1
            }
            _ => self.messages.outbox().last_number() + self.departure_count() - self.messages.outbox().len(),
        }
    }

    /// Stops accepting and delivering messages, permanently. Does nothing if it is draining already.
    pub(crate) fn begin_draining(&mut self, context: &mut ApplyContext<'_>) -> Reply {
        if self.is_draining() {
            return Reply::Done;
        }
        let uid = self.uid();
        self.idle_expiry.begin_draining(context.now().wall_ms());
        context.effects.push(Effect::QueueGone { uid });
        for row in self.schedule_rows() {
            self.drop_schedule(&DropSchedule { uid, name: row.name });
        }
        self.detach_all(context);
        if !self.passes_backlog_on() {
            self.end_waiting(context);
        }
        if let Some(topic) = context.topic.as_deref_mut() {
            self.stop_matching(topic);
        }
        // A hold would keep the rest of its group from being forwarded.
        while let Some((_, number)) = self.consumers.first_hold_deadline() {
            self.end_hold(context, number, ReturnReason::ConsumerClosed);
        }
        Reply::Done
    }

    /// Whether [`Self::end_leftovers`] has work.
    pub(super) fn has_leftovers(&self) -> bool {
        self.is_draining()
            && self.topic().is_none()
            && (self.messages.leases().len() > 0
                || self.first_withheld_leftover().is_some()
                || (!self.passes_backlog_on() && (self.messages.has_unreserved() || self.has_waiting())))
    }

    /// Ends up to `budget` messages of a draining queue that go nowhere, and lowers `budget`.
    pub(super) fn end_leftovers(&mut self, context: &mut ApplyContext<'_>, budget: &mut usize) {
        while *budget > 0 && self.has_leftovers() {
            *budget -= 1;
            let reason = self.deletion_reason();
            let leases = self.messages.leases();
            let leased = leases.first_deadline().and_then(|(_, token)| Some((token, *leases.get(token)?)));
            if let Some((token, lease)) = leased {
                // An auto-acknowledged message has ended for its consumer.
                let reason = if lease.is_auto_ack() { EndReason::Acked } else { reason };
                self.end_and_remove_run(&LeaseRun::of(token, &lease), SettleResult::Acked, reason);
                continue;
            }
            let next = self.first_withheld_leftover();
            match next.or_else(|| Some(self.messages.first_unreserved()?.sequence())) {
                Some(sequence) => _ = self.remove_unleased(sequence, reason, context.level),
                None => self.end_waiting(context),
            }
        }
    }

    /// Ends the messages that wait for a draining subscription or binding in its topic.
    pub(super) fn end_waiting(&mut self, context: &mut ApplyContext<'_>) {
        if let Some(topic) = context.topic.as_deref_mut() {
            self.count_end(self.deletion_reason(), self.waiting().0);
            self.skip_waiting(topic);
        }
    }

    /// A message that is parked or delayed.
    fn first_withheld_leftover(&self) -> Option<Sequence> {
        self.messages.parked().iter_from(0).next().or_else(|| self.messages.delayed().sequences().next())
    }

    fn passes_backlog_on(&self) -> bool {
        self.binding_target().is_some() || self.forward_route().is_some()
    }

    fn deletion_reason(&self) -> EndReason {
        if self.books.counts.row.is_handed_over { EndReason::Moved } else { EndReason::QueueDeleted }
    }
}
