//! `Settle`: acknowledges, returns, rejects, defers or extends the leases of one consumer.
//!
//! Each lease is named by its token, singly or in a range. Settling is idempotent: the consumer's recent
//! results are remembered, so a retry gets the same result. Tokens are never reused, so an old token never
//! affects a later delivery.

use std::collections::BTreeSet;
use std::iter::Peekable;

use phalanx_levels::Feature;

use crate::books::EndReason;
use crate::command::{AckOrder, GroupMode, LateAck, Settle, SettleAction, SettleItem, TokenRange};
use crate::ids::{TimestampMs, Token};
use crate::limits::{
    LEASE_MAX_MS, REJECT_DETAILS_STORED_BYTES_MAX, SETTLE_ITEMS_MAX, SETTLE_OUTCOMES_MAX, SETTLE_RANGES_MAX,
    SETTLE_STEPS_MAX,
};
use crate::queue::store::consumers::ConsumerPhase;
use crate::queue::store::messages::{Lease, LeaseRun};
use crate::queue::{ApplyContext, Queue};
use crate::reply::{Rejection, Reply, ReturnReason, SettleOutcome, SettleResult};

/// An item of a settle, and the consumer that sent it.
#[derive(Clone, Copy)]
struct Settlement<'a> {
    /// The consumer's number; `None` if the queue does not know the consumer.
    consumer: Option<u64>,
    action: SettleAction,
    item: &'a SettleItem,
    /// The message and attempt to use if the lease has already ended. Only for single tokens.
    late: Option<LateAck>,
}

impl Queue {
    /// Applies a `Settle`, and then fills the capacity that it has freed with new deliveries.
    pub(crate) fn settle(&mut self, context: &mut ApplyContext<'_>, settle: &Settle) -> Reply {
        let reply = self.settle_without_assigning(context, settle);
        if matches!(reply, Reply::Settled { .. }) {
            self.assign(context);
            if self.consumers.has_waits() {
                self.catch_up_after_settle(context, settle.consumer);
            }
        }
        reply
    }

    /// Whether this consumer's nacks return only their own message, and leave the later leases of its group
    /// in place.
    pub(crate) fn returns_singly(&self, settle: &Settle) -> bool {
        let consumer =
            self.consumers.number_of(settle.consumer).and_then(|number| self.consumers.get(number));
        consumer.is_some_and(|consumer| consumer.group_mode == GroupMode::KeepLeases)
    }

    /// Settles without delivering new messages. A [`Self::settle`] must follow in the same command.
    pub(crate) fn settle_without_assigning(
        &mut self,
        context: &mut ApplyContext<'_>,
        settle: &Settle,
    ) -> Reply {
        if let Err(rejection) = check_items(settle, Feature::LostBodies.is_in(context.level)) {
            return Reply::Rejected(rejection);
        }
        let number = self.consumers.number_of(settle.consumer);
        if let Some(number) = number {
            self.record_activity(context, number);
            self.record_receipts(number, &settle.items);
            self.record_use(context.now_ms);
        }
        let mut outcomes = Vec::new();
        let mut steps = SETTLE_STEPS_MAX;
        for item in &settle.items {
            let Ok(action) = SettleAction::try_from(item.action) else { continue };
            let how = Settlement { consumer: number, action, item, late: None };
            // Adjacent single tokens are settled together, so that their acks can form runs.
            for ranges in item.tokens.chunk_by(|a, b| is_single(a) && is_single(b)) {
                if outcomes.len() >= SETTLE_OUTCOMES_MAX {
                    break;
                }
                match (ranges, number) {
                    ([wide], Some(number)) if !is_single(wide) => {
                        let tokens = self.own_tokens(number, *wide, &mut steps);
                        self.settle_all(context, how, tokens.into_iter(), &mut outcomes);
                    }
                    ([wide], None) if !is_single(wide) => {}
                    (singles, _) => {
                        let tokens = singles.iter().map(|single| single.first);
                        self.settle_all(
                            context,
                            Settlement { late: item.late, ..how },
                            tokens,
                            &mut outcomes,
                        );
                    }
                }
            }
            if item.up_to != 0
                && let Some(number) = number.filter(|_| outcomes.len() < SETTLE_OUTCOMES_MAX)
            {
                let tokens = self.live_up_to(context, number, item.up_to, &mut steps);
                self.settle_all(context, how, tokens.into_iter(), &mut outcomes);
            }
        }
        if let Some(number) = number.filter(|_| Feature::Forgetting.is_in(context.level)) {
            self.consumers.mark_results(number, context.now_ms);
        }
        Reply::Settled { outcomes }
    }

