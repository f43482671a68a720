//! Leases that end: whether their messages go, wait, or come again.

use crate::books::EndReason;
use crate::feature_level::{FAILED_PARKS_LEVEL, GROUP_MODES_LEVEL, LAST_HOLDER_LEVEL, SUSPECTS_LEVEL};
use crate::ids::{TimestampMs, Token};
use crate::limits::YIELD_MAX_MS;
use crate::queue::store::consumers::ConsumerPhase;
use crate::queue::store::messages::{LaterLease, Lease, LeaseEnd, LeaseRun, PendingTransfer};
use crate::queue::{ApplyContext, Queue};
use crate::reply::{Effect, LeaveReason, ParkReason, ReturnReason, SettleResult};

impl Queue {
    /// Ends a lease and removes its message for good.
    pub(in crate::queue) fn end_and_remove(&mut self, token: Token, result: SettleResult, reason: EndReason) {
        if let Some(lease) = self.messages.leases().get(token) {
            self.end_and_remove_run(&LeaseRun::of(token, lease), result, reason);
        }
    }

    /// Ends leases and removes their messages for good.
    pub(in crate::queue) fn end_and_remove_run(
        &mut self,
        run: &LeaseRun,
        result: SettleResult,
        reason: EndReason,
    ) {
        // While acks wait, a run has a single lease.
        let waiting = run.tokens.iter().next().and_then(|token| self.ack_behind(token));
        self.remove_run(run, result, reason);
        self.finish_acks(waiting);
    }

    /// As [`Self::end_and_remove_run`], without the acks that have waited for these messages.
    pub(super) fn remove_run(&mut self, run: &LeaseRun, result: SettleResult, reason: EndReason) {
        self.messages.remove_leased(&mut self.consumers, run);
        run.sequences.iter().for_each(|sequence| self.release_in_topic(sequence));
        self.consumers.record_results(run.first.consumer, run.tokens, result);
        self.count_end(reason, run.tokens.len().into());
    }

    /// Ends the lease of an auto-acknowledged message, which its holder did not return: nobody gets it any
    /// more.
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

    /// Ends a lease whose message its consumer rejected.
    pub(in crate::queue) fn end_and_reject(&mut self, token: Token, now_ms: TimestampMs, level: u32) {
        self.totals.rejected += 1;
        match self.dead_letter_target(LeaveReason::Rejected) {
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

    /// Ends a lease and parks its message until a consumer asks for it. The group goes on.
    pub(in crate::queue) fn end_and_defer(&mut self, token: Token, now_ms: TimestampMs, level: u32) {
        self.end_and_park(token, LeaseEnd { reason: ReturnReason::Nacked, now_ms }, deferral_at(level));
    }

    /// Ends a lease and parks its message until an operator decides about it. The group goes on.
    pub(in crate::queue) fn end_and_park_failed(&mut self, token: Token, now_ms: TimestampMs) {
        self.end_and_park(token, LeaseEnd { reason: ReturnReason::Nacked, now_ms }, ParkReason::Failed);
    }

    /// Ends a lease whose message never reached its consumer, because nobody has its body. That is no
    /// attempt. The group goes on.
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
        let waiting = self.ack_behind(token);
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
        let waiting = self.ack_behind(token);
        let lease = self.messages.move_leased_to_outbox(&mut self.consumers, token, end, transfer, level)?;
        self.finish_acks(waiting);
        self.totals.dead += u64::from(transfer.reason.is_dead_letter());
        if let Some(holder) = self.consumers.get(lease.consumer).filter(|_| level >= LAST_HOLDER_LEVEL) {
            self.messages.set_last_holder(&holder.name);
        }
        Some(lease)
    }

    /// Ends a lease and puts its message back to its position in the queue. All later leases of its group end
    /// with it. Returns how many leases ended.
    ///
    /// `nacked_until` is set if the holder itself returns the message: until when that waits. Otherwise the
    /// holder is told.
    pub(in crate::queue) fn end_and_return(
        &mut self,
        context: &mut ApplyContext<'_>,
        token: Token,
        reason: ReturnReason,
        nacked_until: Option<TimestampMs>,
    ) -> usize {
        let Some(lease) = self.messages.leases().get(token) else { return 0 };
        let (number, sequence, by_holder) = (lease.consumer, lease.sequence, nacked_until.is_some());
        let keeps_deferred = lease.keeps_deferred();
        let awaits_receive = lease.leaves_dead_letter_to_receive() && self.may_dead_letter(sequence);
        // A consumer that closes has acknowledged what it worked on: the other messages only reached its
        // client.
        if lease.is_auto_ack() && !by_holder && reason != ReturnReason::ConsumerClosed {
            self.end_auto_acked(context, token, reason);
            return 1;
        }
        let is_loss = matches!(reason, ReturnReason::ConsumerLost | ReturnReason::Expired);
        if is_loss && context.level >= SUSPECTS_LEVEL && !self.settings().count_all_deliveries {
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
            self.messages.step_aside(&mut self.consumers, sequence);
        }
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
        if is_exhausted {
            self.messages.park_in_chain(&mut self.consumers, sequence);
        }
        self.conflate_group_of(context.topic.as_deref(), sequence);
        ended
    }

    /// Completes the end of a lease behind a message that has returned as `end` says.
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

    /// Whether the deliveries behind a failed one count as attempts with `dead_letter_at_receive`, as in SQS.
    pub(in crate::queue) fn counts_whole_batches(&self, level: u32) -> bool {
        level >= GROUP_MODES_LEVEL && self.settings().batch_by_group && self.settings().count_all_deliveries
    }

    /// Whether the messages behind a returned one wait until their leases would have ended. A consumer
    /// without a stream does not hear that it has lost them, and may still work on them.
    fn keeps_deadlines(&self, holder: u64, reason: ReturnReason) -> bool {
        self.settings().batch_by_group
            && matches!(reason, ReturnReason::Nacked | ReturnReason::Expired)
            && self
                .consumers
                .get(holder)
                .is_some_and(|holder| matches!(holder.phase, ConsumerPhase::Unary(_)))
    }

    /// Ends the lease of a message that has had all its attempts: it goes to the dead-letter target, or is
    /// parked.
    fn dead_letter_or_park(&mut self, token: Token, end: LeaseEnd, level: u32) {
        match self.dead_letter_target(LeaveReason::MaxDeliveries) {
            Some(target) => {
                let (reason, left_ms) = (LeaveReason::MaxDeliveries, end.now_ms);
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

fn deferral_at(level: u32) -> ParkReason {
    if level >= FAILED_PARKS_LEVEL { ParkReason::Awaited } else { ParkReason::Deferred }
}
