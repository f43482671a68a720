//! `single_active`: one consumer gets all messages, and the others stand by.
//!
//! The active consumer is the attached one with the highest priority. On a tie, the one that attached first
//! wins. Another consumer takes over only when no message is leased: the previous one has settled its
//! messages, has detached, or did not reconnect within `resume_ms`. A consumer whose stream the cluster has
//! ended keeps its place while the queue waits for it: see `presence`.
//!
//! Consumers without a stream are served only while none is attached. With `shared_receives` they are always
//! served, and their leases do not delay a takeover. Neither do the leases of a retired stream.

use phalanx_levels::Feature;

use super::group_modes::allows_owners;
use crate::command::QueueSettings;
use crate::limits::PLACE_KEPT_MS;
use crate::queue::store::consumers::{Consumer, ConsumerPhase};
use crate::queue::{ApplyContext, Queue};

impl Queue {
    /// Whether the `new` settings may let a consumer get a message that the current settings withhold from
    /// it.
    pub(crate) fn may_unblock(&self, new: &QueueSettings) -> bool {
        let old = self.settings();
        (old.single_active && !new.single_active)
            || old.shared_receives != new.shared_receives
            || old.priority_burst != new.priority_burst
            || (self.consumers.any_owner().is_some() && allows_owners(old) && !allows_owners(new))
    }

    /// The position of an attaching consumer among those of its priority. Lower positions become active
    /// first.
    ///
    /// A consumer that reconnects quickly keeps its position. A leader change ends all streams, and if every
    /// consumer then went to the back, whichever reconnected first would become the active one.
    pub(in crate::queue) fn join_order_of(&mut self, context: &ApplyContext<'_>, number: u64) -> u64 {
        if !self.settings().single_active {
            return 0;
        }
        let fresh = self.detached_phase(number, context.now_ms);
        let is_back_soon = |consumer: &&Consumer| match (consumer.phase, fresh) {
            _ if self.consumers.wait_of(number).is_some() => true,
            (ConsumerPhase::Detached(until_ms), ConsumerPhase::Detached(fresh_ms)) => {
                // Both grace periods have the same length, so their ends differ by the time since the stream
                // broke.
                let absent_ms = fresh_ms.saturating_sub(until_ms);
                context.now_ms < until_ms && absent_ms < PLACE_KEPT_MS
            }
            _ => false,
        };
        match self.consumers.get(number).filter(is_back_soon) {
            Some(consumer) if Feature::KeptPlaces.is_in(context.level) => consumer.join_order,
            _ => self.consumers.next_join_order(),
        }
    }

    /// Whether a consumer may get messages now. A `number` of `None` is a new consumer.
    pub(in crate::queue) fn is_active_consumer(&self, number: Option<u64>) -> bool {
        let consumer = number.and_then(|number| self.consumers.get(number));
        let is_shared = self.settings().shared_receives;
        let has_no_stream = |one: &Consumer| matches!(one.phase, ConsumerPhase::Unary(_));
        if is_shared && consumer.is_none_or(has_no_stream) {
            return true;
        }
        let held_by_itself = consumer.map_or(0, |known| u64::from(known.in_flight - known.retired_leases()));
        let held_by_others = self.messages.leases().len() - self.consumers.retired_leases() - held_by_itself;
        let is_alone = held_by_others == 0 || (is_shared && held_by_others == self.consumers.unary_leases());
        is_alone && self.consumers.best_present().is_none_or(|best| Some(best) == number)
    }

    /// The form of `assign` for a `single_active` queue: fills the window of the active consumer.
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
        // A message that was pulled and not delivered may be reserved now.
        self.refresh_consumers();
    }
}
