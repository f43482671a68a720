//! Ends leases, and decides what happens to their messages: they are removed, redelivered (at once or after a
//! delay), parked, or dead-lettered.
//!
//! Each path also records the result for retried settles. When a message leaves its ordering group, the acks
//! that waited for it take effect: see `ordered_acks`.

use phalanx_levels::{Feature, Trait};

use crate::books::EndReason;
use crate::ids::{TimestampMs, Token};
use crate::limits::YIELD_MAX_MS;
use crate::queue::store::consumers::ConsumerPhase;
use crate::queue::store::messages::{LaterLease, Lease, LeaseEnd, LeaseRun, PendingTransfer};
use crate::queue::{ApplyContext, Queue};
use crate::reply::{Effect, LeaveReason, ParkReason, ReturnReason, SettleResult};

impl Queue {
    /// Ends a lease and removes its message permanently.
    pub(in crate::queue) fn end_and_remove(&mut self, token: Token, result: SettleResult, reason: EndReason) {
        if let Some(lease) = self.messages.leases().get(token) {
            self.end_and_remove_run(&LeaseRun::of(token, lease), result, reason);
        }
    }

    /// Ends leases and removes their messages permanently.
    pub(in crate::queue) fn end_and_remove_run(
        &mut self,
        run: &LeaseRun,
        result: SettleResult,
        reason: EndReason,
    ) {
        // Looking at the first token is enough: while any ack waits, every run has a single lease.
        let waiting = run.tokens.iter().next().and_then(|token| self.next_waiting_ack(token));
        self.remove_run(run, result, reason);
        self.finish_acks(waiting);
    }

    /// Like [`Self::end_and_remove_run`], but does not carry out the acks that waited for these messages.
    pub(super) fn remove_run(&mut self, run: &LeaseRun, result: SettleResult, reason: EndReason) {
        self.messages.remove_leased(&mut self.consumers, run);
        run.sequences.iter().for_each(|sequence| self.release_in_topic(sequence));
        self.consumers.record_results(run.first.consumer, run.tokens, result);
        self.count_end(reason, run.tokens.len().into());
    }

    /// Ends the lease of an auto-acknowledged message that its holder did not return. Delivery is at most
    /// once, so the message is removed.
    pub(in crate::queue) fn end_auto_acked(
        &mut self,
        context: &mut ApplyContext<'_>,
        token: Token,
        reason: ReturnReason,
    ) {
        if let Some(lease) = self.messages.leases().get(token) {
            self.notify_lease_ended(context, lease.consumer, token, reason);
        }
        self.end_and_remove(token, SettleResult::LeaseOver, EndReason::Acked);
    }

    /// Ends a lease whose message the consumer rejected. The message is dead-lettered. If there is no target
    /// for that reason, it is dropped, or parked with [`Trait::ParksRejected`].
    pub(in crate::queue) fn end_and_reject(&mut self, token: Token, now_ms: TimestampMs, level: u32) {
        self.totals.rejected += 1;
        match self.dead_letter_target(LeaveReason::Rejected) {
            None if self.traits().has(Trait::ParksRejected) => {
                let end = LeaseEnd { reason: ReturnReason::Nacked, now_ms };
                if let Some(lease) = self.park_leased(token, end, ParkReason::Failed) {
                    self.consumers.record_result(lease.consumer, token, SettleResult::Rejected);
                }
            }
            None => self.end_and_remove(token, SettleResult::Rejected, EndReason::Rejected),
            Some(target) => {
                let end = LeaseEnd { reason: ReturnReason::Nacked, now_ms };
                let transfer = PendingTransfer { target, reason: LeaveReason::Rejected, left_ms: now_ms };
                if let Some(lease) = self.move_leased_to_outbox(token, end, transfer, level) {
                    self.consumers.record_result(lease.consumer, token, SettleResult::Rejected);
                }
            }
        }
    }

    /// Ends a lease whose message only a wait for a consumer had kept from expiring: see `presence`.
    pub(in crate::queue) fn end_and_expire(&mut self, token: Token, now_ms: TimestampMs, level: u32) {
        self.totals.expired += 1;
        let reason = LeaveReason::Expired;
        let Some(target) = self.dead_letter_target(reason) else {
            return self.end_and_remove(token, SettleResult::Rejected, EndReason::Expired);
        };
        let end = LeaseEnd { reason: ReturnReason::ConsumerClosed, now_ms };
        let transfer = PendingTransfer { target, reason, left_ms: now_ms };
        if let Some(lease) = self.move_leased_to_outbox(token, end, transfer, level) {
            self.consumers.record_result(lease.consumer, token, SettleResult::Rejected);
        }
    }

