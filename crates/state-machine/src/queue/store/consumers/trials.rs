//! *Trials*: while a consumer has a suspected poison message in flight, its in-flight limit is lowered, so
//! that another crash points to few messages. The limit grows again like TCP's slow start.
//! `delivery::suspects` has the rules.

use super::Consumers;
use crate::command::SettleAction;
use crate::ids::{TimestampMs, Token};
use crate::limits::WINDOW_MESSAGES_MAX;
use crate::queue::delivery::suspects::LossRecord;

impl Consumers {
    /// The in-flight limit for the next trial; 0 means 1. Stored in the queue's row.
    pub(in crate::queue) fn slow_start(&self) -> u32 {
        self.slow_start
    }

    /// When the first trial ends.
    pub(in crate::queue) fn first_trial_end_ms(&self) -> Option<TimestampMs> {
        self.trials.if_allocated()?.first().map(|(until_ms, _)| *until_ms)
    }

    /// Records that a consumer was lost, or let the lease `token` expire. Returns whether it had nothing else
    /// in flight. `is_only` says that it has no other unsettled lease at this moment.
    pub(in crate::queue::store) fn record_loss(&mut self, number: u64, token: Token, is_only: bool) -> bool {
        let Some(consumer) = self.touch(number) else { return false };
        // Leases that are lost together end one by one, so the last of them looks as if it had been alone.
        let is_alone = is_only && token > consumer.lost_through;
        if !is_alone {
            consumer.lost_through = consumer.lost_through.max(consumer.last_lease);
        }
        is_alone
    }

    /// Limits the next trials to one message each, because a suspect may have crashed its consumer.
    pub(in crate::queue::store) fn reset_slow_start(&mut self) {
        self.slow_start = 0;
    }

    /// Starts a trial for a consumer that has just got a suspect, replacing any current trial.
    pub(in crate::queue::store) fn begin_trial(
        &mut self,
        number: u64,
        losses: LossRecord,
        now_ms: TimestampMs,
    ) {
        // A message that was in several losses is tried alone.
        let in_flight_max = if losses.suspicion() > 1 { 1 } else { self.slow_start.max(1) };
        let until_ms = now_ms.saturating_add(losses.trial_ms());
        self.end_trial(number);
        if let Some(consumer) = self.touch(number) {
            consumer.in_flight_max = in_flight_max;
            consumer.trial_until_ms = until_ms;
            self.trials.insert((until_ms, number));
        }
    }

    /// Ends a consumer's trial, so that its full window applies again.
    pub(super) fn end_trial(&mut self, number: u64) {
        let Some(until_ms) =
            self.get(number).filter(|known| known.is_on_trial()).map(|known| known.trial_until_ms)
        else {
            return;
        };
        self.trials.remove(&(until_ms, number));
        if let Some(consumer) = self.touch(number) {
            consumer.in_flight_max = u32::MAX;
            consumer.trial_until_ms = 0;
        }
    }

    /// Ends the trials that have timed out, at most `budget`. The suspects that their consumers still hold
    /// count as survived.
    pub(in crate::queue) fn end_trials(&mut self, now_ms: TimestampMs, budget: &mut usize) {
        while *budget > 0
            && let Some((_, number)) = self.trials.first().copied().filter(|(until, _)| *until <= now_ms)
        {
            let survivors = self.get(number).map_or(0, |consumer| consumer.suspects);
            self.end_trial(number);
            self.grow_slow_start(survivors);
            *budget -= 1;
        }
    }

    /// Raises the limit for trials if this settle of a suspect shows that its consumer has processed it and
    /// survived.
    pub(in crate::queue) fn record_survivor(&mut self, action: SettleAction) {
        let has_survived = match action {
            SettleAction::Ack | SettleAction::Nack | SettleAction::Reject | SettleAction::Defer => true,
            SettleAction::Unspecified
            | SettleAction::Extend
            | SettleAction::Release
            | SettleAction::ParkDamaged => false,
        };
        self.grow_slow_start(u32::from(has_survived));
    }

    fn grow_slow_start(&mut self, survivors: u32) {
        if survivors > 0 {
            self.slow_start = self.slow_start.max(1).saturating_add(survivors).min(WINDOW_MESSAGES_MAX);
        }
    }
}
