//! `Settle` by the contract.

use std::collections::VecDeque;

use phalanx_levels::LEVEL;
use phalanx_state_machine::books::EndReason;
use phalanx_state_machine::command::{Growth, LateAck, Redrive, Settle, SettleAction, SettleItem};
use phalanx_state_machine::ids::{Id128, Token};
use phalanx_state_machine::limits::first_token;
use phalanx_state_machine::reply::{
    Effect, LeaveReason, Rejection, Reply, ReturnReason, SettleOutcome, SettleResult,
};

use super::queue::{Check, Lease, Message, MessageState, Queue, Stream, ensure};
use super::time::Effects;

/// Longest lease and longest delay.
pub const LONGEST_MS: u64 = 12 * 3_600_000;

/// The expected outcomes and effects of a settle, as far as they are determined.
#[derive(Default)]
struct Expected {
    /// `false`: the outcome may also be missing, or be `LeaseOver`.
    outcomes: VecDeque<(SettleOutcome, bool)>,
    ended: Vec<(Id128, Token)>,
}

impl Queue {
    pub fn settle(&mut self, now_ms: u64, settle: &Settle, reply: &Reply, effects: &mut Effects) -> Check {
        let action =
            |item: &SettleItem| SettleAction::try_from(item.action).unwrap_or(SettleAction::Unspecified);
        if settle.items.iter().any(|item| action(item) == SettleAction::Unspecified) {
            let refused = matches!(reply, Reply::Rejected(Rejection::Invalid(_)));
            ensure!(refused, "a settle without an action was answered {reply:?}");
            return Ok(());
        }
        let Reply::Settled { outcomes } = reply else { return Err(format!("answered {reply:?}")) };
        if let Some(consumer) = self.consumers.iter_mut().find(|consumer| consumer.id == settle.consumer)
            && let Stream::None { until_ms } = &mut consumer.stream
            && *until_ms > now_ms
        {
            *until_ms = now_ms + self.settings.resume_ms;
        }
        let mut expected = Expected::default();
        for item in &settle.items {
            for range in &item.tokens {
                self.settle_range(now_ms, settle.consumer, item, (range.first, range.last), &mut expected)?;
            }
            if item.up_to != 0 {
                let hand = self.in_flight(settle.consumer);
                let tokens: Vec<Token> =
                    hand.iter().map(|(token, _)| *token).filter(|token| *token <= item.up_to).collect();
                for token in tokens {
                    // One of them may end another, which then is not a live token any more, but was named.
                    self.settle_token(now_ms, settle.consumer, item, token, &mut expected)?;
                }
            }
        }
        same_outcomes(outcomes, expected.outcomes)?;
        take_lease_ended(effects, expected.ended, ReturnReason::GroupReturned)
    }

    /// Ends a lease because an earlier one of its group has ended at `ended_ms`, for the reason `cause`.
    pub fn return_orphan(&mut self, now_ms: u64, token: Token, cause: ReturnReason, ended_ms: u64) -> Check {
        let (place, lease) = self.find_token(token).ok_or("no lease")?;
        let is_receiver = self.consumer(lease.holder).is_some_and(|holder| match holder.stream {
            Stream::None { .. } => true,
            Stream::Broken { until_ms } => holder.keep_leases && until_ms < ended_ms,
            _ => false,
        });

        let keeps_deadline = self.settings.batch_by_group
            && is_receiver
            && !lease.auto_ack
            && !lease.ack_waits
            && matches!(cause, ReturnReason::Nacked | ReturnReason::Expired);
        if keeps_deadline && lease.dead_letter_at_receive && self.counts_whole_batches() {
            self.messages[place].record_attempt(now_ms, cause);
            self.messages[place].attempts += 1;
        }
        self.return_message(now_ms, token, ReturnReason::GroupReturned, SettleResult::LeaseOver)?;
        if keeps_deadline && lease.deadline_ms > now_ms {
            self.messages[place].state = MessageState::Delayed { until_ms: lease.deadline_ms };
        }
        Ok(())
    }

    fn counts_whole_batches(&self) -> bool {
        self.level >= LEVEL && self.settings.batch_by_group && self.settings.count_all_deliveries
    }

    /// How long a message waits after a nack without a delay.
    pub fn backoff_ms(&self, attempts: u32) -> u64 {
        let Some(backoff) = self.settings.backoff else { return 0 };
        let grown = match backoff.growth() {
            Growth::Fixed => backoff.delay_ms,
            Growth::Linear => backoff.delay_ms * u64::from(attempts),
            Growth::Exponential => backoff.delay_ms * 2_u64.pow(attempts - 1),
        };
        grown.min(backoff.delay_max_ms)
    }