    /// Ends a lease and parks its message until a consumer asks for it by sequence. Its group is not blocked.
    pub(in crate::queue) fn end_and_defer(&mut self, token: Token, now_ms: TimestampMs, level: u32) {
        self.end_and_park(token, LeaseEnd { reason: ReturnReason::Nacked, now_ms }, deferral_at(level));
    }

    /// Ends a lease and parks its message for an operator. Its group is not blocked.
    pub(in crate::queue) fn end_and_park_failed(&mut self, token: Token, now_ms: TimestampMs) {
        self.end_and_park(token, LeaseEnd { reason: ReturnReason::Nacked, now_ms }, ParkReason::Failed);
    }

    /// Ends a lease and parks its message, because no replica has its body. The message never reached the
    /// consumer, so this is not an attempt. Its group is not blocked.
    pub(in crate::queue) fn end_and_park_damaged(&mut self, token: Token, now_ms: TimestampMs) {
        self.end_and_park(
            token,
            LeaseEnd { reason: ReturnReason::ConsumerClosed, now_ms },
            ParkReason::Damaged,
        );
    }

    fn end_and_park(&mut self, token: Token, end: LeaseEnd, why: ParkReason) {
        if let Some(lease) = self.park_leased(token, end, why) {
            self.consumers.record_result(lease.consumer, token, SettleResult::Nacked);
        }
    }

    fn park_leased(&mut self, token: Token, end: LeaseEnd, why: ParkReason) -> Option<Lease> {
        let waiting = self.next_waiting_ack(token);
        let lease = self.messages.park_leased(&mut self.consumers, token, end, why);
        self.finish_acks(waiting);
        lease
    }

    fn move_leased_to_outbox(
        &mut self,
        token: Token,
        end: LeaseEnd,
        transfer: PendingTransfer,
        level: u32,
    ) -> Option<Lease> {
        let waiting = self.next_waiting_ack(token);
        let lease = self.messages.move_leased_to_outbox(&mut self.consumers, token, end, transfer, level)?;
        self.finish_acks(waiting);
        self.totals.dead += u64::from(transfer.reason.is_dead_letter());
        let names_holder = Feature::LastHolder.is_in(level) && transfer.reason != LeaveReason::Expired;
        if let Some(holder) = self.consumers.get(lease.consumer).filter(|_| names_holder) {
            self.messages.set_last_holder(&holder.name);
        }
        Some(lease)
    }

    /// Ends a lease and returns its message to its position in the queue, unless it has used up its attempts.
    /// The later leases of its group end too, unless the consumer's group mode or hold keeps them. Returns
    /// how many leases ended.
    ///
    /// If the holder itself returns the message, `nacked_until` is the time until which it is delayed.
    /// Otherwise `nacked_until` is `None`, and the holder is notified.
    pub(in crate::queue) fn end_and_return(
        &mut self,
        context: &mut ApplyContext<'_>,
        token: Token,
        reason: ReturnReason,
        nacked_until: Option<TimestampMs>,
    ) -> usize {
        let Some(lease) = self.messages.leases().get(token) else { return 0 };
        let number = lease.consumer;
        let sequence = lease.sequence;
        let by_holder = nacked_until.is_some();
        let keeps_deferred = lease.keeps_deferred();
        let awaits_receive = lease.leaves_dead_letter_to_receive() && self.may_dead_letter(sequence);
        // An auto-acknowledged message is not redelivered, unless its consumer closes cleanly. Such a
        // consumer has acknowledged what it processed, so the other messages only reached its client's
        // buffer.
        if lease.is_auto_ack() && !by_holder && reason != ReturnReason::ConsumerClosed {
            self.end_auto_acked(context, token, reason);
            return 1;
        }
        // The message may have crashed its consumer, or may only have waited in its window: see `suspects`.
        let is_loss = matches!(reason, ReturnReason::ConsumerLost | ReturnReason::Expired);
        if is_loss && Feature::Suspects.is_in(context.level) && !self.settings().count_all_deliveries {
            self.messages.record_loss(&mut self.consumers, token, reason);
        }
        let result = if by_holder { SettleResult::Nacked } else { SettleResult::LeaseOver };
        self.consumers.record_result(number, token, result);
        if !by_holder {
            self.notify_lease_ended(context, number, token, reason);
        }
        let end = LeaseEnd { reason, now_ms: context.now_ms };
        let is_exhausted = !awaits_receive && self.is_exhausted(sequence, reason);
        if is_exhausted && !self.blocks_group(sequence) {
            self.dead_letter_or_park(token, end, context.level);
            return 1;
        }
        if keeps_deferred {
            self.messages.park_leased(&mut self.consumers, token, end, deferral_at(context.level));
            return 1;
        }
        let backs_off = reason == ReturnReason::Expired && self.settings().backoff_on_expiry;
        let due_ms = if backs_off { Some(self.nacked_until(token, 0, context.now_ms)) } else { nacked_until };
        let due_ms = due_ms.filter(|due_ms| *due_ms > context.now_ms && !is_exhausted);
        if due_ms.is_some() && self.delay_lets_group_pass(number, reason) {
            self.messages.let_group_overtake(&mut self.consumers, sequence);
        }
        // With `returns_last`, a failed message is delayed until the waiting ones have had their turn: see
        // `yields`.
        let yields = due_ms.is_none() && reason.is_attempt() && !is_exhausted && self.returns_last(number);
        let due_ms = due_ms.or(yields.then_some(context.now_ms.saturating_add(YIELD_MAX_MS)));
        let later = self.messages.return_leased(&mut self.consumers, token, end, due_ms, by_holder);
        if yields {
            self.begin_yield(context.topic.as_deref(), token, sequence);
        }
        let ended = 1 + later.len();
        for later in &later {
            self.finish_later_lease(context, later, end);
        }
        // Only with `exhausted_block`: the message is parked in its group, which then waits for it.
        if is_exhausted {
            self.messages.park_in_chain(&mut self.consumers, sequence);
        }
        // In a `latest_only` subscription, a newer message with the same key replaces the returned one.
        self.conflate_group_of(context.topic.as_deref(), sequence);
        ended
    }

