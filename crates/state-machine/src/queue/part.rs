//! The rules that apply to a part of a partitioned queue in addition to those of an ordinary queue.

use super::Queue;
use crate::command::Receive;
use crate::ids::{TimestampMs, Token};
use crate::limits;
use crate::parts::{Part, SEQUENCES_PER_PART};
use crate::reply::Rejection;

/// Sequences at the end of a part's range that only messages from other queues get: those cannot be rejected.
const SEQUENCES_RESERVED: u64 = SEQUENCES_PER_PART / 100;

impl Queue {
    fn part(&self) -> Option<Part<'_>> {
        Part::of(self.full_name().1, self.settings())
    }

    pub(crate) fn is_partitioned(&self) -> bool {
        self.settings().parts != 0 && self.part().is_none()
    }

    /// The lowest token that this queue can have issued. Lower ones belong to other queues.
    pub(super) fn first_token(&self) -> Token {
        self.part().map_or(limits::first_token(self.uid()), |part| part.first_token(self.uid()))
    }

    /// Rejects sends to a partitioned queue itself, and to a part that has used up its range of sequences: no
    /// consumer would find a message outside those ranges.
    #[inline]
    pub(super) fn check_part_takes_messages(&self) -> Result<(), Rejection> {
        if self.settings().parts == 0 {
            return Ok(());
        }
        let end = |part: Part<'_>| part.first_sequence() + SEQUENCES_PER_PART - SEQUENCES_RESERVED;
        let why = match self.part() {
            Some(part) if self.messages.next_sequence() < end(part) => return Ok(()),
            Some(_) => "this part has used up its sequences: create another queue",
            None => "a partitioned queue keeps its messages in its parts",
        };
        Err(Rejection::Invalid(why.into()))
    }

    /// Whether a message waits that this consumer may get.
    pub(crate) fn has_offer_for(&self, receive: &Receive) -> bool {
        let consumer =
            self.consumers.number_of(receive.consumer).and_then(|number| self.consumers.get(number));
        self.has_offer()
            || consumer.and_then(|one| one.next_reserved(|sequence| self.bytes_of(sequence))).is_some()
    }

    pub(crate) fn remembers(&self, receive: &Receive, now_ms: TimestampMs) -> bool {
        self.idempotency.earlier_receive(receive.request, now_ms).is_some()
    }
}
