//! Time to live: an expired message is delivered to nobody.
//!
//! The sweep removes expired messages, as many as one entry may. While there are more, nothing is delivered
//! at all, since the next message may be one of them. A leased message does not expire: its time counts again
//! when it is returned. A topic's messages expire in each subscription, and take room until the subscription
//! comes to them.

use crate::command::DeliveryOptions;
use crate::ids::{Sequence, TimestampMs};
use crate::limits::LEASES_PER_QUEUE_MAX;
use crate::queue::Queue;
use crate::reply::LeaveReason;

impl Queue {
    /// When a message expires that is offered from `offered_ms` on: by its own time to live or the queue's,
    /// whichever is over first.
    pub(in crate::queue) fn expires_at(
        &self,
        options: Option<&DeliveryOptions>,
        offered_ms: TimestampMs,
    ) -> Option<TimestampMs> {
        let own = options.map_or(0, |options| options.ttl_ms);
        let by_ttl = [own, self.settings().ttl_ms].into_iter().filter(|ttl_ms| *ttl_ms != 0).min();
        let by_ttl = by_ttl.map(|ttl_ms| offered_ms.saturating_add(ttl_ms));
        let requested = options.map(|options| options.expires_ms).filter(|expires_ms| *expires_ms != 0);
        [by_ttl, requested].into_iter().flatten().min()
    }

    /// Whether messages may be delivered: not while the queue has as many leases as it may, or expired
    /// messages that were not removed.
    pub(in crate::queue) fn may_lease(&self, now_ms: TimestampMs) -> bool {
        self.messages.leases().len() < LEASES_PER_QUEUE_MAX && !self.has_expired_messages(now_ms)
    }

    pub(super) fn has_expired_messages(&self, now_ms: TimestampMs) -> bool {
        self.messages.first_expiry().is_some_and(|(expires_ms, _)| expires_ms <= now_ms)
    }

    /// Expires a message that is not leased.
    pub(in crate::queue) fn expire_message(&mut self, sequence: Sequence, now_ms: TimestampMs) {
        self.totals.expired += u64::from(self.dead_letter_or_drop(sequence, LeaveReason::Expired, now_ms));
    }
}
