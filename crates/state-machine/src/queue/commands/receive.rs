//! `Receive`: leases messages to a consumer that polls instead of using a stream.
//!
//! The request id makes a receive safe to retry: a retry gets those leases of the first attempt that are
//! still live, and nothing else.
//!
//! A receive that gets no lease changes nothing and wakes no other receive. Otherwise empty receives would
//! wake each other forever. The last receive of a long poll is remembered even if it is empty
//! (`remember_empty`), because a late duplicate must not lease messages that no client would hear of.
//!
//! In this file, `number` is the consumer's number in the queue, and `None` stands for a consumer that the
//! queue does not know yet.

use phalanx_levels::Feature;

use super::receive_parked::ReceiveSource;
use crate::command::Receive;
use crate::ids::{Id128, Sequence, TimestampMs, Token};
use crate::limits::{
    CONSUMERS_PER_QUEUE_MAX, RECEIVE_BYTES_MAX, RECEIVE_MESSAGES_MAX, RECEIVERS_PER_QUEUE_MAX,
    WINDOW_MESSAGES_MAX,
};
use crate::queue::collections::run::Run;
use crate::queue::store::consumers::{Consumer, ConsumerPhase, Consumers};
use crate::queue::store::idempotency::RememberedReceive;
use crate::queue::store::messages::{NewLease, Rank};
use crate::queue::{ApplyContext, Queue};
use crate::reply::{Delivery, Rejection, Reply, ReturnReason};

impl Queue {
    /// The reply to a receive that changes nothing: a rejection, a retry or an empty result. `None` if it
    /// must go through [`Self::receive`].
    pub(crate) fn reply_without_lease(
        &mut self,
        context: &ApplyContext<'_>,
        receive: &Receive,
    ) -> Option<Reply> {
        let zero = Id128 { hi: 0, lo: 0 };
        if receive.consumer == zero || receive.request == zero {
            return Some(Reply::Rejected(Rejection::Invalid("an id of zero is no identity".into())));
        }
        if let Err(rejection) = self.check_receive_options(receive, context.now_ms) {
            return Some(Reply::Rejected(rejection));
        }
        if let Some(before) = self.idempotency.earlier_receive(receive.request, context.now_ms) {
            return Some(self.reply_to_retried_receive(receive, before, context));
        }
        if let Err(rejection) = self.check_receiver(receive.consumer, context.now_ms) {
            return Some(Reply::Rejected(rejection));
        }
        if receive.sequences.len() > RECEIVE_MESSAGES_MAX as usize {
            let text = format!("{} sequences, at most {RECEIVE_MESSAGES_MAX}", receive.sequences.len());
            return Some(Reply::Rejected(Rejection::Invalid(text)));
        }
        let number = self.consumers.number_of(receive.consumer);
        if number.and_then(|number| self.consumers.get(number)).is_some_and(is_at_window_max) {
            let text =
                format!("the consumer holds {WINDOW_MESSAGES_MAX} messages: it must settle some first");
            return Some(Reply::Rejected(Rejection::Invalid(text)));
        }
        let nothing = Reply::Received { deliveries: Vec::new(), repeated: false };
        let finds = self.may_receive(number, context.now_ms)
            && match receive.sequences.as_slice() {
                [] if self.is_held_back(number) => false,
                [] => self.has_waiting() || self.next_for(number, false, context.now_ms).is_some(),
                chosen => chosen.iter().any(|sequence| {
                    let mode = self.mode_of_receive(receive, context.level);
                    self.may_receive_named(*sequence, number, receive.include_ready, mode)
                        || (receive.include_ready
                            && self.has_waiting()
                            && *sequence >= self.messages.next_sequence())
                }),
            };
        let changes_state =
            receive.remember_empty || self.has_orphaned_leases(receive.consumer, context.level);
        (!finds && !changes_state).then_some(nothing)
    }

    #[inline]
    fn check_receive_options(&self, receive: &Receive, now_ms: TimestampMs) -> Result<(), Rejection> {
        if receive.held {
            self.live_hold(receive.consumer, now_ms)?;
        }
        // In a fair queue, delivering a message out of turn would advance the current round to that message's
        // round, and new tenants would have to wait behind it.
        if receive.include_ready && self.is_fair() {
            return Err(Rejection::Invalid("a fair queue cannot deliver a ready message by sequence".into()));
        }
        Ok(())
    }

