//! `Hold`: gives a consumer exclusive use of one ordering group until a deadline, whether or not the group
//! has messages. This is the session lock of Service Bus (ADR 0060).
//!
//! The holder gets only the messages of that group, and its leases end with the hold. The consumer's id
//! identifies the hold. After the hold ends, that id is remembered like the request id of a receive, so that
//! a late duplicate of the acquire cannot start the hold again.

use bytes::Bytes;

use crate::command::{Hold, HoldAction, Receive};
use crate::ids::{Id128, TimestampMs, Token};
use crate::limits::{GROUP_KEY_BYTES_MAX, LEASE_MAX_MS, PULLS_PER_COMMAND_MAX};
use crate::queue::store::consumers::ConsumerPhase;
use crate::queue::{ApplyContext, Queue};
use crate::reply::{Effect, HeldGroup, Rejection, Reply, ReturnReason};
use crate::rows::HoldRow;

impl Queue {
    /// The reply to a command that changes nothing; `None` if it must go through [`Self::hold`]. Such a
    /// command must not wake the callers that wait for a group, or they would wake each other forever.
    pub(crate) fn hold_reply_without_change(
        &self,
        hold: &Hold,
        now_ms: TimestampMs,
        level: u32,
    ) -> Option<Reply> {
        let is_retry = self.consumers.number_of(hold.consumer).is_some()
            || self.idempotency.earlier_receive(hold.consumer, now_ms).is_some();
        let invalid = |text: &str| Some(Reply::Rejected(Rejection::Invalid(text.into())));
        match hold.action() {
            _ if hold.consumer == Id128::default() => invalid("an id of zero is no identity"),
            HoldAction::Unspecified => invalid("a hold without a known action"),
            HoldAction::Renew | HoldAction::Release => None,
            HoldAction::Read => Some(self.held_reply(hold.consumer, now_ms)),
            HoldAction::Acquire if is_retry => match self.held_reply(hold.consumer, now_ms) {
                Reply::Held(Some(held)) if !hold.group.is_empty() && held.group != hold.group => {
                    invalid("the consumer holds another group: each hold needs a new consumer id")
                }
                reply => Some(reply),
            },
            HoldAction::Acquire => {
                if let Err(rejection) = self.check_acquire(hold, now_ms) {
                    return Some(Reply::Rejected(rejection));
                }
                let finds = !hold.group.is_empty() || self.may_have_free_group();
                (!finds && !self.must_record_use(now_ms, level)).then_some(Reply::Held(None))
            }
        }
    }

    fn check_acquire(&self, hold: &Hold, now_ms: TimestampMs) -> Result<(), Rejection> {
        let settings = self.settings();
        if settings.strict || settings.ignore_groups || settings.latest_only || settings.single_active {
            let text = "groups cannot be held with strict, ignore_groups, latest_only or single_active";
            return Err(Rejection::Invalid(text.into()));
        }
        if hold.group.len() > GROUP_KEY_BYTES_MAX {
            let text = format!("a group key of {} bytes, at most {GROUP_KEY_BYTES_MAX}", hold.group.len());
            return Err(Rejection::Invalid(text));
        }
        self.check_receiver(hold.consumer, now_ms)?;
        let chain = self.messages.chain_of_key(&hold.group).map(|id| self.messages.groups().chain(id));
        let is_taken =
            self.consumers.holder_of(&hold.group).is_some() || chain.is_some_and(|chain| chain.leased > 0);
        if is_taken { Err(Rejection::GroupHeld) } else { Ok(()) }
    }

    /// Acquires, renews or releases a hold. Call this only if [`Self::hold_reply_without_change`] returned
    /// `None`.
    pub(crate) fn hold(&mut self, context: &mut ApplyContext<'_>, hold: &Hold) -> Reply {
        self.record_poll(context.now_ms, context.level);
        let reply = match hold.action() {
            HoldAction::Acquire => self.acquire_hold(context, hold),
            HoldAction::Renew => self.renew_hold(hold, context.now_ms),
            HoldAction::Release => self.release_hold(context, hold.consumer),
            HoldAction::Read | HoldAction::Unspecified => Err(Rejection::Unsupported),
        };
        self.assign(context);
        reply.unwrap_or_else(Reply::Rejected)
    }

    fn acquire_hold(&mut self, context: &mut ApplyContext<'_>, hold: &Hold) -> Result<Reply, Rejection> {
        // Copy the key, because a slice would keep the whole log entry in memory.
        let named = (!hold.group.is_empty()).then(|| Bytes::copy_from_slice(&hold.group));
        let Some(group) = named.or_else(|| self.next_free_group(context)) else {
            return Ok(Reply::Held(None));
        };
        let number =
            self.get_or_add_unary_consumer(context, hold.consumer).ok_or(Rejection::TooManyConsumers)?;
        self.consumers.set_name(number, &hold.name);
        let lease_ms = length_ms(hold, self.settings().lease_ms);
        let row = HoldRow { group, deadline_ms: context.now_ms.saturating_add(lease_ms), lease_ms };
        self.messages.set_hold(&mut self.consumers, number, Some(row));
        Ok(self.held_reply(hold.consumer, context.now_ms))
    }

