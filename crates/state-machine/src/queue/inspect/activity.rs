//! Collects the counters and limits from which monitoring judges a queue's health.

use crate::machine::QueueActivity;
use crate::queue::Queue;

impl Queue {
    pub(crate) fn activity<'a>(&'a self, topic: Option<&'a Self>, is_closed: bool) -> QueueActivity<'a> {
        let numbers = self.numbers(topic);
        let has_offered = self.messages.has_unreserved() || self.has_waiting();
        // The oldest message may be one that waits for no consumer. The next one to be delivered always does.
        let is_oldest_waiting = numbers.delayed_count + numbers.parked_count + numbers.leaving_count == 0;
        let next_enqueued_ms = || {
            let own =
                self.messages.peek_first_unreserved().and_then(|rank| self.messages.get(rank.sequence()));
            own.or_else(|| Some(self.waiting_from(topic?, 0).next()?.1)).map(|slot| slot.enqueued_ms)
        };
        let waiting_since_ms =
            if has_offered && !is_oldest_waiting { next_enqueued_ms() } else { numbers.oldest_enqueued_ms };
        let limits = topic.unwrap_or(self).settings();
        QueueActivity {
            numbers,
            kind: self.kind(),
            is_closed,
            is_draining: self.is_draining(),
            source_count: self.source_count().max(topic.map_or(0, Self::source_count)),
            deferred_count: self.messages.parked().len() - self.messages.parked().failures().len() as u64,
            old_deferral_count: self.messages.parked().old_deferral_count(),
            has_offered,
            waiting_since_ms,
            consumer_count: self.consumers.active_count(),
            group_count: self.group_count(),
            schedule_count: self.schedules.len(),
            length_max: limits.length_max,
            bytes_max: limits.bytes_max,
            ready_max: limits.ready_max,
            ready_bytes_max: limits.ready_bytes_max,
            ready_bytes: if limits.ready_bytes_max == 0 { 0 } else { self.messages.ready_bytes() },
            drops_oldest: self.evicts_oldest(),
            dead_letter: &self.settings().dead_letter,
            traits: self.traits(),
            parts: limits.parts,
        }
    }
}