    /// Whether this receive would certainly be empty and change nothing: see
    /// [`Machine::finds_nothing`](crate::machine::Machine::finds_nothing).
    pub(crate) fn finds_nothing(&self, receive: &Receive, now_ms: TimestampMs, level: u32) -> bool {
        let wants_any = receive.sequences != Receive::NO_MESSAGES;
        if wants_any && ((self.messages.has_unreserved() && !receive.held) || self.has_waiting()) {
            return false;
        }
        let consumer =
            self.consumers.number_of(receive.consumer).and_then(|number| self.consumers.get(number));
        let changes_state = receive.remember_empty
            || self.must_record_use(now_ms, level)
            || (wants_any && self.has_orphaned_leases(receive.consumer, level));
        let may_be_rejected = [receive.consumer, receive.request].contains(&Id128::default())
            || self.has_expired()
            || self.check_receive_options(receive, now_ms).is_err()
            || self.binding_target().is_some()
            || self.check_receiver(receive.consumer, now_ms).is_err()
            || consumer.is_some_and(is_at_window_max);
        let may_get_its_own =
            !receive.sequences.is_empty() || consumer.is_some_and(|consumer| !consumer.reserved.is_empty());
        let is_retry = self.idempotency.earlier_receive(receive.request, now_ms).is_some();
        !(changes_state || may_be_rejected || is_retry || (wants_any && may_get_its_own))
    }

    /// Leases messages for a receive. Call this only if [`Self::reply_without_lease`] returned `None`.
    pub(crate) fn receive(&mut self, context: &mut ApplyContext<'_>, receive: &Receive) -> Reply {
        self.record_use(context.now_ms);
        self.end_timed_out_consumer(context, receive.consumer);
        self.return_orphaned_leases(context, receive.consumer);
        let mode = self.mode_of_receive(receive, context.level);
        let mut source = ReceiveSource::new(receive, mode, self.reset_pull_budget());
        if self.may_lease(context.now_ms) && !source.is_by_sequence() {
            self.pull_prioritized(context, &mut source.budget);
        }
        let number = self.consumers.number_of(receive.consumer);
        let first = self.next_to_deliver(context, receive, number, &mut source);
        // Check this before leasing anything: leases whose request is not remembered could not be found by a
        // retry.
        let room = self.room(context.memory_bytes_max);
        if (first.is_some() || receive.remember_empty)
            && let Err(rejection) = self.idempotency.make_room_for_receive(room, context.now_ms)
        {
            return Reply::Rejected(rejection);
        }
        let Some(first) = first else {
            if receive.remember_empty {
                self.idempotency.remember_receive(receive, 0, 0, context);
            }
            // A subscription may have pulled messages from its topic that other consumers can get.
            self.assign(context);
            return Reply::Received { deliveries: Vec::new(), repeated: false };
        };
        let Some(number) = self.get_or_add_unary_consumer(context, receive.consumer) else {
            return Reply::Rejected(Rejection::TooManyConsumers);
        };
        let mode_before = self.consumers.group_mode(number);
        if !self.has_stream(number) {
            self.set_modes(number, mode, receive.returns_last, context.level);
        }
        // The first message was chosen under the consumer's previous group mode. Choose again if the new mode
        // differs in whether a higher priority may overtake within a group.
        let is_outdated = mode.lets_pass() != mode_before.lets_pass() && !source.is_by_sequence();
        let first = if is_outdated {
            self.next_to_deliver(context, receive, Some(number), &mut source)
        } else {
            Some(first)
        };
        let deliveries = self.deliver_batch(context, receive, number, first, &mut source);
        self.leave_dead_letters_to_receives(receive, &deliveries);
        // The tokens are consecutive, so the first one and the count identify them all.
        if let Some(delivery) = deliveries.first() {
            let count = deliveries.len() as u32;
            self.idempotency.remember_receive(receive, delivery.token, count, context);
        }
        // The messages that were just leased may have been blocking others that a stream has capacity for.
        self.assign(context);
        Reply::Received { deliveries, repeated: false }
    }

