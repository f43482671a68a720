//! Extends the reconnect grace period of consumers that cannot attach again through no fault of their own,
//! for example while the shard has no leader.
//!
//! This applies only to consumers with `resume_min_ms`, whose clients cannot be told that a lease has ended.
//!
//! Invariant: once an applied entry has seen a grace period end, it is never extended.

use crate::command::Detach;
use crate::ids::TimestampMs;
use crate::limits::NEW_TERM_GRACE_MS;
use crate::queue::Queue;
use crate::queue::store::consumers::{Consumer, ConsumerPhase};

impl Queue {
    /// The end of each extensible grace period, and the command that renews it.
    pub(crate) fn renewable_graces(&self) -> impl Iterator<Item = (TimestampMs, Detach)> {
        self.consumers.iter().filter_map(|(_, one)| {
            let renewal = Detach {
                uid: self.uid(),
                consumer: one.id,
                incarnation: one.incarnation,
                ..Detach::default()
            };
            Some((grace_end(one)?, renewal))
        })
    }

    /// Extends the grace periods that would end before their consumers can find a new leader.
    pub(crate) fn keep_graces(&mut self, now_ms: TimestampMs) {
        let until_ms = now_ms.saturating_add(NEW_TERM_GRACE_MS);
        let ending =
            self.consumers.iter().filter(|(_, one)| grace_end(one).is_some_and(|end| end < until_ms));
        let numbers: Vec<u64> = ending.map(|(number, _)| number).collect();
        for number in numbers {
            self.consumers.set_phase(number, ConsumerPhase::Detached(until_ms));
        }
        // The queue must not expire as idle while it waits for them.
        self.record_use(until_ms);
        self.refresh_consumers();
    }
}

/// The end of the consumer's grace period; `None` unless it is in one that can be extended.
pub(super) fn grace_end(consumer: &Consumer) -> Option<TimestampMs> {
    match consumer.phase {
        ConsumerPhase::Detached(end_ms) if consumer.options.resume_min_ms > 0 => Some(end_ms),
        _ => None,
    }
}