    /// Checks that a transaction can settle all the deliveries that this part of it names.
    pub(crate) fn check_settle(
        &self,
        settle: &Settle,
        now_ms: TimestampMs,
        level: u32,
    ) -> Result<(), Rejection> {
        check_items(settle, false)?;
        let mut seen = BTreeSet::new();
        let number = self.consumers.number_of(settle.consumer);
        for item in &settle.items {
            let ends = [SettleAction::Ack, SettleAction::Reject].map(i32::from).contains(&item.action);
            let returns = Feature::Holds.is_in(level)
                && item.action() != SettleAction::Extend
                && item.group_state.is_none();
            let single = item.tokens.iter().all(is_single) && item.up_to == 0;
            if !(ends || returns) || !single || self.binding_target().is_some() {
                let text = if Feature::Holds.is_in(level) {
                    "a transaction settles single deliveries, and only an ack or a reject sets a state"
                } else {
                    "a transaction acknowledges or rejects single deliveries"
                };
                return Err(Rejection::Invalid(text.into()));
            }
            if item.expired {
                return Err(Rejection::Invalid("a transaction rejects no delivery as expired".into()));
            }
            if item.ack_order() != AckOrder::Any {
                return Err(Rejection::Invalid("the acks of a transaction have no ack_order".into()));
            }
            for TokenRange { first: token, .. } in &item.tokens {
                let lease = self.messages.leases().get(*token).filter(|lease| Some(lease.consumer) == number);
                let is_live =
                    lease.is_some_and(|lease| self.is_live(lease, now_ms) && !lease.has_waiting_ack());
                if !is_live || !seen.insert(*token) || seen.len() > SETTLE_OUTCOMES_MAX {
                    return Err(Rejection::LeaseOver { token: *token });
                }
            }
        }
        Ok(())
    }

    /// Applies one action to these tokens, and appends an outcome for each, up to the limit on outcomes.
    fn settle_all(
        &mut self,
        context: &mut ApplyContext<'_>,
        how: Settlement<'_>,
        tokens: impl ExactSizeIterator<Item = Token>,
        outcomes: &mut Vec<SettleOutcome>,
    ) {
        let mut tokens = tokens.take(SETTLE_OUTCOMES_MAX.saturating_sub(outcomes.len())).peekable();
        outcomes.reserve(tokens.len());
        while let Some(token) = tokens.next() {
            match self.live_lease(how.consumer, token, context.now_ms) {
                Ok(lease) => {
                    let mut run = LeaseRun::of(token, lease);
                    let result = self.settle_run(context, how, token, &mut run, &mut tokens);
                    outcomes.extend(run.tokens.iter().map(|token| SettleOutcome { token, result }));
                }
                Err(result) => {
                    let ordinary = SettleOutcome { token, result };
                    let result =
                        how.late.map_or(result, |late| self.settle_late(context, ordinary, how.item, late));
                    outcomes.push(SettleOutcome { token, result });
                }
            }
        }
    }

    /// The consumer's live leases up to the token `up_to`. Empty if the work budget `steps` is used up.
    fn live_up_to(
        &self,
        context: &ApplyContext<'_>,
        number: u64,
        up_to: Token,
        steps: &mut usize,
    ) -> Vec<Token> {
        let in_flight = self.consumers.get(number).map_or(0, |consumer| consumer.in_flight);
        if !spend_steps(steps, u64::from(in_flight)) {
            return Vec::new();
        }
        self.leases_of(number)
            .take_while(|(token, _)| *token <= up_to)
            .filter(|(_, lease)| self.is_live(lease, context.now_ms))
            .map(|(token, _)| token)
            .collect()
    }

