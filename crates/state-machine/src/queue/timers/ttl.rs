//! Time to live (TTL): an expired message is never delivered.
//!
//! The sweep removes as many expired messages as one entry may. While more remain, nothing is delivered at
//! all, because the next message may be one of them. A leased message does not expire, but its expiry applies
//! again when it is returned. A topic's messages expire in each subscription separately: see
//! `topic::backlog_ttl`. Expiry stands still while the queue waits for a consumer: see `delivery::presence`.

use crate::command::DeliveryOptions;
use crate::ids::{Sequence, TimestampMs};
use crate::limits::LEASES_PER_QUEUE_MAX;
use crate::queue::{ApplyContext, Queue};
use crate::reply::LeaveReason;
use crate::wall_clock::ApplyTime;

/// With `ttl_retroactive`, a message is stored as if it had this time to live, which stands for whatever the
/// queue's is. So a change of the setting rewrites nothing. Stored.
pub(in crate::queue) const OPEN_TTL_MS: u64 = 0x5a << 56;
/// Stored times between these count as marked; a restore may shift them back. A real one would be 200
/// million years away.
const OPEN_FROM_MS: TimestampMs = OPEN_TTL_MS - (1 << 44);
const OPEN_END_MS: TimestampMs = OPEN_TTL_MS + (1 << 48);

impl Queue {
    /// When a message expires that is offered from `offered_ms` on: by its own time to live or the queue's,
    /// whichever is over first.
    pub(in crate::queue) fn expires_at(
        &self,
        options: Option<&DeliveryOptions>,
        offered_ms: TimestampMs,
    ) -> Option<TimestampMs> {
        let own = options.map_or(0, |options| options.ttl_ms);
        let requested = options.map(|options| options.expires_ms).filter(|expires_ms| *expires_ms != 0);
        if self.settings().ttl_retroactive && own == 0 && requested.is_none() {
            return Some(offered_ms.saturating_add(OPEN_TTL_MS));
        }
        let limits = [own, self.settings().ttl_ms, self.settings().message_ttl_ms];
        let by_ttl = limits.into_iter().filter(|ttl_ms| *ttl_ms != 0).min();
        let by_ttl = by_ttl.map(|ttl_ms| offered_ms.saturating_add(ttl_ms));
        [by_ttl, requested].into_iter().flatten().min()
    }

    /// Whether messages wait in the topic, and neither a consumer nor a timer would lead to their expiry.
    #[inline]
    pub(in crate::queue) fn lacks_expiry_timer(&self) -> bool {
        self.settings().ttl_retroactive
            && self.settings().ttl_ms != 0
            && self.has_waiting()
            && self.messages.leases().len() == 0
            && self.first_expiry().is_none()
    }

    /// Pulls a message if the subscription lacks a timer; `false` if it does not.
    #[inline]
    pub(in crate::queue) fn pull_for_expiry(&mut self, context: &mut ApplyContext<'_>) -> bool {
        self.lacks_expiry_timer() && self.pull(context, &mut 1)
    }

    /// When a message with this stored time expires, by the current settings.
    pub(in crate::queue) fn expiry_of(&self, stored_ms: TimestampMs) -> Option<TimestampMs> {
        // Also without `ttl_retroactive`: a client that does not know it clears it with any update.
        expiry_under(self.settings().ttl_ms, stored_ms)
    }

    /// When a message expires, by the current settings.
    pub(in crate::queue) fn expiry(&self, sequence: Sequence) -> Option<TimestampMs> {
        self.expiry_of(self.messages.expires_ms(sequence)?)
    }

    /// The next message to expire, and when.
    #[inline]
    pub(in crate::queue) fn first_expiry(&self) -> Option<(TimestampMs, Sequence)> {
        self.earlier_of_fixed_and_open(self.messages.first_expiry()?)
    }

    /// Like [`Self::first_expiry`], unless a wait for a consumer puts that expiry off.
    #[inline]
    pub(in crate::queue) fn next_expiry(&self) -> Option<(TimestampMs, Sequence)> {
        self.first_expiry().filter(|(expires_ms, _)| !self.puts_off(*expires_ms))
    }

    /// Whether an expiry at this time has to wait for a consumer.
    #[inline]
    pub(in crate::queue) fn puts_off(&self, expires_ms: TimestampMs) -> bool {
        self.consumers.waits_since_ms().is_some_and(|since_ms| since_ms < expires_ms)
    }

    fn earlier_of_fixed_and_open(&self, first: (TimestampMs, Sequence)) -> Option<(TimestampMs, Sequence)> {
        let first_open =
            (first.0 < OPEN_FROM_MS).then(|| self.messages.first_expiry_from(OPEN_FROM_MS)).flatten();
        let stored = first_open.into_iter().chain([first]);
        stored.filter_map(|(stored_ms, sequence)| Some((self.expiry_of(stored_ms)?, sequence))).min()
    }

    /// Whether messages may be delivered: not while the queue has as many leases as it may, or expired
    /// messages or holds that the sweep has not reached.
    pub(in crate::queue) fn may_lease(&self, now_ms: TimestampMs) -> bool {
        self.messages.leases().len() < LEASES_PER_QUEUE_MAX
            && !self.has_expired_messages(now_ms)
            && self.consumers.first_hold_deadline().is_none_or(|(deadline_ms, _)| deadline_ms > now_ms)
    }

    pub(in crate::queue) fn has_expired_messages(&self, now_ms: TimestampMs) -> bool {
        self.next_expiry().is_some_and(|(expires_ms, _)| expires_ms <= now_ms)
    }

    /// Expires a message that is not leased.
    pub(in crate::queue) fn expire_message(&mut self, sequence: Sequence, now: ApplyTime) {
        self.totals.expired += u64::from(self.dead_letter_or_drop(sequence, LeaveReason::Expired, now));
    }
}

/// When a message with this stored time expires in a queue with this time to live.
#[inline]
pub(in crate::queue) fn expiry_under(ttl_ms: u64, stored_ms: TimestampMs) -> Option<TimestampMs> {
    if !(OPEN_FROM_MS..OPEN_END_MS).contains(&stored_ms) {
        return Some(stored_ms);
    }
    (ttl_ms != 0).then(|| stored_ms.saturating_add(ttl_ms).saturating_sub(OPEN_TTL_MS))
}
