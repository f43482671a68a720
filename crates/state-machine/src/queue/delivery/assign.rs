//! Assignment: which message goes to which consumer.
//!
//! Messages are offered in the order of their ranks: by sequence, unless some have a priority or a round. The
//! next message of a group that a consumer holds is reserved for that consumer: it waits for it, without
//! holding up the others. Any other message goes to a consumer with room: of those with the highest priority,
//! to the least loaded one.

use crate::ids::{Id128, Sequence, TimestampMs, Token};
use crate::limits::{LEASE_MAX_MS, LEASES_PER_QUEUE_MAX};
use crate::queue::store::messages::{Lease, NewLease};
use crate::queue::{ApplyContext, Queue};
use crate::reply::{Delivery, Effect};

impl Queue {
    /// Delivers messages to attached consumers as long as there is a message and room for it.
    pub(crate) fn assign(&mut self, context: &mut ApplyContext<'_>) {
        if self.settings().single_active {
            return self.assign_to_active(context);
        }
        self.refresh_consumers();
        let mut budget = self.reset_pull_budget();
        if self.consumers.any_open() && self.may_lease(context.now_ms) {
            self.pull_prioritized(context, &mut budget);
        }
        while self.consumers.any_open() && self.may_lease(context.now_ms) {
            let sticky = self.consumers.first_sticky();
            let first = self.messages.first_unreserved();
            if first.is_none() && sticky.is_none() && self.pull(context, &mut budget) {
                self.refresh_consumers();
                continue;
            }
            let unreserved = first.filter(|first| sticky.is_none_or(|(own, _)| *first < own));
            let picked = unreserved.and_then(|rank| {
                let slot = self.messages.get(rank.sequence())?;
                Some((rank, self.consumers.pick(slot.payload_bytes)?))
            });
            let Some((rank, number)) = picked.or(sticky) else { break };
            self.deliver_to_stream(context, rank.sequence(), number);
        }
    }

    /// Leases a ready message to an attached consumer, and sends it the delivery.
    pub(in crate::queue) fn deliver_to_stream(
        &mut self,
        context: &mut ApplyContext<'_>,
        sequence: Sequence,
        number: u64,
    ) {
        let consumer = self.consumers.get(number).expect("a picked consumer exists");
        let (incarnation, id) = (consumer.incarnation, consumer.id);
        let lease_options = (consumer.lease_ms, consumer.auto_ack);
        let delivery = self.deliver(context, sequence, number, lease_options);
        context.effects.push(Effect::Deliver { uid: self.uid(), consumer: id, incarnation, delivery });
        self.refresh_consumers();
    }

    pub(in crate::queue) fn refresh_consumers(&mut self) {
        let messages = &self.messages;
        self.consumers.refresh(|sequence| messages.bytes_of(sequence));
    }

    /// Whether a receive could get something, whichever consumer sends it.
    pub(crate) fn has_offer(&self) -> bool {
        let is_taken = self.settings().single_active && self.consumers.best_attached().is_some();
        let has_room = self.messages.leases().len() < LEASES_PER_QUEUE_MAX;
        (self.messages.has_unreserved() || self.has_waiting()) && !is_taken && has_room
    }

    /// Consumers without a stream for which a reserved message became ready in this entry.
    pub(crate) fn take_consumers_to_wake(&mut self) -> Vec<Id128> {
        self.consumers.take_consumers_to_wake()
    }

    /// Leases a ready message for `lease_ms`; 0 means the queue's setting. With `auto_ack` it is not
    /// delivered again. The message must be the next one of its group, and the consumer must hold the group
    /// if anybody does.
    pub(in crate::queue) fn deliver(
        &mut self,
        context: &ApplyContext<'_>,
        sequence: Sequence,
        consumer: u64,
        (lease_ms, is_auto_ack): (u64, bool),
    ) -> Delivery {
        let lease_ms = if lease_ms == 0 { self.settings().lease_ms } else { lease_ms.min(LEASE_MAX_MS) };
        let new = NewLease { consumer, now_ms: context.now_ms, lease_ms, is_auto_ack };
        let token = self.messages.lease(&mut self.consumers, sequence, new);
        let delivery = self.delivery_of(token, new.deadline_ms(), sequence, context.topic.as_deref());
        let delivery = delivery.expect("a leased message is live");
        self.totals.delivered += 1;
        self.totals.redelivered += u64::from(delivery.attempt > 1);
        delivery
    }

    /// The delivery of a live lease, to be sent once more.
    pub(in crate::queue) fn repeat_delivery(&self, token: Token, topic: Option<&Self>) -> Option<Delivery> {
        let lease = self.messages.leases().get(token)?;
        self.delivery_of(token, lease.deadline_ms, lease.sequence, topic)
    }

    fn delivery_of(
        &self,
        token: Token,
        deadline_ms: TimestampMs,
        sequence: Sequence,
        topic: Option<&Self>,
    ) -> Option<Delivery> {
        let slot = self.messages.get(sequence)?;
        let group = self.messages.key_of(slot);
        Some(Delivery {
            token,
            sequence,
            attempt: slot.attempts,
            deadline_ms,
            enqueued_ms: slot.enqueued_ms,
            redelivery: slot.losses.reason(),
            group_state: self.group_states.get(&group),
            group,
            payload: self.payload(sequence, slot, topic),
        })
    }

    /// Whether a lease still counts for its holder.
    pub(in crate::queue) fn is_live(&self, lease: &Lease, now_ms: TimestampMs) -> bool {
        lease.deadline_ms > now_ms
            && self.consumers.get(lease.consumer).is_some_and(|consumer| !consumer.has_timed_out(now_ms))
    }

    /// The leases of a consumer by rising token. Some may be over.
    pub(in crate::queue) fn leases_of(&self, number: u64) -> impl Iterator<Item = (Token, &Lease)> {
        let first = self.consumers.get(number).map_or(0, |consumer| consumer.first_lease);
        self.messages.leases().chain(first)
    }
}
