//! Exclusive consumers: a second consumer is rejected if the queue or either consumer is `exclusive`.

use crate::ids::{Id128, TimestampMs};
use crate::queue::Queue;
use crate::queue::store::consumers::{Consumer, ConsumerPhase};
use crate::reply::Rejection;

impl Queue {
    /// Rejects a receive while another consumer has exclusive use of the queue, unless it has
    /// `shared_receives`.
    pub(in crate::queue) fn check_receiver(
        &self,
        consumer: Id128,
        now_ms: TimestampMs,
    ) -> Result<(), Rejection> {
        if self.settings().shared_receives { Ok(()) } else { self.check_exclusive(consumer, false, now_ms) }
    }

    /// Rejects a consumer that cannot share the queue with the current ones. `is_exclusive` says that it asks
    /// for exclusive use. A consumer in its reconnect grace period still counts as present.
    pub(in crate::queue) fn check_exclusive(
        &self,
        consumer: Id128,
        is_exclusive: bool,
        now_ms: TimestampMs,
    ) -> Result<(), Rejection> {
        let uses_queue = |other: &Consumer| {
            let holds_leases = (other.in_flight > 0 || other.hold.is_some())
                && matches!(other.phase, ConsumerPhase::Unary(_));
            other.id != consumer
                && (other.is_present(now_ms) || (holds_leases && !self.settings().shared_receives))
        };
        let is_taken = if is_exclusive || self.settings().exclusive {
            self.consumers.iter().any(|(_, other)| uses_queue(other))
        } else {
            self.consumers.exclusive().is_some_and(|other| other.id != consumer && other.is_present(now_ms))
        };
        if is_taken { Err(Rejection::Exclusive) } else { Ok(()) }
    }
}
