//! The life cycle of a consumer's stream: `Attach`, `Detach`, `SetWindow`, and the detach of all streams when
//! the leader changes.
//!
//! A consumer keeps its id across reconnects, and each attach has a higher *incarnation*. Inside the queue it
//! is known by a *number*. When its stream breaks, the consumer keeps its leases for a grace period
//! (`resume_ms`). If it attaches again in time, the deliveries that it did not get are resent.

use phalanx_levels::Feature;

use super::grace::grace_end;
use crate::books::EndReason;
use crate::command::{Attach, Detach, DetachWait, SetWindow, TokenRange};
use crate::ids::{Id128, TimestampMs, Token};
use crate::limits::{
    CONSUMERS_PER_QUEUE_MAX, IN_FLIGHT_TOKENS_MAX, RECEIVERS_PER_QUEUE_MAX, RESUME_MAX_MS, SETTLE_RANGES_MAX,
};
use crate::queue::store::consumers::{Consumer, ConsumerPhase, StreamOptions};
use crate::queue::{ApplyContext, Queue};
use crate::reply::{Effect, Rejection, Reply, ReturnReason, SettleResult};

impl Queue {
    /// Starts or resumes a stream. The reply lists the leases that the client believes it has, but has lost.
    pub(crate) fn attach(&mut self, context: &mut ApplyContext<'_>, attach: &Attach) -> Reply {
        if attach.consumer == (Id128 { hi: 0, lo: 0 }) {
            return Reply::Rejected(Rejection::Invalid("an id of zero is no identity".into()));
        }
        if attach.in_flight.len() > SETTLE_RANGES_MAX {
            return Reply::Rejected(Rejection::Invalid("too many ranges of held tokens".into()));
        }
        let mut options = stream_options(attach, context.level);
        // The leases of a consumer with a hold on a group last as long as the hold, even if the stream
        // breaks.
        match self.live_hold(attach.consumer, context.now_ms) {
            Ok(_) => options.keep_leases = true,
            Err(rejection) if attach.held => return Reply::Rejected(rejection),
            Err(_) => {}
        }
        if let Err(rejection) = self.admit_stream(attach.consumer, options, context.now_ms) {
            return Reply::Rejected(rejection);
        }
        self.record_use(context.now_ms);
        self.return_orphaned_leases(context, attach.consumer);
        let number = match self.prepare_consumer(context, attach) {
            Ok(number) => number,
            Err(rejection) => return Reply::Rejected(rejection),
        };
        // Both of these read the state of the previous stream, which `consumers.attach` overwrites.
        let seen_through = self.last_possibly_seen(number, attach);
        let join_order = self.join_order_of(context, number);
        self.consumers.attach(number, attach, join_order);
        let group_window_before = self.consumers.get(number).map(|consumer| consumer.options.group_window);
        self.consumers.set_options(number, options);
        if options.retired {
            self.leave_groups(number);
            self.expire_if_abandoned(context.now_ms);
        } else {
            self.idle_expiry.note_consumer();
        }
        self.set_modes(number, attach.group_mode(), attach.returns_last, context.level);
        if group_window_before != Some(options.group_window) {
            self.messages.refresh_offers_to(&mut self.consumers, number);
        }
        self.expect_receipts(number, attach.receipts && attach.keep_leases);
        self.consumers.begin_credit(number, attach.credit);
        let held = expand_ranges(&attach.in_flight);
        let lost = self.lost_tokens(context, number, &held);
        // Resend before assigning new messages, so that the stream gets its tokens in order.
        self.resend_deliveries(context, number, attach, &held, seen_through);
        self.assign(context);
        // A client with credit attaches again without any, and names it after its outstanding settles.
        if options.retired || attach.credit.is_none_or(|credit| credit.messages > 0) {
            self.catch_up(context, number, true);
        }
        Reply::Attached { lost }
    }

    /// Returns the consumer's number, and adds the consumer if it is new. Closes its previous stream, and
    /// ends its leases if its grace period is over.
    fn prepare_consumer(
        &mut self,
        context: &mut ApplyContext<'_>,
        attach: &Attach,
    ) -> Result<u64, Rejection> {
        let Some(number) = self.consumers.number_of(attach.consumer) else {
            let is_full = if Feature::ReceiverOptions.is_in(context.level) {
                // Count streams separately, so that consumers without a stream cannot use up their limit.
                self.consumers.attached_count() >= CONSUMERS_PER_QUEUE_MAX
                    || self.consumers.len() >= RECEIVERS_PER_QUEUE_MAX + CONSUMERS_PER_QUEUE_MAX
            } else {
                self.consumers.len() >= CONSUMERS_PER_QUEUE_MAX
            };
            if is_full {
                return Err(Rejection::TooManyConsumers);
            }
            return Ok(self.consumers.add(Consumer::new(attach.consumer, ConsumerPhase::Attached)));
        };
        let Some(consumer) = self.consumers.get(number) else { return Ok(number) };
        if consumer.attached() && consumer.incarnation > attach.incarnation {
            return Err(Rejection::ConsumerReplaced);
        }
        if consumer.attached() && consumer.incarnation < attach.incarnation {
            context.effects.push(Effect::Detached {
                uid: self.uid(),
                consumer: attach.consumer,
                incarnation: consumer.incarnation,
            });
        }
        if consumer.has_timed_out(context.now_ms) {
            // The grace period is over, although the sweep has not reached this consumer yet.
            self.end_leases_of(context, number, ReturnReason::ConsumerLost, usize::MAX);
        }
        Ok(number)
    }

