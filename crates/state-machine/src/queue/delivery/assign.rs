//! Assignment: decides which message goes to which attached consumer, and creates the leases.
//!
//! Messages are offered in the order of their *ranks*: by priority, then by fair-queue round, then by
//! sequence. The next message of an ordering group that a consumer holds is *reserved* for that consumer, and
//! waits for it without blocking other messages. Any other message goes to a consumer with room in its
//! window: the least loaded of those with the highest priority.
//!
//! Messages are leased in *runs* of up to 64. A run gives the same deliveries as leasing its messages one at
//! a time, so it may end anywhere. It only saves the search for the next message, and the sorting of the
//! consumers, after each lease.

use crate::ids::{Id128, Sequence, TimestampMs, Token};
use crate::limits::{LEASE_MAX_MS, LEASES_PER_QUEUE_MAX};
use crate::queue::collections::run::Run;
use crate::queue::store::consumers::{Consumer, Consumers, Rotation};
use crate::queue::store::messages::{Lease, NewLease};
use crate::queue::timers::ttl::expiry_under;
use crate::queue::{ApplyContext, Queue};
use crate::reply::{Delivery, Effect};

/// The maximum number of effects to preallocate, about a usual batch. Effects are large, and growing the list
/// copies them.
const EFFECTS_RESERVED_MAX: u64 = 256;

impl Queue {
    /// Delivers messages to attached consumers until no message is left or no consumer has room.
    pub(crate) fn assign(&mut self, context: &mut ApplyContext<'_>) {
        self.assign_seen(context, 0);
        if self.has_waiting() {
            self.pull_ahead(context);
            self.pull_for_timer(context);
        }
    }

    /// The body of [`Self::assign`]. A stream with a selector that has room gets the first choice, and only
    /// the leader can evaluate selectors. So while there is such a stream, the messages from `unseen_from` on
    /// wait until the leader has checked them.
    pub(in crate::queue) fn assign_seen(&mut self, context: &mut ApplyContext<'_>, unseen_from: Sequence) {
        if context.topic.as_deref().is_some_and(|topic| topic.settings().keep_scheduled)
            && let Some(target) = self.binding_target()
        {
            return self.stage_for_target(context, target);
        }
        self.pull_for_expiry(context);
        self.disown_if_ruled_out();
        self.forward(context);
        self.end_yields();
        if self.settings().single_active {
            return self.assign_to_active(context);
        }
        let mut budget = self.reset_pull_budget();
        if self.consumers.has_holds() {
            // The next message of a held group may be anywhere in the topic, so pull as much as the budget
            // allows.
            self.pull_through(context, Sequence::MAX, &mut budget);
        }
        self.refresh_consumers();
        let is_selecting = self.is_selecting();
        if is_selecting {
            self.pull_through(context, Sequence::MAX, &mut budget);
            self.refresh_consumers();
        }
        if self.consumers.any_open() && self.may_lease(context.now_ms) {
            self.pull_prioritized(context, &mut budget);
        }
        while self.consumers.any_open() && self.may_lease(context.now_ms) {
            // There are two candidates: the first reserved message whose holder has room, and the first
            // unreserved one.
            let reserved = self.consumers.first_reserved_head();
            let first = self.next_unreserved();
            if first.is_none() && reserved.is_none() && self.pull(context, &mut budget) {
                self.refresh_consumers();
                continue;
            }
            let unreserved = first.filter(|first| reserved.is_none_or(|(own, _)| *first < own));
            let picked = unreserved.and_then(|rank| {
                let slot = self.messages.get(rank.sequence())?;
                Some((rank, self.consumers.pick(slot.payload_bytes)?))
            });
            let urgent = self.pick_urgent([first, reserved.map(|(own, _)| own)]);
            // If no consumer has room for the unreserved message, the reserved one goes first.
            let Some((rank, number)) = urgent.or(picked).or(reserved) else { break };
            let mut run = self.messages.run_from(rank.sequence(), reserved.map(|(own, _)| own));
            if is_selecting {
                let Some(seen) = self.seen_part(run, rank, unseen_from) else { break };
                run = seen;
            }
            self.distribute_run(context, run, number);
        }
    }