    /// The key of the first group that no consumer holds. A subscription pulls messages from its topic until
    /// it finds one.
    fn next_free_group(&mut self, context: &mut ApplyContext<'_>) -> Option<Bytes> {
        let mut budget = PULLS_PER_COMMAND_MAX;
        self.pull_prioritized(context, &mut budget);
        while self.messages.first_free_group().is_none() && self.pull(context, &mut budget) {}
        self.messages.first_free_group()
    }

    fn renew_hold(&mut self, hold: &Hold, now_ms: TimestampMs) -> Result<Reply, Rejection> {
        let (number, before) = self.live_hold(hold.consumer, now_ms)?;
        // The deadline never moves back: a late duplicate must not shorten what a later renewal has granted.
        let deadline_ms = now_ms.saturating_add(length_ms(hold, before.lease_ms)).max(before.deadline_ms);
        let row = HoldRow { deadline_ms, ..before.clone() };
        self.messages.set_hold(&mut self.consumers, number, Some(row));
        let tokens: Vec<Token> = self.leases_of(number).map(|(token, _)| token).collect();
        tokens.into_iter().for_each(|token| self.messages.extend_lease(token, deadline_ms));
        Ok(self.held_reply(hold.consumer, now_ms))
    }

    fn release_hold(&mut self, context: &mut ApplyContext<'_>, id: Id128) -> Result<Reply, Rejection> {
        // A release may overtake its acquire. Remembering the id then cancels the acquire when it arrives.
        match self.live_hold(id, context.now_ms) {
            Ok((number, _)) => _ = self.end_hold(context, number, ReturnReason::ConsumerClosed),
            Err(_) => self.remember_ended_hold(context, id)?,
        }
        Ok(Reply::Held(None))
    }

    /// Ends a hold with its leases and its stream. Returns how many leases ended.
    pub(in crate::queue) fn end_hold(
        &mut self,
        context: &mut ApplyContext<'_>,
        number: u64,
        reason: ReturnReason,
    ) -> usize {
        let Some(consumer) = self.consumers.get(number).map(|holder| holder.id) else { return 0 };
        // Auto-acknowledged messages are not returned: the holder may have them, and their acks may be on the
        // way.
        let auto_acked = self.leases_of(number).filter(|(_, lease)| lease.is_auto_ack());
        let auto_acked: Vec<Token> = auto_acked.map(|(token, _)| token).collect();
        auto_acked.iter().for_each(|token| self.end_auto_acked(context, *token, reason));
        let ended = auto_acked.len() + self.end_leases_of(context, number, reason, usize::MAX);
        self.messages.set_hold(&mut self.consumers, number, None);
        let until_ms = context.now_ms.saturating_add(self.settings().resume_ms);
        self.consumers.set_phase(number, ConsumerPhase::Unary(until_ms));
        self.record_use(context.now_ms);
        // If the id cannot be remembered, the consumer's entry still blocks a late acquire until it is
        // evicted.
        _ = self.remember_ended_hold(context, consumer);
        context.effects.push(Effect::HoldEnded { uid: self.uid(), consumer });
        ended
    }

    /// Remembers the holder's id as the request id of an empty receive, so that a late acquire counts as a
    /// retry.
    fn remember_ended_hold(&mut self, context: &ApplyContext<'_>, id: Id128) -> Result<(), Rejection> {
        if self.idempotency.earlier_receive(id, context.now_ms).is_none() {
            let room = self.room(context.memory_bytes_max);
            self.idempotency.make_room_for_receive(room, context.now_ms)?;
            let receive = Receive { consumer: id, request: id, ..Receive::default() };
            self.idempotency.remember_receive(&receive, 0, 0, context);
        }
        Ok(())
    }

    /// The consumer's number and its hold, or `HoldLost` if it has no hold or the deadline has passed.
    pub(in crate::queue) fn live_hold(
        &self,
        id: Id128,
        now_ms: TimestampMs,
    ) -> Result<(u64, &HoldRow), Rejection> {
        let number = self.consumers.number_of(id).ok_or(Rejection::HoldLost)?;
        let hold = self.consumers.hold_of(number).filter(|hold| hold.deadline_ms > now_ms);
        Ok((number, hold.ok_or(Rejection::HoldLost)?))
    }

    fn held_reply(&self, id: Id128, now_ms: TimestampMs) -> Reply {
        self.held_group(id, now_ms).map_or_else(Reply::Rejected, |held| Reply::Held(Some(Box::new(held))))
    }

    pub(crate) fn held_group(&self, id: Id128, now_ms: TimestampMs) -> Result<HeldGroup, Rejection> {
        let (_, hold) = self.live_hold(id, now_ms)?;
        let state = self.group_states.get(&hold.group).map_or_else(Bytes::new, |state| *state);
        Ok(HeldGroup { group: hold.group.clone(), deadline_ms: hold.deadline_ms, state })
    }

    pub(crate) fn may_have_free_group(&self) -> bool {
        self.has_waiting() || self.messages.first_free_group().is_some()
    }
}

fn length_ms(hold: &Hold, default_ms: u64) -> u64 {
    if hold.lease_ms == 0 { default_ms } else { hold.lease_ms.min(LEASE_MAX_MS) }
}
