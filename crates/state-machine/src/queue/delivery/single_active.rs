//! `single_active`: one consumer gets all messages.
//!
//! It is the attached one with the highest priority; of several, the one that attached first. Another
//! consumer takes over when no message is leased any more: the old one has settled its messages, has
//! detached, or did not come back in time (`resume_ms`). Consumers without a stream are served while none is
//! attached.

use crate::queue::{ApplyContext, Queue};

impl Queue {
    pub(crate) fn is_single_active(&self) -> bool {
        self.settings().single_active
    }

    /// Whether a consumer may get messages now; `None` stands for a new one.
    pub(in crate::queue) fn is_active_consumer(&self, number: Option<u64>) -> bool {
        let in_flight =
            number.and_then(|number| self.consumers.get(number)).map_or(0, |known| known.in_flight);
        let best = self.consumers.best_attached();
        u64::from(in_flight) == self.messages.leases().len() && (best.is_none() || best == number)
    }

    /// The same as `assign`, for the one active consumer.
    pub(in crate::queue) fn assign_to_active(&mut self, context: &mut ApplyContext<'_>) {
        self.refresh_consumers();
        let mut budget = self.reset_pull_budget();
        let Some(number) = self.consumers.best_attached() else { return };
        if self.is_active_consumer(Some(number)) && self.may_lease(context.now_ms) {
            self.pull_prioritized(context, &mut budget);
        }
        while let Some(next) = self.next_or_pull(context, Some(number), &mut budget, false) {
            let payload_bytes = self.messages.bytes_of(next);
            if !self.consumers.get(number).is_some_and(|consumer| consumer.has_room(payload_bytes)) {
                break;
            }
            self.deliver_to_streams(context, self.run_for(number, next), |consumers, payload_bytes| {
                Some((number, consumers.get(number).filter(|consumer| consumer.has_room(payload_bytes))?))
            });
        }
    }
}