    /// Records and reports the end of a lease that ended because an earlier message of its group was
    /// returned. `end` describes that return.
    fn finish_later_lease(&mut self, context: &mut ApplyContext<'_>, later: &LaterLease, end: LeaseEnd) {
        let LaterLease { token, lease, is_removed } = *later;
        self.consumers.record_result(lease.consumer, token, SettleResult::LeaseOver);
        self.notify_lease_ended(context, lease.consumer, token, ReturnReason::GroupReturned);
        if is_removed {
            self.release_in_topic(lease.sequence);
            self.count_end(EndReason::Acked, 1);
        } else if self.keeps_deadlines(lease.consumer, end.reason) && !lease.has_waiting_ack() {
            if lease.leaves_dead_letter_to_receive() && self.counts_whole_batches(context.level) {
                self.messages.count_delivery(&self.consumers, &lease, end);
            }
            if lease.deadline_ms > context.now_ms {
                self.messages.reschedule(&mut self.consumers, lease.sequence, Some(lease.deadline_ms));
            }
        }
    }

    /// Whether, with `dead_letter_at_receive`, the deliveries behind a failed one count as attempts too.
    pub(in crate::queue) fn counts_whole_batches(&self, level: u32) -> bool {
        Feature::GroupModes.is_in(level) && self.traits().has(Trait::CountsWholeBatches)
    }

    /// Whether the messages behind a returned one stay delayed until their leases would have ended. A
    /// consumer without a stream is not told that it has lost them, and may still be processing them.
    fn keeps_deadlines(&self, holder: u64, reason: ReturnReason) -> bool {
        self.settings().batch_by_group
            && matches!(reason, ReturnReason::Nacked | ReturnReason::Expired)
            && self
                .consumers
                .get(holder)
                .is_some_and(|holder| matches!(holder.phase, ConsumerPhase::Unary(_)))
    }

    /// Ends the lease of a message that has used up its attempts. The message is dead-lettered, or parked if
    /// there is no target.
    fn dead_letter_or_park(&mut self, token: Token, end: LeaseEnd, level: u32) {
        match self.dead_letter_target(LeaveReason::MaxDeliveries) {
            Some(target) => {
                let reason = LeaveReason::MaxDeliveries;
                let left_ms = end.now_ms;
                self.move_leased_to_outbox(token, end, PendingTransfer { target, reason, left_ms }, level);
            }
            None => {
                self.park_leased(token, end, ParkReason::MaxDeliveries);
            }
        }
    }

    fn notify_lease_ended(
        &self,
        context: &mut ApplyContext<'_>,
        number: u64,
        token: Token,
        reason: ReturnReason,
    ) {
        if let Some(consumer) = self.consumers.get(number) {
            context.effects.push(Effect::LeaseEnded {
                uid: self.uid(),
                consumer: consumer.id,
                token,
                reason,
            });
        }
    }
}

/// The park reason that is stored for a deferred message at this feature level.
fn deferral_at(level: u32) -> ParkReason {
    if Feature::FailedParks.is_in(level) { ParkReason::Awaited } else { ParkReason::Deferred }
}