    /// Those of the `held` tokens that are not live leases of the consumer.
    fn lost_tokens(&self, context: &ApplyContext<'_>, number: u64, held: &[Token]) -> Vec<Token> {
        let lost = |token: &&Token| {
            self.messages
                .leases()
                .get(**token)
                .is_none_or(|lease| lease.consumer != number || !self.is_live(lease, context.now_ms))
        };
        held.iter().filter(lost).copied().collect()
    }

    /// The highest token that the application may have seen. Only the process that had the consumer's
    /// previous stream can rule any token out: another process with the same consumer id does not know what
    /// that stream delivered.
    fn last_possibly_seen(&self, number: u64, attach: &Attach) -> Token {
        let previous = self.consumers.get(number).map_or(0, |consumer| consumer.incarnation);
        match attach.progress.as_deref() {
            Some(progress)
                if (progress.first_incarnation.max(1)..=attach.incarnation).contains(&previous) =>
            {
                progress.last_token
            }
            _ => Token::MAX,
        }
    }

    /// Resends every live lease that the client did not list in `held`, with the same token and attempt. An
    /// auto-acknowledged message must not arrive twice, so its lease ends instead if its token is at most
    /// `seen_through`.
    fn resend_deliveries(
        &mut self,
        context: &mut ApplyContext<'_>,
        number: u64,
        attach: &Attach,
        held: &[Token],
        seen_through: Token,
    ) {
        let now_ms = context.now_ms;
        let missing: Vec<(Token, bool)> = self
            .leases_of(number)
            .filter(|(token, lease)| self.is_live(lease, now_ms) && held.binary_search(token).is_err())
            .filter(|(token, lease)| *token > attach.received_through && !lease.has_waiting_ack())
            .filter(|(_, lease)| attach.credit.is_none() || !lease.keeps_deferred())
            .map(|(token, lease)| (token, lease.is_auto_ack() && token <= seen_through))
            .collect();
        for (token, is_last) in missing {
            if is_last {
                self.end_and_remove(token, SettleResult::LeaseOver, EndReason::Acked);
            } else if let Some(delivery) = self.delivery_to_resend(token, context.topic.as_deref()) {
                self.consumers.spend_credit(number, self.messages.bytes_of(delivery.sequence));
                context.effects.push(Effect::Deliver {
                    uid: self.uid(),
                    consumer: attach.consumer,
                    incarnation: attach.incarnation,
                    delivery,
                });
            }
        }
    }

    /// Ends a stream. A clean detach returns the consumer's messages at once. Otherwise its grace period
    /// starts.
    pub(crate) fn detach(&mut self, context: &mut ApplyContext<'_>, detach: &Detach) -> Reply {
        if detach.process_gone {
            self.return_leases_of_process(context, detach.consumer);
        }
        if detach.process_gone || detach.wait() == DetachWait::EndForProcess {
            self.end_waits_of_process(context, detach.consumer);
            return Reply::Done;
        }
        let Some(number) = self.consumers.number_of(detach.consumer) else { return Reply::Done };
        let current = self.consumers.get(number).filter(|one| one.incarnation == detach.incarnation);
        let is_attached = current.is_some_and(Consumer::attached);
        // A detach during an extensible grace period renews it: see `grace`. Any other stale detach does
        // nothing.
        if !detach.clean && current.and_then(grace_end).is_some_and(|end_ms| end_ms > context.now_ms) {
            self.keep_for_resume(number, context.now_ms, context.level);
        } else if !is_attached {
            return Reply::Done;
        }
        let until_ms = context.now_ms.saturating_add(self.settings().resume_ms);
        self.record_use(context.now_ms);
        if detach.clean {
            self.disown_groups(number);
            // Keep the consumer for a while, so that retried settles still get their remembered results.
            self.consumers.set_phase(number, ConsumerPhase::Unary(until_ms));
            self.end_leases_of(context, number, ReturnReason::ConsumerClosed, usize::MAX);
            self.expire_if_abandoned(context.now_ms);
        } else {
            self.consumers.set_phase(number, self.detached_phase(number, context.now_ms));
        }
        let is_awaited = !detach.clean && detach.wait() == DetachWait::Begin;
        if is_attached && is_awaited {
            self.await_consumer(number, context.now_ms);
        }
        self.assign(context);
        if is_attached && !is_awaited {
            self.end_waits(context, &[number]);
        }
        Reply::Done
    }

    pub(crate) fn has_attached(&self) -> bool {
        self.consumers.iter().any(|(_, consumer)| consumer.attached())
    }

