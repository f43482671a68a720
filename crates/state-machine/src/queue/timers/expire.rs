//! The *sweep*: the timer work at the start of an entry. It ends leases and delays, expires messages, removes
//! consumers that did not reconnect, and evicts expired ids.
//!
//! The work of one entry is bounded. What is left is due at once in the next entry.

use crate::ids::{Sequence, TimestampMs, Token};
use crate::limits::{DROPS_PER_COMMAND_MAX, FORGET_STEP_MS};
use crate::queue::store::consumers::ConsumerPhase;
use crate::queue::{ApplyContext, Queue};
use crate::reply::ReturnReason;
use crate::wall_clock::ApplyTime;

/// The first thing that is due.
enum DueTimer {
    Hold(u64),
    Lease(Token),
    Delay(TimestampMs, Sequence),
    WallClockDelay(TimestampMs, Sequence),
    Consumer(u64),
    Expiry(Sequence),
}

impl Queue {
    /// Ends up to `budget` due leases, delays and messages, forgets up to `forget` ids, and assigns what
    /// became ready.
    ///
    /// `shift_ms` is 0, except in the copy of a moving queue: see [`Self::forget_due_ms`].
    pub(crate) fn sweep(
        &mut self,
        context: &mut ApplyContext<'_>,
        budget: &mut usize,
        forget: &mut usize,
        shift_ms: i64,
    ) {
        self.end_leftovers(context, budget);
        self.consumers.end_trials(context.now_ms, budget);
        self.consumers.expire_results(context.now_ms, budget);
        *budget = self.revise(context.now_ms, *budget);
        *budget = budget.saturating_sub(self.end_due_waits(context));
        while *budget > 0 {
            let Some(due) = self.first_due(context.now()) else {
                if !self.pull_for_expiry(context) {
                    break;
                }
                *budget -= 1;
                continue;
            };
            let ended = match due {
                DueTimer::Hold(number) => self.end_hold(context, number, ReturnReason::Expired),
                DueTimer::Delay(_, sequence) | DueTimer::WallClockDelay(_, sequence)
                    if self.messages.schedule_mark(sequence).is_held() =>
                {
                    self.mark_due(sequence, context.wall);
                    1
                }
                DueTimer::Lease(token) => self.end_and_return(context, token, ReturnReason::Expired, None),
                DueTimer::Delay(due_ms, sequence) => {
                    self.record_send(context.now_ms);
                    self.end_delay(due_ms, sequence);
                    1
                }
                DueTimer::WallClockDelay(due_ms, sequence) => {
                    self.record_send(context.now_ms);
                    self.end_wall_clock_delay(context.wall, due_ms, sequence);
                    1
                }
                DueTimer::Expiry(sequence) => {
                    self.expire_message(sequence, context.now());
                    1
                }
                DueTimer::Consumer(number) => self.end_consumer(context, number, *budget),
            };
            *budget = budget.saturating_sub(ended.max(1));
        }
        if self.forget_due_ms(shift_ms).is_some_and(|due| due <= context.now_ms) {
            self.idempotency.forget(&self.messages, context.now_ms, forget);
            self.forget_record_producers(context.now_ms, forget);
        }
        self.fire_schedules(context.now());
        self.evict_overflow(context.now(), DROPS_PER_COMMAND_MAX);
        self.expire_if_idle(context.now());
        self.retain(context.now_ms, 0);
        if self.is_untrimmed() {
            self.trim(0);
        }
        self.assign_and_evict(context, 0);
    }

    /// The earliest due timer. On a tie the order is leases, delays, consumers, expired messages. Of two
    /// delays that end together the earlier message goes first, whichever clock each uses.
    fn first_due(&self, now: ApplyTime) -> Option<DueTimer> {
        let lease =
            self.messages.leases().first_deadline().map(|(due, token)| (due, 0, 0, DueTimer::Lease(token)));
        let delay = self
            .messages
            .delayed()
            .first()
            .map(|(due, sequence)| (due, 1, sequence, DueTimer::Delay(due, sequence)));
        let date = self.messages.delayed().first_by_wall().map(|(due, sequence)| {
            (now.wall.machine_ms(due), 1, sequence, DueTimer::WallClockDelay(due, sequence))
        });
        let consumer =
            self.consumers.first_due().map(|(due, number)| (due, 2, 0, DueTimer::Consumer(number)));
        let expiry = self.next_expiry().map(|(due, sequence)| (due, 3, 0, DueTimer::Expiry(sequence)));
        // It comes before its leases, which have the same deadline.
        let hold =
            self.consumers.first_hold_deadline().map(|(due, number)| (due, -1, 0, DueTimer::Hold(number)));
        let first = [hold, lease, delay, date, consumer, expiry]
            .into_iter()
            .flatten()
            .min_by_key(|(due, kind, sequence, _)| (*due, *kind, *sequence))?;
        (first.0 <= now.ms).then_some(first.3)
    }

    /// Handles the timeout of a consumer without a stream. Returns how many leases ended.
    fn end_consumer(&mut self, context: &mut ApplyContext<'_>, number: u64, budget: usize) -> usize {
        self.disown_groups(number);
        let Some(consumer) = self.consumers.get(number) else { return 1 };
        let had_stream = matches!(consumer.phase, ConsumerPhase::Detached(_));
        let mut ended = 1;
        if let Some(hold) = &consumer.hold {
            self.consumers.set_phase(number, ConsumerPhase::Unary(hold.deadline_ms));
        } else if had_stream && let Some(confirmed @ 1..) = consumer.confirmed_through {
            ended = self.release_unconfirmed(context, number, confirmed, budget);
        } else if consumer.in_flight > 0 && (!had_stream || consumer.options.keep_leases) {
            let later_ms = context.now_ms.saturating_add(self.settings().resume_ms);
            self.consumers.set_phase(number, ConsumerPhase::Unary(later_ms));
        } else {
            ended = self.end_leases_of(context, number, ReturnReason::ConsumerLost, budget);
            if self.consumers.get(number).is_none_or(|consumer| consumer.in_flight > 0) {
                return ended;
            }
            self.consumers.remove(number);
        }
        if had_stream {
            self.expire_if_abandoned(context.now_ms);
        }
        ended
    }

    /// When remembered ids should be freed: in steps, so that they cause few ticks. The copy of a moving
    /// queue, whose times are ahead by `shift_ms`, must keep the steps of its source.
    pub(in crate::queue) fn forget_due_ms(&self, shift_ms: i64) -> Option<TimestampMs> {
        let first = self
            .idempotency
            .due_ms(&self.messages)
            .into_iter()
            .chain(self.record_producers_due_ms())
            .min()?;
        let steps = first.saturating_add_signed(shift_ms.saturating_neg()).div_ceil(FORGET_STEP_MS);
        Some(steps.saturating_mul(FORGET_STEP_MS).saturating_add_signed(shift_ms))
    }
}
