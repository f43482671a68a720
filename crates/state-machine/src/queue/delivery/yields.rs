//! `returns_last`: a failed message *yields* to the messages that were waiting when it was returned.
//!
//! It is delayed for [`YIELD_MAX_MS`], but the delay ends as soon as none of those messages is offered any
//! more. So a message that always fails starves no other, and one that is alone is redelivered at once.

use crate::ids::{Sequence, Token};
use crate::limits::PULLS_PER_COMMAND_MAX;
#[cfg(doc)]
use crate::limits::YIELD_MAX_MS;
use crate::queue::Queue;
use crate::rows::YieldRow;

impl Queue {
    pub(in crate::queue) fn returns_last(&self, number: u64) -> bool {
        self.consumers.get(number).is_some_and(|consumer| consumer.returns_last)
    }

    /// Makes a message that was just delayed yield to all messages that are now in the queue or its topic.
    pub(super) fn begin_yield(&mut self, topic: Option<&Self>, token: Token, sequence: Sequence) {
        let end_sequence = topic.unwrap_or(self).messages.next_sequence();
        self.messages.begin_yield(sequence, YieldRow { end_sequence, token });
    }

    /// Ends the delay of the yielding messages whose turn has come. Normally that is one at a time, because
    /// each then counts as waiting for the next. It can be more if their groups block them.
    #[inline]
    pub(in crate::queue) fn end_yields(&mut self) {
        for _ in 0..PULLS_PER_COMMAND_MAX {
            let Some((YieldRow { end_sequence, .. }, sequence)) = self.messages.first_yield() else { return };
            let others_wait = (self.has_waiting() && self.messages.next_sequence() < end_sequence)
                || self.messages.first_unreserved().is_some_and(|next| next.sequence() < end_sequence);
            if others_wait {
                return;
            }
            self.messages.reschedule(&mut self.consumers, sequence, None);
        }
    }
}