    /// Distributes a run round-robin among the consumers. `first` is the consumer for its first message.
    fn distribute_run(&mut self, context: &mut ApplyContext<'_>, offered: Run, first: u64) {
        let run = if offered.is_single() {
            offered
        } else if self.consumers.has_absent() {
            // A rotation would go on to consumers that an absent one outranks.
            offered.take(1)
        } else {
            offered.take(self.consumers.free_slots(offered.len()))
        };
        if run.is_single() {
            return self
                .deliver_to_streams(context, run, |consumers, _| Some((first, consumers.get(first)?)));
        }
        // The consumers have room for the whole run, so more runs are likely to follow.
        if run == offered
            && let Some(effects) = context.effects.list()
        {
            effects.reserve(self.messages.fresh_count().min(EFFECTS_RESERVED_MAX) as usize);
        }
        let mut rotation = Rotation::new(&self.consumers);
        self.deliver_to_streams(context, run, |consumers, bytes| rotation.pick(consumers, bytes));
    }

    /// Leases the messages of a run to attached consumers, and emits the deliveries. Given a payload size,
    /// `pick` returns the consumer and its number, or `None` to end the run.
    pub(in crate::queue) fn deliver_to_streams(
        &mut self,
        context: &mut ApplyContext<'_>,
        run: Run,
        mut pick: impl FnMut(&Consumers, u32) -> Option<(u64, &Consumer)>,
    ) {
        let now_ms = context.now_ms;
        let uid = self.uid();
        let effects = context.effects.list();
        let grant = |consumers: &Consumers, payload_bytes| {
            let (number, consumer) = pick(consumers, payload_bytes)?;
            Some(NewLease {
                consumer: number,
                lease_ms: consumer.lease_ms_or(consumer.lease_ms, now_ms),
                is_auto_ack: consumer.auto_ack,
                spends_credit: consumer.credit.is_some(),
            })
        };
        let on_delivery = effects.map(|effects| {
            move |holder: &Consumer, delivery| {
                let consumer = holder.id;
                let incarnation = holder.incarnation;
                effects.push(Effect::Deliver { uid, consumer, incarnation, delivery });
            }
        });
        self.deliver(context.now_ms, context.topic.as_deref(), run, grant, on_delivery);
        self.refresh_consumers();
    }

    /// Updates the indexes of consumers with room, after leases or windows have changed.
    pub(in crate::queue) fn refresh_consumers(&mut self) {
        let messages = &self.messages;
        self.consumers.refresh(|sequence| messages.bytes_of(sequence));
    }

    /// Whether a receive from any consumer could get a message.
    pub(crate) fn has_offer(&self) -> bool {
        let is_taken = self.settings().single_active
            && !self.settings().shared_receives
            && self.consumers.best_attached().is_some();
        let has_room = self.messages.leases().len() < LEASES_PER_QUEUE_MAX;
        (self.messages.has_unreserved() || self.has_waiting()) && !is_taken && has_room
    }

    /// Takes the consumers without a stream for which a reserved message became ready in this entry.
    pub(crate) fn take_consumers_to_wake(&mut self) -> Vec<Id128> {
        // In a part of a partitioned queue, streams are woken too: they get credit only after a probe has
        // returned.
        self.consumers.take_consumers_to_wake(self.settings().parts != 0)
    }

