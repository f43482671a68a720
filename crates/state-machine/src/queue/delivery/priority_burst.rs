//! `priority_burst`: keeps higher priorities from starving lower ones.
//!
//! After `priority_burst` messages have left by priority, the oldest message gets a turn, whatever its
//! priority. Returned messages have already had their turn: they go first, and are not counted. That holds
//! for a released one only if its release says that it was seen. A value of 2 gives the order of RabbitMQ's
//! quorum queues.

use crate::ids::Sequence;
use crate::queue::Queue;
use crate::queue::store::messages::Rank;

impl Queue {
    /// The next message that is reserved for no consumer.
    #[inline]
    pub(in crate::queue) fn next_unreserved(&mut self) -> Option<Rank> {
        let highest = self.messages.first_unreserved()?;
        Some(self.apply_priority_burst(highest))
    }

    /// Like [`Self::next_unreserved`], but as if the messages after `last` had not arrived yet.
    pub(in crate::queue) fn next_unreserved_through(&mut self, last: Sequence) -> Option<Rank> {
        let priority_max = self.messages.first_unreserved()?.priority();
        let highest = (self.messages.lowest_priority()..=priority_max)
            .rev()
            .filter_map(|priority| self.messages.first_unreserved_of(priority))
            .find(|head| head.sequence() <= last)?;
        Some(self.apply_priority_burst(highest))
    }

    /// The message to deliver next: `highest`, the one that ranks first, unless it is another message's turn.
    #[inline]
    pub(in crate::queue) fn apply_priority_burst(&self, highest: Rank) -> Rank {
        if self.settings().priority_burst == 0 || highest.priority() == self.messages.lowest_priority() {
            return highest;
        }
        self.burst_override(highest).unwrap_or(highest)
    }

    /// The message that goes before `highest`: the oldest returned one among the first of each priority or,
    /// when the burst is used up, the oldest of them all.
    #[cold]
    fn burst_override(&self, highest: Rank) -> Option<Rank> {
        let heads = (self.messages.lowest_priority()..=highest.priority())
            .filter_map(|priority| self.messages.first_unreserved_of(priority));
        let is_new =
            |rank: &Rank| self.messages.get(rank.sequence()).is_none_or(|slot| !slot.was_delivered());
        let oldest = heads.min_by_key(|rank| (is_new(rank), rank.sequence()))?;
        (!is_new(&oldest) || self.priority_turn >= self.settings().priority_burst).then_some(oldest)
    }

    /// Advances the burst counter by `count` messages that were delivered for the first time, or evicted
    /// instead.
    #[inline]
    pub(in crate::queue) fn advance_priority_turn(&mut self, count: u64) {
        let burst = self.settings().priority_burst;
        if burst != 0 {
            self.priority_turn = self.priority_turn.saturating_add(count) % burst.saturating_add(1);
        }
    }
}