    /// Parked messages are offered again, as if they were new.
    pub fn redrive(&mut self, redrive: &Redrive, reply: &Reply) -> Check {
        let all = redrive.sequences.is_empty();
        let mut count = 0;
        // In the order in which they were named.
        let mut chosen = redrive.sequences.clone();
        if all {
            chosen = self.messages.iter().map(|message| message.sequence).collect();
        }
        for sequence in chosen {
            let is_parked = |one: &Message| one.sequence == sequence && one.state == MessageState::Parked;
            let Some(place) = self.messages.iter().position(is_parked) else { continue };
            (self.messages[place].state, self.messages[place].attempts) = (MessageState::Ready, 0);
            self.messages[place].seen = false;
            if self.level >= LEVEL {
                (self.messages[place].unproven, self.messages[place].suspicion) = (0, 0);
            }
            self.assign_round(place);
            count += 1;
        }
        let left =
            self.messages.iter().filter(|message| message.state == MessageState::Parked).count() as u64;
        ensure!(
            *reply == Reply::Redriven { count, parked_count: left },
            "{count} of {left} more, answered {reply:?}"
        );
        Ok(())
    }

    fn settle_range(
        &mut self,
        now_ms: u64,
        caller: Id128,
        item: &SettleItem,
        (first, last): (Token, Token),
        expected: &mut Expected,
    ) -> Check {
        if first == last {
            self.settle_token(now_ms, caller, item, first, expected)?;
            if let Some(late) = item.late.filter(|_| self.level >= LEVEL) {
                let (outcome, is_sure) = expected.outcomes.back_mut().ok_or("no outcome")?;
                if matches!(outcome.result, SettleResult::LeaseOver | SettleResult::Nacked) {
                    outcome.result = self.settle_late(now_ms, first, item, late);
                    *is_sure = true;
                }
            }
            return Ok(());
        }
        let within = |token: &Token| (first..=last).contains(token);
        let mut tokens: Vec<Token> =
            self.in_flight(caller).iter().map(|(token, _)| *token).filter(within).collect();
        if let Some(consumer) = self.consumer(caller) {
            let remembered = consumer.settle_results.iter().chain(&consumer.uncertain_results);
            tokens.extend(remembered.map(|(token, _)| *token).filter(within));
        }
        tokens.sort_unstable();
        tokens.dedup();
        for token in tokens {
            self.settle_token(now_ms, caller, item, token, expected)?;
        }
        Ok(())
    }

    fn settle_late(&mut self, now_ms: u64, token: Token, item: &SettleItem, late: LateAck) -> SettleResult {
        let was_given = (first_token(self.uid)..self.next_token).contains(&token)
            && (1..self.next_sequence).contains(&late.sequence);
        if !was_given || self.find_token(token).is_some() {
            return SettleResult::LeaseOver;
        }
        let counts_whole_batches = self.counts_whole_batches();
        let finished_attempts = |one: &Message| {
            let is_cut_short = counts_whole_batches
                && matches!(one.state, MessageState::Delayed { .. })
                && one.reason == Some(ReturnReason::GroupReturned);
            one.attempts.saturating_sub(is_cut_short.into())
        };
        if item.action() == SettleAction::Nack {
            let message = self.messages.iter_mut().find(|one| {
                let waits = matches!(one.state, MessageState::Ready | MessageState::Delayed { .. });
                one.sequence == late.sequence
                    && waits
                    && one.reason.is_some()
                    && finished_attempts(one) <= late.attempt
            });
            let Some(message) = message else { return SettleResult::LeaseOver };
            message.state = match item.delay_ms {
                0 => MessageState::Ready,
                delay_ms => MessageState::Delayed { until_ms: now_ms + delay_ms },
            };
            return SettleResult::Nacked;
        }
        if let Some(index) = self.messages.iter().position(|one| one.sequence == late.sequence) {
            let message = &self.messages[index];
            if message.is_unavailable()
                || message.reason.is_none()
                || finished_attempts(message) > late.attempt
            {
                return SettleResult::LeaseOver;
            }
            self.remove_message(index, EndReason::Acked);
            self.totals.acked += 1;
        }
        SettleResult::Acked
    }

    /// How the settle of a token is answered that is not leased to the caller, and whether that is certain.
    fn remembered_outcome(&self, caller: Id128, token: Token) -> (SettleOutcome, bool) {
        let find = |list: &[(Token, SettleResult)]| {
            list.iter().find(|(known, _)| *known == token).map(|(_, result)| *result)
        };
        let known = self.consumer(caller);
        let sure = known.and_then(|consumer| find(&consumer.settle_results));
        let unsure = known.and_then(|consumer| find(&consumer.uncertain_results));
        let result = sure.or(unsure).unwrap_or(SettleResult::LeaseOver);
        (SettleOutcome { token, result }, sure.is_some() || unsure.is_none())
    }

    fn settle_token(
        &mut self,
        now_ms: u64,
        caller: Id128,
        item: &SettleItem,
        token: Token,
        expected: &mut Expected,
    ) -> Check {
        let lease = self.find_token(token).filter(|(_, lease)| lease.holder == caller);
        let Some((place, lease)) = lease else {
            expected.outcomes.push_back(self.remembered_outcome(caller, token));
            return Ok(());
        };
        let result = match self.hold_back(now_ms, place, lease, item) {
            Some(result) => result,
            None => self.settle_lease(now_ms, place, lease, item, expected)?,
        };
        self.finish_acks();
        expected.outcomes.push_back((SettleOutcome { token, result }, true));
        Ok(())
    }

