//! Determines the condition of a queue, such as stalled or nearly full.

use crate::v1::{QueueCondition, QueueStats};

/// From this fullness on, a queue is nearly full.
const NEARLY_FULL: f64 = 0.8;
/// How long a message must have waited before a missing consumer is reported, in milliseconds. Restarting a
/// consumer takes less.
const NO_CONSUMER_AFTER_MS: u64 = 10_000;
/// How long a message must have waited before consumers count as stalled or too slow, ms.
const SLOW_AFTER_MS: u64 = 60_000;
/// How long a backlog must have grown before consumers count as too slow, ms.
const FALLING_BEHIND_AFTER_MS: u64 = 120_000;

/// What a queue's condition depends on besides its numbers.
#[derive(Clone, Copy, Debug, Default)]
pub struct QueueSymptoms {
    /// Age of the message that has waited longest for a consumer, ms. Parked and delayed ones do not wait for
    /// one.
    pub waited_ms: u64,
    /// Consumers could get a message, or hold those that others wait behind.
    pub has_deliverable: bool,
    /// Something was delivered in the last minute.
    pub was_delivering: bool,
    /// A lower bound on how long the queue has had messages for its consumers without any acknowledgement, in
    /// milliseconds.
    pub unacknowledged_ms: u64,
    /// How long the backlog has grown, ms.
    pub growing_ms: u64,
    /// The queue drops its oldest messages when it is full.
    pub drops_oldest: bool,
}

impl QueueSymptoms {
    /// Sets `condition` and `lacks_consumer` of a queue whose numbers are complete.
    pub fn diagnose(&self, queue: &mut QueueStats) {
        // A polling client is not attached between two receives, so recent deliveries count too.
        let has_consumers = queue.consumers > 0 || self.was_delivering;
        let has_waited = |least_ms| queue.waiting > 0 && self.waited_ms >= least_ms;
        let is_slow = has_consumers && has_waited(SLOW_AFTER_MS);
        let lacks_consumer =
            !has_consumers && !queue.is_dead_letter_target && has_waited(NO_CONSUMER_AFTER_MS);
        let condition = if queue.fullness >= NEARLY_FULL && !self.drops_oldest {
            QueueCondition::NearlyFull
        } else if lacks_consumer {
            QueueCondition::NoConsumer
        } else if is_slow && self.has_deliverable && self.unacknowledged_ms >= SLOW_AFTER_MS {
            QueueCondition::Stalled
        } else if is_slow && self.growing_ms >= FALLING_BEHIND_AFTER_MS {
            QueueCondition::FallingBehind
        } else if queue.parked > queue.deferred {
            QueueCondition::Parked
        } else if queue.is_dead_letter_target && queue.message_count() > 0 {
            QueueCondition::DeadLetters
        } else {
            QueueCondition::Well
        };
        queue.lacks_consumer = lacks_consumer;
        queue.set_condition(condition);
    }
}

/// How full a queue is, from 0 to 1. Each argument is a pair of usage and limit.
#[must_use]
pub fn fullness(length: (u64, u64), bytes: (u64, u64)) -> f64 {
    let share = |(used, limit): (u64, u64)| used as f64 / limit.max(1) as f64;
    share(length).max(share(bytes)).min(1.0)
}

#[cfg(test)]
mod tests {
    use QueueCondition::{DeadLetters, FallingBehind, NearlyFull, NoConsumer, Parked, Stalled, Well};

    use super::*;

    /// The condition of a queue without consumers in which a message has waited for an hour, after `change`.
    fn condition(change: impl Fn(&mut QueueStats, &mut QueueSymptoms)) -> QueueCondition {
        let mut queue = QueueStats { waiting: 1, ..QueueStats::default() };
        let mut symptoms =
            QueueSymptoms { waited_ms: 3_600_000, has_deliverable: true, ..Default::default() };
        change(&mut queue, &mut symptoms);
        symptoms.diagnose(&mut queue);
        queue.condition()
    }

    #[test]
    fn a_consumer_is_missed_after_ten_seconds_unless_somebody_polls() {
        assert_eq!(condition(|_, symptoms| symptoms.waited_ms = 9_999), Well);
        assert_eq!(condition(|_, symptoms| symptoms.waited_ms = 10_000), NoConsumer);
        assert_eq!(condition(|_, symptoms| symptoms.was_delivering = true), Well);
        assert_eq!(condition(|queue, _| queue.consumers = 1), Well);
        assert_eq!(condition(|queue, _| (queue.waiting, queue.delayed) = (0, 1)), Well);
    }

    #[test]
    fn a_dead_letter_target_needs_no_consumer() {
        assert_eq!(condition(|queue, _| queue.is_dead_letter_target = true), DeadLetters);
        assert_eq!(condition(|queue, _| (queue.is_dead_letter_target, queue.waiting) = (true, 0)), Well);
    }

    #[test]
    fn consumers_are_stalled_only_while_there_is_something_for_them() {
        let silent = |change: fn(&mut QueueStats, &mut QueueSymptoms)| {
            condition(|queue, symptoms| {
                (queue.consumers, symptoms.unacknowledged_ms) = (1, 60_000);
                change(queue, symptoms);
            })
        };
        assert_eq!(silent(|_, _| ()), Stalled);
        assert_eq!(silent(|_, symptoms| symptoms.unacknowledged_ms = 59_999), Well);
        assert_eq!(silent(|_, symptoms| symptoms.has_deliverable = false), Well);
        assert_eq!(silent(|queue, _| (queue.waiting, queue.in_flight) = (0, 1)), Well, "one long job");
    }

    #[test]
    fn a_growing_backlog_is_trouble_once_it_is_old() {
        let growing = |growing_ms, waited_ms| {
            condition(|queue, symptoms| {
                (queue.consumers, symptoms.growing_ms, symptoms.waited_ms) = (1, growing_ms, waited_ms);
            })
        };
        assert_eq!(growing(120_000, 60_000), FallingBehind);
        assert_eq!([growing(119_999, 60_000), growing(120_000, 59_999)], [Well, Well]);
    }

    #[test]
    fn the_worst_condition_wins() {
        assert_eq!(condition(|queue, _| (queue.parked, queue.waiting) = (1, 0)), Parked);
        assert_eq!(condition(|queue, _| (queue.parked, queue.deferred, queue.waiting) = (1, 1, 0)), Well);
        assert_eq!(condition(|queue, _| queue.parked = 1), NoConsumer);
        assert_eq!(condition(|queue, _| queue.fullness = fullness((8, 10), (0, 10))), NearlyFull);
        assert_eq!(condition(|queue, _| queue.fullness = fullness((7, 10), (79, 100))), NoConsumer);
        let ring_buffer = condition(|queue, symptoms| (queue.fullness, symptoms.drops_oldest) = (1.0, true));
        assert_eq!(ring_buffer, NoConsumer);
    }
}
