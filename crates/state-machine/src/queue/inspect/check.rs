//! Checks every structural invariant of a queue from scratch, for tests.

use crate::ids::TimestampMs;
use crate::invariants::ensure;
use crate::queue::Queue;
use crate::queue::store::messages::Rank;

impl Queue {
    pub(crate) fn check(&self) -> Result<(), String> {
        self.messages.check(&self.consumers, |state| self.is_evictable(state))?;
        self.consumers.check(|sequence| self.bytes_of(sequence))?;
        self.schedules.check()?;
        self.group_states.check()?;
        self.inboxes.check()?;
        self.check_record_log()?;
        self.check_books()?;
        self.idempotency.check()
    }

    /// Checks that no message waits that a consumer with room could get.
    pub(crate) fn check_assigned(&self, now_ms: TimestampMs) -> Result<(), String> {
        if !self.may_lease(now_ms) || self.is_selecting() {
            return Ok(());
        }
        let unreserved =
            self.messages.peek_first_unreserved().map(|highest| self.apply_priority_burst(highest));
        if self.settings().single_active {
            let active =
                self.consumers.best_attached().filter(|number| self.is_active_consumer(Some(*number)));
            let Some(consumer) = active.and_then(|number| self.consumers.get(number)) else { return Ok(()) };
            let unreserved = unreserved.filter(|_| consumer.hold.is_none());
            let reserved = consumer.next_reserved(|sequence| self.bytes_of(sequence));
            let urgent = self.messages.first_urgent().filter(|_| consumer.group_mode.lets_pass());
            let next = unreserved.into_iter().chain(reserved).chain(urgent).min();
            let bytes =
                next.and_then(|rank| self.messages.get(rank.sequence())).map(|slot| slot.payload_bytes);
            return ensure(
                !bytes.is_some_and(|bytes| consumer.has_room(bytes)),
                format_args!("{next:?} waits while the active consumer has room"),
            );
        }
        if let Some(first) = unreserved.map(Rank::sequence) {
            let bytes = self.messages.bytes_of(first);
            ensure(
                self.consumers.pick(bytes).is_none(),
                format_args!("message {first} waits while a consumer has room"),
            )?;
        }
        ensure(
            self.consumers.first_reserved_head().is_none(),
            "a group's next message waits while its holder has room",
        )
    }
}