    fn settle_lease(
        &mut self,
        now_ms: u64,
        place: usize,
        lease: Lease,
        item: &SettleItem,
        expected: &mut Expected,
    ) -> Check<SettleResult> {
        let Lease { token, holder: caller, .. } = lease;
        let action = SettleAction::try_from(item.action).map_err(|why| why.to_string())?;
        if lease.suspect {
            self.note_survivor(action);
        }
        let result = match action {
            SettleAction::Ack | SettleAction::Reject => {
                self.messages[place].record_attempt(now_ms, ReturnReason::Nacked);
                self.messages[place].clear_suspicion();
                let ack = action == SettleAction::Ack;
                if ack || !self.move_to_outbox(place, LeaveReason::Rejected) {
                    self.messages.remove(place);
                    self.note_end(if ack { EndReason::Acked } else { EndReason::Rejected });
                }
                self.totals.acked += u64::from(ack);
                let result = if ack { SettleResult::Acked } else { SettleResult::Rejected };
                self.consumer_mut(caller).settle_results.push((token, result));
                result
            }
            SettleAction::Nack | SettleAction::Release => {
                self.messages[place].seen |=
                    action == SettleAction::Release && item.seen && self.level >= LEVEL;
                let (reason, delay_ms) = match item.delay_ms {
                    _ if action == SettleAction::Release => (ReturnReason::ConsumerClosed, 0),
                    0 => (ReturnReason::Nacked, self.backoff_ms(self.messages[place].attempts)),
                    delay_ms => (ReturnReason::Nacked, delay_ms.min(LONGEST_MS)),
                };
                self.return_message(now_ms, token, reason, SettleResult::Nacked)?;
                if delay_ms > 0 && self.messages[place].state == MessageState::Ready {
                    self.messages[place].state = MessageState::Delayed { until_ms: now_ms + delay_ms };
                }
                for orphan in self.orphans() {
                    let (_, lease) = self.find_token(orphan).ok_or("no lease")?;
                    self.return_orphan(now_ms, orphan, reason, now_ms)?;
                    expected.ended.push((lease.holder, orphan));
                }
                SettleResult::Nacked
            }
            SettleAction::Defer => {
                let strict = self.settings.strict;
                let message = &mut self.messages[place];
                message.record_attempt(now_ms, ReturnReason::Nacked);
                message.clear_suspicion();
                message.park();
                message.overtaken |= strict || !message.group.is_empty();
                self.consumer_mut(caller).settle_results.push((token, SettleResult::Nacked));
                SettleResult::Nacked
            }
            SettleAction::Extend => {
                let lease_ms =
                    if item.lease_ms == 0 { lease.granted_ms } else { item.lease_ms.min(LONGEST_MS) };
                let deadline_ms = now_ms + lease_ms;
                self.messages[place].state = MessageState::Leased(Lease { deadline_ms, ..lease });
                SettleResult::Extended(deadline_ms)
            }
            SettleAction::Unspecified => return Err("checked before".into()),
            SettleAction::ParkDamaged => return Err("no consumer says that".into()),
        };
        Ok(result)
    }
}

/// Compares outcomes in order. One that is not certain may be missing or `LeaseOver`.
fn same_outcomes(got: &[SettleOutcome], mut expected: VecDeque<(SettleOutcome, bool)>) -> Check {
    for outcome in got {
        loop {
            let Some((wanted, sure)) = expected.pop_front() else {
                return Err(format!("{outcome:?} was not asked for"));
            };
            let over = SettleOutcome { result: SettleResult::LeaseOver, ..wanted };
            if wanted == *outcome || (!sure && over == *outcome) {
                break;
            }
            ensure!(!sure, "{outcome:?} instead of {wanted:?}");
        }
    }
    let missing = expected.iter().find(|(_, sure)| *sure);
    ensure!(missing.is_none(), "no outcome for {missing:?}");
    Ok(())
}

/// Takes the `LeaseEnded` effects of these leases from the front, in any order.
pub fn take_lease_ended(effects: &mut Effects, mut ended: Vec<(Id128, Token)>, why: ReturnReason) -> Check {
    let mut got = Vec::new();
    while got.len() < ended.len() {
        let front = effects.pop_front();
        let Some(Effect::LeaseEnded { consumer, token, reason, .. }) = front else {
            return Err(format!("the ends of {ended:?} were not told, but {front:?}"));
        };
        ensure!(reason == why, "token {token} ended as {reason:?} instead of {why:?}");
        got.push((consumer, token));
    }
    got.sort();
    ended.sort();
    ensure!(got == ended, "told the ends of {got:?} instead of {ended:?}");
    Ok(())
}