    /// Leases the messages of a run as long as `grant` returns a lease for the next payload size. A
    /// `lease_ms` of 0 means the queue's setting. `on_delivery` is called with each holder and its delivery.
    /// If it is `None`, no deliveries are built.
    pub(in crate::queue) fn deliver(
        &mut self,
        now_ms: TimestampMs,
        topic: Option<&Self>,
        run: Run,
        mut grant: impl FnMut(&Consumers, u32) -> Option<NewLease>,
        on_delivery: Option<impl FnMut(&Consumer, Delivery)>,
    ) {
        let default_ms = self.settings().lease_ms;
        let topic = topic.filter(|_| self.subscription().is_some());
        let grant = |consumers: &Consumers, payload_bytes| {
            let new = grant(consumers, payload_bytes)?;
            let lease_ms = if new.lease_ms == 0 { default_ms } else { new.lease_ms.min(LEASE_MAX_MS) };
            Some(NewLease { lease_ms, ..new })
        };
        let group_states = self.group_states.if_allocated();
        let ttl_ms = self.settings().ttl_ms;
        // Fill in what the message store does not know: the current TTL, the group's state, and a payload
        // that is in the topic.
        let complete = on_delivery.map(|mut on_delivery| {
            move |holder: &Consumer, mut delivery: Delivery| {
                delivery.expires_ms = expiry_under(ttl_ms, delivery.expires_ms).unwrap_or(0);
                if let Some(group_states) = group_states
                    && holder.hold.is_none()
                {
                    delivery.group_state = group_states.get(&delivery.group);
                }
                if let Some(topic) = topic
                    && let Some(slot) = topic.messages.get(delivery.sequence)
                {
                    delivery.payload = topic.messages.payload(delivery.sequence, &slot);
                }
                on_delivery(holder, delivery);
            }
        });
        let granted = self.messages.lease_run(&mut self.consumers, run, now_ms, grant, complete);
        self.totals.delivered += granted.count;
        self.totals.redelivered += granted.redelivered;
        self.advance_priority_turn(granted.count - granted.redelivered);
        // A message with a group is always leased alone, so only a single lease can make its consumer a
        // group's owner.
        if granted.count == 1 && self.messages.groups().count() > 0 {
            self.own_group_of(self.messages.leases().next_token() - 1);
        }
        self.end_yields();
    }

    /// Builds the delivery of an existing lease, to resend it.
    pub(in crate::queue) fn delivery_to_resend(
        &self,
        token: Token,
        topic: Option<&Self>,
    ) -> Option<Delivery> {
        let lease = self.messages.leases().get(token).filter(|lease| !lease.has_waiting_ack())?;
        let slot = &self.messages.get(lease.sequence)?;
        let group = self.messages.key_of(slot);
        let payload = self.payload(lease.sequence, slot, topic);
        let group_state =
            self.group_states.get(&group).filter(|_| self.consumers.hold_of(lease.consumer).is_none());
        let changes = self.messages.header_changes(lease.sequence);
        let expires_ms = self.expiry(lease.sequence).unwrap_or(0);
        Some(Delivery { expires_ms, group_state, ..lease.delivery(token, slot, group, payload, changes) })
    }

    /// The run that one consumer could get alone, starting with its next message `first`.
    pub(in crate::queue) fn run_for(&self, number: u64, first: Sequence) -> Run {
        let bytes_of = |sequence| self.messages.bytes_of(sequence);
        let reserved = self.consumers.get(number).and_then(|consumer| consumer.next_reserved(bytes_of));
        self.messages.run_from(first, reserved)
    }

    /// Whether a lease is still valid: neither its deadline nor its holder's grace period has passed.
    pub(in crate::queue) fn is_live(&self, lease: &Lease, now_ms: TimestampMs) -> bool {
        lease.deadline_ms > now_ms
            && self.consumers.get(lease.consumer).is_some_and(|consumer| !consumer.has_timed_out(now_ms))
    }

    /// The leases of a consumer, in token order. Includes overdue ones that the sweep has not ended yet.
    pub(in crate::queue) fn leases_of(&self, number: u64) -> impl Iterator<Item = (Token, &Lease)> {
        let first = self.consumers.get(number).map_or(0, |consumer| consumer.first_lease);
        self.messages.leases().chain(first)
    }
}