    /// Ends the leases of a consumer whose grace period is over, if the sweep has not reached it yet.
    /// Otherwise its new leases would count as ended at once.
    fn end_timed_out_consumer(&mut self, context: &mut ApplyContext<'_>, id: Id128) {
        let Some(number) = self.consumers.number_of(id) else { return };
        if self.consumers.get(number).is_some_and(|consumer| consumer.has_timed_out(context.now_ms)) {
            self.disown_groups(number);
            self.end_leases_of(context, number, ReturnReason::ConsumerLost, usize::MAX);
            let until_ms = context.now_ms.saturating_add(self.settings().resume_ms);
            self.consumers.set_phase(number, ConsumerPhase::Unary(until_ms));
        }
    }

    /// The reply to a retried receive: the leases of the first attempt that are still live.
    fn reply_to_retried_receive(
        &self,
        receive: &Receive,
        before: RememberedReceive,
        context: &ApplyContext<'_>,
    ) -> Reply {
        if before.consumer != receive.consumer {
            let text = "this request id was used by another consumer";
            return Reply::Rejected(Rejection::Invalid(text.into()));
        }
        let tokens = before.first..before.first.saturating_add(u64::from(before.count));
        let live = |token: &Token| {
            self.messages.leases().get(*token).is_some_and(|lease| {
                let own =
                    self.consumers.get(lease.consumer).is_some_and(|holder| holder.id == before.consumer);
                own && self.is_live(lease, context.now_ms)
            })
        };
        let topic = context.topic.as_deref();
        let deliveries =
            tokens.filter(live).filter_map(|token| self.delivery_to_resend(token, topic)).collect();
        Reply::Received { deliveries, repeated: true }
    }

    /// Whether the consumer may get any message now.
    pub(in crate::queue) fn may_receive(&self, number: Option<u64>, now_ms: TimestampMs) -> bool {
        self.may_deliver_to(number, number.and_then(|number| self.consumers.get(number)), now_ms)
    }

    fn may_deliver_to(&self, number: Option<u64>, consumer: Option<&Consumer>, now_ms: TimestampMs) -> bool {
        let is_out = self.settings().single_active && !self.is_active_consumer(number);
        !consumer.is_some_and(is_at_window_max) && self.may_lease(now_ms) && !is_out
    }

    /// Whether the consumer has reached its in-flight limit while it tries a suspected poison message. It
    /// then gets only the messages that it names by sequence.
    fn is_held_back(&self, number: Option<u64>) -> bool {
        number.and_then(|number| self.consumers.get(number)).is_some_and(Consumer::is_held_back)
    }

    /// The message that this consumer would get next, regardless of its window. With `by_group` (the setting
    /// `batch_by_group`), it first gets all it can of the groups that it holds.
    fn next_for(&mut self, number: Option<u64>, by_group: bool, now_ms: TimestampMs) -> Option<Sequence> {
        let consumer = number.and_then(|number| self.consumers.get(number));
        if !self.may_deliver_to(number, consumer, now_ms) || consumer.is_some_and(Consumer::is_held_back) {
            return None;
        }
        let own = consumer.and_then(|one| one.next_reserved(|sequence| self.messages.bytes_of(sequence)));
        if consumer.is_some_and(|consumer| consumer.hold.is_some()) {
            return own.map(Rank::sequence);
        }
        let urgent =
            self.messages.first_urgent().filter(|_| consumer.is_some_and(|one| one.group_mode.lets_pass()));
        let unreserved = self.next_unreserved();
        if by_group {
            return own.map(Rank::sequence).or_else(|| self.messages.first_by_attempts(unreserved?));
        }
        [own, unreserved, urgent].into_iter().flatten().min().map(Rank::sequence)
    }

    /// Like [`Self::next_for`], but a subscription pulls messages from its topic until it finds one.
    pub(in crate::queue) fn next_or_pull(
        &mut self,
        context: &mut ApplyContext<'_>,
        number: Option<u64>,
        budget: &mut usize,
        by_group: bool,
    ) -> Option<Sequence> {
        loop {
            if let Some(next) = self.next_for(number, by_group, context.now_ms) {
                return Some(next);
            }
            let may_receive = self.may_receive(number, context.now_ms) && !self.is_held_back(number);
            if !may_receive || !self.pull(context, budget) {
                return None;
            }
        }
    }