    /// Detaches all streams and starts their grace periods, when the leader changes or the queue is closed
    /// for a move.
    pub(crate) fn detach_all(&mut self, context: &mut ApplyContext<'_>) {
        let attached = self.consumers.iter().filter(|(_, consumer)| consumer.attached());
        let attached: Vec<u64> = attached.map(|(number, _)| number).collect();
        self.record_use(context.now_ms);
        for number in attached {
            self.keep_for_resume(number, context.now_ms, context.level);
            self.consumers.set_phase(number, self.detached_phase(number, context.now_ms));
            if let Some(consumer) = self.consumers.get(number) {
                let incarnation = consumer.incarnation;
                let consumer = consumer.id;
                context.effects.push(Effect::Detached { uid: self.uid(), consumer, incarnation });
            }
        }
        self.refresh_consumers();
    }

    /// The length of a consumer's reconnect grace period, ms.
    pub(in crate::queue) fn resume_ms_of(&self, number: u64) -> u64 {
        let least_ms = self.consumers.get(number).map_or(0, |consumer| consumer.options.resume_min_ms);
        self.settings().resume_ms.max(least_ms)
    }

    /// Restarts the grace periods of detached consumers after a migration, during which nobody could attach.
    pub(crate) fn restart_resume_times(&mut self, now_ms: TimestampMs) {
        let extended: Vec<(u64, TimestampMs)> = self
            .consumers
            .iter()
            .filter_map(|(number, consumer)| {
                let until_ms = now_ms.saturating_add(self.resume_ms_of(number));
                matches!(consumer.phase, ConsumerPhase::Detached(until) if until < until_ms)
                    .then_some((number, until_ms))
            })
            .collect();
        for (number, until_ms) in extended {
            self.consumers.set_phase(number, ConsumerPhase::Detached(until_ms));
        }
        self.restart_waits(now_ms);
        self.record_use(now_ms);
        self.refresh_consumers();
    }

    pub(crate) fn has_consumers(&self) -> bool {
        self.consumers.len() > 0
    }

    /// Ends all grace periods after a restore, because the other cluster's consumers will not reconnect. The
    /// sweep then ends their leases.
    pub(crate) fn expire_consumers(&mut self, context: &ApplyContext<'_>) {
        let numbers: Vec<u64> = self.consumers.iter().map(|(number, _)| number).collect();
        for number in numbers {
            self.consumers.set_phase(number, ConsumerPhase::Detached(context.now_ms));
            self.consumers.set_wait(number, None);
        }
        self.refresh_consumers();
    }

    /// The number of the consumer, if this incarnation is its current stream.
    pub(in crate::queue) fn attached_stream(&self, id: Id128, incarnation: u64) -> Result<u64, Rejection> {
        let number = self.consumers.number_of(id).ok_or(Rejection::NotAttached)?;
        match self.consumers.get(number).filter(|consumer| consumer.attached()) {
            Some(consumer) if consumer.incarnation == incarnation => Ok(number),
            Some(consumer) if consumer.incarnation > incarnation => Err(Rejection::ConsumerReplaced),
            _ => Err(Rejection::NotAttached),
        }
    }

    pub(crate) fn set_window(&mut self, context: &mut ApplyContext<'_>, window: &SetWindow) -> Reply {
        let number = match self.attached_stream(window.consumer, window.incarnation) {
            Ok(number) => number,
            Err(rejection) => return Reply::Rejected(rejection),
        };
        self.consumers.set_window(number, window.window_messages, window.window_bytes);
        if window.retire {
            self.retire(number, context.now_ms);
        }
        self.assign(context);
        if window.retire {
            self.end_waits(context, &[number]);
        }
        Reply::Done
    }

    /// Ends up to `budget` leases of a consumer, the oldest first. Returns how many ended.
    pub(in crate::queue) fn end_leases_of(
        &mut self,
        context: &mut ApplyContext<'_>,
        number: u64,
        reason: ReturnReason,
        budget: usize,
    ) -> usize {
        let mut ended = 0;
        while ended < budget {
            let token = self.consumers.get(number).map_or(0, |consumer| consumer.first_lease);
            if token == 0 {
                break;
            }
            ended += self.end_and_return(context, token, reason, None).max(1);
        }
        ended
    }
}

fn stream_options(attach: &Attach, level: u32) -> StreamOptions {
    StreamOptions {
        exclusive: attach.exclusive && !attach.retired,
        retired: attach.retired,
        negative_priority: attach.negative_priority,
        keep_leases: attach.keep_leases,
        // Below this level, a priority only chooses the single active consumer.
        prioritized: attach.priority > 0 && Feature::GatewayOptions.is_in(level),
        selective: attach.selective,
        group_window: attach.group_window,
        resume_min_ms: attach.resume_min_ms.min(RESUME_MAX_MS),
    }
}

/// The tokens of the ranges, sorted and without duplicates, up to [`IN_FLIGHT_TOKENS_MAX`].
fn expand_ranges(ranges: &[TokenRange]) -> Vec<Token> {
    let mut tokens: Vec<Token> =
        ranges.iter().flat_map(|range| range.first..=range.last).take(IN_FLIGHT_TOKENS_MAX).collect();
    tokens.sort_unstable();
    tokens.dedup();
    tokens
}