    /// The tokens in a range for which the consumer has a lease or a remembered result, in ascending order.
    /// Empty if the work budget `steps` is used up.
    fn own_tokens(&self, number: u64, range: TokenRange, steps: &mut usize) -> Vec<Token> {
        let Some(consumer) = self.consumers.get(number) else { return Vec::new() };
        let width = range.last.saturating_sub(range.first);
        let in_flight = u64::from(consumer.in_flight);
        if !spend_steps(steps, width.min(in_flight)) {
            return Vec::new();
        }
        let remembered = consumer.settle_results.range(range.first, range.last);
        let mut tokens: Vec<Token> = remembered.into_iter().map(|(token, _)| token).collect();
        let before = tokens.len();
        tokens.reserve(width.saturating_add(1).min(in_flight) as usize);
        // Choose the cheaper way: look up each token of the range, or walk the consumer's leases.
        if width < in_flight {
            let own = |token: &Token| {
                self.messages.leases().get(*token).is_some_and(|lease| lease.consumer == number)
            };
            tokens.extend((range.first..=range.last).filter(own));
        } else {
            let leases = self.leases_of(number).map(|(token, _)| token);
            tokens.extend(
                leases.skip_while(|token| *token < range.first).take_while(|token| *token <= range.last),
            );
        }
        if before > 0 {
            tokens.sort_unstable();
            tokens.dedup();
        }
        tokens
    }

    /// The consumer's live lease with this token. Otherwise the result to report: the remembered one, or
    /// `LeaseOver`.
    fn live_lease(
        &self,
        number: Option<u64>,
        token: Token,
        now_ms: TimestampMs,
    ) -> Result<&Lease, SettleResult> {
        let number = number.ok_or(SettleResult::LeaseOver)?;
        let Some(lease) = self.messages.leases().get(token).filter(|lease| lease.consumer == number) else {
            let remembered =
                self.consumers.get(number).and_then(|consumer| consumer.settle_results.get(token));
            return Err(remembered.unwrap_or(SettleResult::LeaseOver));
        };
        if self.is_live(lease, now_ms) { Ok(lease) } else { Err(SettleResult::LeaseOver) }
    }

    /// Settles the live lease of `token`, which is the only lease in `run` at first. An ack extends the run
    /// with as many of the `following` tokens as can end together. Returns the result for the whole run.
    fn settle_run(
        &mut self,
        context: &mut ApplyContext<'_>,
        Settlement { action, item, .. }: Settlement<'_>,
        token: Token,
        run: &mut LeaseRun,
        following: &mut Peekable<impl Iterator<Item = Token>>,
    ) -> SettleResult {
        if let Some(result) = self.hold_back_settle(context, item, token, &run.first) {
            return result;
        }
        let sequence = run.first.sequence;
        let given_ms = run.first.granted_ms();
        if run.first.is_suspect() {
            self.consumers.record_survivor(action);
        }
        if let Some(state) = &item.group_state {
            self.set_group_state(token, state);
        }
        if let Some(changes) = &item.header_changes {
            self.messages.change_headers(sequence, changes);
        }
        match action {
            SettleAction::Ack => {
                // Group states and ack order are handled message by message, so such acks form no runs.
                if item.group_state.is_none() && item.ack_order() == AckOrder::Any {
                    self.messages.leases().grow_run(run, following);
                }
                self.ack_run(run, item.end_reason().or(EndReason::Acked));
                SettleResult::Acked
            }
            SettleAction::Reject if item.expired => self.expire_lease(context, token, &run.first),
            SettleAction::Reject => {
                self.end_and_reject(token, context.now_ms, context.level);
                if let Some(details) = &item.reject_details
                    && details.len() <= REJECT_DETAILS_STORED_BYTES_MAX
                {
                    self.messages.set_reject_details(sequence, details);
                }
                SettleResult::Rejected
            }
            SettleAction::Nack => {
                let until_ms = self.nacked_until(token, item.delay_ms, context.now_ms);
                self.end_and_return(context, token, ReturnReason::Nacked, Some(until_ms));
                SettleResult::Nacked
            }
            SettleAction::Release => {
                self.release_lease(context, token, &run.first, item);
                SettleResult::Nacked
            }
            SettleAction::Defer if item.failed => {
                self.end_and_park_failed(token, context.now_ms);
                SettleResult::Nacked
            }
            SettleAction::Defer => {
                self.end_and_defer(token, context.now_ms, context.level);
                if !Feature::Ends.is_in(context.level) {
                    self.messages.replace_expiry(sequence, None);
                }
                SettleResult::Nacked
            }
            SettleAction::ParkDamaged => {
                self.end_and_park_damaged(token, context.now_ms);
                SettleResult::Nacked
            }
            // Leases under a hold have the hold's deadline, which only a renewal of the hold can move.
            SettleAction::Extend if self.consumers.hold_of(run.first.consumer).is_some() => {
                SettleResult::Extended(run.first.deadline_ms)
            }
            SettleAction::Extend => {
                let lease_ms = if item.lease_ms == 0 { given_ms } else { item.lease_ms.min(LEASE_MAX_MS) };
                let deadline_ms = context.now_ms.saturating_add(lease_ms);
                self.messages.extend_lease(token, deadline_ms);
                SettleResult::Extended(deadline_ms)
            }
            SettleAction::Unspecified => SettleResult::LeaseOver,
        }
    }