    /// Returns the number of a polling consumer, and restarts its idle timer. Adds the consumer if it is new;
    /// `None` if the queue has too many.
    pub(super) fn get_or_add_unary_consumer(&mut self, context: &ApplyContext<'_>, id: Id128) -> Option<u64> {
        let phase = ConsumerPhase::Unary(context.now_ms.saturating_add(self.settings().resume_ms));
        let Some(number) = self.consumers.number_of(id) else {
            let has_more = Feature::ReceiverOptions.is_in(context.level);
            let limit = if has_more { RECEIVERS_PER_QUEUE_MAX } else { CONSUMERS_PER_QUEUE_MAX };
            let has_free_slot = self.consumers.len() < limit;
            return has_free_slot.then(|| self.consumers.add(Consumer::new(id, phase)));
        };
        if matches!(self.consumers.get(number)?.phase, ConsumerPhase::Unary(_)) {
            self.consumers.set_phase(number, phase);
        }
        Some(number)
    }

    /// Leases messages, starting with `first`, until a limit of the receive is reached. The first message is
    /// delivered whatever its size.
    fn deliver_batch(
        &mut self,
        context: &mut ApplyContext<'_>,
        receive: &Receive,
        number: u64,
        first: Option<Sequence>,
        source: &mut ReceiveSource<'_>,
    ) -> Vec<Delivery> {
        let count_max = receive.messages_max.clamp(1, RECEIVE_MESSAGES_MAX) as usize;
        let bytes_max =
            if receive.bytes_max == 0 { RECEIVE_BYTES_MAX } else { receive.bytes_max.min(RECEIVE_BYTES_MAX) };
        let holder = self.consumers.has_holds().then(|| self.consumers.get(number)).flatten();
        let is_held = holder.is_some_and(|holder| holder.hold.is_some());
        let lease_ms =
            holder.map_or(receive.lease_ms, |holder| holder.lease_ms_or(receive.lease_ms, context.now_ms));
        let new =
            NewLease { consumer: number, lease_ms, is_auto_ack: receive.auto_ack, spends_credit: false };
        let mut deliveries = Vec::new();
        let mut bytes = 0_u64;
        let mut next = first;
        while let Some(sequence) = next {
            let Some(slot) = self.messages.get(sequence) else { break };
            // These extra bytes are the same for the whole run, because only messages without a group or
            // changed headers form longer runs.
            let state_bytes = if is_held { 0 } else { self.group_state_bytes(slot.group) };
            let added_bytes =
                state_bytes + self.messages.header_changes(sequence).map_or(0, |changes| changes.bytes());
            if !deliveries.is_empty() && bytes + u64::from(slot.payload_bytes) + added_bytes > bytes_max {
                break;
            }
            let run = if source.is_by_sequence() {
                self.unpark_for(receive, sequence);
                Run::of(sequence)
            } else if receive.dead_letter_at_receive {
                // Each message must be checked for exhausted attempts, and after a load such a message may be
                // part of a run.
                Run::of(sequence)
            } else {
                self.run_for(number, sequence).take((count_max - deliveries.len()) as u64)
            };
            let mut is_first = true;
            let grant = |consumers: &Consumers, payload_bytes| {
                let bytes_after = bytes + u64::from(payload_bytes) + added_bytes;
                let takes_more =
                    |consumer: &Consumer| !is_at_window_max(consumer) && !consumer.is_held_back();
                let fits = std::mem::take(&mut is_first)
                    || (bytes_after <= bytes_max && consumers.get(number).is_some_and(takes_more));
                fits.then(|| {
                    bytes = bytes_after;
                    new
                })
            };
            deliveries.reserve(run.len() as usize);
            let topic = context.topic.as_deref();
            let on_delivery = |_: &Consumer, delivery| deliveries.push(delivery);
            self.deliver(context.now_ms, topic, run, grant, Some(on_delivery));
            if receive.keep_deferred
                && self.is_parked_aside(&slot)
                && let Some(delivery) = deliveries.last()
            {
                self.messages.keep_deferred(delivery.token);
            }
            if deliveries.len() >= count_max {
                break;
            }
            next = self.next_to_deliver(context, receive, Some(number), source);
        }
        deliveries
    }
}

fn is_at_window_max(consumer: &Consumer) -> bool {
    consumer.in_flight >= WINDOW_MESSAGES_MAX
}
