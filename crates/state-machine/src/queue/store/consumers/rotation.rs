//! Round-robin over the consumers for a run of messages. It chooses exactly the consumers that repeated calls
//! of [`Consumers::pick`] would, but faster.
//!
//! `pick` needs the index `open` (consumers with room, least loaded first) to be sorted again after each
//! lease. A run can skip that: a lease puts its consumer behind all others with as many messages in flight,
//! so the consumers that were served are already in order. The next consumer is the first of those, or the
//! first in `open` that has not had a turn.

use std::collections::VecDeque;
use std::ops::Bound;

use super::{Consumer, Consumers, OpenKey};

/// The state of the round-robin. Valid only while `open` is not refreshed, and each chosen consumer gets its
/// lease.
#[derive(Debug)]
pub(in crate::queue) struct Rotation {
    /// The first key of `open` that has not had a turn.
    unserved: Option<OpenKey>,
    /// The consumers that have had a turn, as (new serving order, number).
    served: VecDeque<(u64, u64)>,
    /// The size of the last message for which a consumer was skipped. That consumer may have room for a
    /// smaller one.
    skipped_bytes: u32,
}

impl Consumers {
    /// How many more messages the windows of the open consumers allow. Counting stops at `wanted`.
    pub(in crate::queue) fn free_slots(&self, wanted: u32) -> u64 {
        let mut free = 0;
        for consumer in self.open.iter().filter_map(|(_, _, number)| self.get(*number)) {
            free += u64::from(consumer.window_messages.saturating_sub(consumer.in_flight));
            if free >= u64::from(wanted) {
                break;
            }
        }
        free
    }
}

impl Rotation {
    /// Starts a rotation. The consumers' indexes must be up to date.
    pub(in crate::queue) fn new(consumers: &Consumers) -> Self {
        Self { unserved: consumers.open.first().copied(), served: VecDeque::new(), skipped_bytes: 0 }
    }

    /// The consumer for the next message, and its number. `None` ends the run: either nobody has room, or a
    /// skipped consumer must be considered again by a new rotation.
    #[inline]
    pub(in crate::queue) fn pick<'a>(
        &mut self,
        consumers: &'a Consumers,
        payload_bytes: u32,
    ) -> Option<(u64, &'a Consumer)> {
        if payload_bytes < self.skipped_bytes {
            return None;
        }
        loop {
            let number = self.pop(consumers)?;
            let consumer = consumers.get(number)?;
            if consumer.has_room(payload_bytes) {
                self.served.push_back((consumer.serving_order() + 1, number));
                return Some((number, consumer));
            }
            if consumer.is_open() {
                self.skipped_bytes = payload_bytes;
            }
        }
    }

    #[inline]
    fn pop(&mut self, consumers: &Consumers) -> Option<u64> {
        // On a tie, the consumer that has not had a turn goes first, because it has been idle for longer.
        let is_first = |(order, ..): &OpenKey| self.served.front().is_none_or(|(served, _)| order <= served);
        let Some(key @ (_, _, number)) = self.unserved.filter(is_first) else {
            return self.served.pop_front().map(|(_, number)| number);
        };
        self.unserved = consumers.open.range((Bound::Excluded(key), Bound::Unbounded)).next().copied();
        Some(number)
    }
}