    fn expire_lease(&mut self, context: &ApplyContext<'_>, token: Token, lease: &Lease) -> SettleResult {
        // The client of another consumer may have asked in time, and then somebody must get the message.
        if self.waits_for_other_than(lease.consumer) {
            return SettleResult::Extended(lease.deadline_ms);
        }
        self.end_and_expire(token, context.now_ms, context.level);
        SettleResult::Rejected
    }

    /// Returns a message without counting its delivery as an attempt.
    fn release_lease(
        &mut self,
        context: &mut ApplyContext<'_>,
        token: Token,
        lease: &Lease,
        item: &SettleItem,
    ) {
        if item.seen {
            self.messages.mark_seen(lease.sequence);
        }
        let may_wait = self.consumers.group_mode(lease.consumer).keeps_leases();
        let delay_ms = if may_wait { item.delay_ms.min(LEASE_MAX_MS) } else { 0 };
        let until_ms = context.now_ms.saturating_add(delay_ms);
        self.end_and_return(context, token, ReturnReason::ConsumerClosed, Some(until_ms));
    }

    #[inline]
    fn ack_run(&mut self, run: &LeaseRun, reason: EndReason) {
        self.end_and_remove_run(run, SettleResult::Acked, reason);
        if reason != EndReason::Acked {
            self.count_relabelled_acks(run.tokens.len().into());
        }
    }

    /// Restarts the idle timer of a consumer without a stream, so that its results stay remembered.
    fn record_activity(&mut self, context: &ApplyContext<'_>, number: u64) {
        let until_ms = context.now_ms.saturating_add(self.settings().resume_ms);
        if let Some(consumer) = self.consumers.get(number)
            && let ConsumerPhase::Unary(before) = consumer.phase
            && before < until_ms
        {
            self.consumers.set_phase(number, ConsumerPhase::Unary(until_ms));
        }
    }
}

fn is_single(range: &TokenRange) -> bool {
    range.first == range.last
}

/// Deducts the cost of examining `tokens` tokens from the budget `steps`. Returns `false` if too little is
/// left.
fn spend_steps(steps: &mut usize, tokens: u64) -> bool {
    let cost = usize::try_from(tokens).unwrap_or(usize::MAX).saturating_add(1);
    steps.checked_sub(cost).map(|left| *steps = left).is_some()
}

/// Validates all items first, so that an invalid settle is rejected as a whole before it changes anything.
fn check_items(settle: &Settle, may_park_damaged: bool) -> Result<(), Rejection> {
    let invalid = |text: &str| Err(Rejection::Invalid(text.into()));
    if settle.items.len() > SETTLE_ITEMS_MAX {
        return invalid("too many items in one settle");
    }
    let ranges: usize = settle.items.iter().map(|item| item.tokens.len()).sum();
    if ranges > SETTLE_RANGES_MAX {
        return invalid("too many token ranges in one settle");
    }
    let known = |item: &SettleItem| match SettleAction::try_from(item.action) {
        Ok(SettleAction::ParkDamaged) => may_park_damaged,
        Ok(SettleAction::Unspecified) | Err(_) => false,
        Ok(_) => true,
    };
    if settle.items.iter().all(known) { Ok(()) } else { invalid("a settle item without a known action") }
}
