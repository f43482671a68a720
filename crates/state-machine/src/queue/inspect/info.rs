//! Collects the statistics of a queue and its consumers.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use crate::ids::{Id128, Sequence, TimestampMs, Token};
use crate::limits::{CONSUMERS_PER_QUEUE_MAX, PEEK_STEPS_MAX};
use crate::machine::{ConsumerInfo, QueueInfo, QueueNumbers};
use crate::queue::Queue;
use crate::queue::store::messages::{Rank, Slot};

impl Queue {
    pub(crate) fn lease_deadlines(&self, consumer: Id128) -> impl Iterator<Item = (Token, TimestampMs)> {
        let leases = self.consumers.number_of(consumer).into_iter().flat_map(|number| self.leases_of(number));
        leases.map(|(token, lease)| (token, lease.deadline_ms))
    }

    pub(crate) fn numbers(&self, topic: Option<&Self>) -> QueueNumbers<'_> {
        let (waiting, waiting_bytes) = self.waiting();
        let first_waiting = || topic.and_then(|topic| self.waiting_from(topic, 0).next());
        let first = self.messages.iter().next().or_else(first_waiting);
        let (namespace, name) = self.full_name();
        let not_offered = self.messages.parked().len() + self.messages.outbox().len();
        QueueNumbers {
            uid: self.uid(),
            namespace,
            name,
            ready_count: self.messages.len() - self.messages.leases().len() - not_offered + waiting,
            delayed_count: self.messages.delayed().len().saturating_sub(self.messages.yield_count()) as u64,
            parked_count: self.messages.parked().len(),
            leaving_count: self.messages.outbox().len(),
            leased_count: self.messages.leases().len(),
            bytes: self.messages.bytes() + waiting_bytes + self.group_states.excess_bytes(),
            body_bytes: topic.is_none().then(|| self.messages.body_bytes()),
            oldest_enqueued_ms: first.map(|(_, slot)| slot.enqueued_ms),
            sent_total: self.totals.sent,
            acked_total: self.totals.acked,
            delivered_total: self.totals.delivered,
            redelivered_total: self.totals.redelivered,
            dead_letter_total: self.totals.dead,
        }
    }

    pub(crate) fn first_delivered_ms(&self, sequence: Sequence) -> Option<TimestampMs> {
        self.messages.first_delivered_ms(sequence)
    }

    pub(crate) fn info(&self, topic: Option<&Self>) -> QueueInfo {
        let numbers = self.numbers(topic);
        // The leader stops waiting for a process that is gone, so an awaited consumer of a process is there.
        let awaited: BTreeSet<u64> = self.absent_of_processes().map(|(number, _)| number).collect();
        // Any other may be dead. The gateways' elections take the active consumer for the winner, and must
        // not be without one until the wait is over, so the best attached consumer is listed as active.
        let best = self.consumers.best_present().filter(|best| awaited.contains(best));
        let best = best.or_else(|| self.consumers.best_attached());
        // Streams attach only while there are fewer consumers than this, so all of them are listed.
        let listed = self.consumers.iter().take(CONSUMERS_PER_QUEUE_MAX);
        let consumers = listed.map(|(number, consumer)| ConsumerInfo {
            consumer: consumer.id,
            name: consumer.name.clone(),
            is_attached: consumer.is_consuming() || awaited.contains(&number),
            in_flight: consumer.in_flight,
            window_messages: consumer.window_messages,
            priority: consumer.priority,
            is_standby: self.settings().single_active && best.is_some() && best != Some(number),
        });
        QueueInfo {
            version: self.version(),
            kind: self.kind(),
            ready_count: numbers.ready_count,
            delayed_count: numbers.delayed_count,
            leased_count: numbers.leased_count,
            bytes: numbers.bytes,
            body_bytes: numbers.body_bytes,
            parked_count: numbers.parked_count,
            leaving_count: numbers.leaving_count,
            group_count: self.group_count(),
            oldest_enqueued_ms: numbers.oldest_enqueued_ms,
            offered: self.offered(topic),
            subscription_count: 0, // the machine counts them: this one does not know which are bindings
            kept_from: self.kept_from(),
            unseen_count: self
                .replaying()
                .map_or(0, |(_, range)| topic.unwrap_or(self).published_count(range.at..range.end)),
            marks: self.marks(),
            next_sequence: self.messages.next_sequence(),
            next_token: self.messages.leases().next_token(),
            producer_count: self.idempotency.producer_count(),
            sent_total: numbers.sent_total,
            acked_total: numbers.acked_total,
            delivered_total: numbers.delivered_total,
            redelivered_total: numbers.redelivered_total,
            expired_total: self.totals.expired,
            dead_letter_total: numbers.dead_letter_total,
            dropped_total: self.totals.dropped,
            consumers: consumers.collect(),
        }
    }

    /// When the first message was sent that could be delivered now, for each priority, the highest first.
    /// The API has no negative priorities, so the entry for 0 has the oldest message of all up to 0.
    fn offered(&self, topic: Option<&Self>) -> Vec<(u32, TimestampMs)> {
        let mut first = BTreeMap::new();
        let mut note = |rank: Rank, slot: Slot| {
            first.entry(Reverse(rank.priority())).or_insert((rank, slot.enqueued_ms));
        };
        for priority in (self.messages.lowest_priority()..=self.messages.highest_priority()).rev() {
            let earliest = self.messages.first_unreserved_of(priority);
            let slot = earliest.and_then(|rank| Some((rank, self.messages.get(rank.sequence())?)));
            slot.into_iter().for_each(|(rank, slot)| note(rank, slot));
        }
        // In each priority, what a subscription has not pulled comes later than what it has.
        let next = self.messages.next_sequence();
        let ahead = topic.is_some_and(|topic| topic.has_priority_from(next));
        let steps = if ahead { PEEK_STEPS_MAX } else { 1 };
        for (sequence, slot) in topic.into_iter().flat_map(|topic| self.waiting_from(topic, 0)).take(steps) {
            note(Rank::new(self.effective_priority(slot.priority()), 0, sequence), slot);
        }
        let mut shown: Vec<(u32, TimestampMs)> = Vec::new();
        for (Reverse(priority), (_, enqueued_ms)) in first {
            match shown.last_mut() {
                Some((0, oldest_ms)) => *oldest_ms = enqueued_ms.min(*oldest_ms),
                _ => shown.push((u32::try_from(priority).unwrap_or(0), enqueued_ms)),
            }
        }
        shown
    }
}
