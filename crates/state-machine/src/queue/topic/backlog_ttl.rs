//! The expiry of the messages that a subscription has not pulled from its topic yet.
//!
//! These messages have no state in the subscription. So it remembers the time to live under which each range
//! of them was published. While it is idle it pulls one message ahead, and that message's expiry serves as
//! its timer.

use phalanx_levels::Feature;

use crate::command::QueueSettings;
use crate::digest::{self, words_if_used};
use crate::ids::{Sequence, TimestampMs};
use crate::invariants::ensure;
use crate::limits::{EARLIER_TTLS_MAX, PULLS_PER_COMMAND_MAX};
use crate::queue::timers::ttl::OPEN_TTL_MS;
use crate::queue::{ApplyContext, Queue};
use crate::recogniser::outdated::fixes_open_expiries;
use crate::rows::{EarlierTtlRow, QueueRow};

/// Where the backlog of a subscription departs from its current time to live.
#[derive(Debug, Default)]
pub(super) struct BacklogTtl {
    /// The earlier times to live with their ranges, oldest first.
    earlier: Vec<EarlierTtlRow>,
    /// The time to live counts at the earliest from this machine time, which a seek has set.
    start_ms: TimestampMs,
}

impl BacklogTtl {
    pub(super) fn of_row(row: &QueueRow) -> Result<Self, String> {
        ensure(row.earlier_ttls.len() <= EARLIER_TTLS_MAX, "too many earlier times to live")?;
        Ok(Self { earlier: row.earlier_ttls.clone(), start_ms: row.ttl_start_ms })
    }

    pub(super) fn fill_row(&self, row: &mut QueueRow) {
        row.earlier_ttls.clone_from(&self.earlier);
        row.ttl_start_ms = self.start_ms;
    }

    pub(super) fn hash(&self) -> u64 {
        let start = words_if_used(182, &[self.start_ms]);
        self.earlier.iter().fold(start, |all, row| digest::words(182, &[all, row.end, row.ttl_ms]))
    }

    pub(super) fn restart(&mut self, now_ms: TimestampMs) {
        self.start_ms = now_ms;
    }

    pub(super) fn forget_earlier(&mut self) {
        self.earlier.clear();
    }

    /// Remembers an earlier time to live. `cursor` is the first message that may still be pulled.
    fn remember(&mut self, new: EarlierTtlRow, cursor: Sequence) {
        self.earlier.retain(|row| row.end > cursor);
        if self.earlier.last().is_none_or(|last| last.end < new.end) {
            self.earlier.push(new);
        }
        if self.earlier.len() > EARLIER_TTLS_MAX {
            // The two oldest ranges share the longer time, so that no message expires early.
            let oldest_ms = self.earlier.remove(0).ttl_ms;
            let next = &mut self.earlier[0];
            let is_unbounded = [oldest_ms, next.ttl_ms].iter().any(|ms| [0, OPEN_TTL_MS].contains(ms));
            next.ttl_ms = if is_unbounded { 0 } else { oldest_ms.max(next.ttl_ms) };
        }
    }
}

impl Queue {
    /// Keeps the time to live of the backlog, before the subscription gets the settings `after`.
    pub(super) fn keep_backlog_ttl(&mut self, topic: &Self, after: &QueueSettings, level: u32) {
        let before = self.settings();
        let ends_retroactive = before.ttl_retroactive && !after.ttl_retroactive;
        if !Feature::Ends.is_in(level) || (before.ttl_ms == after.ttl_ms && !ends_retroactive) {
            return;
        }
        // What was published under `ttl_retroactive` follows later changes, unless this one fixes it.
        let stays_open = before.ttl_retroactive && !fixes_open_expiries(before, after);
        let ttl_ms = if stays_open { OPEN_TTL_MS } else { before.ttl_ms };
        let cursor = self.messages.next_sequence();
        let Some(subscription) = self.subscription_mut() else { return };
        if after.ttl_retroactive || (subscription.waiting == 0 && subscription.replaying.is_none()) {
            subscription.ttl.forget_earlier();
        } else {
            subscription.ttl.remember(EarlierTtlRow { end: topic.messages.next_sequence(), ttl_ms }, cursor);
        }
    }

    /// The expiry to store for a message that is offered from `offered_ms` on. `own_ms` is that in the topic.
    pub(super) fn expires_in_subscription(
        &self,
        sequence: Sequence,
        own_ms: Option<TimestampMs>,
        offered_ms: TimestampMs,
    ) -> Option<TimestampMs> {
        // The messages of a binding expire in its target.
        let backlog = &self.subscription().filter(|_| self.binding_target().is_none())?.ttl;
        let start_ms = offered_ms.max(backlog.start_ms);
        let earlier = backlog.earlier.iter().find(|row| sequence < row.end);
        if own_ms.is_none() && earlier.is_none() {
            return self.expires_at(None, start_ms);
        }
        let earlier = earlier.filter(|row| own_ms.is_none() || row.ttl_ms != OPEN_TTL_MS);
        let ttl_ms = earlier.map_or(self.settings().ttl_ms, |row| row.ttl_ms);
        own_ms.into_iter().chain((ttl_ms != 0).then(|| start_ms.saturating_add(ttl_ms))).min()
    }

    /// When a message expires that is not pulled yet, by the clock of its delay in the topic.
    pub(in crate::queue) fn expiry_in_backlog(
        &self,
        topic: &Self,
        sequence: Sequence,
    ) -> Option<TimestampMs> {
        let slot = topic.messages.get(sequence)?;
        let offered_ms = slot.due_ms().unwrap_or(slot.enqueued_ms.saturating_add(self.settings().delay_ms));
        self.expiry_of(self.expires_in_subscription(
            sequence,
            topic.messages.expires_ms(sequence),
            offered_ms,
        )?)
    }

    /// Pulls until a timer will lead to the expiry of the backlog. Otherwise a subscription that nobody reads
    /// would fill its topic with expired messages.
    pub(in crate::queue) fn pull_for_timer(&mut self, context: &mut ApplyContext<'_>) {
        let needs_timer = |queue: &Self, topic: &Self| {
            queue.messages.leases().len() == 0
                && queue.first_expiry().is_none()
                && queue
                    .next_waiting(topic)
                    .is_some_and(|next| queue.expiry_in_backlog(topic, next).is_some())
        };
        if Feature::Ends.is_in(context.level) {
            self.pull_while(context, PULLS_PER_COMMAND_MAX, needs_timer);
        }
    }

    /// The end of the last range of the backlog that lives longer than the messages behind it; 0 = none.
    pub(super) fn longer_ttl_end(&self) -> Sequence {
        let Some(subscription) = self.subscription() else { return 0 };
        let current_ms = self.settings().ttl_ms;
        let span_ms = |ttl_ms| match if ttl_ms == OPEN_TTL_MS { current_ms } else { ttl_ms } {
            0 => u64::MAX,
            ttl_ms => ttl_ms,
        };
        let mut later_ms = span_ms(current_ms);
        let is_longer = |row: &&EarlierTtlRow| {
            let own_ms = span_ms(row.ttl_ms);
            own_ms > std::mem::replace(&mut later_ms, own_ms)
        };
        subscription.ttl.earlier.iter().rev().find(is_longer).map_or(0, |row| row.end)
    }
}
