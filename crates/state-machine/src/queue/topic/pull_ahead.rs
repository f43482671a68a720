//! Gives delays and expiries their effect in a subscription that nobody reads (ADR 0102).
//!
//! A message that is not pulled has no state, and counts as ready. That is true only while it is not delayed,
//! and no earlier timer leads to its expiry. So a subscription *pulls ahead* of its consumers through the
//! last *timed* message: one that is delayed, or expires before an earlier one. Behind that, messages expire
//! in order, so it is enough to have pulled a message that expires no later than the next.

use phalanx_levels::Feature;

use crate::ids::{Sequence, TimestampMs};
use crate::limits::{FANOUT_MAX, PULLED_AHEAD_MAX, PULLS_PER_COMMAND_MAX};
use crate::queue::{ApplyContext, Queue};

impl Queue {
    /// Notes the last timed message among those that a topic has just appended, from `first` on.
    pub(in crate::queue) fn note_timed(&mut self, first: Sequence, level: u32) {
        if self.topic().is_none() || !Feature::BacklogStates.is_in(level) {
            return;
        }
        let expiry_of = |sequence| self.messages.expires_ms(sequence).unwrap_or(TimestampMs::MAX);
        let earlier = self.messages.iter_down_from(first - 1).next();
        let mut earlier_ms = earlier.map_or(0, |(sequence, _)| expiry_of(sequence));
        let mut timed_end = 0;
        for (sequence, slot) in self.messages.iter_from(first) {
            let expires_ms = expiry_of(sequence);
            let is_delayed = slot.until().is_some() && !self.messages.schedule_mark(sequence).enters_later();
            if is_delayed || expires_ms < earlier_ms {
                timed_end = sequence + 1;
            }
            earlier_ms = expires_ms;
        }
        if let Some(topic) = self.topic_mut() {
            topic.timed_end = topic.timed_end.max(timed_end);
        }
    }

    /// Pulls until all other waiting messages are ready. The subscriptions of a topic share the limits on
    /// work and memory, so that a publish stays bounded however many there are.
    pub(in crate::queue) fn pull_ahead(&mut self, context: &mut ApplyContext<'_>) {
        let Some(log) = context.topic.as_deref().filter(|_| Feature::BacklogStates.is_in(context.level))
        else {
            return;
        };
        let Some(topic) = log.topic() else { return };
        let timed_end = topic.timed_end.max(self.longer_ttl_end());
        let is_delaying = self.settings().delay_ms != 0;
        let may_expire = self.settings().ttl_ms != 0 || log.messages.has_expiries();
        let has_timers = is_delaying || may_expire || self.messages.next_sequence() < timed_end;
        // The messages of a binding wait and expire in its target.
        if !has_timers || self.binding_target().is_some() {
            return;
        }
        let subscription_count = topic.subscriptions.len().max(1);
        let pulled_max = PULLED_AHEAD_MAX / subscription_count as u64;
        let hides_timer = |queue: &Self, topic: &Self| {
            let Some(next) = queue.next_waiting(topic).filter(|_| queue.messages.len() < pulled_max) else {
                return false;
            };
            let is_first =
                |expires_ms| queue.first_expiry().is_none_or(|(first_ms, _)| expires_ms < first_ms);
            is_delaying || next < timed_end || queue.expiry_in_backlog(topic, next).is_some_and(is_first)
        };
        self.pull_while(context, PULLS_PER_COMMAND_MAX.min(FANOUT_MAX / subscription_count), hides_timer);
    }

    /// Pulls up to `count_max` messages while `is_needed` holds for this subscription and its topic. The next
    /// entry continues.
    pub(super) fn pull_while(
        &mut self,
        context: &mut ApplyContext<'_>,
        count_max: usize,
        is_needed: impl Fn(&Self, &Self) -> bool,
    ) {
        let goes_on = |queue: &Self, context: &ApplyContext<'_>| {
            !queue.needs_pull() && context.topic.as_deref().is_some_and(|topic| is_needed(queue, topic))
        };
        let mut budget = count_max;
        while goes_on(self, context) && self.pull(context, &mut budget) {}
        if budget < count_max {
            self.assign_seen(context, 0);
            if goes_on(self, context) {
                // Without a budget, this has the next entry continue.
                self.pull(context, &mut 0);
            }
        }
    }
}
