//! The delivery history of returned messages: which consumer had each, from when to when, and why it was
//! returned.
//!
//! This is only for diagnosis. It is not part of the digest, so that older versions compute the same digest.
//! Only deliveries that count as attempts are recorded, and they are removed with their message.
//!
//! There are two bounds. A message keeps only its latest deliveries. Once the queue's total limit is reached,
//! a delivery is recorded only if it replaces an older one of the same message.

use std::collections::BTreeMap;

use super::Messages;
use super::leases::{Lease, LeaseEnd};
use super::slot::SlotState;
use crate::ids::{Sequence, TimestampMs};
use crate::limits::{PAST_DELIVERIES_MAX, PAST_DELIVERIES_PER_QUEUE_MAX};
use crate::queue::collections::lazy::shared_default;
use crate::queue::store::consumers::Consumers;
use crate::rows::PastDelivery;

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct DeliveryHistory {
    /// The deliveries of each message, oldest first. No list is empty.
    by_message: BTreeMap<Sequence, Vec<PastDelivery>>,
    /// The total number of deliveries in all lists.
    count: usize,
}

shared_default!(DeliveryHistory);

impl DeliveryHistory {
    /// The past deliveries of a message, oldest first.
    pub(super) fn of(&self, sequence: Sequence) -> &[PastDelivery] {
        if self.by_message.is_empty() {
            return &[];
        }
        self.by_message.get(&sequence).map_or(&[], Vec::as_slice)
    }

    /// Whether another delivery of a message would be recorded.
    fn has_room_for(&self, sequence: Sequence) -> bool {
        self.count < PAST_DELIVERIES_PER_QUEUE_MAX || self.of(sequence).len() >= PAST_DELIVERIES_MAX
    }

    pub(super) fn record(&mut self, sequence: Sequence, past: PastDelivery) {
        if !self.has_room_for(sequence) {
            return;
        }
        let all = self.by_message.entry(sequence).or_default();
        if all.len() >= PAST_DELIVERIES_MAX {
            let forgotten = all.remove(0);
            // The oldest remaining entry inherits the time of the very first delivery.
            all[0].first_delivered_ms = first_delivered_ms(&forgotten);
            self.count -= 1;
        }
        all.push(past);
        self.count += 1;
    }

    /// Removes the history of a message that is gone.
    #[inline]
    pub(super) fn forget(&mut self, sequence: Sequence) {
        if !self.by_message.is_empty() {
            self.count -= self.by_message.remove(&sequence).map_or(0, |all| all.len());
        }
    }

    /// Frees the history of one message during teardown. Returns `false` if none was left.
    pub(super) fn pop(&mut self) -> bool {
        self.by_message.pop_first().is_some()
    }
}

fn first_delivered_ms(oldest: &PastDelivery) -> TimestampMs {
    if oldest.first_delivered_ms == 0 { oldest.delivered_ms } else { oldest.first_delivered_ms }
}

impl Messages {
    /// When the first attempt of a message began, if that is known.
    pub(in crate::queue) fn first_delivered_ms(&self, sequence: Sequence) -> Option<TimestampMs> {
        if let Some(oldest) = self.past_deliveries(sequence).first() {
            return Some(first_delivered_ms(oldest));
        }
        let slot = self.get(sequence).filter(|slot| slot.state == SlotState::Leased && slot.attempts == 1)?;
        Some(self.leases.get(slot.state_value)?.delivered_ms).filter(|delivered_ms| *delivered_ms != 0)
    }

    /// Records a delivery that has ended, for a message that stays in the queue.
    pub(super) fn record_past_delivery(&mut self, consumers: &Consumers, lease: &Lease, end: LeaseEnd) {
        // Leases that an older version stored have no start time.
        let is_known = lease.delivered_ms != 0 && end.reason.is_attempt();
        let history = &mut self.table.delivery_history;
        let holder = consumers.get(lease.consumer);
        let Some(holder) = holder.filter(|_| is_known && history.has_room_for(lease.sequence)) else {
            return;
        };
        let past = PastDelivery {
            consumer: holder.id,
            name: holder.name.clone(),
            delivered_ms: lease.delivered_ms,
            ended_ms: end.now_ms.min(lease.deadline_ms),
            reason: end.reason.into(),
            first_delivered_ms: 0,
        };
        history.record(lease.sequence, past);
    }
}
